//! Selects the commands of the next entry, so that applications take turns (docs/adr/0050).

use std::collections::{BTreeMap, BTreeSet};

use machine::limits::{ENTRY_COMMANDS_MAX, ENTRY_FUEL_BUDGET};

use super::submission::{NameHash, Submission};
use crate::limits::ENTRY_PACK_BYTES;

/// The expected fuel at which an application's turn ends. It is far below the budget, so only a surprise is deferred.
pub(super) const TURN_FUEL: u64 = ENTRY_FUEL_BUDGET / 10;

/// The size and the expected cost of commands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Load {
    pub commands: usize,
    pub bytes: usize,
    pub fuel: u64,
}

impl Load {
    pub fn add(&mut self, other: Load) {
        self.commands += other.commands;
        self.bytes += other.bytes;
        self.fuel += other.fuel;
    }

    pub fn subtract(&mut self, other: Load) {
        self.commands -= other.commands;
        self.bytes -= other.bytes;
        self.fuel -= other.fuel;
    }

    /// Returns whether a command fits into one of `shares` equal parts of an entry. The first one always does.
    fn has_room(&self, bytes: usize, shares: usize) -> bool {
        self.commands == 0
            || self.commands < ENTRY_COMMANDS_MAX / shares && self.bytes + bytes <= ENTRY_PACK_BYTES / shares
    }
}

/// The selection for one entry.
#[derive(Default)]
struct Plan {
    /// The number of commands to take from the front of each submission.
    counts: Vec<usize>,
    load: Load,
    is_full: bool,
}

/// Removes the commands of the next entry from `waiting`, which is in the order of arrival. `expected_fuel` takes the names of
/// an application and a command.
pub(super) fn take(
    waiting: &mut Vec<Submission>,
    expected_fuel: &dyn Fn(&str, &str) -> u64,
) -> (Vec<Submission>, Load) {
    let mut plan = plan(waiting, 1, expected_fuel);
    if plan.is_full {
        let runs = waiting.chunk_by(|one, next| one.application == next.application);
        let applications: BTreeSet<NameHash> = runs.map(|run| run[0].application).collect();
        if applications.len() > 1 {
            plan = self::plan(waiting, applications.len(), expected_fuel);
        }
    }
    let mut taken = Vec::with_capacity(plan.counts.len());
    let mut left = Vec::new();
    for (mut submission, count) in waiting.drain(..plan.counts.len()).zip(plan.counts) {
        if count == submission.requests.count() {
            taken.push(submission);
        } else {
            taken.extend((count > 0).then(|| submission.split_to(count)));
            left.push(submission);
        }
    }
    waiting.splice(..0, left);
    (taken, plan.load)
}

fn plan(waiting: &[Submission], shares: usize, expected_fuel: &dyn Fn(&str, &str) -> u64) -> Plan {
    let mut plan = Plan::default();
    // An application without a load has ended its turn.
    let mut turns: BTreeMap<NameHash, Option<Load>> = BTreeMap::new();
    let mut estimates: BTreeMap<(NameHash, NameHash), u64> = BTreeMap::new();
    let mut held_back = BTreeSet::new();
    let leader_term = waiting.first().map(|first| first.leader_term);
    for submission in waiting.iter().take_while(|next| Some(next.leader_term) == leader_term) {
        let may_start = !matches!(turns.get(&submission.application), Some(None))
            && submission.order.is_none_or(|order| !held_back.contains(&order));
        let mut count = 0;
        for (request, bytes) in submission.requests.sized().take_while(|_| may_start) {
            let application = NameHash::of(request.application);
            let turn = turns.entry(application).or_insert(Some(Load::default()));
            plan.is_full = !plan.load.has_room(bytes, 1);
            turn.take_if(|load| load.fuel >= TURN_FUEL || !load.has_room(bytes, shares));
            let Some(load) = turn.as_mut().filter(|_| !plan.is_full) else {
                break;
            };
            let estimate = estimates.entry((application, NameHash::of(request.command)));
            let fuel = *estimate.or_insert_with(|| expected_fuel(request.application, request.command));
            let command = Load {
                commands: 1,
                bytes,
                fuel,
            };
            load.add(command);
            plan.load.add(command);
            count += 1;
        }
        plan.counts.push(count);
        if plan.is_full {
            break;
        }
        if count < submission.requests.count() {
            held_back.extend(submission.order);
        }
    }
    plan
}

#[cfg(test)]
mod tests {
    use machine::{ConnectionId, LeaderTerm, PackedRequests, Request};

    use super::super::{Admission, Order};
    use super::*;

    /// Returns a submission with one command per letter, which names its application.
    fn submission(connection: Option<u64>, applications: &str, bytes: usize) -> Submission {
        let request = |application: char| Request {
            caller: None,
            request_key: None,
            idempotency_key: None,
            application: application.into(),
            command: "c".into(),
            version: 1,
            payload: vec![0; bytes].into(),
        };
        let requests = PackedRequests::from(&Vec::from_iter(applications.chars().map(request))[..]);
        let order = connection.map(|id| Order::Connection(ConnectionId(id)));
        let admitted = Admission::new(usize::MAX).admit(requests, LeaderTerm::default(), order);
        admitted.unwrap().0
    }

    /// Returns the applications of each entry's commands. Those of `x` use a whole turn.
    fn entries(waiting: impl IntoIterator<Item = Submission>) -> Vec<String> {
        let mut waiting = Vec::from_iter(waiting);
        let next = || {
            let (taken, load) = take(&mut waiting, &|application, _| {
                u64::from(application == "x") * TURN_FUEL
            });
            let requests = taken.iter().flat_map(|submission| submission.requests.sized());
            let names: String = requests.map(|(request, _)| request.application).collect();
            assert_eq!(load.commands, names.len());
            (!names.is_empty()).then_some(names)
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn expensive_application_yields_to_others() {
        let waiting = [
            submission(Some(1), "xxx", 0),
            submission(Some(2), "ab", 0),
            submission(None, "a", 0),
        ];
        assert_eq!(entries(waiting), ["xaba", "x", "x"]);
    }

    #[test]
    fn connection_keeps_order_across_applications() {
        let waiting = [
            submission(Some(1), "xaxb", 0),
            submission(Some(1), "c", 0),
            submission(Some(2), "d", 0),
        ];
        assert_eq!(entries(waiting), ["xad", "xbc"]);
    }

    #[test]
    fn full_entry_is_shared() {
        let flood = (0..2 * ENTRY_COMMANDS_MAX).map(|_| submission(Some(1), "a", 0));
        let entries = entries(flood.chain([submission(None, "b", 0)]));
        assert_eq!(entries[0], "a".repeat(ENTRY_COMMANDS_MAX / 2) + "b");
        assert_eq!(entries[1].len(), ENTRY_COMMANDS_MAX);
    }

    #[test]
    fn entry_respects_size_limit() {
        let overhead = submission(None, "a", ENTRY_PACK_BYTES / 4).requests.bytes() - ENTRY_PACK_BYTES / 4;
        let first = |bytes| entries((0..5).map(|_| submission(None, "a", bytes - overhead)))[0].len();
        let sizes = [ENTRY_PACK_BYTES / 4, ENTRY_PACK_BYTES / 4 + 1, ENTRY_PACK_BYTES + 1];
        assert_eq!(sizes.map(first), [4, 3, 1]);
    }
}
