//! The lifecycle of steps (docs/adr/0040). They begin when every voter is ready, reverse their direction at the switch, and
//! end with the change. Each of these events updates only the catalog.

mod backfill;
pub(crate) mod detached;
pub(crate) mod plan;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::tables::model::steps::spec::Layout;
use crate::tables::remainders::{Contents, stores};
use crate::{
    BoundStep, Catalog, ChangeId, RunningStep, RunningSteps, Stage, StepStatus, TableId, TableStep, TimeMs, Version,
    limits,
};

pub(crate) use backfill::{approve, blockers, next_batch, waits_for_approval};

/// Reconciles an application's steps with the stage of its change. Its moves must have been settled.
pub(crate) fn settle(catalog: &mut Catalog, name: &str, time: TimeMs) {
    let change = catalog
        .migration_change(name)
        .map(|(id, change, upgrade)| (id, change.stage, upgrade.from, upgrade.to));
    let active = catalog.applications.get(name).and_then(|it| it.active);
    let known = catalog.stepping(name).map(|it| it.change);
    match change {
        Some((id, Stage::Switched, _, to)) if known == Some(id) => activate(catalog, name, active.unwrap_or(to)),
        Some((id, Stage::Ready, ..)) if known == Some(id) => {}
        _ if known.is_some() => end(catalog, name),
        _ => {}
    }
    if let Some((id, Stage::Ready, Some(from), to)) = change
        && catalog.stepping(name).is_none()
    {
        begin(catalog, name, (id, time), from, to);
    }
}

/// Records the steps of a version that is being installed or finalized.
pub(crate) fn record_final(catalog: &mut Catalog, name: &str, change: ChangeId, version: Version) {
    let applied = catalog.applied_steps(name, version);
    if !applied.is_empty() {
        catalog.steps.entry(name.to_owned()).or_default().applied = applied;
    }
    for table in vacated_tables(catalog, name, change, version) {
        catalog
            .steps
            .entry(name.to_owned())
            .or_default()
            .vacated
            .insert(table, version);
    }
}

/// Returns the sources of a change's moves and steps that its version does not declare.
fn vacated_tables(catalog: &Catalog, name: &str, change: ChangeId, version: Version) -> Vec<String> {
    let stored = catalog.applications.get(name).and_then(|it| it.versions.get(&version));
    let Some(stored) = stored.filter(|_| catalog.has(crate::Feature::Steps)) else {
        return Vec::new();
    };
    let moved = catalog
        .moving(name)
        .filter(|it| it.change == change)
        .into_iter()
        .flat_map(|it| &it.moves)
        .map(|it| &it.spec.from);
    let renamed = catalog.renames_of(name).iter().filter(|it| it.change == change);
    let renamed = renamed.map(|it| &it.spec.from);
    let converted = catalog
        .stepping(name)
        .filter(|it| it.change == change)
        .into_iter()
        .flat_map(|it| it.converted(Layout::Old));
    let sources = moved.chain(renamed).chain(converted.map(|(table, _)| table));
    sources
        .filter(|table| stored.manifest.table(table).is_none())
        .cloned()
        .collect()
}

fn begin(catalog: &mut Catalog, name: &str, start: (ChangeId, TimeMs), from: Version, to: Version) {
    let due: Vec<TableStep> = plan::unapplied(catalog, name, from, catalog.contract(name, to))
        .cloned()
        .collect();
    if !due.is_empty() {
        let running = create(catalog, name, start, (from, to), &due);
        catalog.steps.entry(name.to_owned()).or_default().running = Some(running);
    }
}

/// Allocates the tables and the stores of steps.
fn create(
    catalog: &mut Catalog,
    name: &str,
    (change, since): (ChangeId, TimeMs),
    (from, to): (Version, Version),
    due: &[TableStep],
) -> RunningSteps {
    let ledger = catalog.table_next;
    let names: BTreeSet<&String> = due.iter().flat_map(|step| step.to.keys()).collect();
    let targets: BTreeMap<&String, TableId> = names.into_iter().zip((ledger.0 + 1..).map(TableId)).collect();
    catalog.table_next = TableId(targets.values().next_back().unwrap_or(&ledger).0 + 1);
    let mut steps = Vec::new();
    for spec in due {
        let bind = |layout, version| {
            let bound = spec.tables(layout).keys().chain(spec.reads.keys()).filter_map(|table| {
                let shape = catalog
                    .applications
                    .get(name)?
                    .versions
                    .get(&version)?
                    .manifest
                    .table(table)?
                    .shape;
                let target = targets.get(table).filter(|_| layout == Layout::New).copied();
                Some((
                    table.clone(),
                    (target.or_else(|| catalog.table_of(name, version, table))?, shape),
                ))
            });
            bound.collect()
        };
        let bound = BoundStep {
            spec: spec.clone(),
            version: to,
            old: bind(Layout::Old, from),
            new: bind(Layout::New, to),
        };
        let store = open_store(catalog, name, &bound);
        steps.push(RunningStep {
            bound,
            store,
            scanned: 0,
            status: StepStatus::default(),
        });
    }
    stores::add_displaced_stores(catalog, name);
    RunningSteps {
        change,
        steps,
        ledger,
        scan: 0,
        reached: Bytes::new(),
        since,
        done: None,
        switched: false,
        approved: false,
        accepts_popular_rows: catalog.upgrade(change).is_some_and(|it| it.finalize),
        paused: false,
        rate: limits::CONVERSION_RATE_DEFAULT,
    }
}

/// Returns the store of an earlier attempt at the same step, or a new one.
fn open_store(catalog: &mut Catalog, name: &str, bound: &BoundStep) -> TableId {
    for store in stores::stores_mut(catalog, name) {
        let shape = |step: &BoundStep, table: &String| step.new.get(table).map(|(_, shape)| *shape);
        if let Contents::Step { step, is_running } = &mut store.contents
            && step.spec.has_layouts_of(&bound.spec)
            // All conversions of a collection have the same name, so only their programs identify them.
            && (bound.spec.action.is_none() || step.spec.programs == bound.spec.programs)
            && step.converted(Layout::Old).eq(bound.converted(Layout::Old))
            && bound
                .spec
                .to
                .keys()
                .all(|table| shape(step, table) == shape(bound, table))
        {
            // The store keeps its code until the switch, because an abort deletes the new version.
            step.new.clone_from(&bound.new);
            *is_running = true;
            return store.id;
        }
    }
    let contents = Contents::Step {
        step: bound.clone(),
        is_running: true,
    };
    let table = bound.spec.from.keys().next().map_or("", String::as_str);
    stores::add(catalog, name, table, bound.version, contents).id
}

/// Makes the steps and their stores use the code of the version that has become active, which can be a replacement or a
/// later release.
fn activate(catalog: &mut Catalog, name: &str, version: Version) {
    let declared = catalog.declared_steps(name, version).to_vec();
    let Some(running) = catalog.stepping_mut(name) else {
        return;
    };
    running.switched = true;
    for step in &mut running.steps {
        (step.bound.version, step.status) = (version, StepStatus::default());
        if let Some(spec) = declared.iter().find(|it| it.name == step.bound.spec.name) {
            step.bound.spec.clone_from(spec);
        }
    }
    let steps = running.steps.clone();
    update_stores(catalog, name, steps);
}

fn update_stores(catalog: &mut Catalog, name: &str, steps: Vec<RunningStep>) {
    for step in steps {
        if let Some(store) = stores::stores_mut(catalog, name).find(|it| it.id == step.store) {
            (store.version, store.contents) = (
                step.bound.version,
                Contents::Step {
                    step: step.bound,
                    is_running: true,
                },
            );
        }
    }
}

fn end(catalog: &mut Catalog, name: &str) {
    let Some(running) = catalog.steps.get_mut(name).and_then(|it| it.running.take()) else {
        return;
    };

    let is_final = catalog
        .changes
        .get(&running.change)
        .is_some_and(|it| it.stage == Stage::Finalized);
    let first = catalog.upgrade(running.change).map(|it| it.to).unwrap_or_default();
    for step in running.steps.iter().filter(|_| is_final) {
        let names = step.bound.spec.to.keys().map(|table| (table.clone(), first));
        catalog.moves.entry(name.to_owned()).or_default().first.extend(names);
    }
    delete(catalog, name, &running, is_final);
}

/// Deletes the old tables of finalized steps, or the new tables of reverted ones.
fn delete(catalog: &mut Catalog, name: &str, running: &RunningSteps, is_final: bool) {
    catalog
        .steps
        .retain(|_, it| it.open().next().is_some() || !it.applied.is_empty() || !it.vacated.is_empty());
    let tables = running.converted(if is_final { Layout::Old } else { Layout::New });
    let deleted: BTreeSet<TableId> = tables.map(|(_, id)| id).chain([running.ledger]).collect();
    let is_own = |id| running.steps.iter().any(|it| it.store == id);
    stores::discard(catalog, name, &|store| {
        let id = store.rows_of().unwrap_or(store.id);
        deleted.contains(&id) || is_final && is_own(id)
    });
    for store in stores::stores_mut(catalog, name).filter(|it| is_own(it.id)) {
        if let Contents::Step { is_running, .. } = &mut store.contents {
            *is_running = false;
        }
    }
    catalog.delete_tables(name, deleted);
}
