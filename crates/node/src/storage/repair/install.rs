//! Replaces the contents of a data directory with a snapshot.

use std::sync::Arc;

use bytes::Bytes;
use environment::Environment;
use environment::channel::oneshot;
use machine::{CheckpointMeta, GroupId, Index, Level, Row, SYSTEM_TABLE, TableId, Term};
use store::format::identity;
use store::log::{self, Identity, Log, LogOptions, Vote};
use store::snapshot::{Header, Reader, Snapshots};
use store::state::files::Origin;
use store::state::{Backend, Error as StateError};
use store::streams;
use tracing::{info, warn};

use super::bundle::{Bundle, INCOMING};
use super::error::RepairError;
use crate::limits::INSTALL_BATCH_BYTES;
use crate::state::lifecycle::Lifecycle;
use crate::storage::checkpoint::node_rows;
use crate::storage::error::StorageError;
use crate::storage::history::Position;

/// The handling of the existing log when a snapshot is installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogHandling {
    /// Keep the entries after the snapshot, if they continue from it.
    Keep,
    /// Set aside the whole log, which cannot be trusted. The given vote names the current leader, so that the node votes
    /// for no other node in that term.
    Discard(Vote),
}

/// A function that opens the state backend in a directory.
pub type OpenBackend = dyn Fn(&std::path::Path) -> Result<Arc<dyn Backend>, StateError> + Send + Sync;

/// The dependencies of a snapshot installation.
pub struct RepairContext<'a> {
    /// Clock, tasks and I/O.
    pub environment: &'a Environment,
    /// Access to the node's local metadata.
    pub lifecycle: &'a Lifecycle,
    /// The cluster and node that own the directory.
    pub identity: Identity,
    /// Storage options for the log.
    pub log: LogOptions,
    /// Opens the state backend.
    pub backend: &'a OpenBackend,
    /// The configured peer addresses, which are tried after those in the local metadata.
    pub join: &'a [String],
    /// Receives the reason while a repair waits for the other members.
    pub report_wait: &'a (dyn Fn(String) + Sync),
}

impl RepairContext<'_> {
    /// Opens the log.
    ///
    /// # Errors
    /// Returns [`RepairError::LogDamaged`] if the log is corrupt.
    pub fn open_log(&self) -> Result<log::Opened, RepairError> {
        let data = self.lifecycle.data();
        let opened = Log::open(self.environment, &data.join("log"), self.identity, self.log);
        opened.map_err(|error| {
            if error.is_damage() {
                RepairError::LogDamaged(error.to_string())
            } else {
                error.into()
            }
        })
    }

    /// Returns the peer addresses at which other members may respond.
    pub fn peers(&self) -> Vec<String> {
        let mut known = self.lifecycle.metadata().peers;
        let own = known.remove(&self.identity.node);
        let mut addresses: Vec<String> = known.into_values().collect();
        for address in self.join {
            if !addresses.contains(address) && own.as_ref() != Some(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }
}

/// Replaces the state and the streams with the snapshot in `bundle`, and makes the log continue after it. On success,
/// the pending repair is cleared. The call blocks, and is safe to repeat after a crash.
///
/// # Errors
/// Returns a message that describes the failure. A failure does not make the existing data any less reliable.
pub async fn install(
    context: &RepairContext<'_>,
    bundle: &Bundle,
    handling: LogHandling,
) -> Result<Header, RepairError> {
    let (disk, data) = (&*context.environment.disk, context.lifecycle.data());
    let reader = Reader::open(disk, &bundle.snapshot)?;
    let header = reader.header().clone();
    if header.cluster != context.identity.cluster {
        return Err(RepairError::Unusable(format!(
            "the snapshot belongs to cluster {:016x}, but this node belongs to cluster {:016x}",
            header.cluster.0, context.identity.cluster.0
        )));
    }
    if header.group != GroupId::FIRST {
        return Err(RepairError::Unusable(format!(
            "the snapshot belongs to unknown group {}",
            header.group
        )));
    }
    if let LogHandling::Keep = handling {
        // Check before changing anything. An older snapshot would leave a gap before entries that this node has
        // acknowledged.
        let (purged, _) = log_positions(context).await?;
        if header.index < purged {
            return Err(RepairError::Unusable(format!(
                "the snapshot is at entry {}, but the log starts after entry {purged}",
                header.index
            )));
        }
    }
    let before = context.lifecycle.metadata().generation;
    let generation = before + 1;
    let level = load_state(context, reader, &bundle.snapshot, generation)?;
    // Record the level first, so that an older binary does not mistake the new state for corruption.
    identity::raise(disk, data, level)?;
    let snapshots = Snapshots::open(context.environment.disk.clone(), &data.join("snapshots"))?;
    place_streams(context, &snapshots, bundle, &header)?;
    continue_log(context, header.index, header.term, handling).await?;
    context.lifecycle.update_metadata(|metadata| {
        metadata.generation = generation;
        metadata.repair = None;
    })?;
    // Move the snapshot last, because a restart before this point needs the bundle to be intact.
    if bundle.snapshot != snapshots.path(header.index) {
        snapshots.adopt(&bundle.snapshot, header.index)?;
    }
    // The old files are no longer needed. If they cannot be deleted, they only waste disk space.
    disk.remove_dir_all(&context.lifecycle.state_directory(before)).ok();
    disk.remove_dir_all(&data.join(INCOMING)).ok();
    info!(index = %header.index, "installed a snapshot");
    Ok(header)
}

/// Installs the snapshot that the running node has received, or gives up on it. Blocks.
///
/// # Errors
/// The pending repair cannot be cleared.
pub async fn install_received(context: &RepairContext<'_>) -> Result<(), RepairError> {
    let bundle = Bundle::at(&context.lifecycle.data().join(INCOMING));
    // The existing data is unchanged, and the leader will offer its snapshot again.
    if let Err(why) = install(context, &bundle, LogHandling::Keep).await {
        warn!(why = why.to_string(), "cannot install the received snapshot");
        context.lifecycle.update_metadata(|metadata| metadata.repair = None)?;
    }
    Ok(())
}

/// Creates a new state generation from the snapshot's rows or files, and returns the snapshot's level.
fn load_state(
    context: &RepairContext<'_>,
    reader: Reader,
    path: &std::path::Path,
    generation: u64,
) -> Result<Level, RepairError> {
    let disk = &*context.environment.disk;
    let directory = context.lifecycle.state_directory(generation);
    if disk.exists(&directory)? {
        disk.remove_dir_all(&directory)?;
    }
    if let Some(files) = reader.files() {
        if files.is_copy
            && disk
                .free_bytes(context.lifecycle.data())
                .is_ok_and(|free| free / 2 < files.bytes())
        {
            // Only a rebuild installs such a snapshot. It has verified the snapshot, and never uses the damaged state again.
            disk.remove_dir_all(&context.lifecycle.state_directory(generation - 1))
                .ok();
        }
        // Links need no space, but the snapshot of a lone node must remain a second copy.
        let installed = files.install(
            path,
            &directory,
            if files.is_copy { Origin::Copy } else { Origin::Link },
        );
        // A partial copy could fill the disk, and the node would then not start.
        installed.inspect_err(|_| drop(disk.remove_dir_all(&directory)))?;
        return adopted_level(&*(context.backend)(&directory)?.view(), reader.header());
    }
    let members = reader.header().members.clone();
    let backend = (context.backend)(&directory)?;
    let mut batch: Vec<(TableId, Bytes, Option<Row>)> = Vec::new();
    let (mut bytes, mut level) = (0, Level(1));
    let sums = reader.rows(|table, key, row| {
        level = machine::level_in(table, &key, &row).unwrap_or(level);
        bytes += key.len() + row.document.len();
        batch.push((table, key, Some(row)));
        if bytes < INSTALL_BATCH_BYTES {
            return Ok(());
        }
        bytes = 0;
        backend
            .write(std::mem::take(&mut batch))
            .map_err(store::snapshot::Error::from)
    })?;
    batch.extend(node_rows(&members, &sums));
    backend.write(batch)?;
    Ok(level)
}

/// Checks that adopted files are the checkpoint that `header` describes, and returns its level. Their node-local rows are equal on
/// all nodes at one index. The first scrub verifies the other rows.
fn adopted_level(view: &dyn store::state::View, header: &Header) -> Result<Level, RepairError> {
    if CheckpointMeta::of(view)?.is_none_or(|meta| (meta.applied, meta.digest) != (header.index, header.digest)) {
        return Err(RepairError::Unusable(format!(
            "the files of the snapshot at entry {} do not match its header",
            header.index
        )));
    }
    let mut level = None;
    view.scan(SYSTEM_TABLE, &[], None, false, &mut |key, row| {
        level = machine::level_in(SYSTEM_TABLE, key, row);
        level.is_none()
    })?;
    Ok(level.unwrap_or(crate::storage::FILE_SNAPSHOT_LEVEL))
}

/// Replaces the streams with those of the snapshot, keeping the segments that are already in place.
fn place_streams(
    context: &RepairContext<'_>,
    snapshots: &Snapshots,
    bundle: &Bundle,
    header: &Header,
) -> Result<(), RepairError> {
    // The segments that this node's own snapshot lists were synced before that snapshot was created.
    let (own, _) = snapshots.newest()?;
    let synced = own.map(|own| own.streams).unwrap_or_default();
    let (disk, directory) = (&*context.environment.disk, context.lifecycle.data().join("streams"));
    streams::place(disk, &directory, &header.streams, &bundle.streams, &synced).map_err(RepairError::from)
}

/// Returns the index up to which the local log has been purged, and its last committed entry.
///
/// # Errors
/// Fails if the log cannot be read.
pub async fn log_positions(context: &RepairContext<'_>) -> Result<(Index, Position), RepairError> {
    let opened = context.open_log()?;
    let purged = opened.log.purged().map(|(index, _)| index).unwrap_or_default();
    opened.log.shutdown().await;
    Ok((purged, opened.log.read_committed().unwrap_or_default()))
}

/// Adjusts the log so that it continues after the snapshot.
async fn continue_log(
    context: &RepairContext<'_>,
    index: Index,
    term: Term,
    handling: LogHandling,
) -> Result<(), RepairError> {
    if let LogHandling::Discard(_) = handling {
        let directory = context.lifecycle.data().join("log");
        // At level 1, a node cannot change its id, so an operator's rebuild also replaces a lost vote.
        let is_vote_lost = log::lost_vote(&*context.environment.disk, &directory, context.identity)?.is_some();
        super::set_log_aside(context.lifecycle, is_vote_lost)?;
    }
    let log = context.open_log()?.log;
    if log.term_at(index) != Some(term) {
        // Either the log is shorter than the snapshot, or its entries from that index on were never committed. Earlier
        // entries were acknowledged, so they are removed only by the purge, which records that the snapshot covers
        // them.
        if log.last().is_some_and(|(last, _)| last >= index) {
            wait_for(|done| log.truncate_after(index.0.checked_sub(1).map(Index), done)).await?;
        }
        wait_for(|done| log.purge_through(index, term, done)).await?;
    }
    if let LogHandling::Discard(vote) = handling
        && log.read_vote().is_none_or(|known| known.term < vote.term)
    {
        log.save_vote(vote)?;
    }
    log.shutdown().await;
    Ok(())
}

/// Submits a log operation and waits for it to complete.
///
/// # Errors
/// Fails on an I/O error, or if the log has stopped.
pub async fn wait_for(submit: impl FnOnce(log::Flushed)) -> Result<(), StorageError> {
    let (done, waiting) = oneshot::channel();
    submit(Box::new(move |result| drop(done.send(result))));
    let result = waiting.await.map_err(|_| StorageError::LogStopped)?;
    Ok(result?)
}
