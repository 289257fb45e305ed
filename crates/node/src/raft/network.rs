//! openraft's network, implemented on the peer protocol.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use environment::channel::mpsc;
use environment::{Clock, Instant, Stream};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use machine::log::codec::{Codec, Error as CodecError};
use machine::{Index, NodeId, Term};
use openraft::OptionalSend;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::impls::BasicNode;
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use parking_lot::Mutex;
use store::snapshot::Header;
use tokio::io::{AsyncWriteExt, BufReader, WriteHalf};
use tracing::debug;

use super::append_timeout::AppendTimeout;
use super::codec;
use super::core_wait::CoreWait;
use super::pacing::{LogPositions, Pacer};
use super::peer_links::{PeerLink, PeerLinks};
use super::responses::{Appended, InFlight, Responses};
use super::types::{Types, to_index};
use crate::limits::{
    CALL_TIMEOUT_FACTOR, LOG_STALL_MAX, PEER_CALL_TIMEOUT, PEER_INPUT_BYTES, SNAPSHOT_OFFER_TIME, SNAPSHOT_POLL,
    STANDBY_CALL_TIMEOUT,
};
use crate::metrics::PeerMetrics;
use crate::metrics::debug_log::ELECTION;
use crate::peer::Peers;
use crate::peer::caller::{self, Caller, Callers};
use crate::peer::frames::{self, Frame, Kind};
use crate::peer::messages::Offer;
use crate::state::promises::PromisedEra;

type Rpc<T> = Result<T, RPCError<Types>>;

/// Creates the network clients for other members. Small messages share a persistent connection, so an election does not
/// have to wait for one.
pub(super) struct NetworkFactory(
    pub Callers,
    pub Arc<LogPositions>,
    pub Arc<CoreWait>,
    pub Arc<PeerLinks>,
    pub PromisedEra,
);

impl RaftNetworkFactory<Types> for NetworkFactory {
    type Network = Network;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Network {
        Network::new(self, target, node, Some(self.1.clone()))
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &BasicNode) -> Network {
        Network::new(self, target, node, None)
    }
}

/// A client for one member and one purpose, so that entries and heartbeats never delay each other.
pub struct Network {
    peers: Peers,
    target: NodeId,
    address: String,
    caller: Caller,
    /// Set if entries are pipelined on a dedicated connection.
    pipelined: Option<Arc<LogPositions>>,
    metrics: Arc<PeerMetrics>,
    append_timeout: Arc<Mutex<AppendTimeout>>,
    core_wait: Arc<CoreWait>,
    link: Arc<PeerLink>,
    promised: PromisedEra,
}

impl Network {
    fn new(factory: &NetworkFactory, target: u64, node: &BasicNode, pipelined: Option<Arc<LogPositions>>) -> Network {
        let NetworkFactory(callers, _, core_wait, links, promised) = factory;
        let (target, address, peers) = (NodeId(target), node.addr.clone(), callers.peers());
        let caller = callers.to(target, &address);
        Network {
            peers: peers.clone(),
            metrics: peers.metrics().peers.of(target, peers.environment().clock.now()),
            target,
            address,
            caller,
            pipelined,
            append_timeout: Arc::default(),
            core_wait: core_wait.clone(),
            link: links.of(target),
            promised: promised.clone(),
        }
    }

    /// Keeps a standby that votes in a switchover from campaigning or leading in an era that it has promised to leave.
    fn check_promise(&self, vote: VoteOf<Types>) -> Result<(), Unreachable<Types>> {
        if self.promised.excludes(Term(vote.leader_id.term)) {
            return Err(Unreachable::from_string("this node has promised a later era"));
        }
        Ok(())
    }

    async fn call(&self, rpc: RPCTypes, kind: Kind, body: Vec<u8>, limit: Duration) -> Rpc<bytes::Bytes> {
        // openraft's timeouts are in scaled time, so convert them to real time.
        let limit = self.peers.environment().pace.stretch(limit * CALL_TIMEOUT_FACTOR);
        // The pace follows only the voters, and a standby may be much farther away.
        let is_far = self.peers.is_standby(self.target);
        let limit = if is_far { limit.max(STANDBY_CALL_TIMEOUT) } else { limit };
        let response = self.caller.call(kind, body, limit).await;
        match &response {
            Ok(_) | Err(caller::Error::Failed(_)) => self.metrics.reached(self.now()),
            Err(error) => self.metrics.failed(self.now(), error),
        }
        response.map_err(|error| match error {
            caller::Error::Unreachable(error) => Unreachable::new(&error).into(),
            caller::Error::Lost | caller::Error::Failed(_) => NetworkError::new(&error).into(),
            caller::Error::Slow(timeout) => {
                let (id, target) = (self.peers.node().0, self.target.0);
                Timeout {
                    action: rpc,
                    id,
                    target,
                    timeout,
                }
                .into()
            }
        })
    }

    async fn request_vote(&self, kind: Kind, rpc: &VoteRequest<Types>, limit: Duration) -> Rpc<VoteResponse<Types>> {
        self.check_promise(rpc.vote)?;
        let (node, peer, term) = (self.peers.node(), self.target, rpc.vote.leader_id.term);
        let called = self.call(RPCTypes::Vote, kind, codec::encode_vote(rpc), limit).await;
        let body = called.inspect_err(|error| {
            debug!(target: ELECTION, %node, %peer, ?kind, term, %error, "vote request failed");
        })?;
        let response = codec::decode_vote_response(&body).map_err(|error| decode_error(&error))?;
        let (granted, peer_term) = (response.vote_granted, response.vote.leader_id.term);
        debug!(target: ELECTION, %node, %peer, ?kind, term, granted, peer_term, "received a vote response");
        Ok(response)
    }

    fn now(&self) -> Instant {
        self.peers.environment().clock.now()
    }

    /// Sends requests without waiting for earlier responses, and returns the outcomes in request order.
    async fn pipeline<'s, S>(&'s self, mut input: S, positions: Arc<LogPositions>) -> Rpc<BoxStream<'s, Appended>>
    where
        S: futures::Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        // A session can end without a request, and then needs no connection.
        let Some(first) = input.next().await else {
            return Ok(Box::pin(futures::stream::empty()));
        };
        self.check_promise(first.vote)?;
        let network = &self.peers.environment().network;
        let certificate = network.certificate_number();
        let vote = first.vote;
        let is_outdated = move || network.certificate_number() != certificate || self.check_promise(vote).is_err();
        let stream = self
            .peers
            .connect(self.target, &self.address)
            .await
            .inspect_err(|error| self.metrics.failed(self.now(), error))
            .map_err(|error| Unreachable::new(&error))?;
        let (read, write) = tokio::io::split(stream);
        let read = BufReader::with_capacity(PEER_INPUT_BYTES, read);
        let (sent, in_flight) = mpsc::unbounded_channel();
        let clock = self.peers.environment().clock.clone();
        let requests = futures::stream::iter([first]).chain(input);
        let compress = |frame| self.peers.compress_for(self.target, frame);
        let pacer = Arc::new(Pacer::new(self.peers.environment().clone(), positions));
        let mut sending =
            Box::pin(send_appends(requests, write, sent, clock, pacer.clone(), is_outdated, compress).fuse());
        let responses = Responses::new(
            read,
            in_flight,
            self.peers.environment().clone(),
            self.metrics.clone(),
            self.append_timeout.clone(),
        );
        let responses = futures::stream::unfold(responses, |mut responses| async move {
            Some((responses.next().await?, responses))
        });
        let responses = self.link.clone().interruptible(responses);
        let mut responses = Box::pin(responses.inspect(move |outcome| {
            if let Ok(Ok(Some(matched))) = outcome {
                pacer.record_acknowledgement(to_index(matched.index));
            }
        }));
        // Drive the sending from the response stream, not from a separate task. Once the responses fail, openraft may
        // purge entries that a further request would read.
        Ok(Box::pin(futures::stream::poll_fn(move |context| {
            let _ = sending.poll_unpin(context);
            responses.poll_next_unpin(context)
        })))
    }

    /// Sends an empty AppendEntries request with `vote`. Returns `vote`, or the higher vote that the peer knows.
    async fn vote_of_peer(&mut self, vote: VoteOf<Types>) -> Rpc<VoteOf<Types>> {
        let request = AppendEntriesRequest {
            vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let option = RPCOption::new(PEER_CALL_TIMEOUT / CALL_TIMEOUT_FACTOR);
        match self.append_entries(request, option).await? {
            Err(AppendError::HigherVote(higher)) => Ok(higher),
            Ok(_) | Err(AppendError::Conflict { .. }) => Ok(vote),
        }
    }
}

/// Sends requests at the pace of `pacer`, and reports the range and send time of each to `sent`. If the certificate or the
/// trusted CAs change, it stops as if the connection had broken, so that a distrusted member receives no further
/// entries.
async fn send_appends(
    requests: impl futures::Stream<Item = AppendEntriesRequest<Types>> + Unpin,
    mut write: WriteHalf<Box<dyn Stream>>,
    sent: mpsc::UnboundedSender<InFlight>,
    clock: Arc<dyn Clock>,
    pacer: Arc<Pacer>,
    is_outdated: impl Fn() -> bool,
    compress: impl Fn(Frame) -> Frame,
) {
    futures::pin_mut!(requests);
    let mut out = BytesMut::new();
    while let Some(request) = requests.next().await {
        let now = clock.now();
        let last = request.entries.last().map(|entry| to_index(entry.log_id.index));
        let delay = last.and_then(|last| pacer.record_request(last, now));
        let mut in_flight = InFlight::new(&request, now);
        let frame = Frame::new(Kind::AppendStream, 0, codec::encode_append(request));
        // The follower writes the uncompressed entries, so their size determines the timeout.
        in_flight.bytes = frame.body.len();
        frames::put(&compress(frame), &mut out);
        if sent.send(in_flight).is_err()
            || is_outdated()
            || write.write_all(&out).await.is_err()
            || write.flush().await.is_err()
        {
            break;
        }
        out.clear();
        if let Some(delay) = delay {
            pacer.wait(delay).await;
        }
    }
    // Signal the end of the stream to the peer.
    write.shutdown().await.ok();
}

fn decode_error(error: &CodecError) -> RPCError<Types> {
    NetworkError::new(error).into()
}

impl RaftNetworkV2<Types> for Network {
    type SnapshotData = Arc<Header>;

    async fn append_entries(&mut self, rpc: AppendEntriesRequest<Types>, option: RPCOption) -> Appended {
        self.check_promise(rpc.vote)?;
        let request = InFlight::new(&rpc, self.now());
        let heartbeat = rpc.entries.is_empty().then(|| self.now());
        let body = codec::encode_append(rpc);
        let response = self
            .call(RPCTypes::AppendEntries, Kind::Append, body, option.hard_ttl())
            .await?;
        let outcome =
            request.outcome(codec::decode_append_response(&response).map_err(|error| decode_error(&error))?)?;
        if let Some(sent_at) = heartbeat {
            self.metrics.heartbeat.time(self.now() - sent_at);
            if !matches!(outcome, Err(AppendError::HigherVote(_))) {
                self.link.record_heartbeat(sent_at);
            }
        }
        Ok(outcome)
    }

    fn stream_append<'s, S>(&'s mut self, input: S, option: RPCOption) -> BoxFuture<'s, Rpc<BoxStream<'s, Appended>>>
    where
        S: futures::Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        match self.pipelined.clone() {
            Some(positions) => Box::pin(self.pipeline(input, positions)),
            None => stream_append_sequential(self, input, option),
        }
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, _option: RPCOption) -> Rpc<VoteResponse<Types>> {
        // The voter syncs its vote first. A late response counts for as long as this node is a candidate.
        self.request_vote(Kind::Vote, &rpc, 2 * LOG_STALL_MAX / CALL_TIMEOUT_FACTOR)
            .await
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<Types>, option: RPCOption) -> Rpc<VoteResponse<Types>> {
        if !self.core_wait.allows_pre_votes(self.now()) {
            return Err(NetworkError::from_string("an election is in progress").into());
        }
        self.request_vote(Kind::PreVote, &rpc, option.hard_ttl()).await
    }

    /// Offers a snapshot and polls the peer until it has installed one. The peer downloads the snapshot itself and
    /// restarts with it. It may have obtained the snapshot from a different leader, and openraft treats the response as
    /// confirmation of leadership, so the peer's vote is also requested.
    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, Arc<Header>>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let index = snapshot.snapshot.index;
        let offer = Offer {
            index,
            from: self.peers.own_address().to_owned(),
        };
        let environment = self.peers.environment().clone();
        // Keep offering the same snapshot for a while, even across the peer's restart. If each offer named a newer
        // snapshot, the peer might never catch up.
        let until = environment.clock.now() + SNAPSHOT_OFFER_TIME;
        futures::pin_mut!(cancel);
        loop {
            let call = self
                .caller
                .call(Kind::SnapshotOffer, offer.to_bytes(), PEER_CALL_TIMEOUT);
            let response = {
                futures::pin_mut!(call);
                match futures::future::select(call, &mut cancel).await {
                    futures::future::Either::Left((response, _)) => response,
                    futures::future::Either::Right((closed, _)) => return Err(closed.into()),
                }
            };
            match response {
                Ok(response) => {
                    let applied = Index::from_bytes(&response).map_err(|error| NetworkError::new(&error))?;
                    if applied >= index {
                        return Ok(SnapshotResponse::new(self.vote_of_peer(vote).await?));
                    }
                }
                Err(error) if environment.clock.now() >= until => return Err(Unreachable::new(&error).into()),
                Err(_) => {}
            }
            let pause = environment.sleep(SNAPSHOT_POLL);
            futures::pin_mut!(pause);
            if let futures::future::Either::Right((closed, _)) = futures::future::select(pause, &mut cancel).await {
                return Err(closed.into());
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<Types>> {
        let body = codec::encode_transfer(&req);
        let response = self
            .call(RPCTypes::TransferLeader, Kind::TransferLeader, body, option.hard_ttl())
            .await?;
        // 1 means accepted. 0 means that the peer's log or vote has advanced.
        Ok(match response.first() {
            Some(1) => Ok(()),
            Some(_) | None => {
                let expected = req.last_log_id().copied();
                Err(TransferLeaderError::LogNotFlushed { expected, actual: None })
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use environment::real;
    use machine::ClusterId;
    use machine::standby::Era;
    use openraft::Snapshot;

    use super::*;
    use crate::metrics::Metrics;
    use crate::peer::frames::Welcome;
    use crate::state::promises::{Promise, Promises};

    const CLUSTER: ClusterId = ClusterId(7);

    /// Acts as node 2, which already has every offered snapshot and follows a leader with `vote`.
    async fn serve_calls(mut stream: Box<dyn Stream>, vote: VoteOf<Types>) {
        let mut magic = [0; 8];
        tokio::io::AsyncReadExt::read_exact(&mut stream, &mut magic)
            .await
            .expect("magic");
        while let Ok(Some(Frame { kind, id, body })) = frames::read(&mut stream).await {
            let (kind, body) = match kind {
                Kind::Hello => {
                    let welcome = Welcome {
                        version: frames::VERSION_MAX,
                        cluster: CLUSTER,
                        node: NodeId(2),
                    };
                    (Kind::Welcome, welcome.to_bytes())
                }
                Kind::SnapshotOffer => (
                    Kind::Response,
                    Offer::from_bytes(&body).expect("an offer").index.to_bytes(),
                ),
                Kind::Append => {
                    let response = codec::AppendResponse::HigherVote(vote);
                    (Kind::Response, codec::encode_append_response(&response))
                }
                other => panic!("unexpected request: {other:?}"),
            };
            let frame = Frame {
                kind,
                id,
                body: body.into(),
            };
            frames::write(&mut stream, &frame).await.expect("it is read");
        }
    }

    /// Returns the client of node 1 for a node 2 that follows a leader with the vote `new`.
    async fn connect(
        new: VoteOf<Types>,
        promised: PromisedEra,
    ) -> impl RaftNetworkV2<Types, SnapshotData = Arc<Header>> {
        let environment = real::environment();
        let listener = environment.network.bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().to_string();
        let spawner = environment.clone();
        environment.spawn("peer", async move {
            while let Ok((stream, _)) = listener.accept().await {
                spawner.spawn("connection", serve_calls(stream, new));
            }
        });
        let metrics = Arc::new(Metrics::new(NodeId(1), environment.clock.clone()));
        let peers = Peers::new(
            environment,
            CLUSTER,
            "127.0.0.1:1".into(),
            Arc::default(),
            metrics,
            machine::LEVEL_MAX,
        );
        let callers = Callers::new(peers);
        let mut factory = NetworkFactory(callers, Arc::default(), Arc::default(), Arc::default(), promised);
        factory.new_client(2, &BasicNode::new(address)).await
    }

    #[tokio::test]
    async fn promise_ends_requests_of_earlier_eras() {
        let data = tempfile::tempdir().expect("a directory");
        let promises = Promises::read(real::environment().disk, data.path()).expect("no promises");
        let (era, candidate) = (Era { number: 1 }, NodeId(3));
        let mut network = connect(VoteOf::<Types>::new_committed(2, 3), promises.follow_era()).await;
        let mut is_sent = async |term: u64| {
            let heartbeat = AppendEntriesRequest {
                vote: VoteOf::<Types>::new_committed(term, 1),
                prev_log_id: None,
                leader_commit: None,
                entries: Vec::new(),
            };
            let option = RPCOption::new(Duration::from_secs(5));
            network.append_entries(heartbeat, option).await.is_ok()
        };
        assert!(is_sent(1).await);
        let epoch = 2;
        promises.make(Promise { era, candidate, epoch }).expect("it is stored");
        assert!(!is_sent(1).await);
        assert!(is_sent(era.first_term().0).await);
    }

    /// openraft treats the returned vote as confirmation that this node is still the leader, and serves reads on that
    /// basis.
    #[tokio::test]
    async fn snapshot_response_contains_peers_actual_vote() {
        let (old, new) = (
            VoteOf::<Types>::new_committed(1, 1),
            VoteOf::<Types>::new_committed(2, 3),
        );
        let mut network = connect(new, PromisedEra::default()).await;
        let header = Header {
            index: Index(40),
            ..Header::default()
        };
        let snapshot = Snapshot {
            meta: Default::default(),
            snapshot: Arc::new(header),
        };
        let response = network.full_snapshot(
            old,
            snapshot,
            futures::future::pending(),
            RPCOption::new(Duration::from_secs(5)),
        );
        assert_eq!(response.await.expect("it answers").vote, new);
    }
}
