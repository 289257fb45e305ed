//! Reads a follower's responses to pipelined appends.

use std::io;
use std::sync::Arc;

use environment::channel::mpsc;
use environment::{Environment, Instant, timeout};
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use parking_lot::Mutex;
use tokio::io::AsyncRead;

use super::append_timeout::AppendTimeout;
use super::codec::{self, AppendResponse};
use super::types::{LogId, Types};
use crate::metrics::PeerMetrics;
use crate::peer::frames::{self, Kind};

/// The outcome of an append, as openraft expects it.
pub(super) type Appended = Result<AppendResult<Types>, RPCError<Types>>;

/// A request that was taken from openraft and has no response yet.
pub(super) struct InFlight {
    /// The entry that precedes the request's first entry.
    previous: Option<LogId>,
    /// The request's last entry, or `previous` if the request has no entries.
    last: Option<LogId>,
    sent_at: Instant,
    /// The size of the request, before compression.
    pub bytes: usize,
}

impl InFlight {
    pub(super) fn new(request: &AppendEntriesRequest<Types>, sent_at: Instant) -> InFlight {
        InFlight {
            previous: request.prev_log_id,
            last: request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id),
            sent_at,
            bytes: 0,
        }
    }

    /// Converts the response to this request. Rejects responses that no correct follower sends, because openraft would panic on
    /// them or count entries that were never sent.
    pub(super) fn outcome(&self, response: AppendResponse) -> Appended {
        let invalid = |problem: &str| Err(NetworkError::from_string(problem).into());
        match (response, self.previous) {
            (AppendResponse::Success, _) => Ok(Ok(self.last)),
            (AppendResponse::PartialSuccess(matched), _) if matched <= self.last => Ok(Ok(matched)),
            (AppendResponse::PartialSuccess(_), _) => invalid("the peer acknowledged entries that were not sent"),
            (AppendResponse::Conflict, Some(log_id)) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
            (AppendResponse::Conflict, None) => invalid("the peer reported a conflict before the first entry"),
            (AppendResponse::HigherVote(vote), _) => Ok(Err(AppendError::HigherVote(vote))),
        }
    }
}

/// The response side of one append stream.
pub(super) struct Responses<R> {
    read: R,
    in_flight: mpsc::UnboundedReceiver<InFlight>,
    ended: bool,
    timeout: Arc<Mutex<AppendTimeout>>,
    environment: Environment,
    metrics: Arc<PeerMetrics>,
}

impl<R: AsyncRead + Unpin> Responses<R> {
    pub(super) fn new(
        read: R,
        in_flight: mpsc::UnboundedReceiver<InFlight>,
        environment: Environment,
        metrics: Arc<PeerMetrics>,
        timeout: Arc<Mutex<AppendTimeout>>,
    ) -> Responses<R> {
        Responses {
            read,
            in_flight,
            ended: false,
            timeout,
            environment,
            metrics,
        }
    }

    /// Returns the outcome of the next request. The stream ends after a rejection or an error.
    pub(super) async fn next(&mut self) -> Option<Appended> {
        if self.ended {
            return None;
        }
        let request = self.in_flight.recv().await?;
        let outcome = self.response_to(&request).await;
        self.ended = !matches!(outcome, Ok(Ok(_)));
        Some(outcome)
    }

    async fn response_to(&mut self, request: &InFlight) -> Appended {
        let response = self.read_response(request.bytes).await;
        let now = self.environment.clock.now();
        match &response {
            Ok(_) => self.metrics.appended(request.sent_at, now),
            Err(error) => self.metrics.failed(now, error),
        }
        request.outcome(response?)
    }

    async fn read_response(&mut self, request_bytes: usize) -> Result<AppendResponse, RPCError<Types>> {
        let (started, limit) = (
            self.environment.clock.now(),
            self.timeout.lock().for_request(request_bytes),
        );
        let frame = timeout(&self.environment, limit, frames::read(&mut self.read)).await;
        let now = self.environment.clock.now();
        match frame {
            Ok(_) => self.timeout.lock().record_response(now - started, now),
            Err(_) => self.timeout.lock().record_expiry(now),
        }
        let error = match frame.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(Some(frame)) if frame.kind == Kind::Response => match codec::decode_append_response(&frame.body) {
                Ok(response) => return Ok(response),
                Err(error) => NetworkError::new(&error),
            },
            Ok(Some(frame)) => NetworkError::from_string(String::from_utf8_lossy(&frame.body)),
            Ok(None) => NetworkError::from_string("the peer closed the append stream"),
            Err(error) => NetworkError::new(&error),
        };
        Err(error.into())
    }
}

#[cfg(test)]
mod tests {
    use environment::real;

    use machine::{Index, NodeId, Term};
    use tokio::io::DuplexStream;

    use super::*;
    use crate::metrics::Metrics;
    use crate::peer::frames::Frame;
    use crate::raft::types::to_log_id;

    fn id(index: u64) -> Option<LogId> {
        to_log_id(Index(index), Term(1))
    }

    /// Returns a stream with these requests in flight, and the follower's end of its connection.
    fn stream(requests: &[(u64, u64)]) -> (Responses<DuplexStream>, DuplexStream) {
        let environment = real::environment();
        let sent_at = environment.clock.now();
        let (sent, in_flight) = mpsc::unbounded_channel();
        for (previous, last) in requests {
            let (previous, last) = (id(*previous), id(*last));
            assert!(
                sent.send(InFlight {
                    previous,
                    last,
                    sent_at,
                    bytes: 0
                })
                .is_ok()
            );
        }
        let metrics = Metrics::new(NodeId(1), environment.clock.clone());
        let (leader, follower) = tokio::io::duplex(4096);
        let peer = metrics.peers.of(NodeId(2), sent_at);
        (
            Responses::new(leader, in_flight, environment, peer, Arc::default()),
            follower,
        )
    }

    async fn acknowledge(follower: &mut DuplexStream, index: u64) {
        let frame = Frame {
            kind: Kind::Response,
            id: 0,
            body: codec::encode_append_response(&AppendResponse::PartialSuccess(id(index))).into(),
        };
        frames::write(follower, &frame).await.expect("the pipe is open");
    }

    #[tokio::test]
    async fn stream_ends_after_a_disconnect() {
        let (mut responses, follower) = stream(&[(4, 5), (5, 5)]);
        drop(follower);
        assert!(matches!(responses.next().await, Some(Err(_))));
        assert!(responses.next().await.is_none());
    }

    #[tokio::test]
    async fn later_entries_do_not_delay_acknowledgement() {
        let (mut responses, mut follower) = stream(&[(4, 5), (5, 6)]);
        acknowledge(&mut follower, 5).await;
        assert!(matches!(responses.next().await, Some(Ok(Ok(matched))) if matched == id(5)));
    }

    #[tokio::test]
    async fn acknowledgement_of_unsent_entries_is_rejected() {
        let (mut responses, mut follower) = stream(&[(4, 5)]);
        acknowledge(&mut follower, 6).await;
        assert!(matches!(responses.next().await, Some(Err(_))));
    }
}
