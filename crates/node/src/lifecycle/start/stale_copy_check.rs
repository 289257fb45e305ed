//! Protects the cluster from a node that starts from an older copy of its data directory.
//!
//! Such a node has forgotten entries that it acknowledged and terms that it entered. Before it joins Raft, it asks the
//! other members for their terms and for the last entry that it acknowledged. It adopts the highest term, so that it
//! cannot follow a deposed leader, and it does not vote until its log again holds every entry that it is known to have
//! acknowledged. Members that are down cannot contribute.

use std::collections::BTreeMap;

use environment::{Environment, Listener, timeout};
use futures::future::{join, join_all};
use machine::log::codec::Codec;
use machine::standby::Era;
use machine::{Catalog, Feature, Index, NodeId, Term};
use store::format::identity::StoredIdentity;
use store::format::supersession;
use store::log::{Log, Vote};
use tracing::warn;

use crate::limits::STALE_COPY_CHECK_TIMEOUT;
use crate::peer;
use crate::peer::dismissal::Dismissed;
use crate::peer::frames::{self, Frame, Hello, Kind};
use crate::peer::messages::LogEnd;
use crate::peer::startup_listener::StartupListener;
use crate::raft;
use crate::state::lifecycle::{Lifecycle, remove_marker};
use crate::storage::error::StorageError;

/// A failure to record the result of the check.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error(transparent)]
    Marker(#[from] StorageError),
    #[error(transparent)]
    Metadata(#[from] store::format::Error),
    #[error("the vote could not be saved: {0}")]
    Vote(std::io::Error),
}

/// The name of a marker file in the data directory. The file is created when the directory is found to be an older
/// copy, and exists until the node has established the current term.
const TERM_UNCERTAIN_FILE: &str = "term-uncertain";

/// Peer addresses of the other members.
type Addresses = BTreeMap<NodeId, String>;

/// The starting node, as the caller of the other members.
#[derive(Clone, Copy)]
struct Caller<'a> {
    environment: &'a Environment,
    identity: &'a StoredIdentity,
    lifecycle: &'a Lifecycle,
}

/// The responses of the other members so far.
#[derive(Default)]
struct Reports {
    /// The last entry that this node is known to have acknowledged.
    acknowledged: Index,
    /// The current term of each member that responded.
    terms: BTreeMap<NodeId, Term>,
    /// The latest term in which a member accepted this node as leader, and the last entry in that member's log.
    led: Option<(Term, Index)>,
    /// The term of a leader that a quorum has confirmed without this node.
    confirmed: Option<Term>,
}

/// Restores the term from the other members, and suspends voting if the log has lost acknowledged entries.
///
/// If the data directory is an older copy, this waits until the current term is established, because the member that
/// revealed the loss may itself be a deposed leader. If a member reports a promotion, the directory is marked as superseded.
///
/// # Errors
/// The disk failed.
pub async fn check(
    environment: &Environment,
    listener: &dyn Listener,
    identity: &StoredIdentity,
    catalog: &Catalog,
    log: &Log,
    lifecycle: &Lifecycle,
) -> Result<(), CheckError> {
    let members = other_members(catalog, lifecycle, identity.node);
    let (last, last_term) = log.last().unwrap_or_default();
    let saved_term = log.read_vote().map(|vote| vote.term).unwrap_or_default();
    let disk = &*environment.disk;
    let marker = lifecycle.data().join(TERM_UNCERTAIN_FILE);
    let disk_error = |error| StorageError::file(&marker, error);
    let mut reports = Reports::default();
    let caller = Caller {
        environment,
        identity,
        lifecycle,
    };
    let gathering = async {
        let mut warned = false;
        loop {
            reports.query_members(caller, &members).await;
            if supersession::is_marked(disk, lifecycle.data()).map_err(disk_error)? {
                return Ok(false);
            }
            let acknowledged = reports.required_entry(saved_term, last);
            if acknowledged > last.max(lifecycle.votes_from().unwrap_or_default()) {
                warn!(
                    held = %acknowledged,
                    %last,
                    "the data directory is an older copy; this node does not vote until its log has caught up. \
                         If the other voters do not form a quorum, as in a cluster of two, run `seachange recover` on \
                         an intact member"
                );
                // Save both before waiting: the member that revealed the loss may be down at the next start.
                disk.write_whole(&marker, &[]).map_err(disk_error)?;
                lifecycle.update_metadata(|metadata| metadata.votes_from = Some(acknowledged))?;
            }
            if !disk.exists(&marker).map_err(disk_error)? {
                return Ok::<bool, CheckError>(false);
            }
            if reports.terms.len() == members.len() || reports.query_leader(caller, &members).await {
                return Ok(true);
            }
            if !std::mem::replace(&mut warned, true) {
                warn!(
                    "the data directory is an older copy, so this node cannot start until the other members have a leader or \
                     all of them respond. Start them. If a majority is lost or also started from older copies, run \
                     `seachange recover` on an intact member"
                );
            }
            environment.sleep(STALE_COPY_CHECK_TIMEOUT).await;
        }
    };
    let port = StartupListener::new(environment);
    let is_copy = port.reject_during(listener, gathering).await?;

    let era = Era::of(saved_term.max(last_term)).max(lifecycle.promises().era());
    // An installed snapshot can end in a later term than the saved vote.
    adopt_term(log, reports.highest_term(era, is_copy).max(last_term))?;
    if is_copy {
        remove_marker(disk, lifecycle.data(), TERM_UNCERTAIN_FILE).map_err(disk_error)?;
    }
    Ok(())
}

fn other_members(catalog: &Catalog, lifecycle: &Lifecycle, own: NodeId) -> Addresses {
    // The checkpoint can be older than the node's local metadata, and can list no members at all.
    let registered = catalog.cluster.nodes.iter();
    let registered = registered.map(|(node, member)| (*node, member.peer_address.clone()));
    let mut members: Addresses = registered.chain(lifecycle.metadata().peers).collect();
    members.remove(&own);
    members
}

impl Reports {
    /// Returns the last entry that this node must have had, given its saved term and the end of its log.
    fn required_entry(&self, saved_term: Term, last: Index) -> Index {
        // Followers do not track a leader's log, but a leader saves its term first, so a lost term reveals a copy.
        let forgotten = self.led.filter(|(term, _)| *term > saved_term);
        forgotten.map_or(self.acknowledged, |(_, index)| {
            self.acknowledged.max(index).max(last.next())
        })
    }

    /// Returns the highest reported term that a node in `era` may adopt.
    fn highest_term(&self, era: Era, is_copy: bool) -> Term {
        // An old voter must not learn the term of a promotion, and a standby that is still replaying cannot tell who asks.
        let probed = self
            .terms
            .values()
            .copied()
            .filter(|term| is_copy || Era::of(*term) <= era);
        probed.chain(self.confirmed).max().unwrap_or_default()
    }

    async fn query_members(&mut self, caller: Caller<'_>, members: &Addresses) {
        let requests = members.values().map(|address| report(caller, address));
        for (node, (acknowledged, probed)) in members.keys().zip(join_all(requests).await) {
            self.acknowledged = self.acknowledged.max(acknowledged.unwrap_or_default());
            let Some(probed) = probed else { continue };
            self.terms.insert(*node, probed.term);
            if probed.leader == Some(caller.identity.node) {
                self.led = self.led.max(Some((probed.term, probed.last)));
            }
        }
    }

    /// Returns whether a leader confirmed its term with a quorum. The leader may have joined after the copy was made.
    async fn query_leader(&mut self, caller: Caller<'_>, members: &Addresses) -> bool {
        let requests = members.values().map(|address| async move {
            let leader = call(caller, address, Kind::LeaderAddress, Vec::new()).await;
            let leader = leader.and_then(|leader| String::from_bytes(&leader).ok());
            let leader = leader.as_ref().unwrap_or(address);
            let log_end = call(caller, leader, Kind::LogEnd, Vec::new()).await?;
            Some(LogEnd::from_bytes(&log_end).ok()?.term)
        });
        self.confirmed = join_all(requests).await.into_iter().flatten().max();
        self.confirmed.is_some()
    }
}

/// Enters `term` with a vote for no node: this node may already have voted in it, and must not vote twice.
fn adopt_term(log: &Log, term: Term) -> Result<(), CheckError> {
    if term <= log.read_vote().map(|vote| vote.term).unwrap_or_default() {
        return Ok(());
    }
    let vote = Vote {
        term,
        node: None,
        committed: false,
    };
    log.save_vote(vote).map_err(CheckError::Vote)
}

/// Returns the last entry that a member knows this node to have acknowledged, and that member's term.
async fn report(caller: Caller<'_>, address: &str) -> (Option<Index>, Option<raft::Probed>) {
    let identity = caller.identity;
    let acknowledged = async {
        // Release 0.1.0 does not know this request.
        if identity.level < Feature::Members.level() {
            return None;
        }
        let request = identity.node.to_bytes();
        let response = call(caller, address, Kind::LastStored, request).await?;
        Index::from_bytes(&response).ok()
    };
    let term = async {
        let probe = raft::term_probe(identity.node);
        raft::probed(&call(caller, address, Kind::PreVote, probe).await?)
    };
    join(acknowledged, term).await
}

async fn call(caller: Caller<'_>, address: &str, kind: Kind, body: Vec<u8>) -> Option<bytes::Bytes> {
    let Caller {
        environment,
        identity,
        lifecycle,
    } = caller;
    let exchange = async {
        let hello = Hello::new(identity.cluster, identity.node);
        let connected = peer::connect(environment, address, &hello).await;
        let dismissed = connected.as_ref().err().and_then(Dismissed::of);
        let dismissed = dismissed.filter(|dismissed| dismissed.binds(lifecycle.promises().era()));
        if let Some(notice) = dismissed.and_then(|dismissed| dismissed.supersession) {
            lifecycle.superseded(&notice);
        }
        let (mut stream, _) = connected.ok()?;
        let response = frames::exchange(&mut stream, Frame::new(kind, 1, body)).await.ok()??;
        (response.kind == Kind::Response).then_some(response.body)
    };
    timeout(environment, STALE_COPY_CHECK_TIMEOUT, exchange).await.ok()?
}

#[cfg(test)]
mod tests {
    use environment::real;
    use machine::{ClusterCatalog, ClusterId, Level, Node};
    use store::log::{Identity, LogOptions};

    use super::*;
    use crate::peer::handshake::read_hello;

    const CLUSTER: ClusterId = ClusterId(5);

    /// Plays node 2, which knows that node 1 stored the entries up to `acknowledged`, and reports `term` if there is
    /// one. It leads in term 12.
    async fn member(
        listener: Box<dyn Listener>,
        acknowledged: Index,
        term: Option<Term>,
        leader: NodeId,
        environment: Environment,
    ) {
        while let Ok((mut stream, _)) = listener.accept().await {
            environment.spawn("connection", async move {
                read_hello(&mut stream).await.expect("a hello");
                let welcome = frames::Welcome {
                    version: 1,
                    cluster: CLUSTER,
                    node: NodeId(2),
                };
                let (kind, id, body) = (Kind::Welcome, 1, welcome.to_bytes().into());
                frames::write(&mut stream, &Frame { kind, id, body })
                    .await
                    .expect("sent");
                let request = frames::read(&mut stream).await.expect("read").expect("a request");
                let (kind, body) = match (request.kind, term) {
                    (Kind::LastStored, _) => (Kind::Response, acknowledged.to_bytes()),
                    // A committed vote for `leader`, not granted, and an empty log.
                    (Kind::PreVote, Some(term)) => {
                        let vote = [term.to_bytes(), leader.to_bytes(), true.to_bytes()].concat();
                        let rest = [false.to_bytes(), Index(0).to_bytes(), Term(0).to_bytes()].concat();
                        (Kind::Response, [vote, rest].concat())
                    }
                    (Kind::LogEnd, _) => {
                        let (leader, term, last) = (NodeId(2), Term(12), acknowledged);
                        (Kind::Response, LogEnd { leader, term, last }.to_bytes())
                    }
                    _ => (Kind::Failed, Vec::new()),
                };
                let body = body.into();
                frames::write(&mut stream, &Frame { kind, id, body })
                    .await
                    .expect("sent");
            });
        }
    }

    /// Starts node 1 with an empty log and a vote in term 3. Returns whether it may start, its voting bar and its vote.
    async fn start(level: u16, acknowledged: u64, term: Option<u64>) -> Outcome {
        start_under(NodeId(2), level, acknowledged, term).await
    }

    type Outcome = (bool, Option<Index>, (Term, Option<NodeId>));

    async fn start_under(leader: NodeId, level: u16, acknowledged: u64, term: Option<u64>) -> Outcome {
        let environment = real::environment();
        let here = environment.network.bind("127.0.0.1:0").await.expect("a port");
        let other = environment.network.bind("127.0.0.1:0").await.expect("a port");
        let node = Node {
            nonce: 1,
            name: "b".into(),
            peer_address: other.local_addr().to_string(),
            http_address: String::new(),
            level_max: Level(2),
            binary: String::new(),
        };
        environment.spawn(
            "member",
            member(other, Index(acknowledged), term.map(Term), leader, environment.clone()),
        );
        let catalog = Catalog {
            cluster: ClusterCatalog {
                level: Level(level),
                nodes: [(NodeId(2), node)].into(),
                ..ClusterCatalog::default()
            },
            ..Catalog::default()
        };
        let (cluster, node) = (CLUSTER, NodeId(1));
        let identity = StoredIdentity {
            cluster,
            node,
            nonce: 7,
            level: Level(level),
        };
        let directory = tempfile::tempdir().expect("a directory");
        let (lifecycle, _exit_reasons) =
            Lifecycle::read(environment.disk.clone(), directory.path()).expect("its notes");
        let options = LogOptions {
            segment_bytes: 64 << 10,
            ..LogOptions::default()
        };
        let log = Log::open(
            &environment,
            &directory.path().join("log"),
            Identity { cluster, node },
            options,
        );
        let log = log.expect("a log").log;
        let vote = Vote {
            term: Term(3),
            node: Some(NodeId(3)),
            committed: true,
        };
        log.save_vote(vote).expect("saved");
        let checked = check(&environment, &*here, &identity, &catalog, &log, &lifecycle).await;
        log.shutdown().await;
        let vote = log.read_vote().expect("a vote");
        (checked.is_ok(), lifecycle.votes_from(), (vote.term, vote.node))
    }

    #[tokio::test]
    async fn older_copy_adopts_term_and_stops_voting() {
        assert_eq!(start(2, 100, Some(9)).await, (true, Some(Index(100)), (Term(9), None)));
    }

    #[tokio::test]
    async fn term_is_adopted_without_lost_entries() {
        assert_eq!(start(2, 0, Some(9)).await, (true, None, (Term(9), None)));
        assert_eq!(start(1, 100, Some(9)).await, (true, None, (Term(9), None)));
    }

    #[tokio::test]
    async fn forgotten_leadership_reveals_copy() {
        let forgotten = start_under(NodeId(1), 2, 0, Some(9)).await;
        assert_eq!(forgotten, (true, Some(Index(1)), (Term(9), None)));
        assert_eq!(start_under(NodeId(1), 2, 0, Some(3)).await.1, None);
    }

    #[tokio::test]
    async fn current_vote_is_unchanged() {
        assert_eq!(start(2, 0, Some(3)).await, (true, None, (Term(3), Some(NodeId(3)))));
    }

    #[tokio::test]
    async fn confirmed_leader_replaces_missing_term() {
        assert_eq!(start(2, 100, None).await, (true, Some(Index(100)), (Term(12), None)));
    }
}
