//! Rebuilds a node's damaged data.

use std::collections::BTreeMap;

use machine::{Index, NodeId};
use store::log::Vote;
use store::{snapshot, streams};
use tracing::{info, warn};

use super::bundle::{Bundle, INCOMING};
use super::error::RepairError;
use super::fetch::{Source, sync_incoming};
use super::install::{LogHandling, RepairContext, install, purged};
use crate::limits::REBUILD_RETRY;
use crate::peer::frames::Hello;
use crate::peer::messages::LogEnd;
use crate::storage::snapshots::SnapshotStore;

/// Rebuilds the state and the streams, and also the log if `all` is set. Uses this node's own snapshot and log if they
/// are sufficient. Otherwise, retries the other members until one of them provides a snapshot. This call blocks.
///
/// # Errors
/// Fails if no other member is known, on an I/O error, or if the log must be kept but cannot be read.
pub async fn rebuild(context: &RepairContext<'_>, hello: &Hello, reason: &str, all: bool) -> Result<(), RepairError> {
    warn!(
        code = crate::log_code::REBUILD_STARTED,
        reason, "rebuilding this node's data"
    );
    if !all && from_local_data(context).await? {
        return Ok(());
    }
    let mut peers = context.lifecycle.metadata().peers;
    peers.remove(&context.identity.node);
    if peers.is_empty() {
        return Err(RepairError::Unusable(format!(
            "this node's data is damaged ({reason}), its own snapshot and log are not sufficient to rebuild it, \
                 and it knows no other member: restore a backup into a new directory (seachange restore --from \
                 DIRECTORY --data NEW)"
        )));
    }
    let mut logged = String::new();
    loop {
        // A retained log must continue from the snapshot. A snapshot from before the start of the log would leave a
        // gap.
        let log_purged_to = if all { None } else { Some(purged(context).await?) };
        let why = match from_peers(context, hello, &peers, log_purged_to).await {
            Ok(()) => return Ok(()),
            Err(error) => error.to_string(),
        };
        if why != logged {
            warn!(why, "no other member can provide a snapshot yet; retrying");
            logged = why;
        }
        context.environment.sleep(REBUILD_RETRY).await;
    }
}

/// Rebuilds from the newest local snapshot and the log after it, or from the complete log. Returns false if neither is
/// possible.
async fn from_local_data(context: &RepairContext<'_>) -> Result<bool, RepairError> {
    let (disk, data) = (&context.environment.disk, context.lifecycle.data());
    let purged = purged(context).await?;
    let snapshot_store = SnapshotStore::open(disk.clone(), data, context.identity.cluster)?;
    if let Some(header) = snapshot_store.newest().filter(|header| header.index >= purged) {
        let sound = snapshot_store.directory().check(header.index);
        let missing = streams::missing(&**disk, &data.join("streams"), &header.streams);
        match (sound, missing) {
            (Ok(()), Ok(missing)) if missing.is_empty() => {
                info!(index = %header.index, "rebuilding from this node's own snapshot and log");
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

/// Rebuilds from another member's snapshot. If a purge index is given, the log after that index is kept. Otherwise the
/// log is discarded.
async fn from_peers(
    context: &RepairContext<'_>,
    hello: &Hello,
    peers: &BTreeMap<NodeId, String>,
    log_purged_to: Option<Index>,
) -> Result<(), RepairError> {
    let (handling, at_least) = match log_purged_to {
        Some(purged) => (LogHandling::Keep, purged.max(Index(1))),
        None => {
            let log_end = log_end(context, hello, peers).await?;
            // This node may have acknowledged any entry up to the leader's last. It must not vote until it has those
            // entries again.
            let from = context.lifecycle.votes_from().unwrap_or_default().max(log_end.last);
            context
                .lifecycle
                .update_metadata(|metadata| metadata.votes_from = Some(from))?;
            let vote = Vote {
                term: log_end.term,
                node: Some(log_end.leader),
                committed: true,
            };
            (LogHandling::Discard(vote), Index(1))
        }
    };
    let mut reason = Vec::new();
    for address in peers.values() {
        match from_peer(context, hello, address, handling, at_least).await {
            Ok(()) => return Ok(()),
            Err(error) => reason.push(error.to_string()),
        }
    }
    Err(RepairError::Peer(reason.join("; ")))
}

async fn from_peer(
    context: &RepairContext<'_>,
    hello: &Hello,
    address: &str,
    handling: LogHandling,
    at_least: Index,
) -> Result<(), RepairError> {
    let mut source = Source::connect(context.environment, address, hello).await?;
    source.bundle(context.lifecycle.data(), at_least).await?;
    sync_incoming(&*context.environment.disk, context.lifecycle.data())?;
    let bundle = Bundle::at(&context.lifecycle.data().join(INCOMING));
    install(context, &bundle, handling).await.map(drop)
}

/// Returns the end of the leader's log. Follows the peers' leader hints, because the leader may have joined after this
/// node last saved the members' addresses.
async fn log_end(
    context: &RepairContext<'_>,
    hello: &Hello,
    peers: &BTreeMap<NodeId, String>,
) -> Result<LogEnd, RepairError> {
    let mut addresses: Vec<String> = peers.values().cloned().collect();
    let mut reason = Vec::new();
    let mut at = 0;
    while let Some(address) = addresses.get(at).cloned() {
        at += 1;
        match Source::connect(context.environment, &address, hello).await {
            Ok(mut source) => match source.log_end().await {
                Ok(log_end) => return Ok(log_end),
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
    Err(RepairError::Peer(format!("no leader responded: {}", reason.join("; "))))
}
