//! Proposes the progress of calls, with as many calls in one entry as are waiting.

use std::collections::VecDeque;
use std::sync::Arc;

use environment::channel::{OwnedSemaphorePermit, mpsc, oneshot};
use machine::calls::{self, CallRef, Step, Update};
use machine::limits::{CALLS_OF_ENTRY_MAX, ENTRY_BYTES_MAX};
use machine::{Body, Commands, Decision, StateRead};
use tracing::debug;

use crate::background::StateWatch;
use crate::limits::EXECUTOR_INTERVAL;
use crate::pipeline::reads::Readers;

/// The size of the responses at which an entry is full. With one more response of the maximum size, it still fits.
const BATCH_BYTES: usize = ENTRY_BYTES_MAX / 2;

/// A result, with its share of the memory for results that are not committed yet.
pub(super) type Ended = (Update, Option<OwnedSemaphorePermit>);

/// A call that is about to be sent at most once. The channel is closed unless the log has recorded that.
pub(super) type Beginning = (CallRef, oneshot::Sender<()>);

/// Returns whether the entry is known to be applied.
pub(super) async fn propose(commands: &dyn Commands, updates: Vec<Update>) -> bool {
    let decision = commands.propose(Body::UpdateCalls(updates)).await;
    let is_done = matches!(decision, Ok(Decision::Done { .. }));
    if !is_done {
        debug!(?decision, "could not record the progress of calls");
    }
    is_done
}

/// Commits results. Each entry is proposed until it is applied, which is safe because apply ignores a second result.
/// Results that an entry had no time for are proposed again, alongside newer ones.
pub(super) async fn commit_results(
    watch: &StateWatch,
    readers: &Readers,
    commands: &dyn Commands,
    mut queue: mpsc::UnboundedReceiver<Ended>,
) {
    let mut postponed = VecDeque::new();
    loop {
        let first = match postponed.pop_front() {
            Some(first) => Some(first),
            None => queue.recv().await,
        };
        let Some(first) = first else { return };
        let (mut updates, mut permits, mut bytes) = (Vec::new(), Vec::new(), 0);
        let others = std::iter::from_fn(|| next_result(&mut queue, &mut postponed));
        for (update, permit) in std::iter::once(first).chain(others) {
            if let Step::End { result } = &update.step {
                bytes += result.bytes();
            }
            updates.push(update);
            permits.push(permit);
            if updates.len() == CALLS_OF_ENTRY_MAX || bytes >= BATCH_BYTES {
                break;
            }
        }
        while !propose(commands, updates.clone()).await {
            if !watch.pause(EXECUTOR_INTERVAL).await {
                return;
            }
        }
        let pending = are_pending(readers, &updates).await;
        let ended = updates.into_iter().zip(permits).zip(pending);
        for (ended, _) in ended.filter(|(_, is_pending)| *is_pending).rev() {
            postponed.push_front(ended);
        }
    }
}

/// Returns a new result, or else a postponed one. A call's first result is final, so it is never overtaken.
fn next_result(queue: &mut mpsc::UnboundedReceiver<Ended>, postponed: &mut VecDeque<Ended>) -> Option<Ended> {
    let is_first = |(new, _): &Ended| postponed.iter().all(|(old, _)| old.call.id != new.call.id);
    let new = std::iter::from_fn(|| queue.try_recv().ok()).find(is_first);
    new.or_else(|| postponed.pop_front())
}

/// Returns for each update whether its call may still be pending.
async fn are_pending(readers: &Readers, updates: &[Update]) -> Vec<bool> {
    let named: Arc<[CallRef]> = updates.iter().map(|update| update.call.clone()).collect();
    let read = move |state: &dyn StateRead| {
        let is_pending = |named: &CallRef| {
            let stored = calls::load(state, &named.application, &named.key);
            stored.map(|call| call.is_some_and(|call| call.id == named.id && call.failure.is_none()))
        };
        named.iter().map(is_pending).collect::<Result<Vec<_>, _>>()
    };
    let pending = readers.inspect(read).await;
    pending.unwrap_or_else(|_| vec![true; updates.len()])
}

/// Records that calls are about to be sent. An entry is proposed only once: if it had to wait, another cluster could
/// take over and send the calls in the meantime.
pub(super) async fn commit_beginnings(commands: &dyn Commands, mut queue: mpsc::UnboundedReceiver<Beginning>) {
    let mut batch = Vec::new();
    while queue.recv_many(&mut batch, CALLS_OF_ENTRY_MAX).await > 0 {
        // The attempt may have timed out while it waited here.
        let waiting = batch.drain(..).filter(|(_, done)| !done.is_closed());
        let step = || Step::Begin;
        let (updates, waiting): (Vec<_>, Vec<_>) = waiting
            .map(|(call, done)| (Update { call, step: step() }, done))
            .unzip();
        if !updates.is_empty() && propose(commands, updates).await {
            for done in waiting {
                done.send(()).ok();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use machine::calls::{CallId, CallResult, GaveUp};

    use super::*;

    #[test]
    fn postponed_result_is_not_overtaken() {
        let update = |id, reason| Update {
            call: CallRef {
                application: "shop".to_owned(),
                key: "charge".to_owned(),
                id: CallId(id),
            },
            step: Step::End {
                result: CallResult::GaveUp { reason },
            },
        };
        let (sender, mut queue) = mpsc::unbounded_channel();
        let mut postponed = VecDeque::from([(update(1, GaveUp::Deadline), None)]);
        for id in [1, 2] {
            sender.send((update(id, GaveUp::Interrupted), None)).unwrap();
        }
        let results = std::iter::from_fn(|| next_result(&mut queue, &mut postponed));
        let results: Vec<Update> = results.map(|(update, _)| update).collect();
        assert_eq!(results, [update(2, GaveUp::Interrupted), update(1, GaveUp::Deadline)]);
    }
}
