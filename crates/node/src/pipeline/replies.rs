//! Delivers the replies to the requests in an entry. A reply can be produced only from an applied entry.

use environment::Instant;
use environment::channel::oneshot;
use machine::{Output, Reply, SubmitError};
use tracing::debug;

use super::driver::submit_error;
use crate::metrics::debug_log::COMMAND;
use crate::metrics::{Metrics, Stage};
use crate::raft::{Applied, Group, Proposal};

/// Waits for the entry to be applied, and sends each submission its replies in order. `waiting` yields the number of
/// requests and the reply channel of each submission. `packed` is the time at which the entry was batched.
pub async fn deliver(
    proposal: Proposal,
    waiting: impl Iterator<Item = (usize, oneshot::Sender<Result<Vec<Reply>, SubmitError>>)> + Send,
    group: &Group,
    metrics: &Metrics,
    packed: Instant,
) {
    let error = match proposal.outcome().await {
        Ok((index, Applied::Output(Output::Replies(replies)))) => {
            metrics.entries.record(index, Stage::Batched, packed);
            debug!(target: COMMAND, %index, commands = replies.len(), "sending replies");
            let mut replies = replies.into_iter();
            for (count, client) in waiting {
                // A client that has disconnected either retries within its session or no longer needs the reply.
                client.send(take_replies(&mut replies, count)).ok();
            }
            return;
        }
        // The entry was ordered after a fence, so none of its requests was or will be applied.
        Ok((_, Applied::Output(Output::Void))) => SubmitError::NotLeader { leader: None },
        Ok((_, Applied::Output(Output::Decision(_)) | Applied::Nothing | Applied::Unknown(_))) => {
            SubmitError::OutcomeUnknown("the entry produced an unexpected kind of result".to_owned())
        }
        Err(error) => submit_error(error, group),
    };
    debug!(target: COMMAND, %error, "proposal failed");
    for (_, client) in waiting {
        client.send(Err(error.clone())).ok();
    }
}

/// Takes the next `count` replies. If there are too few, reports an unknown outcome, so that every waiting client gets
/// a response.
fn take_replies(replies: &mut impl Iterator<Item = Reply>, count: usize) -> Result<Vec<Reply>, SubmitError> {
    let own: Vec<Reply> = replies.take(count).collect();
    if own.len() == count {
        Ok(own)
    } else {
        Err(SubmitError::OutcomeUnknown(format!(
            "the entry produced {} replies for {count} requests",
            own.len()
        )))
    }
}

#[cfg(test)]
mod tests {
    use machine::{Index, Outcome};

    use super::*;

    #[test]
    fn missing_replies_are_reported_as_unknown() {
        let reply = |index| Reply {
            index: Index(index),
            outcome: Outcome::SessionExpired,
        };
        let mut replies = [reply(1), reply(2), reply(3)].into_iter();
        assert_eq!(take_replies(&mut replies, 2), Ok(vec![reply(1), reply(2)]));
        for count in [2, 1] {
            let short = take_replies(&mut replies, count);
            assert!(matches!(short, Err(SubmitError::OutcomeUnknown(_))), "{short:?}");
        }
    }
}
