//! Batching of consecutive commands from one connection.
//!
//! Batching adds no latency, because the driver combines all waiting commands into one entry anyway. A batch costs only
//! one task, one message and one wake-up.

use std::sync::Arc;

use client::wire::frames::{FromClient, Get, Submit};
use machine::{Caller, Claim, Request, Sequence, SessionId, TOGETHER_BYTES_MAX, TOGETHER_COMMANDS_MAX};

/// A unit of work that is submitted to the cluster, with the correlation ids of its responses.
pub(super) enum Asked {
    /// A batch of commands. Either all of them have an idempotency key, or none has.
    Together(Commands),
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

impl Asked {
    /// Returns the number of responses that this job produces.
    pub fn answers(&self) -> usize {
        match self {
            Asked::Together(commands) => commands.requests.len(),
            Asked::TooLarge(..) | Asked::OpenSession(_) | Asked::Get(..) | Asked::SecondHello(_) => 1,
        }
    }
}

/// A buffer of commands that have been received but not yet submitted.
#[derive(Default)]
pub(super) struct Together {
    commands: Commands,
    bytes: usize,
    caller: Option<Arc<Caller>>,
}

impl Together {
    /// Creates a batcher for `caller`, whose identity counts towards the size of each command.
    pub fn of(caller: Option<Arc<Caller>>) -> Together {
        Together {
            caller,
            ..Together::default()
        }
    }

    /// Adds a request, and returns the jobs that must be started now.
    pub fn add(&mut self, correlation: u64, request: FromClient) -> impl Iterator<Item = Asked> + use<> {
        let (before, now) = match request {
            FromClient::Submit(submit) => self.add_command(correlation, request_of(submit, self.caller.clone())),
            FromClient::OpenSession => (self.give(), Some(Asked::OpenSession(correlation))),
            FromClient::Get(get) => (self.give(), Some(Asked::Get(correlation, get))),
            FromClient::Hello(_) => (self.give(), Some(Asked::SecondHello(correlation))),
        };
        before.into_iter().chain(now)
    }

    fn add_command(&mut self, correlation: u64, request: Request) -> (Option<Asked>, Option<Asked>) {
        if let Err(why) = request.check_size() {
            return (None, Some(Asked::TooLarge(correlation, why)));
        }
        let requests = &self.commands.requests;
        let bytes = request.encoded_bytes_max();
        let full = requests.len() == TOGETHER_COMMANDS_MAX || self.bytes + bytes > TOGETHER_BYTES_MAX;
        // Do not mix commands with and without an idempotency key, because only those with a key can be retried.
        let first = requests.first();
        let other = first.is_some_and(|first| first.claim.is_some() != request.claim.is_some());
        let before = if full || other { self.give() } else { None };
        self.bytes += bytes;
        self.commands.correlations.push(correlation);
        self.commands.requests.push(request);
        (before, None)
    }

    /// Removes and returns the buffered commands, if there are any.
    pub fn give(&mut self) -> Option<Asked> {
        self.bytes = 0;
        let commands = std::mem::take(&mut self.commands);
        (!commands.requests.is_empty()).then_some(Asked::Together(commands))
    }
}

fn request_of(submit: Submit, caller: Option<Arc<Caller>>) -> Request {
    Request {
        caller,
        claim: submit.claim.map(|claim| Claim {
            session: SessionId(claim.session),
            sequence: Sequence(claim.sequence),
            settled: Sequence(claim.settled),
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
    fn given(requests: impl IntoIterator<Item = FromClient>) -> Vec<usize> {
        let mut together = Together::default();
        let mut given = Vec::new();
        for (correlation, request) in (1..).zip(requests) {
            given.extend(together.add(correlation, request));
        }
        given.extend(together.give());
        given.iter().map(Asked::answers).collect()
    }

    #[test]
    fn batches_are_limited_by_count_and_size() {
        let most = TOGETHER_COMMANDS_MAX;
        assert_eq!(given((0..most).map(|_| submit(true, 0))), [most]);
        assert_eq!(given((0..=most).map(|_| submit(true, 0))), [most, 1]);
        let half = TOGETHER_BYTES_MAX / 2 - 66;
        assert_eq!(given([half, half, 0].map(|bytes| submit(true, bytes))), [2, 1]);
        let more = [TOGETHER_BYTES_MAX, TOGETHER_BYTES_MAX, 0];
        assert_eq!(given(more.map(|bytes| submit(true, bytes))), [1, 1, 1]);
        assert_eq!(given([]), [0_usize; 0]);
    }

    #[test]
    fn caller_counts_towards_batch_size() {
        let mut together = Together::of(Some(Arc::new(Caller::named("ada"))));
        let half = || submit(true, TOGETHER_BYTES_MAX / 2 - 66);
        let given = (0..4).flat_map(|correlation| together.add(correlation, half()));
        assert_eq!(given.map(|asked| asked.answers()).collect::<Vec<_>>(), [1, 1, 1]);
    }

    #[test]
    fn batches_are_homogeneous_and_ordered() {
        let mixed = [true, true, false, false, true].map(|claimed| submit(claimed, 0));
        assert_eq!(given(mixed), [2, 2, 1]);
        let mut together = Together::default();
        assert_eq!(together.add(1, submit(true, 0)).count(), 0);
        let given: Vec<Asked> = together.add(2, FromClient::OpenSession).collect();
        assert!(matches!(&given[0], Asked::Together(commands) if commands.correlations == [1]));
        assert!(matches!(given[1], Asked::OpenSession(2)));
    }

    #[test]
    fn oversized_command_does_not_split_batch() {
        let mut together = Together::default();
        assert_eq!(together.add(1, submit(true, 0)).count(), 0);
        let given: Vec<Asked> = together.add(2, submit(true, COMMAND_BYTES_MAX + 1)).collect();
        assert!(matches!(given[..], [Asked::TooLarge(2, _)]));
        assert_eq!(together.add(3, submit(true, 0)).count(), 0);
        let rest = together.give();
        assert!(matches!(rest, Some(Asked::Together(commands)) if commands.correlations == [1, 3]));
    }
}
