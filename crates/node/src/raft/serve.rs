//! Handles incoming Raft calls from other members.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use environment::Environment;
use environment::channel::mpsc;
use futures::StreamExt;
use machine::NodeId;
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use store::log::Log;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tracing::debug;

use super::codec::{self, AppendResponse};
use super::era_fence::EraFence;
use super::group::Group;
use super::history_guard::HistoryGuard;
use super::succession::Succession;
use super::types::{Entry, Payload, Types, Vote};
use crate::metrics::debug_log::ELECTION;
use crate::peer::frames::{self, Frame, Kind};
use crate::peer::frames::{CallFailure, invalid};
use crate::state::applied_state::AppliedState;
use crate::state::lifecycle::Lifecycle;
use crate::storage::disk_space::{DiskSpace, Purpose};

/// Maximum number of append requests per stream that are queued for the local log.
const APPENDS_WAITING: usize = 64;
/// The error that the leader receives if this node has no disk space for its entries.
const DISK_FULL: &str = "the disk is full: entries are rejected until space is available";

/// The handler for incoming Raft calls.
#[derive(Clone)]
pub struct PeerService {
    group: Group,
    lifecycle: Lifecycle,
    disk_space: DiskSpace,
    succession: Succession,
    history: Arc<HistoryGuard>,
    fence: EraFence,
}

impl PeerService {
    /// Creates the handler for `group`.
    pub fn new(
        group: Group,
        lifecycle: Lifecycle,
        disk_space: DiskSpace,
        log: Log,
        applied_state: Arc<AppliedState>,
        fence: EraFence,
    ) -> PeerService {
        let history = Arc::new(HistoryGuard {
            group: group.clone(),
            log,
            applied_state,
            lifecycle: lifecycle.clone(),
            is_confirming: false.into(),
        });
        let succession = Succession::new(group.clone(), lifecycle.clone());
        PeerService {
            group,
            lifecycle,
            disk_space,
            succession,
            history,
            fence,
        }
    }

    pub fn fence(&self) -> &EraFence {
        &self.fence
    }

    /// Handles the end of a connection that `member` had opened.
    pub fn connection_closed(&self, member: NodeId, environment: &Environment) {
        self.succession.connection_closed(member, environment);
    }

    /// Fails if this node has lost entries that it had acknowledged. It must not vote until it has them again.
    fn may_vote(&self) -> Result<(), CallFailure> {
        match self.lifecycle.votes_from() {
            None => Ok(()),
            Some(from) => {
                debug!(target: ELECTION, node = %self.group.node(), %from, "not voting until the log is restored");
                Err(CallFailure::new(format!(
                    "this node was rebuilt and cannot vote until its log contains entry {from}"
                )))
            }
        }
    }

    /// Checks an append request of `bytes` bytes before openraft sees it.
    fn admit(&self, request: &AppendEntriesRequest<Types>, bytes: usize) -> io::Result<()> {
        self.succession.evidence.record_append();
        if !self.history.allows(request) {
            return Err(invalid(
                "the leader's log contradicts entries that this node knows to be committed",
            ));
        }
        if !has_disk_space(&self.disk_space, request, bytes) {
            return Err(io::Error::new(io::ErrorKind::StorageFull, DISK_FULL));
        }
        Ok(())
    }

    /// Handles one Raft call.
    ///
    /// # Errors
    /// Returns a message for the caller. The call had no effect.
    pub async fn handle_call(&self, kind: Kind, body: Bytes) -> Result<Vec<u8>, CallFailure> {
        let raft = self.group.handle();
        match kind {
            Kind::Append => {
                let request = codec::decode_append(&body).map_err(CallFailure::new)?;
                let _pass = self.fence.admit(request.vote)?;
                self.admit(&request, body.len()).map_err(CallFailure::new)?;
                self.group.record_heartbeat(request.vote);
                let sender = request.vote;
                let response = raft.append_entries(request).await.map_err(CallFailure::new)?;
                respond(
                    &response.map_or_else(AppendResponse::from, |_| AppendResponse::Success),
                    sender,
                )
            }
            Kind::Vote | Kind::PreVote => {
                let request = codec::decode_vote(&body, self.group.vote()).map_err(CallFailure::new)?;
                // A term probe is not an election. It is not counted, and a node that may not vote also responds to it.
                if kind == Kind::PreVote && request.vote.leader_id.term == 0 {
                    let response = raft.pre_vote(request).await.map_err(CallFailure::new)?;
                    return Ok(codec::encode_vote_response(&response));
                }
                drop(self.fence.admit(request.vote)?);
                self.may_vote()?;
                if kind == Kind::PreVote && !self.group.allows_pre_votes() {
                    return Err(CallFailure::new("an election is in progress"));
                }
                let (candidate, term) = (request.vote.leader_id.voted_for, request.vote.leader_id.term);
                let metrics = &self.group.metrics().raft;
                let (response, counted) = match kind {
                    Kind::PreVote => (raft.pre_vote(request.clone()).await, &metrics.pre_votes),
                    _ => (raft.vote(request.clone()).await, &metrics.votes),
                };
                let mut response = response.map_err(CallFailure::new)?;
                EraFence::conceal(response.vote, request.vote)?;
                if kind == Kind::PreVote {
                    response.vote_granted = self.succession.evidence.grants(&request, &response);
                }
                let (node, granted) = (self.group.node(), response.vote_granted);
                debug!(target: ELECTION, %node, candidate, ?kind, term, granted, "responded to a vote request");
                counted[usize::from(granted)].increment();
                Ok(codec::encode_vote_response(&response))
            }
            Kind::TransferLeader => {
                self.may_vote()?;
                let request = codec::decode_transfer(&body).map_err(CallFailure::new)?;
                drop(self.fence.admit(*request.from_leader())?);
                // A request without a last entry comes from a leader that cannot replicate, which is a fault.
                if request.last_log_id().is_some() {
                    let (metrics, term) = (self.group.metrics(), request.from_leader().leader_id.term);
                    metrics
                        .raft
                        .elections
                        .record_transfer(machine::Term(term), metrics.clock.now());
                }
                let response = raft.handle_transfer_leader(request).await.map_err(CallFailure::new)?;
                let (node, accepted) = (self.group.node(), response.is_ok());
                debug!(target: ELECTION, %node, accepted, "received a leadership transfer");
                Ok(vec![u8::from(accepted)])
            }
            _ => Err(CallFailure::new("not a Raft call")),
        }
    }

    /// Serves a stream of append requests, starting with `first`, until the stream ends. Responses are sent in order,
    /// each after its entries are durable.
    ///
    /// # Errors
    /// Fails on an I/O error or a malformed frame, after which the connection must be closed.
    pub async fn append_stream(
        &self,
        first: Frame,
        read: impl AsyncRead + Unpin + Send,
        mut write: impl AsyncWrite + Unpin + Send,
    ) -> io::Result<()> {
        let (requests, waiting) = mpsc::channel::<AppendEntriesRequest<Types>>(APPENDS_WAITING);
        // openraft takes the next request only after it has queued the previous one, which ends that request's pass.
        let state = (waiting, self.fence.clone(), None);
        let waiting = futures::stream::unfold(state, |(mut waiting, fence, pass)| async move {
            drop(pass);
            let next = waiting.recv().await?;
            let pass = fence.admit(next.vote).ok()?;
            Some((next, (waiting, fence, Some(pass))))
        });
        let mut responses = std::pin::pin!(self.group.handle().stream_append(waiting));
        let sender = codec::decode_append(&first.body)
            .map_err(|error| invalid(error.to_string()))?
            .vote;
        let incoming = receive_appends(first, read, requests, self);
        let outgoing = async {
            let mut out = BytesMut::new();
            while let Some(response) = responses.next().await {
                let response = response.map_err(io::Error::other)?;
                let response = response.map_or_else(AppendResponse::from, AppendResponse::PartialSuccess);
                let body = respond(&response, sender).map_err(refused)?;
                frames::put(&Frame::new(Kind::Response, 0, body), &mut out);
                write.write_all(&out).await?;
                write.flush().await?;
                out.clear();
            }
            write.shutdown().await
        };
        futures::pin_mut!(incoming, outgoing);
        match futures::future::select(incoming, outgoing).await {
            // The leader has finished sending, so respond to the requests that are still in progress.
            futures::future::Either::Left((Ok(()), outgoing)) => outgoing.await,
            futures::future::Either::Left((Err(error), _)) => Err(error),
            futures::future::Either::Right((ended, _)) => ended,
        }
    }
}

/// Encodes the response to an append request of `sender`.
fn respond(response: &AppendResponse, sender: Vote) -> Result<Vec<u8>, CallFailure> {
    if let AppendResponse::HigherVote(own) = response {
        EraFence::conceal(*own, sender)?;
    }
    Ok(codec::encode_append_response(response))
}

fn refused(error: CallFailure) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, error)
}

/// Returns whether this node has enough disk space for an append request. Heartbeats are always accepted.
fn has_disk_space(disk_space: &DiskSpace, request: &AppendEntriesRequest<Types>, bytes: usize) -> bool {
    let may_use_reserve = |entry: &Entry| match &entry.payload {
        EntryPayload::Normal(Payload(payload)) => Purpose::in_log(payload) == Purpose::MayUseReserve,
        // Always accept these entries. Without them, no leader could be established to free disk space.
        EntryPayload::Blank | EntryPayload::Membership(_) => true,
    };
    // A new leader serves no read until its blank entry is committed. The preallocated segment has space for that entry.
    request
        .entries
        .iter()
        .all(|entry| matches!(entry.payload, EntryPayload::Blank))
        || disk_space.can_replicate(bytes as u64, || {
            if request.entries.iter().all(may_use_reserve) {
                Purpose::MayUseReserve
            } else {
                Purpose::Normal
            }
        })
}

async fn receive_appends(
    first: Frame,
    mut read: impl AsyncRead + Unpin,
    requests: mpsc::Sender<AppendEntriesRequest<Types>>,
    service: &PeerService,
) -> io::Result<()> {
    let mut frame = first;
    loop {
        if frame.kind != Kind::AppendStream {
            return Err(invalid("received an unexpected kind of frame in an append stream"));
        }
        let request = codec::decode_append(&frame.body).map_err(|error| invalid(error.to_string()))?;
        drop(service.fence.admit(request.vote).map_err(refused)?);
        service.admit(&request, frame.body.len())?;
        if requests.send(request).await.is_err() {
            return Ok(());
        }
        match frames::read(&mut read).await? {
            Some(next) => frame = next,
            None => return Ok(()),
        }
    }
}
