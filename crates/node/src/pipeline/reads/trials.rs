//! Runs commands without storing their effects, to find out whether a full node may accept them.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use machine::{Request, TableId};

use super::{Job, Lane, Reader, Readers};

/// The number of waiting trials, which bounds the delay of a deletion behind rejected writers.
const WAITING_MAX: usize = 256;

type Rows = BTreeSet<(TableId, Vec<u8>)>;

/// The rows that accepted commands are expected to delete. Until it is dropped, no other trial counts them as freed space.
pub(crate) type Credit = Arc<Rows>;

/// The credits of the commands that have not been applied yet.
#[derive(Default)]
pub(super) struct Credits(Vec<Weak<Rows>>);

impl Credits {
    /// Calls `trial` with the credited rows. If it succeeds, returns a credit for the rows that it has added.
    fn grant(&mut self, trial: impl FnOnce(&mut Rows) -> bool) -> Option<Credit> {
        self.0.retain(|credit| credit.strong_count() > 0);
        let earlier: Vec<Credit> = self.0.iter().filter_map(Weak::upgrade).collect();
        let credited = || earlier.iter().flat_map(|rows| rows.iter());
        let mut rows: Rows = credited().cloned().collect();
        if !trial(&mut rows) {
            return None;
        }
        for row in credited() {
            rows.remove(row);
        }
        let credit = Arc::new(rows);
        self.0.push(Arc::downgrade(&credit));
        Some(credit)
    }
}

impl Readers {
    /// Calls `decide`, with a credit if all `requests` free space. Trials are decided in the order of these calls, except that one that
    /// exceeds the queue's limit fails immediately.
    pub(crate) fn try_out(&self, requests: Vec<Request>, decide: impl FnOnce(Option<Credit>) + Send + 'static) {
        let Some(send) = self
            .queue(Lane::Trials)
            .try_reserve()
            .ok()
            .filter(|_| self.pending_trials() < WAITING_MAX)
        else {
            return decide(None);
        };
        let pending = self.trials.clone();
        pending.fetch_add(1, Ordering::AcqRel);
        send(Job::Inspect(
            Lane::Trials,
            Box::new(move |reader| {
                decide(
                    reader
                        .catch_panic(|reader| Ok(reader.frees_space(&requests)))
                        .unwrap_or_default(),
                );
                pending.fetch_sub(1, Ordering::AcqRel);
            }),
        ));
    }

    pub(crate) fn pending_trials(&self) -> usize {
        self.trials.load(Ordering::Acquire)
    }
}

impl Reader {
    fn frees_space(&mut self, requests: &[Request]) -> Option<Credit> {
        self.credits.grant(|deleted| {
            requests.iter().all(|request| {
                let shared = self.shared.read();
                if shared.machine.has_session_reply(request) {
                    return true;
                }
                let (machine, rows) = (shared.machine.copy_for_trial(), shared.state.read_version());
                drop(shared);
                machine.frees_space(request, deleted, &rows, &mut self.applications, &mut self.converter)
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_is_credited_once_until_applied() {
        let mut credits = Credits::default();
        let mut delete = |key: u8| credits.grant(|rows| rows.insert((TableId(16), vec![key])));
        let (first, _second) = (delete(1).unwrap(), delete(2).unwrap());
        assert!(delete(1).is_none());
        drop(first);
        assert!(delete(1).is_some() && delete(2).is_none());
    }
}
