//! The oracles that run at the end, when the cluster is idle. They compare the responses that clients received with the
//! final state.

use std::collections::BTreeMap;

use client::wire::{ChangeRecord, Stage};
use machine::{Event, Offset};
use server::samples::ledger::Transferred;

use super::linearizable;
use super::watch::Finding;
use crate::clients::{ACCOUNTS, BALANCE};
use crate::fleet::Number;
use crate::history::{History, Outcome};

/// The sum of all balances, which never changes.
const SUM: i64 = ACCOUNTS as i64 * BALANCE;

/// Checks that every acknowledged transfer was applied exactly once, every transfer with an unknown outcome at most
/// once, and every other transfer never.
///
/// # Errors
/// Reports the first transfer that violates this.
pub fn check_transfers(history: &History, events: &[Event]) -> Result<(), Finding> {
    let mut found: BTreeMap<String, u64> = BTreeMap::new();
    for event in events {
        let transferred: Transferred = serde_json::from_slice(&event.value).map_err(|error| {
            let what = format!("event {} is not a transfer: {error}", event.offset);
            ("exactly once", what)
        })?;
        *found.entry(transferred.id).or_default() += 1;
    }
    for (id, outcome) in &history.transfers {
        let times = found.remove(id).unwrap_or(0);
        let holds = match outcome {
            Outcome::Applied(_) => times == 1,
            Outcome::Unknown | Outcome::Pending => times <= 1,
            Outcome::Refused | Outcome::Failed(_) | Outcome::NotDone => times == 0,
        };
        if !holds {
            let what = format!("transfer {id} had the outcome {outcome:?}, but appears in the stream {times} times");
            return Err(("exactly once", what));
        }
    }
    match found.into_keys().next() {
        Some(id) => Err(("exactly once", format!("no client sent transfer {id}"))),
        None => Ok(()),
    }
}

/// Checks that the offsets are consecutive, beginning at `start`.
///
/// # Errors
/// Reports the first gap.
pub fn check_dense(number: Number, start: Offset, events: &[Event]) -> Result<(), Finding> {
    for (event, expected) in events.iter().zip(start.0..) {
        if event.offset.0 != expected {
            let what = format!("node {number} has offset {} where {expected} is expected", event.offset);
            return Err(("dense streams", what));
        }
    }
    Ok(())
}

/// Checks that the events that the consumer read match the stream. Returns all events, including those that were
/// trimmed before `start`.
///
/// # Errors
/// Reports the first event that differs.
pub fn check_consumed(mut read: Vec<Event>, start: Offset, stored: &[Event]) -> Result<Vec<Event>, Finding> {
    let trimmed = usize::try_from(start.0).unwrap_or(usize::MAX).min(read.len());
    let received = read.split_off(trimmed);
    if let Some((received, _)) = received
        .iter()
        .zip(stored)
        .find(|(received, stored)| received != stored)
    {
        let what = format!("the consumer received a different event at offset {}", received.offset);
        return Err(("consumers read what stands", what));
    }
    read.extend_from_slice(stored);
    Ok(read)
}

/// Checks that every node has the same stream.
///
/// # Errors
/// Reports the first two nodes that differ.
pub fn check_streams(streams: &BTreeMap<Number, (Offset, Vec<Event>)>) -> Result<(), Finding> {
    let Some((first, (begins, expected))) = streams.first_key_value() else {
        return Ok(());
    };
    for (number, (start, events)) in streams {
        if start != begins {
            let what = format!("the stream begins at {begins} on node {first}, at {start} on node {number}");
            return Err(("equal streams", what));
        }
        if events.len() != expected.len() {
            let (here, there) = (events.len(), expected.len());
            let what = format!("node {first} has {there} events, node {number} {here}");
            return Err(("equal streams", what));
        }
        if let Some((event, _)) = events.iter().zip(expected).find(|(here, there)| here != there) {
            let what = format!("nodes {first} and {number} differ at offset {}", event.offset);
            return Err(("equal streams", what));
        }
    }
    Ok(())
}

/// Checks that every query saw the same sum of balances.
///
/// # Errors
/// Reports the first sum that differs.
pub fn check_sums(history: &History) -> Result<(), Finding> {
    match history.sums.iter().find(|(_, sum)| *sum != SUM) {
        Some((at, sum)) => {
            let what = format!("at {at} ns the sum of the balances was {sum} instead of {SUM}");
            Err(("sum of balances", what))
        }
        None => Ok(()),
    }
}

/// The number of operations that a violation lists. The last ones are listed, because they contain the violation.
const OPERATIONS_SHOWN: usize = 12;

/// Checks that the history of each register is linearizable.
///
/// # Errors
/// Reports the first register whose history is not.
pub fn check_registers(history: &History) -> Result<(), Finding> {
    linearizable::check(&history.registers).map_err(|violation| {
        let (all, shown) = (violation.operations.len(), OPERATIONS_SHOWN);
        let last: Vec<String> = violation.operations[all.saturating_sub(shown)..]
            .iter()
            .map(ToString::to_string)
            .collect();
        let what = format!(
            "{} is not linearizable at the last of {all} operations: {}",
            violation.key,
            last.join(", ")
        );
        ("linearizable registers", what)
    })
}

/// Checks that every change has ended, is waiting to be finalized or reverted, or reports a blocker.
///
/// # Errors
/// Reports the first change that is stuck without a reason.
pub fn check_changes(changes: &[ChangeRecord]) -> Result<(), Finding> {
    let stuck = |change: &&ChangeRecord| {
        // A switched change waits for the operator, unless it was planned to finalize automatically.
        let waits_for_operator = change.stage == Stage::Switched && !change.finalize;
        !change.stage.is_final() && !waits_for_operator && change.blockers.is_empty()
    };
    match changes.iter().find(stuck) {
        Some(change) => Err((
            "changes end or say why not",
            format!("change {} is {} and reports no blocker", change.id, change.stage),
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::TimeMs;

    fn event(offset: u64, id: &str) -> Event {
        Event {
            offset: Offset(offset),
            time: TimeMs(0),
            key: None,
            value: format!(r#"{{"id":"{id}","from":"a","to":"b","amount":1}}"#).into(),
            version: 1,
        }
    }

    fn history_with(outcomes: &[(&str, Outcome)]) -> History {
        History {
            transfers: outcomes
                .iter()
                .map(|(id, received)| ((*id).to_owned(), received.clone()))
                .collect(),
            ..History::default()
        }
    }

    #[test]
    fn acknowledged_transfer_must_appear_once() {
        let there = [event(0, "a"), event(1, "b")];
        let all = history_with(&[
            ("a", Outcome::Applied(3)),
            ("b", Outcome::Unknown),
            ("c", Outcome::Unknown),
        ]);
        assert_eq!(check_transfers(&all, &there), Ok(()));
        let lost = history_with(&[
            ("a", Outcome::Applied(3)),
            ("b", Outcome::Unknown),
            ("c", Outcome::Applied(5)),
        ]);
        assert!(check_transfers(&lost, &there).is_err());
        let undone = history_with(&[("a", Outcome::NotDone), ("b", Outcome::Unknown)]);
        assert!(check_transfers(&undone, &there).is_err());
        let doubled = [event(0, "a"), event(1, "b"), event(2, "b")];
        assert!(check_transfers(&all, &doubled).is_err());
        assert!(check_transfers(&history_with(&[("a", Outcome::Applied(3))]), &there).is_err());
    }

    #[test]
    fn change_without_blocker_is_reported_stuck() {
        let change = |stage, finalize| ChangeRecord {
            rehearsal: None,
            verified: Vec::new(),
            id: 7,
            kind: client::wire::ChangeKind::Application,
            application: "ledger".into(),
            from: Some(1),
            to: 2,
            stage,
            finalize,
            switch_index: None,
            reverts_on_trap: false,
            refusals: None,
            refusals_max: None,
            confirm_by_ms: None,
            reverted: None,
            readiness: Vec::new(),
            blockers: Vec::new(),
            history: Vec::new(),
        };
        let ended = [change(Stage::Finalized, true), change(Stage::Switched, false)];
        assert_eq!(check_changes(&ended), Ok(()));
        assert!(check_changes(&[change(Stage::Switched, true)]).is_err());
        assert!(check_changes(&[change(Stage::Preparing, false)]).is_err());
    }

    #[test]
    fn streams_are_dense_and_equal() {
        let there = vec![event(4, "a"), event(5, "b")];
        assert_eq!(check_dense(1, Offset(4), &there), Ok(()));
        assert!(check_dense(1, Offset(3), &there).is_err());
        assert!(check_dense(1, Offset(4), &[event(4, "a"), event(6, "b")]).is_err());
        let start = Offset(4);
        let both = |second: (Offset, Vec<Event>)| BTreeMap::from([(1, (start, there.clone())), (2, second)]);
        assert_eq!(check_streams(&both((start, there.clone()))), Ok(()));
        assert!(check_streams(&both((start, there[..1].to_vec()))).is_err());
        assert!(check_streams(&both((start, vec![event(4, "a"), event(5, "c")]))).is_err());
        assert!(check_streams(&both((Offset(3), there.clone()))).is_err());
    }

    #[test]
    fn consumed_events_must_match_stream() {
        let stored = [event(1, "b"), event(2, "c")];
        let read = vec![event(0, "a"), event(1, "b"), event(2, "c")];
        assert_eq!(check_consumed(read.clone(), Offset(1), &stored), Ok(read.clone()));
        let other = vec![event(0, "a"), event(1, "x"), event(2, "c")];
        assert!(check_consumed(other, Offset(1), &stored).is_err());
    }
}
