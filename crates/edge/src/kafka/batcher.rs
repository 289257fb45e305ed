//! Batches the operations of all Kafka connections into log entries. Only one entry is in flight at a time, which
//! preserves the order of operations. Operations that arrive in the meantime share the next entry.

use std::sync::Arc;

use environment::channel::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use kafka::limits::BATCH_BYTES_MAX;
use machine::kafka::{Code, KafkaError, Operation, OperationResult, Produce, ProducePayload, Request};
use machine::limits::ENTRY_COMMANDS_MAX;
use machine::log::codec::Codec;
use machine::{Body, Decision};

use super::Broker;

/// The size at which a batch is closed. A batch of this size plus one maximum-size operation fits in an entry.
const BATCH_TARGET_BYTES: usize = 768 << 10;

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
        let capacity = Arc::new(Semaphore::new(bytes_max.max(BATCH_BYTES_MAX)));
        (Batcher { queue, capacity }, waiting)
    }

    /// Queues an operation, waiting for capacity if the queue is full.
    pub async fn queue(&self, request: Request) -> Queued {
        let bytes = match &request.operation {
            // Estimate the size, to avoid copying the batch only to measure it.
            Operation::Produce {
                produce:
                    Produce {
                        topic,
                        load: ProducePayload::Batch { bytes, .. },
                        ..
                    },
            } => 64 + request.caller.to_bytes().len() + topic.len() + bytes.len(),
            Operation::NewProducer | Operation::Produce { .. } | Operation::Group { .. } => request.to_bytes().len(),
        };
        if bytes > BATCH_BYTES_MAX {
            let reason = format!(
                "the operation needs {bytes} bytes in the log, but the limit is {BATCH_BYTES_MAX}: send smaller \
                     batches"
            );
            return Err(Code::MESSAGE_TOO_LARGE.with_reason(reason));
        }
        let bytes = self
            .capacity
            .clone()
            .acquire_many_owned(bytes as u32)
            .await
            .map_err(stopping)?;
        let (answer, receiver) = oneshot::channel();
        self.queue
            .send(Waiting {
                request,
                response: answer,
                bytes,
            })
            .map_err(stopping)?;
        Ok(receiver)
    }

    /// Queues an operation and waits for its result.
    pub async fn submit(&self, request: Request) -> OperationResult {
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
            // The client may have disconnected.
            let _ = client.send(response);
        }
    }
}

/// Returns the cost of applying an operation, measured in commands.
fn work_of(operation: &Operation) -> usize {
    match operation {
        Operation::Produce { produce } => match &produce.load {
            ProducePayload::Records { records } => records.len(),
            ProducePayload::Batch { .. } => 1,
        },
        Operation::NewProducer | Operation::Group { .. } => 1,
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
