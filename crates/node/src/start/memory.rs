//! Protects the cluster from a node that starts from an older copy of its data directory.
//!
//! Such a node has forgotten entries that it acknowledged and terms that it entered. Before it joins Raft it asks the other
//! members about both. It adopts the highest term, so that it cannot follow a deposed leader, and it does not vote until its
//! log again holds every entry that it is known to have acknowledged. Members that are down cannot contribute.

use environment::{Environment, Listener, timeout};
use futures::future::{join, join_all};
use machine::codec::Codec;
use machine::{Catalog, Feature, Index, Term};
use store::format::identity::StoredIdentity;
use store::log::{Log, Vote};
use tracing::warn;

use crate::condition::Condition;
use crate::limits::MEMORY_ASKED_MAX;
use crate::peer::door::Door;
use crate::peer::frames::{self, Frame, Kind};
use crate::{peer, raft};

/// One member's knowledge of this node. A field is `None` if the member did not respond in time.
struct Report {
    /// The last entry that this node is known to have acknowledged.
    held: Option<Index>,
    /// The member's current term.
    term: Option<Term>,
}

/// Restores the term from the other members, and suspends voting if the log has lost acknowledged entries.
///
/// # Errors
/// The disk failed, or the directory is an older copy and the term could not be learned.
pub async fn check(
    environment: &Environment,
    listener: &dyn Listener,
    identity: &StoredIdentity,
    (catalog, log): (&Catalog, &Log),
    condition: &Condition,
) -> Result<(), String> {
    let others = catalog.cluster.nodes.iter().filter(|(node, _)| **node != identity.node);
    let asked = others.map(|(_, member)| report(environment, &member.peer_address, identity, catalog));
    let reports = Door::new(environment, identity.nonce)
        .meanwhile(listener, join_all(asked))
        .await;
    let (last, last_term) = log.last().unwrap_or_default();
    // An installed snapshot can end in a later term than the saved vote.
    let term = reports
        .iter()
        .filter_map(|report| report.term)
        .fold(last_term, Term::max);
    adopt_term(log, term)?;

    let witnesses = || reports.iter().filter(|report| report.held > Some(last));
    let Some(held) = witnesses().filter_map(|report| report.held).max() else {
        return Ok(());
    };
    warn!(%held, %last, "the data directory is an older copy; this node does not vote until its log has caught up");
    condition.note(|notes| notes.votes_from = notes.votes_from.max(Some(held)))?;
    if witnesses().any(|report| report.held == Some(held) && report.term.is_some()) {
        return Ok(());
    }
    Err(
        "the data directory is an older copy, and the member that detected this did not report its term. Start the node \
         again, or join with an empty directory"
            .to_owned(),
    )
}

/// Enters `term` with a vote for no node: this node may already have voted in it, and must not vote twice.
fn adopt_term(log: &Log, term: Term) -> Result<(), String> {
    if term <= log.read_vote().map(|vote| vote.term).unwrap_or_default() {
        return Ok(());
    }
    let vote = Vote {
        term,
        node: None,
        committed: false,
    };
    log.save_vote(vote)
        .map_err(|error| format!("the vote could not be saved: {error}"))
}

async fn report(environment: &Environment, address: &str, identity: &StoredIdentity, catalog: &Catalog) -> Report {
    let held = async {
        // Release 0.1.0 does not know this request.
        if !catalog.has(Feature::Members) {
            return None;
        }
        let response = call(environment, address, identity, Kind::Held, identity.node.to_bytes()).await?;
        Index::from_bytes(&response).ok()
    };
    let term = async {
        let probe = raft::term_probe(identity.node);
        raft::probed_term(&call(environment, address, identity, Kind::PreVote, probe).await?)
    };
    let (held, term) = join(held, term).await;
    Report { held, term }
}

async fn call(
    environment: &Environment,
    address: &str,
    identity: &StoredIdentity,
    kind: Kind,
    body: Vec<u8>,
) -> Option<bytes::Bytes> {
    let exchange = async {
        let hello = crate::upkeep::hello(identity.cluster, identity.node);
        let (mut stream, _) = peer::connect(environment, address, &hello).await.ok()?;
        let body = body.into();
        frames::write(&mut stream, &Frame { kind, id: 1, body }).await.ok()?;
        let response = frames::read(&mut stream).await.ok()??;
        (response.kind == Kind::Answer).then_some(response.body)
    };
    timeout(environment, MEMORY_ASKED_MAX, exchange).await.ok()?
}

#[cfg(test)]
mod tests {
    use environment::real;
    use machine::{ClusterCatalog, ClusterId, Level, Node, NodeId};
    use store::log::{Identity, LogOptions};

    use super::*;
    use crate::peer::server::read_hello;

    const CLUSTER: ClusterId = ClusterId(5);

    /// Plays node 2, which knows that node 1 held `held`, and reports `term` if there is one.
    async fn member(listener: Box<dyn Listener>, held: Index, term: Option<Term>, environment: Environment) {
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
                    (Kind::Held, _) => (Kind::Answer, held.to_bytes()),
                    // A committed vote for node 2, not granted, and an empty log.
                    (Kind::PreVote, Some(term)) => {
                        let vote = [term.to_bytes(), NodeId(2).to_bytes(), true.to_bytes()].concat();
                        let rest = [false.to_bytes(), Index(0).to_bytes(), Term(0).to_bytes()].concat();
                        (Kind::Answer, [vote, rest].concat())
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
    async fn start(level: u16, held: u64, term: Option<u64>) -> (bool, Option<Index>, (Term, Option<NodeId>)) {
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
            member(other, Index(held), term.map(Term), environment.clone()),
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
        let (condition, _endings) = Condition::read(environment.disk.clone(), directory.path()).expect("its notes");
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
        let checked = check(&environment, &*here, &identity, (&catalog, &log), &condition).await;
        log.shutdown().await;
        let vote = log.read_vote().expect("a vote");
        (checked.is_ok(), condition.votes_from(), (vote.term, vote.node))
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
    async fn current_vote_is_unchanged() {
        assert_eq!(start(2, 0, Some(3)).await, (true, None, (Term(3), Some(NodeId(3)))));
    }

    #[tokio::test]
    async fn older_copy_without_term_does_not_start() {
        let (started, votes_from, _) = start(2, 100, None).await;
        assert_eq!((started, votes_from), (false, Some(Index(100))));
    }
}
