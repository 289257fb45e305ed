//! Batches the operations of all Kafka connections into log entries. Only one entry is in flight at a time, which
//! preserves the order of operations. Operations that arrive in the meantime share the next entry.

use std::sync::Arc;

use environment::channel::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use machine::kafka::{Code, KafkaError, Operation, OperationResult, ProducePayload, Request};
use machine::limits::{ENTRY_COMMANDS_MAX, LARGE_ENTRY_BYTES_MAX};
use machine::log::codec::Codec;
use machine::{Body, Decision};

use super::Broker;

/// The size at which a batch is closed. A batch of this size plus one maximum-size operation fits in an entry.
const BATCH_TARGET_BYTES: usize = 768 << 10;
/// The space that an operation may need in addition to the largest batch, for its caller and its names.
const OVERHEAD_BYTES_MAX: usize = 16 << 10;

pub(super) struct Batcher {
    queue: mpsc::UnboundedSender<Waiting>,
    /// The queue's capacity, with one permit per byte.
    capacity: Arc<Semaphore>,
}

pub(super) struct Waiting {
    request: Request,
    response: oneshot::Sender<OperationResult>,
    bytes: OwnedSemaphorePermit,
}

/// A queued operation's result channel, or the error that prevented queueing.
pub(super) type Queued = Result<oneshot::Receiver<OperationResult>, KafkaError>;

impl Batcher {
    pub fn new(bytes_max: usize) -> (Batcher, mpsc::UnboundedReceiver<Waiting>) {
        let (queue, waiting) = mpsc::unbounded_channel();
        let capacity = Arc::new(Semaphore::new(bytes_max.max(LARGE_ENTRY_BYTES_MAX)));
        (Batcher { queue, capacity }, waiting)
    }
}

impl Broker {
    /// Queues an operation, waiting for capacity if the queue is full.
    pub(super) async fn queue(&self, request: Request) -> Queued {
        let bytes = match request.operation.batch().map(|produce| (&produce.topic, &produce.load)) {
            // Estimate the size, to avoid copying the batch only to measure it.
            Some((topic, ProducePayload::Batch { bytes, .. })) => {
                let id = match &request.operation {
                    Operation::Transaction { id, .. } => id.len(),
                    _ => 0,
                };
                64 + request.caller.to_bytes().len() + id + topic.len() + bytes.len()
            }
            Some((_, ProducePayload::Records { .. })) | None => request.to_bytes().len(),
        };
        let max = self.cluster.catalog().kafka_batch_bytes_max();
        if bytes > max + OVERHEAD_BYTES_MAX {
            let reason =
                format!("the operation needs {bytes} bytes in the log, but the limit is {max}: send smaller batches");
            return Err(Code::MESSAGE_TOO_LARGE.with_reason(reason));
        }
        let bytes = self
            .batcher
            .capacity
            .clone()
            .acquire_many_owned(bytes as u32)
            .await
            .map_err(stopping)?;
        let (answer, receiver) = oneshot::channel();
        self.batcher
            .queue
            .send(Waiting {
                request,
                response: answer,
                bytes,
            })
            .map_err(stopping)?;
        Ok(receiver)
    }

    /// Queues an operation and waits for its result.
    pub(super) async fn submit(&self, request: Request) -> OperationResult {
        await_result(self.queue(request).await).await
    }
}

pub(super) async fn await_result(queued: Queued) -> OperationResult {
    queued?.await.map_err(stopping)?
}

fn stopping<E>(_: E) -> KafkaError {
    Code::NOT_LEADER_OR_FOLLOWER.with_reason("the node is stopping")
}

pub(super) async fn run(broker: Arc<Broker>, mut waiting: mpsc::UnboundedReceiver<Waiting>) {
    while let Some(mut next @ Some(_)) = broker.stopping.unless_triggered(waiting.recv()).await {
        let (mut requests, mut clients, mut bytes, mut work) = (Vec::new(), Vec::new(), 0, 0);
        while let Some(one) = next.take() {
            bytes += one.bytes.num_permits();
            work += work_of(&one.request.operation);
            requests.push(one.request);
            clients.push(one.response);
            if bytes < BATCH_TARGET_BYTES && work < ENTRY_COMMANDS_MAX {
                next = waiting.try_recv().ok();
            }
        }
        let responses = propose(&broker, requests)
            .await
            .unwrap_or_else(|refusal| vec![Err(refusal); clients.len()]);
        for (client, response) in clients.into_iter().zip(responses) {
            if let Err(error) = &response {
                report_limit(&broker, error);
            }
            // The client may have disconnected.
            let _ = client.send(response);
        }
    }
}

/// Returns the cost of applying an operation, measured in commands.
fn work_of(operation: &Operation) -> usize {
    match operation.batch().map(|produce| &produce.load) {
        Some(ProducePayload::Records { records }) => records.len(),
        Some(ProducePayload::Batch { .. }) | None => 1,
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

async fn propose(broker: &Broker, requests: Vec<Request>) -> Result<Vec<OperationResult>, KafkaError> {
    let leader = broker.cluster.status().leader.filter(|_| broker.is_leader());
    match broker
        .propose(Body::Kafka(requests), leader.ok_or(Code::NOT_LEADER_OR_FOLLOWER)?)
        .await?
    {
        Decision::Completed(responses) => Ok(responses),
        // The entry was skipped. The error must not be retryable, because a retry would halt the nodes again.
        other => Err(super::topics::refusal(other)),
    }
}
