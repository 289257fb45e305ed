//! Replacements, which exchange the new version of an open change and keep its revert target.
//!
//! A replacement is a second change, from the faulty version to the fix, so it is prepared, blocked and aborted like any
//! upgrade. It ends at its switch, which makes the fix the new version of the open change. The open change thus keeps
//! its id and its safeguards. If several changes are open, the newest one is replaced.

use super::preconditions::{active_manifest, change_running};
use super::releases::{Release, stack};
use super::{gc, steps};
use crate::change::lifecycle;
use crate::tables::remainders::stores;
use crate::tables::{checks, indexes, moves};
use crate::{
    Catalog, ChangeEventKind, ChangeId, Decision, Feature, Index, PlanApplication, Safeguards, Stage, StoredMove,
    TableMove, TimeMs, refused,
};

/// Checks that the application has an open change, and no other replacement.
pub(super) fn check_open(catalog: &Catalog, name: &str) -> Result<(), Decision> {
    if !catalog.has(Feature::Replacements) {
        let reason = format!(
            "replacing the version of an open change requires cluster level {}: raise it first (seachange level raise)",
            Feature::Replacements.level()
        );
        return Err(refused("level_too_low", reason));
    }
    if let Some((id, change, upgrade)) = catalog.upcoming_change(name) {
        return Err(change_running(id, change, upgrade));
    }
    if catalog.running_change(name).is_none() {
        let reason = format!("{name} has no open change whose version could be replaced: upgrade without --replace");
        return Err(refused("plan_contradicts_itself", reason));
    }
    Ok(())
}

/// Checks that a replacement has the active version's tables, shapes and moves. The error includes a pointer into the
/// manifest.
pub(super) fn check_layout(
    catalog: &Catalog,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> Result<(), (String, Decision)> {
    let (manifest, declared) = (&plan.manifest, safeguards.moves());
    let open = catalog
        .applications
        .get(&manifest.application)
        .and_then(|it| it.reversible);
    let Some((open, active)) = open.zip(active_manifest(catalog, plan)) else {
        return Ok(());
    };
    let refuse = |pointer: String, difference: String| {
        let reason = format!(
            "version {} cannot replace version {}, because {difference}. Declare the same tables, shapes and moves, or \
             revert or finalize change {open} and upgrade without --replace",
            manifest.version, active.version
        );
        Err((pointer, refused("change_running", reason)))
    };
    for name in active.tables.iter().chain(&manifest.tables).map(|table| &table.name) {
        let difference = match active.table(name).zip(manifest.table(name)) {
            Some((old, new)) if old.shape == new.shape => continue,
            Some(_) => format!("table {name} has another shape"),
            None => format!("only one of them has table {name}"),
        };
        return refuse(manifest.table_pointer(name), difference);
    }
    let running = catalog.moving(&manifest.application).map_or(&[][..], |it| &it.moves);
    let changed = changed_move(catalog, Release::planned(plan, safeguards));
    let renames = catalog.renames_of(&manifest.application).iter().map(|it| &it.spec);
    let keeps_rename = |spec: &&TableMove| {
        let schema = safeguards.contract.as_ref().and_then(|it| it.row_schemas.get(&spec.to));
        declared.iter().any(|one| continues(one, spec))
            && schema == catalog.row_schema(&active.application, active.version, &spec.to)
    };
    let changed = changed.or_else(|| renames.clone().find(|it| !keeps_rename(it)));
    let specs = running.iter().map(|it| &it.spec).chain(renames);
    let mut unapplied = moves::unapplied(catalog, active, manifest, declared);
    let added = unapplied.find(|one| specs.clone().all(|spec| !spec.has_tables_of(one)));
    let Some(one) = changed.or(added) else {
        return Ok(());
    };
    let mut pointers = declared.iter().zip(TableMove::pointers(declared));
    let pointer = pointers.find(|(it, _)| it.has_tables_of(one));
    refuse(
        pointer.map_or_else(|| "/moves".to_owned(), |(_, pointer)| pointer),
        format!("they differ in the move from table {} to table {}", one.from, one.to),
    )
}

/// Returns a running move that the release cannot take over.
pub(super) fn changed_move<'c>(catalog: &'c Catalog, release: Release<'_>) -> Option<&'c TableMove> {
    let manifest = release.manifest;
    let running = &catalog.moving(&manifest.application)?.moves;
    let is_declared = |stored: &StoredMove| {
        let converts = |it: &crate::manifest::TableSpec| it.converts_from(release.contract, stored.from_shape);
        let due: Vec<_> = running.iter().map(|it| &it.spec).collect();
        let keeps_shape = (running.iter()).any(|it| it.spec.from == stored.spec.to && it.from_shape == stored.to_shape);
        let is_exempt = !stored.is_converted && moves::joins_unchanged_table(catalog, &stored.spec, &due, keeps_shape);
        release.moves().iter().any(|one| continues(one, &stored.spec))
            && (is_exempt || manifest.table(&stored.spec.to).is_some_and(converts) == stored.is_converted)
    };
    let changed = running.iter().find(|stored| !is_declared(stored));
    changed.map(|stored| &stored.spec)
}

/// Returns whether a declared move can take over a running one. The rows are already moved and linked, so only the
/// program that converts documents back can change.
pub(super) fn continues(one: &TableMove, running: &TableMove) -> bool {
    one.has_tables_of(running)
        && one.forward == running.forward
        && one.back.key == running.back.key
        && one.back.document.is_some() == running.back.document.is_some()
}

/// Activates the version of the replacement `id`, as the new version of the change `open`.
pub(super) fn switch(
    catalog: &mut Catalog,
    at: (Index, TimeMs),
    id: ChangeId,
    open: ChangeId,
) -> Option<ChangeEventKind> {
    let (index, time) = at;
    let upgrade = catalog.upgrade(id)?.clone();
    let (name, replaced, to) = (&upgrade.application, upgrade.from?, upgrade.to);
    steps::activate(catalog, name, index, to)?;
    gc::unretire(catalog, name, to);
    lifecycle::end(catalog, id, Stage::Finalized);
    let replacement = catalog.changes.get_mut(&id)?;
    replacement.switch_index = Some(index);
    let readiness = replacement.readiness.clone();
    let change = catalog.changes.get_mut(&open)?;
    change.readiness = readiness;
    change.upgrade_mut()?.to = to;
    if let Some(state) = catalog.safeguard_states.get_mut(&open) {
        state.refusals = 0;
    }
    moves::replace_version(catalog, name, to);
    stores::open_shapes(catalog, name);
    checks::background::after_switch(catalog, id, indexes::NONE_EMPTY);
    indexes::settle(catalog, name, time, indexes::NONE_EMPTY);
    stack::rescan_reshaped(catalog, name, time);
    let from_index = index.next();
    let text = format!("version {to} replaces version {replaced} from entry {from_index} (change {id})");
    catalog.record_event(open, at, ChangeEventKind::Text { text });
    Some(ChangeEventKind::Switched {
        to,
        from_index,
        finalized: false,
    })
}

impl Catalog {
    /// Returns the replacement that is being prepared for the change `open`.
    fn replacement_of(&self, open: ChangeId) -> Option<ChangeId> {
        let name = &self.upgrade(open)?.application;
        let (id, ..) = self.upcoming_change(name)?;
        (self.is_replacement(id) && self.applications.get(name)?.reversible == Some(open)).then_some(id)
    }

    /// Returns whether a change was planned to replace the new version of another change.
    #[must_use]
    pub fn is_replacement(&self, id: ChangeId) -> bool {
        self.safeguards(id).is_some_and(|safeguards| safeguards.replace)
    }

    /// Returns the reason why the switched change `open` cannot be finalized now, if there is one.
    #[must_use]
    pub fn finalize_obstacle(&self, open: ChangeId) -> Option<String> {
        let id = self.replacement_of(open)?;
        Some(format!(
            "cannot finalize change {open} while change {id} is replacing its version: wait for that change, or abort it"
        ))
    }
}
