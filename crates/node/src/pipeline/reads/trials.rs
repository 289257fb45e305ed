//! Runs commands without storing their effects, to find out whether a full node may accept them.

use std::sync::atomic::Ordering;

use machine::Request;

use super::{Job, Reader, Readers};

/// The number of waiting trials, which bounds the delay that rejected writers cause for reads.
const WAITING_MAX: usize = 256;

impl Readers {
    /// Calls `decide` with whether all `requests` free space. Trials are decided in the order of these calls, except that one that
    /// exceeds the queue's limit fails immediately.
    pub(crate) fn try_out(&self, requests: Vec<Request>, decide: impl FnOnce(bool) + Send + 'static) {
        let Some(slot) = self.queues[0]
            .try_reserve()
            .ok()
            .filter(|_| self.pending_trials() < WAITING_MAX)
        else {
            return decide(false);
        };
        let pending = self.trials.clone();
        pending.fetch_add(1, Ordering::AcqRel);
        slot.send(Job::Inspect(Box::new(move |reader| {
            decide(
                reader
                    .catch_panic(|reader| Ok(reader.frees_space(&requests)))
                    .unwrap_or(false),
            );
            pending.fetch_sub(1, Ordering::AcqRel);
        })));
    }

    pub(crate) fn pending_trials(&self) -> usize {
        self.trials.load(Ordering::Acquire)
    }
}

impl Reader {
    fn frees_space(&mut self, requests: &[Request]) -> bool {
        let mut deleted = Default::default();
        requests.iter().all(|request| {
            let shared = self.shared.read();
            shared.machine.frees_space(
                request,
                &mut deleted,
                &shared.state,
                &mut self.applications,
                &mut self.converter,
            )
        })
    }
}
