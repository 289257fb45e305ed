//! Redaction of application data in change records. A record can quote rows and replies, in the findings of a rehearsal
//! or data verification and in the cause of a revert. Any principal with any right can see changes, but not all of them
//! may see that data.

use client::wire::{ApplicationInfo, ChangeRecord};
use machine::{
    Action, Blocker, BlockerKind, Caller, Catalog, Change, ChangeEvent, ChangeEventKind, ChangeId, Right, Subject,
    TimeMs,
};

/// Returns whether the caller may see quoted data. That requires the right to change the application or to read all of
/// its tables.
pub(crate) fn may_see_data(catalog: &Catalog, change: &Change, to: Option<&Caller>) -> bool {
    let Subject::Application(upgrade) = &change.subject else {
        return true;
    };
    // Only a grant for all tables matches the name `*`.
    catalog.allows(to, &Action::within(Right::Read, &upgrade.application, "*"))
        || catalog.allows(to, &Action::with(Right::Change, &upgrade.application))
}

/// Returns a history event with its quoted data removed.
pub(crate) fn redacted_event(event: &ChangeEvent) -> ChangeEvent {
    let mut event = event.clone();
    if let ChangeEventKind::CameOutOtherwise { sample } = &mut event.kind {
        *sample = None;
    } else if let ChangeEventKind::AutomaticallyReverted { cause, .. } = &mut event.kind {
        *cause = None;
    } else if let ChangeEventKind::RowsVerified { tally, .. } = &mut event.kind {
        tally.first = None;
    }
    event
}

/// Returns the blockers, and removes their quoted data unless `shows_data` is true.
fn blockers(mut blockers: Vec<Blocker>, shows_data: bool) -> Vec<Blocker> {
    for blocker in blockers.iter_mut().filter(|_| !shows_data) {
        if let BlockerKind::ApprovalOfRows { tally, .. } = &mut blocker.kind {
            tally.first = None;
        }
    }
    blockers
}

/// Returns a change's blockers as of log time `now`. They name a table's rows only if the caller may read it.
pub(crate) fn blockers_for(catalog: &Catalog, id: ChangeId, now: TimeMs, to: Option<&Caller>) -> Vec<Blocker> {
    let mut found = machine::change::report(catalog, id, now).blockers;
    if let Some(upgrade) = catalog.upgrade(id) {
        let may_read = |table: &str| catalog.allows(to, &Action::within(Right::Read, &upgrade.application, table));
        for blocker in &mut found {
            blocker.kind.redact_rows(may_read);
        }
    }
    let change = catalog.changes.get(&id);
    blockers(found, change.is_some_and(|change| may_see_data(catalog, change, to)))
}

/// Returns an application's record without the keys and samples of the tables that the caller may not read.
pub(crate) fn application_for(catalog: &Catalog, mut app: ApplicationInfo, to: Option<&Caller>) -> ApplicationInfo {
    let name = app.name.clone();
    let is_hidden = |table: &str| !catalog.allows(to, &Action::within(Right::Read, &name, table));
    for conversion in app.conversions.iter_mut().filter(|it| is_hidden(&it.table)) {
        conversion.reached.clear();
        conversion.samples.clear();
    }
    for index in app.indexes.iter_mut().filter(|it| is_hidden(&it.table)) {
        index.samples.clear();
    }
    let steps = catalog.stepping(&name).map_or(&[][..], |it| &it.steps);
    let first_step = app.moves.len().saturating_sub(steps.len());
    for (position, one) in app.moves.iter_mut().enumerate() {
        let is_hidden = match position
            .checked_sub(first_step)
            .and_then(|position| steps.get(position))
        {
            Some(step) => step.bound.spec.table_names().any(|table| is_hidden(table)),
            None => is_hidden(&one.from) || is_hidden(&one.to),
        };
        if is_hidden {
            one.samples.clear();
        }
    }
    app
}

/// Removes the quoted data from the record's other fields.
pub(crate) fn redact_record(record: &mut ChangeRecord) {
    record
        .rehearsal
        .iter_mut()
        .for_each(|rehearsal| rehearsal.samples.clear());
    record.verified.iter_mut().for_each(|verified| verified.samples.clear());
    record.reverted.iter_mut().for_each(|reverted| reverted.cause = None);
}

#[cfg(test)]
mod tests {
    use machine::{Index, NamedNode, NodeId, RowTally, Unconverted};

    use super::*;

    #[test]
    fn unconverted_row_is_redacted() {
        let first = Some(Unconverted {
            key: "ada".into(),
            reason: "a secret".into(),
        });
        let (node, tally) = (
            NamedNode {
                node: NodeId(1),
                name: "a".into(),
            },
            RowTally {
                rows: 2,
                failed: 1,
                first,
            },
        );
        let what = BlockerKind::ApprovalOfRows {
            change: ChangeId(1),
            node: node.clone(),
            tally: tally.clone(),
        };
        let blocker = Blocker {
            node: None,
            since: TimeMs(0),
            kind: what,
        };
        for shows_data in [true, false] {
            assert_eq!(
                blockers(vec![blocker.clone()], shows_data)[0]
                    .kind
                    .to_string()
                    .contains("a secret"),
                shows_data
            );
        }
        let event = ChangeEvent {
            index: Index(1),
            time: TimeMs(0),
            kind: ChangeEventKind::RowsVerified { node, tally },
            reason: String::new(),
        };
        assert!(event.to_string().contains("a secret") && !redacted_event(&event).to_string().contains("a secret"));
    }
}
