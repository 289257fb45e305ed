//! Passes commands, and the entries of Kafka clients, to the driver.

use environment::channel::oneshot;
use futures::FutureExt;
use machine::{
    ATOMIC_BATCH_BYTES_MAX, ATOMIC_BATCH_COMMANDS_MAX, BatchError, Body, Decision, PackedRequests, Pending, Reply,
    Request, SubmitError,
};

use super::handle::{Handle, body_bytes, client_decision, only, stopped, too_large, unknown};
use crate::limits::RESERVE_ENTRY_BYTES_MAX;
use crate::pipeline::driver::{Event, LeaderTerm, Order, Replies, Submission};
use crate::storage::disk_space::Purpose;

type Enqueued = Result<Replies, SubmitError>;

/// Submissions that reach the driver only if they free space.
struct Trial {
    submissions: Vec<Submission>,
    rejection: SubmitError,
}

impl Handle {
    pub(super) async fn submit_locally(
        &self,
        requests: &[Request],
        order: Option<Order>,
    ) -> Result<Vec<Reply>, BatchError> {
        let enqueued = {
            let (leader_term, mut trial) = self.accept(requests)?;
            let enqueued = self.enqueue(requests, leader_term, order, trial.as_mut());
            self.start_trial(trial, requests);
            enqueued
        };
        await_replies(enqueued).await
    }

    /// Passes requests to the driver in order. After one request is rejected, all later requests are rejected too.
    pub(super) fn submit_locally_in_order(&self, requests: &[Request]) -> Vec<Pending<'_, Result<Reply, SubmitError>>> {
        let (mut leader_term, mut trial) = match self.accept(requests) {
            Ok((leader_term, trial)) => (Ok(leader_term), trial),
            Err(error) => (Err(error), None),
        };
        let order = Some(self.admission.new_batch());
        let enqueued = requests.chunks(1).map(|request| {
            self.enqueue(request, leader_term.clone()?, order, trial.as_mut())
                .inspect_err(|error| leader_term = Err(error.clone()))
        });
        let replies = enqueued.map(|enqueued| self.reply(enqueued).boxed()).collect();
        self.start_trial(trial, requests);
        replies
    }

    /// See [`machine::Commands::propose_in`].
    pub(super) fn propose_locally_in(
        &self,
        leader_term: LeaderTerm,
        body: Body,
    ) -> Result<Pending<'_, Result<Decision, SubmitError>>, SubmitError> {
        self.require_leading()?;
        let bytes = body_bytes(&body);
        if self.require_serving(self.disk_space.admit(&body, bytes)?)? != leader_term {
            return Err(SubmitError::NotLeader { leader: None });
        }
        if let Some(refusal) = self.level_refusal(&body) {
            return Ok(std::future::ready(Ok(refusal)).boxed());
        }
        let bytes_max = self.applied_state.catalog().entry_bytes_max(&body);
        if bytes > bytes_max {
            return Err(too_large(bytes, bytes_max));
        }
        let (decision, decided) = oneshot::channel();
        let event = Event::Propose(Box::new(body), Some(leader_term), decision);
        self.events.send(event).map_err(|_| stopped())?;
        Ok(decided
            .map(|decided| decided.unwrap_or_else(|_| Err(unknown())).and_then(client_decision))
            .boxed())
    }

    async fn reply(&self, enqueued: Enqueued) -> Result<Reply, SubmitError> {
        await_replies(enqueued)
            .await
            .map_err(|failed| failed.error)
            .and_then(only)
            .inspect_err(|error| self.metrics.refused(error))
    }

    /// Checks that this node can accept `requests`, and returns a trial if its disk is full.
    fn accept(&self, requests: &[Request]) -> Result<(LeaderTerm, Option<Trial>), SubmitError> {
        match self.require_serving(Purpose::Normal) {
            Err(rejection @ SubmitError::DiskFull(_)) if self.disk_space.delays_deletions() => {
                let reason = "the node is reclaiming the disk space of earlier deletions";
                Err(if requests.iter().all(Request::only_deletes_documents) {
                    SubmitError::Overloaded(reason.to_owned())
                } else {
                    rejection
                })
            }
            Err(rejection @ SubmitError::DiskFull(_))
                if requests.iter().all(|it| it.payload.len() <= RESERVE_ENTRY_BYTES_MAX) =>
            {
                Ok((
                    self.require_serving(Purpose::MayUseReserve)?,
                    Some(Trial {
                        submissions: Vec::new(),
                        rejection,
                    }),
                ))
            }
            // The requests would overtake earlier ones of the same connection.
            Ok(_) if self.readers.pending_trials() > 0 => Err(SubmitError::DiskFull(
                "disk space has just become available: retry the request".to_owned(),
            )),
            checked => Ok((checked?, None)),
        }
    }

    fn enqueue(
        &self,
        requests: &[Request],
        leader_term: LeaderTerm,
        order: Option<Order>,
        trial: Option<&mut Trial>,
    ) -> Enqueued {
        check_batch_size(requests)?;
        let (submission, replies) = self
            .admission
            .admit(PackedRequests::from(requests), leader_term, order)?;
        if let Some(trial) = trial {
            trial.submissions.push(submission);
        } else {
            self.events.send(Event::Submit(submission)).map_err(|_| stopped())?;
            self.fitness.count_accepted(requests.len());
        }
        Ok(replies)
    }

    fn start_trial(&self, trial: Option<Trial>, requests: &[Request]) {
        let Some(Trial { submissions, rejection }) = trial.filter(|trial| !trial.submissions.is_empty()) else {
            return;
        };
        let events = self.events.clone();
        self.readers.try_out(requests.to_vec(), move |credit| {
            for mut submission in submissions {
                if credit.is_some() {
                    submission.credit.clone_from(&credit);
                    // If the driver has stopped, the client learns that from the dropped submission.
                    events.send(Event::Submit(submission)).ok();
                } else {
                    submission.reject(rejection.clone());
                }
            }
        });
    }
}

async fn await_replies(enqueued: Enqueued) -> Result<Vec<Reply>, BatchError> {
    enqueued?.await.unwrap_or_else(|_| Err(unknown().into()))
}

fn check_batch_size(requests: &[Request]) -> Result<(), SubmitError> {
    let mut bytes = 0;
    for request in requests {
        request
            .check_size()
            .map_err(|error| SubmitError::TooLarge(error.to_string()))?;
        bytes += request.encoded_bytes_max();
    }
    if requests.len() > 1 && (requests.len() > ATOMIC_BATCH_COMMANDS_MAX || bytes > ATOMIC_BATCH_BYTES_MAX) {
        return Err(SubmitError::TooLarge(format!(
            "a batch of {} requests and {bytes} bytes is too large: the limits are {ATOMIC_BATCH_COMMANDS_MAX} \
                 requests and {ATOMIC_BATCH_BYTES_MAX} bytes",
            requests.len()
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use machine::limits as log_limits;

    use super::*;

    #[test]
    fn request_size_limits_are_enforced() {
        let request = |name: usize, payload: usize| Request {
            caller: None,
            request_key: None,
            idempotency_key: None,
            application: "a".repeat(name),
            command: "c".repeat(name),
            version: 1,
            payload: vec![0; payload].into(),
        };
        let (name, payload) = (log_limits::NAME_BYTES_MAX, log_limits::COMMAND_BYTES_MAX);
        assert_eq!(check_batch_size(&[request(name, payload)]), Ok(()));
        for past in [request(name + 1, 0), request(1, payload + 1)] {
            assert!(matches!(check_batch_size(&[past]), Err(SubmitError::TooLarge(_))));
        }
        let many = |count: usize, payload: usize| vec![request(1, payload); count];
        assert_eq!(check_batch_size(&many(ATOMIC_BATCH_COMMANDS_MAX, 1)), Ok(()));
        for past in [
            many(ATOMIC_BATCH_COMMANDS_MAX + 1, 1),
            many(2, ATOMIC_BATCH_BYTES_MAX / 2),
        ] {
            assert!(matches!(check_batch_size(&past), Err(SubmitError::TooLarge(_))));
        }
    }
}
