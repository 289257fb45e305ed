//! Batches the operations of all Kafka connections into log entries. The entries in flight belong to one term, so they
//! are applied in order and without gaps. Operations that arrive while the window is full share the next entry.

#[cfg(test)]
mod tests;
mod turns;
mod waiting;
mod window;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use environment::channel::{Semaphore, Shares, mpsc, oneshot};
use environment::timeout;
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use machine::kafka::{Code, KafkaError, Operation, OperationResult, ProducePayload, Request, Source};
use machine::limits::LARGE_ENTRY_BYTES_MAX;
use machine::log::codec::Codec;
use machine::{Body, ConnectionId, Decision, LeaderTerm, Pending, SubmitError};

use self::turns::{Selection, Turns};
use self::waiting::{Client, Waiting};
use self::window::{EntryWindow, Flight};
use super::{Broker, kafka_error};

/// The space that an operation may need in addition to the largest batch, for its caller and its names.
const OVERHEAD_BYTES_MAX: usize = 16 << 10;
/// The connection of the operations that the coordinator proposes automatically.
pub(super) const COORDINATOR: ConnectionId = ConnectionId(0);

pub(super) struct Batcher {
    queue: mpsc::UnboundedSender<Waiting>,
    /// The capacity for queued and in-flight operations, with one permit per byte.
    capacity: Arc<Semaphore>,
    /// The part of the capacity that each topic's commands may hold, because they can stay queued for minutes.
    command_shares: Shares,
    connections: AtomicU64,
}

/// A queued operation's result channel, or the error that prevented queueing.
pub(super) type Queued = Result<oneshot::Receiver<OperationResult>, KafkaError>;

impl Batcher {
    pub fn new(bytes_max: usize) -> (Batcher, mpsc::UnboundedReceiver<Waiting>) {
        let (queue, waiting) = mpsc::unbounded_channel();
        let capacity = Arc::new(Semaphore::new(bytes_max.max(LARGE_ENTRY_BYTES_MAX)));
        let connections = AtomicU64::new(COORDINATOR.0 + 1);
        let batcher = Batcher {
            queue,
            command_shares: Shares::new(capacity.available_permits() / 4),
            capacity,
            connections,
        };
        (batcher, waiting)
    }

    pub fn new_connection(&self) -> ConnectionId {
        ConnectionId(self.connections.fetch_add(1, Ordering::Relaxed))
    }
}

impl Broker {
    /// Queues an operation, waiting for capacity if the queue is full.
    pub(super) async fn queue(&self, connection: ConnectionId, request: Request) -> Queued {
        let bytes = match request.operation.batch().map(|produce| (&produce.topic, &produce.load)) {
            // Estimate the size, to avoid copying the batch only to measure it.
            Some((topic, ProducePayload::Batch { bytes, .. })) => {
                let id = match &request.operation {
                    Operation::Transaction { id, .. } => id.len(),
                    _ => 0,
                };
                64 + request.caller.to_bytes().len() + id + topic.len() + bytes.len()
            }
            Some((_, ProducePayload::Records { .. } | ProducePayload::SizedRecords { .. })) | None => {
                request.to_bytes().len()
            }
        };
        let catalog = self.cluster.catalog();
        let source = request
            .operation
            .batch()
            .and_then(|produce| catalog.source(&produce.topic));
        let (is_commands, max) = (
            matches!(source, Some(Source::Commands { .. })),
            catalog.kafka_batch_bytes_max(),
        );
        if bytes > max + OVERHEAD_BYTES_MAX {
            let reason =
                format!("the operation needs {bytes} bytes in the log, but the limit is {max}: send smaller batches");
            return Err(Code::MESSAGE_TOO_LARGE.with_reason(reason));
        }
        let _share = match request.operation.batch().filter(|_| is_commands) {
            Some(produce) => self.batcher.command_shares.acquire(&produce.topic, bytes).await,
            None => None,
        };
        let bytes = self
            .batcher
            .capacity
            .clone()
            .acquire_many_owned(bytes as u32)
            .await
            .map_err(stopping)?;
        let (response, receiver) = oneshot::channel();
        let waiting = Waiting {
            connection,
            arrival: 0,
            client: Client {
                response,
                bytes,
                _share,
            },
            request: Some(request),
            is_commands,
            progress: None,
        };
        self.batcher.queue.send(waiting).map_err(stopping)?;
        Ok(receiver)
    }

    /// Queues an operation and waits for its result.
    pub(super) async fn submit(&self, connection: ConnectionId, request: Request) -> OperationResult {
        await_result(self.queue(connection, request).await).await
    }
}

pub(super) async fn await_result(queued: Queued) -> OperationResult {
    queued?.await.map_err(stopping)?
}

fn stopping<E>(_: E) -> KafkaError {
    Code::NOT_LEADER_OR_FOLLOWER.with_reason("the node is stopping")
}

/// The operations that wait for an entry, and the entries in flight.
struct Pipeline<'a> {
    broker: &'a Broker,
    queued: Turns,
    in_flight: FuturesOrdered<Pending<'a, Completed>>,
    window: EntryWindow,
    /// The term of the entries in flight, and of the commands that are proposed again.
    leader_term: LeaderTerm,
}

struct Completed {
    flight: Flight,
    selection: Selection,
    result: Result<Decision, KafkaError>,
}

pub(super) async fn run(broker: Arc<Broker>, mut waiting: mpsc::UnboundedReceiver<Waiting>) {
    let mut pipeline = Pipeline {
        broker: &broker,
        queued: Turns::default(),
        in_flight: FuturesOrdered::new(),
        window: EntryWindow::default(),
        leader_term: LeaderTerm::default(),
    };
    loop {
        let delay = pipeline.propose_what_fits();
        let due = async {
            match delay {
                Some(delay) => broker.environment.sleep(delay).await,
                None => std::future::pending().await,
            }
        };
        let mut completed = None;
        futures::select_biased! {
            entry = pipeline.in_flight.select_next_some() => completed = Some(entry),
            next = broker.stopping.unless_triggered(waiting.recv()).fuse() => match next.flatten() {
                Some(next) => pipeline.queued.push(next),
                None => break,
            },
            () = due.fuse() => {}
        }
        while let Ok(next) = waiting.try_recv() {
            pipeline.queued.push(next);
        }
        if let Some(completed) = completed {
            pipeline.complete(completed);
        }
    }
    while let Some(completed) = pipeline.in_flight.next().await {
        pipeline.complete(completed);
    }
    pipeline.fail(Selection::default(), &stopping(()));
}

impl<'a> Pipeline<'a> {
    /// Proposes entries until the window is full. Returns the delay after which it admits another one.
    fn propose_what_fits(&mut self) -> Option<Duration> {
        let Broker {
            environment, cluster, ..
        } = self.broker;
        while !self.queued.is_empty() {
            let delay = self.window.delay(self.queued.bytes(), environment.clock.now())?;
            if !delay.is_zero() {
                return Some(delay);
            }
            if self.in_flight.is_empty() && !self.queued.has_returned() {
                self.leader_term = cluster.leader_term();
            }
            let (requests, selection) = self.queued.take();
            if requests.is_empty() {
                break;
            }
            match self.propose(requests) {
                Ok(decision) => self.await_decision(decision, selection),
                Err(error) => self.fail(selection, &error),
            }
        }
        None
    }

    fn propose(&self, requests: Vec<Request>) -> Result<Pending<'a, Result<Decision, SubmitError>>, KafkaError> {
        let broker = self.broker;
        if !broker.is_leader() {
            return Err(Code::NOT_LEADER_OR_FOLLOWER.into());
        }
        let proposed = broker.cluster.propose_in(self.leader_term, Body::Kafka(requests));
        proposed.map_err(|error| kafka_error(&error))
    }

    fn await_decision(&mut self, decision: Pending<'a, Result<Decision, SubmitError>>, selection: Selection) {
        let Broker {
            environment, limits, ..
        } = self.broker;
        let flight = self
            .window
            .add(selection.bytes, selection.work, environment.clock.now());
        self.in_flight.push_back(Box::pin(async move {
            let result = match timeout(environment, limits.request_time_max, decision).await {
                Ok(decided) => decided.map_err(|error| kafka_error(&error)),
                Err(_) => Err(Code::REQUEST_TIMED_OUT.into()),
            };
            Completed {
                flight,
                selection,
                result,
            }
        }));
    }

    fn complete(&mut self, completed: Completed) {
        let Completed {
            flight,
            selection,
            result,
        } = completed;
        self.window.settle(flight, self.broker.environment.clock.now());
        let (results, left) = match result {
            Ok(Decision::Completed(results)) => (results, BTreeMap::new()),
            Ok(Decision::Deferred { results, left }) => (results, left),
            // The entry was skipped. The error must not be retryable, because a retry would halt the nodes again.
            Ok(other) => return self.queued.fail(selection, &super::topics::refusal(other), false),
            Err(error) => return self.fail(selection, &error),
        };
        for error in results.iter().filter_map(|result| result.as_ref().err()) {
            report_limit(self.broker, error);
        }
        self.queued.complete(selection, results, &left);
    }

    fn fail(&mut self, selection: Selection, error: &KafkaError) {
        self.queued
            .fail(selection, error, error.code != Code::MESSAGE_TOO_LARGE);
    }
}

/// Reports a rejection at a limit in health and in the log, because clients display only the code.
fn report_limit(broker: &Broker, error: &KafkaError) {
    let codes = [
        Code::GROUP_MAX_SIZE_REACHED,
        Code::INVALID_COMMIT_OFFSET_SIZE,
        Code::CONCURRENT_TRANSACTIONS,
    ];
    if let Some(reason) = error.reason.as_ref().filter(|_| codes.contains(&error.code)) {
        let now = broker.environment.clock.now();
        if broker.metrics.recent_limit(now).is_none() {
            tracing::warn!(reason, "a Kafka request was rejected at a limit");
        }
        broker.metrics.record_limit(now, reason);
    }
}
