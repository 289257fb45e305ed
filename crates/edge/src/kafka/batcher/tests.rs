use std::collections::BTreeMap;
use std::sync::Arc;

use environment::channel::{Semaphore, oneshot};
use machine::ConnectionId;
use machine::kafka::{Code, Operation, OperationResult, Produce, ProducePayload, Record, Request};

use super::turns::{Selection, Turns};
use super::waiting::{Client, Waiting};
use super::window::BATCH_TARGET_BYTES;

/// Queues a batch with one record per letter. The topic `plain` does not have commands, and its batches fill an entry.
fn push(turns: &mut Turns, connection: u64, topic: &str, records: &str) -> oneshot::Receiver<OperationResult> {
    let record = |letter: char| Record {
        value: Some(letter.to_string().into()),
        ..Record::default()
    };
    let records = records.chars().map(record).collect();
    let produce = Produce {
        topic: topic.into(),
        partition: 0,
        sequenced: None,
        load: ProducePayload::Records { records },
    };
    let (caller, operation, is_commands) = (None, Operation::Produce { produce }, topic != "plain");
    let size = if is_commands { 1 } else { BATCH_TARGET_BYTES };
    let bytes = Arc::new(Semaphore::new(size))
        .try_acquire_many_owned(size as u32)
        .unwrap();
    let (response, result) = oneshot::channel();
    turns.push(Waiting {
        connection: ConnectionId(connection),
        arrival: 0,
        client: Client {
            response,
            bytes,
            _share: None,
        },
        request: Some(Request { caller, operation }),
        is_commands,
        progress: None,
    });
    result
}

/// A model of apply, in which an uppercase letter uses its topic's budget.
#[derive(Default)]
struct Log {
    applied: String,
    is_deferring: bool,
    proposed_records: usize,
}

impl Log {
    fn apply(&mut self, turns: &mut Turns, (requests, selection): (Vec<Request>, Selection)) {
        let (mut results, mut left, mut spent) = (Vec::new(), BTreeMap::new(), Vec::new());
        for (position, request) in (0..).zip(&requests) {
            results.push(Ok(self.applied.len() as u64));
            let Some(Produce {
                topic,
                load: ProducePayload::Records { records },
                ..
            }) = request.operation.batch()
            else {
                self.is_deferring = false;
                continue;
            };
            self.proposed_records += records.len();
            for record in records {
                self.is_deferring |= spent.contains(&topic);
                if self.is_deferring {
                    *left.entry(position).or_default() += 1;
                    continue;
                }
                let letter = char::from(record.value.as_ref().unwrap()[0]);
                spent.extend(letter.is_uppercase().then_some(topic));
                self.applied.push(letter);
            }
        }
        turns.complete(selection, results, &left);
    }

    fn drain(mut self, turns: &mut Turns) -> Log {
        while !turns.is_empty() {
            let entries = Vec::from_iter(std::iter::from_fn(|| Some(turns.take()).filter(|it| !it.0.is_empty())));
            assert!(!entries.is_empty(), "stuck after {}", self.applied);
            entries.into_iter().for_each(|entry| self.apply(turns, entry));
        }
        self
    }
}

#[test]
fn connections_take_turns() {
    let mut turns = Turns::default();
    for (connection, records) in [(1, "a"), (1, "b"), (1, "c"), (2, "x")] {
        push(&mut turns, connection, "plain", records);
    }
    assert_eq!(Log::default().drain(&mut turns).applied, "axbc");
}

#[test]
fn deferred_commands_keep_their_order() {
    let (mut turns, mut log) = (Turns::default(), Log::default());
    let mut result = push(&mut turns, 1, "slow", "ABCDe");
    let first = turns.take();
    push(&mut turns, 1, "other", "f");
    let second = turns.take();
    log.apply(&mut turns, first);
    push(&mut turns, 2, "slow", "g");
    push(&mut turns, 3, "fast", "x");
    assert!(turns.take().0.is_empty(), "an entry in flight is deferred too");
    log.apply(&mut turns, second);
    assert_eq!(log.drain(&mut turns).applied, "ABxCDefg");
    assert_eq!(result.try_recv(), Ok(Ok(0)));
}

#[test]
fn expensive_batch_is_logged_a_few_times() {
    let mut turns = Turns::default();
    push(&mut turns, 1, "slow", &"A".repeat(1000));
    let log = Log::default().drain(&mut turns);
    assert_eq!(log.applied.len(), 1000);
    assert!(log.proposed_records < 3000, "{}", log.proposed_records);
}

#[test]
fn batch_after_failed_entry_is_not_proposed_again() {
    let (mut turns, mut log) = (Turns::default(), Log::default());
    push(&mut turns, 1, "slow", "AB");
    let (_, failed) = turns.take();
    let mut later = push(&mut turns, 1, "slow", "c");
    let second = turns.take();
    turns.fail(failed, &Code::REQUEST_TIMED_OUT.into(), true);
    log.is_deferring = true;
    log.apply(&mut turns, second);
    assert!(turns.is_empty() && later.try_recv().unwrap().is_err());
}

#[test]
fn started_batch_has_unknown_outcome() {
    let mut turns = Turns::default();
    let mut result = push(&mut turns, 1, "slow", "AB");
    let entry = turns.take();
    Log::default().apply(&mut turns, entry);
    assert!(turns.has_returned());
    let (_, rest) = turns.take();
    turns.fail(rest, &Code::NOT_LEADER_OR_FOLLOWER.into(), true);
    assert_eq!(result.try_recv().unwrap().unwrap_err().code, Code::REQUEST_TIMED_OUT);
}
