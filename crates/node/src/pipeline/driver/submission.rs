//! Client requests between their admission and their replies.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use environment::channel::oneshot;
use machine::{BatchError, ConnectionId, LeaderTerm, PackedRequests, Reply, SubmitError};

use crate::limits::REQUESTS_WAITING_MAX;
use crate::pipeline::reads::trials::Credit;
use crate::pipeline::replies::Recipient;

/// The source of submissions that must be applied in the order of their arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Order {
    Connection(ConnectionId),
    Batch(u64),
}

/// Identifies an application or a command for scheduling. After a collision, two names only share a turn or an estimate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NameHash(u64);

impl NameHash {
    pub fn of(name: &str) -> NameHash {
        NameHash(
            name.bytes()
                .fold(0, |hash: u64, byte| hash.wrapping_mul(257).wrapping_add(byte.into())),
        )
    }

    fn of_first(requests: &PackedRequests) -> NameHash {
        NameHash::of(requests.sized().next().map_or("", |(request, _)| request.application))
    }
}

/// Requests that are applied in order, with the recipient of their replies.
pub struct Submission {
    pub(super) requests: PackedRequests,
    /// The application of the first request.
    pub(super) application: NameHash,
    pub(super) leader_term: LeaderTerm,
    pub(super) order: Option<Order>,
    /// The number that the driver has assigned. The parts of a submission share it.
    pub(super) arrival: u64,
    replies: Recipient,
    /// The last part of a submission holds it.
    _permit: Option<AdmissionPermit>,
    /// Held until the reply, if a full node has accepted the requests.
    pub(crate) credit: Option<Credit>,
}

impl Submission {
    /// Returns the number of requests and their size in bytes.
    pub(super) fn size(&self) -> (usize, usize) {
        (self.requests.count(), self.requests.bytes())
    }

    /// Returns the key that sorts submissions and their parts in the order of arrival.
    pub(super) fn rank(&self) -> (u64, usize) {
        (self.arrival, self.replies.offset())
    }

    /// Removes and returns the first `count` requests, which must be fewer than all.
    pub(super) fn split_to(&mut self, count: usize) -> Submission {
        let requests = self.requests.split_to(count);
        Submission {
            application: std::mem::replace(&mut self.application, NameHash::of_first(&self.requests)),
            replies: self.replies.split_to(count),
            requests,
            leader_term: self.leader_term,
            order: self.order,
            arrival: self.arrival,
            _permit: None,
            credit: self.credit.clone(),
        }
    }

    /// Takes this submission's replies from those of its entry. Returns the requests without one, which were deferred.
    pub(super) fn complete(mut self, replies: &mut impl Iterator<Item = Reply>) -> Option<Submission> {
        let own: Vec<Reply> = replies.take(self.requests.count()).collect();
        if own.len() == self.requests.count() {
            self.replies.send(Ok(own));
            return None;
        }
        if !own.is_empty() {
            self.split_to(own.len()).replies.send(Ok(own));
        }
        Some(self)
    }

    pub(crate) fn reject(self, error: SubmitError) {
        self.replies.send(Err(error));
    }
}

/// The receiver for the replies to one submission.
pub type Replies = oneshot::Receiver<Result<Vec<Reply>, BatchError>>;

/// Admission control, which bounds the number and size of queued requests.
#[derive(Clone)]
pub struct Admission(Arc<Waiting>);

#[derive(Default)]
struct Waiting {
    requests: AtomicUsize,
    bytes: AtomicUsize,
    bytes_max: usize,
    batches: AtomicU64,
}

/// A reservation in the request queue, released when dropped.
struct AdmissionPermit {
    admission: Admission,
    requests: usize,
    bytes: usize,
}

impl Drop for AdmissionPermit {
    fn drop(&mut self) {
        self.admission.0.requests.fetch_sub(self.requests, Ordering::Relaxed);
        self.admission.0.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Admission {
    /// Creates an empty queue for requests with a total size of at most `bytes_max`.
    pub fn new(bytes_max: usize) -> Admission {
        Admission(Arc::new(Waiting {
            bytes_max,
            ..Waiting::default()
        }))
    }

    /// Returns the number of queued requests and their total size in bytes.
    pub fn waiting(&self) -> (usize, usize) {
        let waiting = &self.0;
        (
            waiting.requests.load(Ordering::Relaxed),
            waiting.bytes.load(Ordering::Relaxed),
        )
    }

    /// Returns the order for the requests of a new batch.
    pub fn new_batch(&self) -> Order {
        Order::Batch(self.0.batches.fetch_add(1, Ordering::Relaxed))
    }

    /// Admits requests, and returns their submission and the receiver for their replies.
    ///
    /// # Errors
    /// Returns [`SubmitError::Overloaded`] if the queue is full.
    pub fn admit(
        &self,
        packed: PackedRequests,
        leader_term: LeaderTerm,
        order: Option<Order>,
    ) -> Result<(Submission, Replies), SubmitError> {
        let (count, bytes) = (packed.count(), packed.bytes());
        let requests = self.0.requests.fetch_add(count, Ordering::Relaxed) + count;
        let total = self.0.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let permit = AdmissionPermit {
            admission: self.clone(),
            requests: count,
            bytes,
        };
        if requests > REQUESTS_WAITING_MAX || total > self.0.bytes_max {
            let text =
                format!("{requests} requests totaling {total} bytes are queued: send fewer at once, or try again");
            return Err(SubmitError::Overloaded(text));
        }
        let (replies, wait) = oneshot::channel();
        let submission = Submission {
            application: NameHash::of_first(&packed),
            requests: packed,
            leader_term,
            order,
            arrival: 0,
            replies: Recipient::Client(replies),
            _permit: Some(permit),
            credit: None,
        };
        Ok((submission, wait))
    }
}
