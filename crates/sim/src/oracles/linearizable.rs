//! A linearizability checker for registers. It decides whether the observed operations have a total order in which each
//! takes effect at one instant between its call and its return.
//!
//! It uses Wing and Gong's search with Lowe's cache of visited states ("Testing for linearizability", 2017), as
//! porcupine does. Without the cache, a few dozen operations of five clients would take too long. Checking each key
//! separately is sufficient, because linearizability is local (Herlihy and Wing, 1990, theorem 1).

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt;

/// A client's operation on one register, with its result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// The time of the call, in any unit.
    pub called: u64,
    /// The time of the response, or `None` if none arrived. In that case, the operation may take effect at any later
    /// time.
    pub returned: Option<u64>,
    pub action: Action,
}

/// The kind and value of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// A write of the value.
    Write(String),
    /// A read that returned the value, or `None` if the register was empty.
    Read(Option<String>),
}

impl fmt::Display for Operation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.action {
            Action::Write(value) => write!(out, "write {value}")?,
            Action::Read(Some(value)) => write!(out, "read {value}")?,
            Action::Read(None) => write!(out, "read nothing")?,
        }
        match self.returned {
            Some(returned) => write!(out, " ({}..{returned})", self.called),
            None => write!(out, " ({}.., no response)", self.called),
        }
    }
}

/// A history that is not linearizable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The register's key.
    pub key: String,
    /// The shortest prefix of the history, by time, that is not linearizable.
    pub operations: Vec<Operation>,
}

/// Checks the history of each key separately.
///
/// # Errors
/// Returns the first history that is not linearizable.
pub fn check(histories: &BTreeMap<String, Vec<Operation>>) -> Result<(), Violation> {
    for (key, operations) in histories {
        if !is_linearizable(operations) {
            return Err(Violation {
                key: key.clone(),
                operations: shortest(operations),
            });
        }
    }
    Ok(())
}

/// Returns the shortest prefix, by time, that is not linearizable. The last operation to return reveals the violation.
fn shortest(operations: &[Operation]) -> Vec<Operation> {
    let mut ends: Vec<u64> = operations.iter().filter_map(|operation| operation.returned).collect();
    ends.sort_unstable();
    for end in ends {
        let seen = until(operations, end);
        if !is_linearizable(&seen) {
            return seen;
        }
    }
    operations.to_vec()
}

/// Returns the history as it was known at `moment`: the completed operations, and the writes that were in progress.
fn until(operations: &[Operation], moment: u64) -> Vec<Operation> {
    let mut seen = Vec::new();
    for operation in operations {
        let responded = operation.returned.is_some_and(|returned| returned <= moment);
        let called = operation.called <= moment;
        match &operation.action {
            _ if responded => seen.push(operation.clone()),
            Action::Write(_) if called => seen.push(Operation {
                returned: None,
                ..operation.clone()
            }),
            Action::Write(_) | Action::Read(_) => {}
        }
    }
    seen
}

/// Returns whether the operations on an initially empty register are linearizable.
#[must_use]
pub fn is_linearizable(operations: &[Operation]) -> bool {
    let mut all: Vec<(&Operation, u64)> = operations
        .iter()
        .filter_map(|operation| Some((operation, latest(operation, operations)?)))
        .collect();
    all.sort_by_key(|(operation, _)| operation.called);
    let (operations, returns) = all.into_iter().unzip();
    let mut search = Search {
        returns,
        operations,
        visited: HashSet::new(),
    };
    search.run()
}

/// Returns the latest time at which an operation can have taken effect, or `None` if the operation cannot affect the
/// result.
fn latest(operation: &Operation, all: &[Operation]) -> Option<u64> {
    let value = match (&operation.action, operation.returned) {
        (_, Some(returned)) => return Some(returned),
        (Action::Read(_), None) => return None,
        (Action::Write(value), None) => value,
    };
    // Every write without a response doubles the search space, so narrow it down using the reads. A write whose value
    // was never read can be ignored. A write of a unique value must have taken effect by the time that value was first
    // read.
    let same_writes = all.iter().filter(|other| other.action == operation.action).count();
    let seen = Action::Read(Some(value.clone()));
    let first_seen = all
        .iter()
        .filter(|other| other.action == seen)
        .filter_map(|read| read.returned)
        .min();
    match first_seen {
        None => None,
        Some(first_seen) if same_writes == 1 => Some(first_seen),
        Some(_) => Some(u64::MAX),
    }
}

/// A search state: a bit set of the linearized operations, and the index of the last write among them.
type State = (Vec<u64>, Option<usize>);

struct Search<'a> {
    operations: Vec<&'a Operation>,
    returns: Vec<u64>,
    visited: HashSet<State>,
}

impl Search<'_> {
    fn run(&mut self) -> bool {
        let words = self.operations.len().div_ceil(64);
        let mut open: Vec<State> = vec![(vec![0; words], None)];
        while let Some((done, last)) = open.pop() {
            if !self.visited.insert((done.clone(), last)) {
                continue;
            }
            if self.is_complete(&done) {
                return true;
            }
            for next in self.possible(&done) {
                let operation = self.operations[next];
                let after = match &operation.action {
                    Action::Write(_) => Some(next),
                    Action::Read(seen) if *seen == self.value(last) => last,
                    Action::Read(_) => continue,
                };
                let mut done = done.clone();
                done[next / 64] |= 1 << (next % 64);
                open.push((done, after));
            }
        }
        false
    }

    fn value(&self, last: Option<usize>) -> Option<String> {
        match &self.operations[last?].action {
            Action::Write(value) => Some(value.clone()),
            Action::Read(_) => None,
        }
    }

    /// Returns whether all operations are linearized, apart from writes without a response, which are optional.
    fn is_complete(&self, done: &[u64]) -> bool {
        let mut all = (0..self.operations.len()).filter(|at| !is_done(done, *at));
        all.all(|at| self.returns[at] == u64::MAX)
    }

    /// Returns the operations that can be linearized next: those called no later than the earliest return among the
    /// remaining ones.
    fn possible(&self, done: &[u64]) -> BTreeSet<usize> {
        let left = || (0..self.operations.len()).filter(|at| !is_done(done, *at));
        let first = left().map(|at| self.returns[at]).min().unwrap_or(u64::MAX);
        left().filter(|at| self.operations[*at].called <= first).collect()
    }
}

fn is_done(done: &[u64], at: usize) -> bool {
    done[at / 64] & (1 << (at % 64)) != 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn write(called: u64, returned: impl Into<Option<u64>>, value: &str) -> Operation {
        Operation {
            called,
            returned: returned.into(),
            action: Action::Write(value.to_owned()),
        }
    }

    fn read(called: u64, returned: u64, value: &str) -> Operation {
        let value = (!value.is_empty()).then(|| value.to_owned());
        Operation {
            called,
            returned: Some(returned),
            action: Action::Read(value),
        }
    }

    #[test]
    fn read_sees_latest_or_concurrent_write() {
        assert!(is_linearizable(&[]));
        assert!(is_linearizable(&[write(0, 1, "a"), read(2, 3, "a")]));
        assert!(!is_linearizable(&[write(0, 1, "a"), read(2, 3, "")]));
        assert!(is_linearizable(&[write(0, 5, "a"), read(2, 3, "")]));
        assert!(is_linearizable(&[write(0, 5, "a"), read(2, 3, "a")]));
        let back = [write(0, 1, "a"), write(2, 9, "b"), read(3, 4, "b"), read(5, 6, "a")];
        assert!(
            !is_linearizable(&back),
            "a read must not return an older value than an earlier read"
        );
        assert!(!is_linearizable(&[read(0, 1, "a"), write(2, 3, "a")]));
    }

    #[test]
    fn unacknowledged_write_may_apply_late_or_never() {
        let lost = write(0, None, "a");
        assert!(is_linearizable(&[lost.clone(), read(1, 2, "")]));
        assert!(is_linearizable(&[lost.clone(), read(1, 2, "a")]));
        assert!(is_linearizable(&[lost.clone(), read(1, 2, ""), read(3, 4, "a")]));
        assert!(!is_linearizable(&[lost, read(1, 2, "a"), read(3, 4, "")]));
    }

    #[test]
    fn violation_reports_shortest_prefix() {
        let all = vec![write(0, 1, "a"), read(2, 3, ""), read(4, 5, "a"), write(6, 7, "b")];
        let histories = BTreeMap::from([("k".to_owned(), all)]);
        let violation = check(&histories).expect_err("a violation");
        assert_eq!(violation.operations, [write(0, 1, "a"), read(2, 3, "")]);
    }

    #[test]
    fn many_concurrent_operations_are_checked_quickly() {
        // Five clients write eight times each, interleaved with reads. Forty more writes get no response.
        let mut all = Vec::new();
        for round in 0..8_u64 {
            let begin = round * 10;
            all.extend((0..5).map(|client| write(begin + client, begin + 8, &format!("{round}-{client}"))));
            all.extend((0..5).map(|client| write(begin + client, None, &format!("lost {round}-{client}"))));
            all.push(read(begin + 9, begin + 9, &format!("{round}-3")));
        }
        all.extend((0..20).map(|at| read(200 + 2 * at, 201 + 2 * at, "7-3")));
        assert!(is_linearizable(&all));
        all.push(read(300, 301, "7-2"));
        assert!(!is_linearizable(&all));
    }

    /// Checks linearizability by trying every order.
    fn naive(operations: &[Operation]) -> bool {
        fn go(left: &[Operation], value: Option<&str>) -> bool {
            if left.iter().all(|operation| operation.returned.is_none()) {
                return true;
            }
            let first = left.iter().filter_map(|operation| operation.returned).min();
            (0..left.len()).any(|at| {
                let operation = &left[at];
                if operation.called > first.unwrap_or(u64::MAX) {
                    return false;
                }
                let mut rest = left.to_vec();
                rest.remove(at);
                match &operation.action {
                    Action::Write(value) => go(&rest, Some(value)),
                    Action::Read(seen) => seen.as_deref() == value && go(&rest, value),
                }
            })
        }
        go(operations, None)
    }

    proptest! {
            #[test]
            fn matches_exhaustive_search(
                drawn in prop::collection::vec((0_u64..12, 0_u64..6, 0_u8..4, any::<bool>(), 0_u8..8), 0..7)
            ) {
                let operations: Vec<Operation> = drawn.into_iter().map(|(called, long, value, reads, lost)| {
                    let returned = called + long;
                    if reads {
    read(called, returned, ["", "a", "b", "c"][usize::from(value)])
    } else {
    write(called, (lost > 0).then_some(returned), ["a", "a", "b", "c"][usize::from(value)])
    }
                }).collect();
                prop_assert_eq!(is_linearizable(&operations), naive(&operations));
            }
        }
}
