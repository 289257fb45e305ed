//! Redaction of application data in change records. A record can quote rows and replies, in the findings of a rehearsal
//! or data verification and in the cause of a revert. Any principal with any right can see changes, but not all of them
//! may see that data.

use client::wire::ChangeRecord;
use machine::{Awaited, Blocker, Caller, Catalog, Change, ChangeEvent, Happened, Right, Subject, Wish};

/// Returns whether the caller may see quoted data. That requires the right to change the application or to read all of
/// its tables.
pub(super) fn are_shown(catalog: &Catalog, change: &Change, to: Option<&Caller>) -> bool {
    let Subject::Application(upgrade) = &change.subject else {
        return true;
    };
    // Only a grant for all tables matches the name `*`.
    catalog.allows(to, &Wish::within(Right::Read, &upgrade.application, "*"))
        || catalog.allows(to, &Wish::with(Right::Change, &upgrade.application))
}

/// Returns a history event with its quoted data removed.
pub(super) fn event_without(event: &ChangeEvent) -> ChangeEvent {
    let mut event = event.clone();
    if let Happened::CameOutOtherwise { sample } = &mut event.what {
        *sample = None;
    } else if let Happened::TakenBack { cause, .. } = &mut event.what {
        *cause = None;
    } else if let Happened::RowsVerified { tally, .. } = &mut event.what {
        tally.first = None;
    }
    event
}

/// Returns the blockers, and removes their quoted data unless `are_shown` is true.
pub(super) fn blockers(mut blockers: Vec<Blocker>, are_shown: bool) -> Vec<Blocker> {
    for blocker in blockers.iter_mut().filter(|_| !are_shown) {
        if let Awaited::ApprovalOfRows { tally, .. } = &mut blocker.what {
            tally.first = None;
        }
    }
    blockers
}

/// Removes the quoted data from the record's other fields.
pub(super) fn withhold(record: &mut ChangeRecord) {
    record
        .rehearsal
        .iter_mut()
        .for_each(|rehearsal| rehearsal.samples.clear());
    record.verified.iter_mut().for_each(|verified| verified.samples.clear());
    record.reverted.iter_mut().for_each(|reverted| reverted.cause = None);
}

#[cfg(test)]
mod tests {
    use machine::{ChangeId, Index, Named, NodeId, RowTally, TimeMs, Unconverted};

    use super::*;

    #[test]
    fn unconverted_row_is_redacted() {
        let first = Some(Unconverted {
            key: "ada".into(),
            why: "a secret".into(),
        });
        let (node, tally) = (
            Named {
                node: NodeId(1),
                name: "a".into(),
            },
            RowTally {
                rows: 2,
                failed: 1,
                first,
            },
        );
        let what = Awaited::ApprovalOfRows {
            change: ChangeId(1),
            node: node.clone(),
            tally: tally.clone(),
        };
        let blocker = Blocker {
            node: None,
            since: TimeMs(0),
            what,
        };
        for are_shown in [true, false] {
            assert_eq!(
                blockers(vec![blocker.clone()], are_shown)[0]
                    .what
                    .to_string()
                    .contains("a secret"),
                are_shown
            );
        }
        let event = ChangeEvent {
            index: Index(1),
            time: TimeMs(0),
            what: Happened::RowsVerified { node, tally },
            reason: String::new(),
        };
        assert!(event.to_string().contains("a secret") && !event_without(&event).to_string().contains("a secret"));
    }
}
