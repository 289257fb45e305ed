//! Rebuilds a node's damaged data.

use environment::BoxFuture;
use machine::{Index, Level};
use store::log::{self, Vote};
use store::{snapshot, streams};
use tracing::{info, warn};

use super::bundle::{Bundle, INCOMING};
use super::error::RepairError;
use super::fetch::{Source, sync_incoming};
use super::install::{LogHandling, RepairContext, install, log_positions};
use super::space;
use crate::limits::REBUILD_RETRY;
use crate::peer::frames::Hello;
use crate::peer::messages::LogEnd;
use crate::state::lifecycle::is_rebuild_ordered;
use crate::storage::history::{self, Position};
use crate::storage::snapshots::SnapshotStore;

/// A repair of only the damaged files. It returns false if the damage is of another kind.
type Partial<'a> = &'a (dyn Fn() -> BoxFuture<'a, Result<bool, RepairError>> + Sync);

/// The data that a rebuild replaces.
#[derive(Clone, Copy)]
pub enum Scope<'a> {
    /// The state and the streams, unless the partial repair succeeds.
    State(Option<Partial<'a>>),
    /// The state and the streams, although they are intact, because they are too far behind the leader's log.
    Outdated,
    /// The log too.
    All,
}

/// The multiple of a failed partial repair's duration that passes before the next one. Each reads all of the node's data.
const PARTIAL_PAUSE_FACTOR: u32 = 4;

/// Rebuilds the node's data. Uses its own snapshot and log if they are sufficient. Otherwise, retries the other members until they
/// provide the damaged parts or a snapshot. This call blocks.
///
/// # Errors
/// Fails if no other member is known, on an I/O error, or if the log must be kept but cannot be read.
pub async fn rebuild(
    context: &RepairContext<'_>,
    hello: &Hello,
    reason: &str,
    scope: Scope<'_>,
) -> Result<(), RepairError> {
    warn!(
        code = crate::log_code::REBUILD_STARTED,
        reason, "rebuilding this node's data"
    );
    let mut partial = match scope {
        Scope::State(_) if from_local_data(context).await? => return Ok(()),
        Scope::State(partial) => partial,
        Scope::Outdated | Scope::All => None,
    };
    let clock = &context.environment.clock;
    let (mut logged, mut advice, mut partial_at) = (String::new(), String::new(), clock.now());
    loop {
        let started = clock.now();
        if let Some(repair) = partial.filter(|_| started >= partial_at) {
            if logged.is_empty() {
                (context.report_wait)(format!(
                    "{reason}. It is verifying its files, and repairing the damaged ones"
                ));
            }
            match repair().await {
                Ok(true) => return Ok(()),
                Ok(false) => (partial, advice) = (None, String::new()),
                Err(error @ RepairError::Peer(_)) => advice = format!(". {error}"),
                Err(error) => advice = format!(". The damaged files cannot be repaired on their own: {error}"),
            }
            if logged.is_empty() && !advice.is_empty() {
                info!(why = advice.trim_start_matches(". "), "the partial repair has failed");
            }
            partial_at = clock.now() + (clock.now() - started) * PARTIAL_PAUSE_FACTOR;
        }
        if context.peers().is_empty() {
            return Err(RepairError::Unusable(format!(
                "this node's data is damaged ({reason}), its own snapshot and log are not sufficient to rebuild it, \
                 and it knows no other member: restore a backup into a new directory (seachange restore --from \
                 DIRECTORY --data NEW){advice}"
            )));
        }
        let why = match from_peers(context, hello, &Download::plan(context, hello, reason, scope).await?).await {
            Ok(()) => return Ok(()),
            Err(conflict @ RepairError::Conflict(_)) => return Err(conflict),
            Err(error) => format!("({error}){advice}"),
        };
        if why != logged {
            warn!(why, "no other member can provide a snapshot yet; retrying");
            (context.report_wait)(format!("{reason}. No other member can provide a snapshot yet {why}"));
            logged = why;
        }
        context.environment.sleep(REBUILD_RETRY).await;
    }
}

/// Rebuilds from the newest local snapshot and the log after it, or from the complete log. Returns false if neither is
/// possible.
pub async fn from_local_data(context: &RepairContext<'_>) -> Result<bool, RepairError> {
    let (disk, data) = (&context.environment.disk, context.lifecycle.data());
    let (purged, _) = log_positions(context).await?;
    let snapshot_store = SnapshotStore::open(disk.clone(), data, context.identity.cluster)?;
    if let Some(header) = snapshot_store.newest().filter(|header| header.index >= purged) {
        let sound = snapshot_store.directory().check(header.index);
        let missing = streams::missing(&**disk, &data.join("streams"), &header.streams)
            .map(|missing| snapshot_store.restore_segments(&data.join(INCOMING), missing));
        match (sound, missing) {
            (Ok(()), Ok(missing)) if missing.is_empty() => {
                info!(index = %header.index, "rebuilding from this node's own snapshot and log");
                if snapshot_store
                    .newest_files()
                    .is_some_and(|newest| disk.free_bytes(data).is_ok_and(|free| free / 2 < newest.list.bytes()))
                {
                    // An older snapshot may link the files of the damaged state, so that deleting the state would free nothing.
                    snapshot_store.drop_older()?;
                }
                let bundle = Bundle {
                    snapshot: snapshot_store.directory().path(header.index),
                    streams: data.join(INCOMING),
                };
                install(context, &bundle, LogHandling::Keep).await?;
                return Ok(true);
            }
            // An I/O error does not mean that the files are corrupt.
            (Err(error @ snapshot::Error::Disk { .. }), _) => return Err(error.into()),
            (_, Err(error @ streams::Error::Disk { .. })) => return Err(error.into()),
            (Ok(()), Ok(missing)) => warn!(
                segments = missing.len(),
                "some of this node's stream segments are damaged"
            ),
            (Err(error), _) => warn!(%error, "this node's own snapshot cannot be used"),
            (_, Err(error)) => warn!(%error, "this node's own streams cannot be read"),
        }
    }
    if purged > Index(0) {
        return Ok(false);
    }
    info!("rebuilding from this node's whole log");
    let streams = data.join("streams");
    if disk.exists(&streams)? {
        disk.remove_dir_all(&streams)?;
    }
    let before = context.lifecycle.metadata().generation;
    let fresh = context.lifecycle.state_directory(before + 1);
    if disk.exists(&fresh)? {
        disk.remove_dir_all(&fresh)?;
    }
    // A partly installed state must not reappear after the local metadata refers to its directory.
    disk.sync_dir(data)?;
    context.lifecycle.update_metadata(|metadata| {
        metadata.generation = before + 1;
        metadata.repair = None;
    })?;
    disk.remove_dir_all(&context.lifecycle.state_directory(before)).ok();
    Ok(true)
}

/// The requirements for another member's snapshot.
struct Download {
    sources: Vec<String>,
    handling: LogHandling,
    at_least: Index,
    /// An entry that the source's history must contain.
    committed: Position,
}

impl Download {
    /// Plans a download. Waits for a leader unless only the state is damaged, and suspends voting if the log is replaced.
    async fn plan(
        context: &RepairContext<'_>,
        hello: &Hello,
        reason: &str,
        scope: Scope<'_>,
    ) -> Result<Download, RepairError> {
        let mut sources = context.peers();
        if let Scope::State(_) = scope {
            return Download::keeping_log(context, sources).await;
        }
        let (leader, log_end, _) = await_source(context, hello, reason).await?;
        // The leader comes first, because a quorum has just confirmed its history.
        sources.retain(|address| *address != leader);
        sources.insert(0, leader);
        if let Scope::Outdated = scope {
            // A second log beside the old one could take the space that the node needs to catch up.
            return Download::keeping_log(context, sources).await;
        }
        // This node may have acknowledged any entry up to the leader's last. It must not vote until it has those entries again.
        let from = context.lifecycle.votes_from().unwrap_or_default().max(log_end.last);
        context
            .lifecycle
            .update_metadata(|metadata| metadata.votes_from = Some(from))?;
        let vote = Vote {
            term: log_end.term,
            node: Some(log_end.leader),
            committed: true,
        };
        Ok(Download {
            sources,
            handling: LogHandling::Discard(vote),
            at_least: Index(1),
            committed: Position::default(),
        })
    }

    async fn keeping_log(context: &RepairContext<'_>, sources: Vec<String>) -> Result<Download, RepairError> {
        // A snapshot from before the start of the retained log would leave a gap.
        let (purged, committed) = log_positions(context).await?;
        Ok(Download {
            sources,
            handling: LogHandling::Keep,
            at_least: purged.max(Index(1)),
            committed,
        })
    }
}

async fn from_peers(context: &RepairContext<'_>, hello: &Hello, download: &Download) -> Result<(), RepairError> {
    let mut reason = Vec::new();
    for address in &download.sources {
        match from_peer(context, hello, address, download).await {
            ended @ (Ok(()) | Err(RepairError::Conflict(_))) => return ended,
            Err(error) => reason.push(error.to_string()),
        }
    }
    Err(RepairError::Peer(reason.join("; ")))
}

async fn from_peer(
    context: &RepairContext<'_>,
    hello: &Hello,
    address: &str,
    download: &Download,
) -> Result<(), RepairError> {
    let mut source = Source::connect(context.environment, address, hello).await?;
    source.require_history(download.committed).await?;
    let data = context.lifecycle.data();
    match source.bundle(data, download.at_least).await {
        Err(RepairError::NoSpaceBeside) => {
            source.require_intact().await?;
            warn!(
                address,
                "deleting this node's state to make space, because another member has verified its own"
            );
            space::discard_replaced(&*context.environment.disk, data)?;
            source.bundle(data, download.at_least).await?
        }
        fetched => fetched?,
    };
    sync_incoming(&*context.environment.disk, context.lifecycle.data())?;
    let bundle = Bundle::at(&context.lifecycle.data().join(INCOMING));
    // Wrong rows in that member's files may be the reason for this rebuild. Another member is then tried.
    let reader = snapshot::Reader::open(&*context.environment.disk, &bundle.snapshot)?;
    if reader.files().is_some() {
        reader.rows(|_, _, _| Ok::<(), RepairError>(()))?;
    }
    install(context, &bundle, download.handling).await.map(drop)
}

/// Like [`await_leader`], but checks that the leader has the entries that this node knew to be committed, unless an operator has
/// ordered the rebuild. Also returns the cluster's level, or 0 if the leader's release does not report it.
pub async fn await_source(
    context: &RepairContext<'_>,
    hello: &Hello,
    damage: &str,
) -> Result<(String, LogEnd, Level), RepairError> {
    let (environment, lifecycle) = (context.environment, context.lifecycle);
    let committed = log::saved_commit(&*environment.disk, &lifecycle.data().join("log"), context.identity);
    let committed = committed
        .filter(|_| !is_rebuild_ordered(&lifecycle.metadata()))
        .unwrap_or_default();
    loop {
        let (leader, end) = await_leader(context, hello, damage).await;
        let last = (end.last, end.term);
        if (last.0 < committed.0 || last.1 < committed.1) && !history::spans_recovery(committed, last) {
            return Err(RepairError::Conflict(history::describe_conflict(committed, last)));
        }
        let checked = async {
            Source::connect(environment, &leader, hello)
                .await?
                .require_history(committed)
                .await
        };
        match checked.await {
            // A new leader has not recorded the start of its term yet.
            Ok(Some(report)) if end.term > committed.1 && report.next_term.is_none() => {}
            Ok(report) => return Ok((leader, end, report.unwrap_or_default().level)),
            Err(conflict @ RepairError::Conflict(_)) => return Err(conflict),
            Err(error) => warn!(%error, "cannot compare this node's history with the leader's; retrying"),
        }
        environment.sleep(REBUILD_RETRY).await;
    }
}

/// Waits for a leader that a quorum confirms without this node, which has the given `damage`. Returns the leader's peer address
/// and the end of its log.
pub async fn await_leader(context: &RepairContext<'_>, hello: &Hello, damage: &str) -> (String, LogEnd) {
    let mut logged = String::new();
    loop {
        let why = match log_end(context, hello).await {
            Ok(leader) => return leader,
            Err(error) => error.to_string(),
        };
        let reason = format!(
            "{damage}. The repair needs a quorum of the other voters, but {why}. Start them. If they cannot form a quorum \
             without this node, use `seachange recover`, with `--accept-damaged-log` for this node"
        );
        // Some errors contain times, so they differ on each attempt.
        let summary = why.replace(|letter: char| letter.is_ascii_digit(), "");
        if summary != logged {
            warn!(reason, "this node is waiting to be repaired");
            logged = summary;
        }
        (context.report_wait)(reason);
        context.environment.sleep(REBUILD_RETRY).await;
    }
}

/// Returns the end of the leader's log. Follows the peers' leader hints, because the leader may have joined after this
/// node last saved the members' addresses.
async fn log_end(context: &RepairContext<'_>, hello: &Hello) -> Result<(String, LogEnd), RepairError> {
    let mut addresses = context.peers();
    let mut reason = Vec::new();
    let mut at = 0;
    while let Some(address) = addresses.get(at).cloned() {
        at += 1;
        match Source::connect(context.environment, &address, hello).await {
            Ok(mut source) => match source.log_end().await {
                Ok(log_end) => return Ok((address, log_end)),
                Err(error) => {
                    reason.push(error.to_string());
                    let leader = source.leader_address().await.ok();
                    let further = leader.filter(|leader| !addresses.contains(leader));
                    addresses.extend(further);
                }
            },
            Err(error) => reason.push(error.to_string()),
        }
    }
    Err(RepairError::Peer(format!(
        "no leader responded ({})",
        reason.join("; ")
    )))
}
