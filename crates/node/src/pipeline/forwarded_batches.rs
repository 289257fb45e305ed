//! Forwarding of command batches to the leader over the peer connection.
//!
//! The leader submits all commands of a batch immediately. It buffers their replies until the forwarding node requests
//! them, so a slow client does not block other traffic on the connection.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use environment::channel::{Mutex as AsyncMutex, mpsc};
use environment::{Environment, timeout};
use machine::log::codec::Codec;
use machine::{Cluster, NodeId, Outcome, Pending, Reply, Request, RequestsBy, SubmitError, record};
use parking_lot::Mutex;

use crate::limits::{BATCH_IDLE_MAX, BATCH_PART_BYTES, BATCHES_MAX, PEER_SUBMIT_TIMEOUT};
use crate::peer::caller::Error as CallError;
use crate::peer::frames::Kind;
use crate::peer::messages::{Forwarded, map_leader_error};
use crate::raft::LeaderCalls;

/// The replies to the next commands of a batch, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// The batch id, which is used to request further replies.
    batch: u64,
    /// Never empty.
    responses: Vec<Forwarded<Reply>>,
}
record!(Part { batch, responses });

/// The reason why the leader cannot serve a forwarded batch.
#[derive(Debug, thiserror::Error)]
pub enum BatchError {
    #[error("{BATCHES_MAX} batches from other nodes are already in progress")]
    TooMany,
    #[error("batch {0} is unknown or has expired")]
    Unknown(u64),
}

/// Batches that other nodes have forwarded to this node.
#[derive(Clone)]
pub struct Batches {
    environment: Environment,
    cluster: Arc<dyn Cluster>,
    running: Arc<Mutex<Running>>,
}

#[derive(Default)]
struct Running {
    started: u64,
    waiting: BTreeMap<u64, Waiting>,
}

/// Replies that the forwarding node has not requested yet.
struct Waiting {
    responses: mpsc::Receiver<Forwarded<Reply>>,
    /// Number of replies that have not been sent to the forwarding node.
    left: usize,
}

impl Batches {
    /// Creates an empty set of batches that submits commands to `cluster`.
    pub fn new(environment: Environment, cluster: Arc<dyn Cluster>) -> Batches {
        Batches {
            environment,
            cluster,
            running: Arc::default(),
        }
    }

    /// Submits the commands and waits for the first replies.
    ///
    /// # Errors
    /// Fails without submitting anything if too many batches are in progress.
    pub async fn begin(&self, requests: Vec<Request>) -> Result<Part, BatchError> {
        let left = requests.len();
        let (sender, responses) = mpsc::channel(left.max(1));
        let batch = {
            let mut running = self.running.lock();
            if running.waiting.len() >= BATCHES_MAX {
                return Err(BatchError::TooMany);
            }
            running.started += 1;
            let batch = running.started;
            running.waiting.insert(batch, Waiting { responses, left });
            batch
        };
        let (cluster, running, environment) = (self.cluster.clone(), self.running.clone(), self.environment.clone());
        self.environment.spawn("forwarded batch", async move {
            for response in cluster.submit_in_order(requests) {
                // The receiver is gone. Commands that are already in the log are still applied.
                if sender.send(Forwarded(response.await)).await.is_err() {
                    return;
                }
            }
            // Wait until the forwarding node has fetched all replies, or until the idle timeout expires.
            let _ = timeout(&environment, BATCH_IDLE_MAX, sender.closed()).await;
            // Close the channel first, so that a concurrent call to `next` does not reinsert the batch and leak it.
            drop(sender);
            running.lock().waiting.remove(&batch);
        });
        // The commands may now be in the log. Report an unknown outcome, because an error would make the caller resend
        // them.
        let first = self.next(batch).await;
        Ok(first.unwrap_or_else(|error| Part {
            batch,
            responses: vec![Forwarded(Err(SubmitError::OutcomeUnknown(error.to_string())))],
        }))
    }

    /// Waits for the next replies of a batch.
    ///
    /// # Errors
    /// Fails if the batch is unknown or has expired.
    pub async fn next(&self, batch: u64) -> Result<Part, BatchError> {
        let unknown = || BatchError::Unknown(batch);
        let waiting = self.running.lock().waiting.remove(&batch);
        let mut waiting = waiting.ok_or_else(unknown)?;
        let mut responses = vec![waiting.responses.recv().await.ok_or_else(unknown)?];
        let mut bytes = bytes_of(&responses[0]);
        while bytes < BATCH_PART_BYTES
            && let Ok(response) = waiting.responses.try_recv()
        {
            bytes += bytes_of(&response);
            responses.push(response);
        }
        waiting.left -= responses.len();
        let mut running = self.running.lock();
        if waiting.left > 0 && !waiting.responses.is_closed() {
            running.waiting.insert(batch, waiting);
        }
        Ok(Part { batch, responses })
    }
}

/// Returns the approximate encoded size of a reply.
fn bytes_of(response: &Forwarded<Reply>) -> usize {
    match &response.0 {
        Ok(Reply {
            outcome: Outcome::Applied(bytes) | Outcome::Refused(bytes),
            ..
        }) => bytes.len() + 16,
        Ok(_) | Err(_) => 256,
    }
}

/// Forwards requests to the leader, with the same semantics as [`Commands::submit_in_order`].
pub fn forward(
    calls: &LeaderCalls,
    leader: NodeId,
    requests: Vec<Request>,
) -> Vec<Pending<'static, Result<Reply, SubmitError>>> {
    let count = requests.len();
    let forwarded = ForwardedBatch {
        calls: calls.clone(),
        leader,
        phase: Phase::Unsent(RequestsBy(requests).to_bytes()),
        received: 0,
        responses: BTreeMap::new(),
    };
    let forwarded = Arc::new(AsyncMutex::new(forwarded));
    let response = |position| -> Pending<'static, _> {
        let forwarded = forwarded.clone();
        Box::pin(async move { forwarded.lock().await.response(position).await })
    };
    (0..count).map(response).collect()
}

/// The forwarding node's state for a batch that it sends to the leader.
struct ForwardedBatch {
    calls: LeaderCalls,
    leader: NodeId,
    phase: Phase,
    /// Number of replies received.
    received: usize,
    /// Replies that were received but not consumed yet, by position in the batch.
    responses: BTreeMap<usize, Result<Reply, SubmitError>>,
}

/// The phase of a forwarded batch, which determines how the next replies are requested.
enum Phase {
    /// The commands have not been sent yet. The first replies arrive in response to them.
    Unsent(Vec<u8>),
    /// Further replies are requested by batch id.
    Started(u64),
    /// No more replies will arrive.
    Ended(SubmitError),
}

impl ForwardedBatch {
    async fn response(&mut self, position: usize) -> Result<Reply, SubmitError> {
        loop {
            if let Some(response) = self.responses.remove(&position) {
                return response;
            }
            let part = self.next().await?;
            self.phase = Phase::Started(part.batch);
            for Forwarded(response) in part.responses {
                let response = response.map_err(|error| map_leader_error(self.leader, error));
                self.responses.insert(self.received, response);
                self.received += 1;
            }
        }
    }

    async fn next(&mut self) -> Result<Part, SubmitError> {
        // If this future is cancelled, the replies in flight are lost, so the batch stays in the ended phase.
        let cancelled = SubmitError::OutcomeUnknown("the wait for the reply was cancelled".to_owned());
        let phase = mem::replace(&mut self.phase, Phase::Ended(cancelled));
        let response = match phase {
            Phase::Unsent(requests) => self.call(Kind::Batch, requests).await.map_err(|error| match error {
                CallError::Lost | CallError::Slow(_) => SubmitError::OutcomeUnknown(error.to_string()),
                CallError::Unreachable(_) | CallError::Failed(_) => SubmitError::NotLeader {
                    leader: Some(self.leader),
                },
            }),
            Phase::Started(batch) => {
                let response = self.call(Kind::BatchNext, batch.to_bytes()).await;
                response.map_err(|error| SubmitError::OutcomeUnknown(error.to_string()))
            }
            Phase::Ended(error) => Err(error),
        };
        let part = response.and_then(|response| {
            Part::from_bytes(&response).map_err(|error| SubmitError::OutcomeUnknown(error.to_string()))
        });
        part.inspect_err(|error| self.phase = Phase::Ended(error.clone()))
    }

    async fn call(&self, kind: Kind, body: Vec<u8>) -> Result<Bytes, CallError> {
        self.calls
            .caller(self.leader)
            .call(kind, body, PEER_SUBMIT_TIMEOUT)
            .await
    }
}
