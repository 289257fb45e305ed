//! Plans a verified migration, and connects it to the provenance that earlier ones have left.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::log::codec::Codec;
use crate::migration::model::mapping::Mapping;
use crate::migration::model::replication::{
    Origin, OriginSpace, Replication, ReplicationOptions, SourceState, TargetState,
};
use crate::migration::{begin, check};
use crate::{
    Catalog, ChangeId, ClusterId, Decision, Index, Manifest, MigrationTable, PlanMigration, TimeMs, limits, refused,
};

impl Catalog {
    /// Returns the origin that a new migration from this source would continue: the one with the same cluster id, or
    /// else the latest one that shares an address.
    #[must_use]
    pub fn origin_of(
        &self,
        application: &str,
        cluster: ClusterId,
        addresses: &[String],
    ) -> Option<(ChangeId, &Origin)> {
        let origins = self.origins.iter().rev().map(|(id, origin)| (*id, origin));
        let mut origins = origins.filter(|(_, origin)| origin.application == application && !origin.is_reverse);
        let same_id = origins.clone().find(|(_, origin)| origin.cluster == cluster);
        same_id.or_else(|| origins.find(|(_, origin)| origin.addresses.iter().any(|one| addresses.contains(one))))
    }

    /// Stores a migration's state, and copies the totals that outlive the migration to its origin.
    pub(super) fn store_replication(&mut self, change: ChangeId, state: Replication) {
        state.debug_check();
        if let Some(origin) = self.origins.get_mut(&state.origin).filter(|origin| !origin.is_reverse) {
            origin.history = state.options.source_history;
            for source in &state.sources {
                let space = &mut origin.spaces[source.space as usize];
                (space.consumed, space.filtered, space.skipped) = (source.consumed, source.filtered, source.skipped);
                space.irreversible = source.irreversible;
                space.sent_shapes.clone_from(&source.sent_shapes);
                if !source.has_new_selection {
                    space.selection = source.selection;
                }
            }
            for target in state.targets.values() {
                origin.spaces[target.space as usize].produced = target.produced;
            }
        }
        self.replications.insert(change, state);
    }
}

/// Plans a verified migration, or rejects it.
pub(super) fn plan(
    catalog: &mut Catalog,
    at: (Index, TimeMs),
    plan: PlanMigration,
    options: ReplicationOptions,
    mapping: Mapping,
) -> Decision {
    let prepared = check_plan(catalog, &plan, &options, &mapping)
        .and_then(|()| find_origin(catalog, &plan, &options))
        .and_then(|earlier| {
            let id = earlier.map_or(ChangeId(at.0.0), |(id, _)| id);
            let mut origin = Origin {
                application: plan.application.clone(),
                cluster: plan.cluster,
                history: options.source_history,
                addresses: plan.from.clone(),
                is_reverse: plan.since.is_some(),
                spaces: earlier.map(|(_, origin)| origin.spaces.clone()).unwrap_or_default(),
            };
            let mut state = Replication {
                options,
                mapping,
                origin: id,
                has_queue: earlier.is_some() && !origin.is_reverse,
                ..Replication::default()
            };
            add_tables(&plan, &mut origin, &mut state);
            if let Some(active) = catalog.active_version(&plan.application) {
                expect_layout(&plan, &active.manifest, &mut state);
            }
            check_exclusive(catalog, &plan, &state).map(|()| (origin, state))
        });
    let (origin, state) = match prepared {
        Ok(prepared) => prepared,
        Err(reason) => return refused("migration_invalid", reason),
    };
    let state = catalog.take_resumed_state(&plan, state);
    catalog.journals.entry(plan.application.clone()).or_default();
    catalog.origins.insert(state.origin, origin);
    let change = begin(catalog, at, plan);
    catalog.replications.insert(change, state);
    Decision::Planned(change)
}

fn check_plan(
    catalog: &Catalog,
    plan: &PlanMigration,
    options: &ReplicationOptions,
    mapping: &Mapping,
) -> Result<(), String> {
    let is_reverse = plan.since.is_some();
    check::check_source(catalog, plan, options.overwrite && !is_reverse)?;
    if plan.from.is_empty() {
        return Err("a verified migration needs the addresses of a source cluster".to_owned());
    }
    let (rows_max, tables_max) = (limits::MIGRATION_PAGE_ROWS_MAX, limits::MANIFEST_ITEMS_MAX);
    if options.page_size > rows_max as u64 {
        return Err(format!("the page size must be at most {rows_max} rows"));
    }
    if options.concurrency > tables_max as u64 {
        return Err(format!("the concurrency must be at most {tables_max} tables"));
    }
    for (position, table) in plan.tables.iter().enumerate() {
        if plan.tables[..position]
            .iter()
            .any(|other| (&other.from, &other.to) == (&table.from, &table.to))
        {
            return Err(format!("table {:?} is listed twice with the same target", table.from));
        }
        if is_reverse && !table.command.is_empty() {
            return Err("a reverse migration cannot import rows with a command".to_owned());
        }
    }
    mapping.check(catalog, plan)
}

/// Returns the origin that the migration continues, if any.
fn find_origin<'c>(
    catalog: &'c Catalog,
    plan: &PlanMigration,
    options: &ReplicationOptions,
) -> Result<Option<(ChangeId, &'c Origin)>, String> {
    if plan.since.is_some() {
        let mut origins = catalog.origins.iter().map(|(id, origin)| (*id, origin));
        return Ok(
            origins.find(|(_, it)| it.is_reverse && it.application == plan.application && it.cluster == plan.cluster)
        );
    }
    let earlier = catalog.origin_of(&plan.application, plan.cluster, &plan.from);
    let is_other = |origin: &Origin| (origin.cluster, origin.history) != (plan.cluster, options.source_history);
    if earlier.is_some_and(|(_, origin)| is_other(origin)) && !options.accept_restored_source {
        return Err(format!(
            "the source has been restored, recovered or replaced since rows of {} were copied from it, and the copied \
             rows that it now lacks would be deleted here: to confirm, pass --accept-restored-source",
            plan.application
        ));
    }
    Ok(earlier)
}

/// Assigns a space to each source table and each local table, and continues from its totals.
fn add_tables(plan: &PlanMigration, origin: &mut Origin, state: &mut Replication) {
    let mut targets = BTreeSet::new();
    for (position, table) in plan.tables.iter().enumerate() {
        let number = space_for(origin, table);
        let space = &mut origin.spaces[number];
        if origin.is_reverse {
            space.targets.clear();
        }
        // Tables that an earlier mapping filled are included, so that its outputs are deleted.
        space.targets.extend(state.mapping.targets_of(table, position));
        targets.extend(space.targets.iter().cloned());
        let rules = state.mapping.rules(position);
        let selection = xxh3_64(
            &[&rules.filter, &rules.map, &table.program]
                .map(|it| it.to_bytes())
                .concat(),
        );
        state.sources.push(SourceState {
            selection,
            has_new_selection: space.consumed.rows > 0 && space.selection != selection,
            consumed: space.consumed,
            filtered: space.filtered,
            skipped: space.skipped,
            irreversible: space.irreversible,
            sent_shapes: space.sent_shapes.clone(),
            space: number as u64,
            scan: (!origin.is_reverse).then(Bytes::new),
            ..SourceState::default()
        });
    }
    let target = |name: String| {
        let in_place = MigrationTable {
            from: name.clone(),
            to: name.clone(),
            program: String::new(),
            undo: String::new(),
            command: String::new(),
        };
        let number = space_for(origin, &in_place);
        let target = TargetState {
            produced: origin.spaces[number].produced,
            space: number as u64,
            audit: Some(Bytes::new()),
            ..TargetState::default()
        };
        (name, target)
    };
    state.targets = targets.into_iter().map(target).collect::<BTreeMap<_, _>>();
}

/// Records the version and the shapes that the first page is checked against.
fn expect_layout(plan: &PlanMigration, manifest: &Manifest, state: &mut Replication) {
    state.options.local_version.get_or_insert(manifest.version);
    for (position, (spec, source)) in plan.tables.iter().zip(&mut state.sources).enumerate() {
        let shape_max = state.mapping.shape_max(manifest, spec, position);
        let shape = state.options.source_shapes.get(&spec.from).copied();
        source.shape = shape.map(|shape| shape.min(shape_max.unwrap_or(shape)));
    }
}

fn space_for(origin: &mut Origin, table: &MigrationTable) -> usize {
    let known = origin.spaces.iter().position(|space| space.is_for(table));
    known.unwrap_or_else(|| {
        origin.spaces.push(OriginSpace {
            from: table.from.clone(),
            to: table.to.clone(),
            command: table.command.clone(),
            ..OriginSpace::default()
        });
        origin.spaces.len() - 1
    })
}

/// Checks that no running migration writes the same local tables or the same provenance.
fn check_exclusive(catalog: &Catalog, plan: &PlanMigration, state: &Replication) -> Result<(), String> {
    for table in state.targets.keys() {
        check::check_unfilled(catalog, &plan.application, table)?;
    }
    for (id, ..) in catalog.migrations() {
        let other = catalog
            .replications
            .get(&id)
            .filter(|other| other.origin == state.origin);
        let is_read =
            |source: &SourceState| other.is_some_and(|it| it.sources.iter().any(|it| it.space == source.space));
        if let Some(position) = state.sources.iter().position(is_read) {
            let table = &plan.tables[position].from;
            return Err(format!(
                "migration {id} is already copying table {table:?}: stop it first"
            ));
        }
    }
    Ok(())
}
