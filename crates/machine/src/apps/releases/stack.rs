//! Updates the stack of switched changes when a release is added to it, or when the active version changes.

use super::{Release, targets};
use crate::change::lifecycle;
use crate::tables::moves::{self, applied};
use crate::tables::remainders::stores;
use crate::{Catalog, ChangeEventKind, ChangeId, Index, Stage, TimeMs};

/// Ends the revert targets that cannot outlast the switch of the change `id`, and returns whether there were any. The
/// caller must then settle the indexes.
pub(in crate::apps) fn end_targets(catalog: &mut Catalog, at: (Index, TimeMs), id: ChangeId) -> bool {
    let ended = Release::of_change(catalog, id).map_or_else(Vec::new, |release| targets::ended(catalog, release));
    for target in &ended {
        let text = target.to_string();
        end_target(catalog, at, target.change, &text);
        catalog.record_event(id, at, ChangeEventKind::Text { text });
    }
    !ended.is_empty()
}

/// Ends the switched change `id`. If an earlier change is open, a revert of that one still undoes both.
///
/// The fields that the change has dropped stay protected, because no operator has agreed to discard them.
fn end_target(catalog: &mut Catalog, at: (Index, TimeMs), id: ChangeId, reason: &str) {
    let Some((_, change, upgrade)) = catalog.upgrade_record(id) else {
        return;
    };
    let (name, to, readiness) = (upgrade.application.clone(), upgrade.to, change.readiness.clone());
    let earlier = catalog.switched_changes(&name).rfind(|(earlier, ..)| *earlier < id);
    let earlier = earlier.map(|(earlier, ..)| earlier);
    lifecycle::end(catalog, id, Stage::Finalized);
    catalog.update_reversible(&name);
    catalog.record_event_with_reason(id, at, ChangeEventKind::Finalized { to }, reason);
    let Some(earlier) = earlier else {
        return applied::record_final(catalog, &name, id, to);
    };
    if let Some(change) = catalog.changes.get_mut(&earlier) {
        change.readiness = readiness;
        change.upgrade_mut().into_iter().for_each(|upgrade| upgrade.to = to);
    }
    let text = format!("the change now includes change {id}, and ends at version {to}");
    catalog.record_event(earlier, at, ChangeEventKind::Text { text });
}

/// Makes the switched migration, if there is one, use the code of the version that has become active on top of it.
pub(in crate::apps) fn follow_active_version(catalog: &mut Catalog, name: &str, time: TimeMs) {
    let active = catalog
        .applications
        .get(name)
        .and_then(|application| application.active);
    if let Some(active) = active.filter(|_| catalog.switched_migration(name).is_some()) {
        moves::replace_version(catalog, name, active);
        rescan_reshaped(catalog, name, time);
    }
}

/// Rescans the indexes of the tables that the switched migration reshapes, because another version may convert their rows
/// differently.
pub(in crate::apps) fn rescan_reshaped(catalog: &mut Catalog, name: &str, time: TimeMs) {
    let migration = catalog.switched_migration(name);
    let reshaped = migration.map(|(.., upgrade)| stores::reshaped(catalog, upgrade));
    for index in catalog.indexes.values_mut().flat_map(|it| it.stored.values_mut()) {
        if reshaped.iter().flatten().any(|table| table.id == index.rows_of) {
            index.rescan(time);
        }
    }
}
