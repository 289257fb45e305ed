//! Compares the outcomes of transfers with the event stream while the load runs. A transfer is forgotten once it has been
//! checked, so memory use does not grow with time.

use std::collections::{BTreeMap, HashMap};

use serde::Deserialize;

use crate::commands::demo::load::End;

/// The maximum number of unchecked transfers. The load pauses at this limit, for example if the stream is unreadable.
const UNCHECKED_MAX: usize = 100_000;

/// The state of the verification.
pub struct Tally {
    /// The transfers that have not been checked yet, by id.
    unchecked: HashMap<String, Transfer>,
    /// The offset of the next event to read.
    pub offset: u64,
    /// The balances of the demo's accounts according to the events before `offset`, or the reason that they are unknown.
    pub balances: Result<BTreeMap<String, i64>, &'static str>,
    pub counts: Counts,
}

struct Transfer {
    /// The outcome, or `None` while the transfer is in flight.
    end: Option<End>,
    /// The number of events with the transfer's id.
    events: u32,
    /// Whether a mismatch between the outcome and the events would prove a fault.
    is_verifiable: bool,
}

/// The results of the transfers that have been checked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    pub acknowledged: u64,
    /// Transfers for which the client returned an error.
    pub failed: u64,
    /// Acknowledged transfers without an event.
    pub lost: u64,
    /// Transfers with more than one event.
    pub duplicated: u64,
    /// Transfers that have an event although they were reported to have had no effect.
    pub unexpected: u64,
    /// Transfers whose events were trimmed before they were read, or were emitted by unknown code.
    pub unverified: u64,
}

/// An event of `ledger.transfers`. A visitor's transfer need not have an id.
#[derive(Deserialize)]
struct Event {
    id: Option<String>,
    from: String,
    to: String,
    amount: i64,
    #[serde(default)]
    fee: i64,
}

impl Tally {
    pub fn new(opening_balances: BTreeMap<String, i64>) -> Tally {
        Tally {
            unchecked: HashMap::new(),
            offset: 0,
            balances: Ok(opening_balances),
            counts: Counts::default(),
        }
    }

    /// Registers a transfer before it is sent. Returns false if there are too many unchecked transfers, in which case it
    /// must not be sent.
    pub fn begin(&mut self, id: &str) -> bool {
        if self.unchecked.len() >= UNCHECKED_MAX {
            return false;
        }
        let transfer = Transfer {
            end: None,
            events: 0,
            is_verifiable: true,
        };
        self.unchecked.insert(id.to_owned(), transfer);
        true
    }

    pub fn end(&mut self, id: &str, end: End) {
        if let Some(transfer) = self.unchecked.get_mut(id) {
            transfer.end = Some(end);
        }
    }

    /// Returns the ids of the unchecked transfers that have an outcome.
    pub fn ended(&self) -> Vec<String> {
        let ended = self.unchecked.iter().filter(|(_, transfer)| transfer.end.is_some());
        ended.map(|(id, _)| id.clone()).collect()
    }

    /// Records the event at `self.offset`. An event of another client affects only the balances.
    pub fn record_event(&mut self, value: &[u8]) {
        self.offset += 1;
        let Ok(event) = serde_json::from_slice::<Event>(value) else {
            self.balances = Err("the stream contains an event that is not a transfer");
            return;
        };
        if let Some(transfer) = event.id.and_then(|id| self.unchecked.get_mut(&id)) {
            transfer.events = transfer.events.saturating_add(1);
        }
        let debit = event.amount.saturating_add(event.fee).saturating_neg();
        for (account, change) in [(event.from, debit), (event.to, event.amount)] {
            if let Some(balance) = self.balances.as_mut().ok().and_then(|all| all.get_mut(&account)) {
                *balance = balance.saturating_add(change);
            }
        }
    }

    /// Records that the events are no evidence for the balances or for the transfers that are currently unchecked.
    pub fn distrust_events(&mut self, reason: &'static str) {
        self.balances = Err(reason);
        for transfer in self.unchecked.values_mut() {
            transfer.is_verifiable = false;
        }
    }

    /// Checks and forgets transfers. Every event that was committed before they ended must have been recorded.
    pub fn check(&mut self, ids: &[String]) {
        let counts = &mut self.counts;
        for transfer in ids.iter().filter_map(|id| self.unchecked.remove(id)) {
            let expected = match transfer.end {
                Some(End::Acknowledged { .. }) => 1..=1,
                Some(End::Refused | End::Failed { unknown: false }) => 0..=0,
                Some(End::Failed { unknown: true }) | None => 0..=1,
            };
            counts.acknowledged += u64::from(matches!(transfer.end, Some(End::Acknowledged { .. })));
            counts.failed += u64::from(matches!(transfer.end, Some(End::Failed { .. })));
            match transfer.events {
                events if expected.contains(&events) => {}
                _ if !transfer.is_verifiable => counts.unverified += 1,
                0 => counts.lost += 1,
                1 => counts.unexpected += 1,
                _ => counts.duplicated += 1,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACKNOWLEDGED: End = End::Acknowledged { index: 1 };

    /// Returns a tally of transfers from `a` to `b`, each with an outcome and a number of events.
    fn tally(transfers: &[(End, usize)]) -> Tally {
        let mut tally = Tally::new([("a".to_owned(), 100), ("b".to_owned(), 100)].into());
        for (id, (end, events)) in transfers.iter().enumerate() {
            assert!(tally.begin(&id.to_string()));
            let event = format!(r#"{{"id":"{id}","from":"a","to":"b","amount":5}}"#);
            (0..*events).for_each(|_| tally.record_event(event.as_bytes()));
            tally.end(&id.to_string(), *end);
        }
        tally
    }

    fn faults(mut tally: Tally) -> [u64; 4] {
        tally.check(&tally.ended());
        assert!(tally.unchecked.is_empty());
        let counts = tally.counts;
        [counts.lost, counts.duplicated, counts.unexpected, counts.unverified]
    }

    #[test]
    fn mismatched_events_are_faults() {
        let unknown = End::Failed { unknown: true };
        let correct = [(ACKNOWLEDGED, 1), (End::Refused, 0), (unknown, 0), (unknown, 1)];
        assert_eq!(faults(tally(&correct)), [0; 4]);
        assert_eq!(faults(tally(&[(ACKNOWLEDGED, 0)])), [1, 0, 0, 0]);
        assert_eq!(faults(tally(&[(ACKNOWLEDGED, 2), (unknown, 2)])), [0, 2, 0, 0]);
        assert_eq!(faults(tally(&[(End::Refused, 1)])), [0, 0, 1, 0]);
    }

    #[test]
    fn trimmed_events_are_not_lost() {
        let mut tally = tally(&[(ACKNOWLEDGED, 1), (ACKNOWLEDGED, 0)]);
        tally.distrust_events("trimmed");
        assert!(tally.balances.is_err());
        assert_eq!(faults(tally), [0, 0, 0, 1]);
    }

    #[test]
    fn visitor_transfers_affect_only_balances() {
        let mut tally = tally(&[(ACKNOWLEDGED, 1)]);
        tally.record_event(br#"{"from":"b","to":"ada","amount":20,"fee":1}"#);
        assert_eq!(tally.balances, Ok([("a".to_owned(), 95), ("b".to_owned(), 84)].into()));
        assert_eq!(faults(tally), [0; 4]);
    }

    #[test]
    fn unchecked_transfers_are_limited() {
        let mut tally = tally(&[]);
        assert!((0..UNCHECKED_MAX).all(|id| tally.begin(&id.to_string())));
        assert!(!tally.begin("another"));
    }
}
