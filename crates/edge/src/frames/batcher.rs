//! Batching of consecutive commands from one connection.
//!
//! Batching adds no latency, because the driver combines all waiting commands into one entry anyway. A batch costs only
//! one task, one message and one wake-up.

use std::sync::Arc;

use client::wire::frames::{FromClient, Get, Submit};
use machine::{
    ATOMIC_BATCH_BYTES_MAX, ATOMIC_BATCH_COMMANDS_MAX, Caller, IdempotencyKey, Request, Sequence, SessionId,
};

/// A unit of work that is submitted to the cluster, with the correlation ids of its responses.
pub(super) enum Job {
    /// A batch of commands. Either all of them have an idempotency key, or none has.
    Batch(Commands),
    /// A command that exceeds the log's size limit, with the error message.
    TooLarge(u64, String),
    /// A request to open a session.
    OpenSession(u64),
    /// A read of one row.
    Get(u64, Get),
    /// A `Hello` received after the handshake.
    SecondHello(u64),
}

/// A batch of commands. `correlations[i]` is the correlation id of `requests[i]`.
#[derive(Default)]
pub(super) struct Commands {
    pub correlations: Vec<u64>,
    pub requests: Vec<Request>,
}

impl Job {
    /// Returns the number of responses that this job produces.
    pub fn response_count(&self) -> usize {
        match self {
            Job::Batch(commands) => commands.requests.len(),
            Job::TooLarge(..) | Job::OpenSession(_) | Job::Get(..) | Job::SecondHello(_) => 1,
        }
    }
}

/// A buffer of commands that have been received but not yet submitted.
#[derive(Default)]
pub(super) struct CommandBatcher {
    commands: Commands,
    bytes: usize,
    caller: Option<Arc<Caller>>,
}

impl CommandBatcher {
    /// Creates a batcher for `caller`, whose identity counts towards the size of each command.
    pub fn of(caller: Option<Arc<Caller>>) -> CommandBatcher {
        CommandBatcher {
            caller,
            ..CommandBatcher::default()
        }
    }

    /// Adds a request, and returns the jobs that must be started now.
    pub fn add(&mut self, correlation: u64, request: FromClient) -> impl Iterator<Item = Job> + use<> {
        let (before, now) = match request {
            FromClient::Submit(submit) => self.add_command(correlation, request_of(submit, self.caller.clone())),
            FromClient::OpenSession => (self.flush(), Some(Job::OpenSession(correlation))),
            FromClient::Get(get) => (self.flush(), Some(Job::Get(correlation, get))),
            FromClient::Hello(_) => (self.flush(), Some(Job::SecondHello(correlation))),
        };
        before.into_iter().chain(now)
    }

    fn add_command(&mut self, correlation: u64, request: Request) -> (Option<Job>, Option<Job>) {
        if let Err(reason) = request.check_size() {
            return (None, Some(Job::TooLarge(correlation, reason.to_string())));
        }
        let requests = &self.commands.requests;
        let bytes = request.encoded_bytes_max();
        let full = requests.len() == ATOMIC_BATCH_COMMANDS_MAX || self.bytes + bytes > ATOMIC_BATCH_BYTES_MAX;
        // Do not mix commands with and without an idempotency key, because only those with a key can be retried.
        let first = requests.first();
        let other = first.is_some_and(|first| first.idempotency_key.is_some() != request.idempotency_key.is_some());
        let before = if full || other { self.flush() } else { None };
        self.bytes += bytes;
        self.commands.correlations.push(correlation);
        self.commands.requests.push(request);
        (before, None)
    }

    /// Removes and returns the buffered commands, if there are any.
    pub fn flush(&mut self) -> Option<Job> {
        self.bytes = 0;
        let commands = std::mem::take(&mut self.commands);
        (!commands.requests.is_empty()).then_some(Job::Batch(commands))
    }
}

fn request_of(submit: Submit, caller: Option<Arc<Caller>>) -> Request {
    Request {
        caller,
        request_key: None,
        idempotency_key: submit.claim.map(|idempotency_key| IdempotencyKey {
            session: SessionId(idempotency_key.session),
            sequence: Sequence(idempotency_key.sequence),
            settled: Sequence(idempotency_key.settled),
        }),
        application: submit.application,
        command: submit.command,
        version: submit.version,
        payload: submit.payload,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use client::wire::frames::Claim;
    use machine::limits::COMMAND_BYTES_MAX;

    use super::*;

    fn submit(claimed: bool, bytes: usize) -> FromClient {
        FromClient::Submit(Submit {
            claim: claimed.then_some(Claim {
                session: 1,
                sequence: 1,
                settled: 1,
            }),
            application: "a".into(),
            command: "c".into(),
            version: 1,
            payload: Bytes::from(vec![0; bytes]),
        })
    }

    /// Returns the sizes of the jobs that a sequence of requests produces.
    fn job_sizes(requests: impl IntoIterator<Item = FromClient>) -> Vec<usize> {
        let mut batch = CommandBatcher::default();
        let mut provided = Vec::new();
        for (correlation, request) in (1..).zip(requests) {
            provided.extend(batch.add(correlation, request));
        }
        provided.extend(batch.flush());
        provided.iter().map(Job::response_count).collect()
    }

    #[test]
    fn batches_are_limited_by_count_and_size() {
        let most = ATOMIC_BATCH_COMMANDS_MAX;
        assert_eq!(job_sizes((0..most).map(|_| submit(true, 0))), [most]);
        assert_eq!(job_sizes((0..=most).map(|_| submit(true, 0))), [most, 1]);
        let half = ATOMIC_BATCH_BYTES_MAX / 2 - 66;
        assert_eq!(job_sizes([half, half, 0].map(|bytes| submit(true, bytes))), [2, 1]);
        let more = [ATOMIC_BATCH_BYTES_MAX, ATOMIC_BATCH_BYTES_MAX, 0];
        assert_eq!(job_sizes(more.map(|bytes| submit(true, bytes))), [1, 1, 1]);
        assert_eq!(job_sizes([]), [0_usize; 0]);
    }

    #[test]
    fn caller_counts_towards_batch_size() {
        let mut batch = CommandBatcher::of(Some(Arc::new(Caller::named("ada"))));
        let half = || submit(true, ATOMIC_BATCH_BYTES_MAX / 2 - 66);
        let provided = (0..4).flat_map(|correlation| batch.add(correlation, half()));
        assert_eq!(provided.map(|job| job.response_count()).collect::<Vec<_>>(), [1, 1, 1]);
    }

    #[test]
    fn batches_are_homogeneous_and_ordered() {
        let mixed = [true, true, false, false, true].map(|claimed| submit(claimed, 0));
        assert_eq!(job_sizes(mixed), [2, 2, 1]);
        let mut batch = CommandBatcher::default();
        assert_eq!(batch.add(1, submit(true, 0)).count(), 0);
        let provided: Vec<Job> = batch.add(2, FromClient::OpenSession).collect();
        assert!(matches!(&provided[0], Job::Batch(commands) if commands.correlations == [1]));
        assert!(matches!(provided[1], Job::OpenSession(2)));
    }

    #[test]
    fn oversized_command_does_not_split_batch() {
        let mut batch = CommandBatcher::default();
        assert_eq!(batch.add(1, submit(true, 0)).count(), 0);
        let provided: Vec<Job> = batch.add(2, submit(true, COMMAND_BYTES_MAX + 1)).collect();
        assert!(matches!(provided[..], [Job::TooLarge(2, _)]));
        assert_eq!(batch.add(3, submit(true, 0)).count(), 0);
        let rest = batch.flush();
        assert!(matches!(rest, Some(Job::Batch(commands)) if commands.correlations == [1, 3]));
    }
}
