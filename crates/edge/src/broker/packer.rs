//! Packs what all connections ask for into entries. One entry is under way at a time, so operations keep their order; all that comes
//! meanwhile shares the next one.

use std::sync::Arc;

use environment::channel::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use kafka::limits::BATCH_BYTES_MAX;
use machine::codec::Codec;
use machine::kafka::{Answer, Code, Load, Operation, Produce, Refusal, Request};
use machine::limits::ENTRY_COMMANDS_MAX;
use machine::{Body, Decision};

use super::Broker;

/// Bytes from which on nothing more is packed. With one largest operation behind them they fit an entry.
const PACK_BYTES: usize = 768 << 10;

pub(super) struct Packer {
    queue: mpsc::UnboundedSender<Waiting>,
    /// A permit for each byte that may wait.
    room: Arc<Semaphore>,
}

pub(super) struct Waiting {
    request: Request,
    answer: oneshot::Sender<Answer>,
    bytes: OwnedSemaphorePermit,
}

/// An operation that has its place in the order, or was refused before.
pub(super) type Queued = Result<oneshot::Receiver<Answer>, Refusal>;

impl Packer {
    pub fn new(bytes_max: usize) -> (Packer, mpsc::UnboundedReceiver<Waiting>) {
        let (queue, waiting) = mpsc::unbounded_channel();
        let room = Arc::new(Semaphore::new(bytes_max.max(BATCH_BYTES_MAX)));
        (Packer { queue, room }, waiting)
    }

    /// Waits for room in the queue.
    pub async fn queue(&self, request: Request) -> Queued {
        let bytes = match &request.operation {
            // Not copied only to be measured.
            Operation::Produce {
                produce:
                    Produce {
                        topic,
                        load: Load::Batch { bytes, .. },
                        ..
                    },
            } => 64 + request.caller.to_bytes().len() + topic.len() + bytes.len(),
            Operation::NewProducer | Operation::Produce { .. } | Operation::Group { .. } => request.to_bytes().len(),
        };
        if bytes > BATCH_BYTES_MAX {
            let why = format!(
                "it would take {bytes} bytes in the log, and {BATCH_BYTES_MAX} are the most: send smaller batches"
            );
            return Err(Code::MESSAGE_TOO_LARGE.because(why));
        }
        let bytes = self
            .room
            .clone()
            .acquire_many_owned(bytes as u32)
            .await
            .map_err(stopping)?;
        let (answer, answered) = oneshot::channel();
        self.queue.send(Waiting { request, answer, bytes }).map_err(stopping)?;
        Ok(answered)
    }

    /// Queues an operation and waits for what comes of it.
    pub async fn ask(&self, request: Request) -> Answer {
        answered(self.queue(request).await).await
    }
}

pub(super) async fn answered(queued: Queued) -> Answer {
    queued?.await.map_err(stopping)?
}

fn stopping<E>(_: E) -> Refusal {
    Code::NOT_LEADER_OR_FOLLOWER.because("the node is stopping")
}

pub(super) async fn run(broker: Arc<Broker>, mut waiting: mpsc::UnboundedReceiver<Waiting>) {
    while let Some(mut next @ Some(_)) = broker.stopping.unless_said(waiting.recv()).await {
        let (mut requests, mut clients, mut bytes, mut work) = (Vec::new(), Vec::new(), 0, 0);
        while let Some(one) = next.take() {
            bytes += one.bytes.num_permits();
            work += work_of(&one.request.operation);
            requests.push(one.request);
            clients.push(one.answer);
            if bytes < PACK_BYTES && work < ENTRY_COMMANDS_MAX {
                next = waiting.try_recv().ok();
            }
        }
        let answers = propose(&broker, requests)
            .await
            .unwrap_or_else(|refusal| vec![Err(refusal); clients.len()]);
        for (client, answer) in clients.into_iter().zip(answers) {
            // It may have gone.
            let _ = client.send(answer);
        }
    }
}

/// What apply has to do for it, in commands.
fn work_of(operation: &Operation) -> usize {
    match operation {
        Operation::Produce { produce } => match &produce.load {
            Load::Records { records } => records.len(),
            Load::Batch { .. } => 1,
        },
        Operation::NewProducer | Operation::Group { .. } => 1,
    }
}

async fn propose(broker: &Broker, requests: Vec<Request>) -> Result<Vec<Answer>, Refusal> {
    let leader = broker.cluster.status().leader.filter(|_| broker.leads());
    match broker
        .propose(Body::Kafka(requests), leader.ok_or(Code::NOT_LEADER_OR_FOLLOWER)?)
        .await?
    {
        Decision::Answered(answers) => Ok(answers),
        // The entry was skipped: sent again, it would stop the nodes again.
        other => Err(super::topics::refusal(other)),
    }
}
