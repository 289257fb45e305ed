//! Downloads a snapshot from another node over a dedicated connection.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use environment::{Disk, Environment, File, Stream, timeout};
use machine::Index;
use machine::log::codec::{Codec, Reader};
use store::snapshot::{FileList, Header};
use store::{durable, streams};
use tracing::info;

use super::bundle::{Bundle, INCOMING};
use super::error::RepairError;
use super::fetch_files::{PARTS, reusable_bytes};
use super::{damaged_segments, space};
use crate::limits::{
    DISK_START_BYTES_MIN, PEER_CALL_TIMEOUT, SNAPSHOT_CHUNK_BYTES, SNAPSHOT_CHUNK_TIMEOUT, SNAPSHOT_CREATE_TIMEOUT,
};
use crate::peer::frames::{self, Frame, Hello, Kind};
use crate::peer::messages::LogEnd;
use crate::peer::report::{self, Report, ReportRequest};
use crate::storage::FILE_SNAPSHOT_LEVEL;
use crate::storage::error::StorageError;
use crate::storage::history::{self, Position};
use crate::storage::snapshots::ChunkRequest;

/// The number of chunks that are requested at once.
const CHUNKS_IN_FLIGHT: u64 = 8;
const SCRUB_TIMEOUT: Duration = Duration::from_hours(6);

/// A connection to a node from which a snapshot can be downloaded.
pub struct Source {
    pub(super) environment: Environment,
    address: String,
    /// Whether the other node has reported a level at which it can send files.
    sends_files: bool,
    stream: Box<dyn Stream>,
}

impl Source {
    /// Connects to the node at `address`.
    ///
    /// # Errors
    /// Returns a message that describes the failure.
    pub async fn connect(environment: &Environment, address: &str, hello: &Hello) -> Result<Source, RepairError> {
        let connected = crate::peer::connect(environment, address, hello).await;
        let (stream, _) = connected.map_err(|error| RepairError::Peer(format!("{address}: {error}")))?;
        Ok(Source {
            environment: environment.clone(),
            address: address.to_owned(),
            sends_files: false,
            stream,
        })
    }

    /// Sends a request, and fails if no part of the response arrives for `limit`.
    pub(super) async fn call(&mut self, kind: Kind, body: Vec<u8>, limit: Duration) -> Result<Bytes, RepairError> {
        self.send(Frame::new(kind, 0, body), limit).await?;
        Ok(self.receive(limit).await?.body)
    }

    async fn send(&mut self, request: Frame, limit: Duration) -> Result<(), RepairError> {
        let sent = timeout(&self.environment, limit, frames::write(&mut self.stream, &request)).await;
        sent.map_err(|_| self.silence(limit))?
            .map_err(|error| self.failure(error))
    }

    fn silence(&self, limit: Duration) -> RepairError {
        RepairError::Peer(format!("{} did not respond within {} s", self.address, limit.as_secs()))
    }

    async fn receive(&mut self, limit: Duration) -> Result<Frame, RepairError> {
        let responded = crate::peer::idle::read_frame(&self.environment, &mut self.stream, limit).await;
        match responded
            .map_err(|_| self.silence(limit))?
            .map_err(|error| self.failure(error))?
        {
            Some(frame) if frame.kind == Kind::Response => Ok(frame),
            Some(frame) => Err(self.failure(String::from_utf8_lossy(&frame.body))),
            None => Err(RepairError::Peer(format!("{} closed the connection", self.address))),
        }
    }

    fn failure(&self, reason: impl std::fmt::Display) -> RepairError {
        RepairError::Peer(format!("{}: {reason}", self.address))
    }

    /// Returns the end of the other node's log, if that node is the leader.
    ///
    /// # Errors
    /// Fails if the call fails, most often because the node is not the leader.
    pub async fn log_end(&mut self) -> Result<LogEnd, RepairError> {
        let response = self.call(Kind::LogEnd, Vec::new(), PEER_CALL_TIMEOUT).await?;
        LogEnd::from_bytes(&response).map_err(|error| self.failure(error))
    }

    /// Checks that the other node's history does not contradict the `committed` entry. Returns that node's report, unless its
    /// release sends none.
    ///
    /// # Errors
    /// Returns [`RepairError::Conflict`], or the error of the call.
    pub async fn require_history(&mut self, committed: Position) -> Result<Option<Report>, RepairError> {
        let request = ReportRequest {
            index: committed.0,
            term: committed.1,
        };
        let response = self.call(Kind::Clock, request.to_bytes(), PEER_CALL_TIMEOUT).await?;
        let (_, report) = report::decode_response(&response).map_err(|error| self.failure(error))?;
        self.sends_files = report.is_some_and(|report| report.level >= FILE_SNAPSHOT_LEVEL);
        let mut known = report
            .iter()
            .flat_map(|it| [it.next_term, it.requested, it.applied])
            .flatten();
        match known
            .find(|entry| history::are_incompatible(committed, *entry) && !history::spans_recovery(committed, *entry))
        {
            Some(entry) => Err(RepairError::Conflict(history::describe_conflict(committed, entry))),
            None => Ok(report),
        }
    }

    /// Returns the peer address of the leader that the other node knows.
    ///
    /// # Errors
    /// Fails if the call fails, most often because the node knows no leader.
    pub async fn leader_address(&mut self) -> Result<String, RepairError> {
        let response = self.call(Kind::LeaderAddress, Vec::new(), PEER_CALL_TIMEOUT).await?;
        String::from_bytes(&response).map_err(|error| self.failure(error))
    }

    /// Downloads a snapshot at index `at_least` or later into the incoming directory of `data`, with the segments that
    /// `data` lacks. Stops if the download would leave too little disk space for the node. It blocks on disk I/O, so
    /// run it on a worker thread.
    ///
    /// # Errors
    /// Returns a message that describes the failure. If the other node failed, the next attempt reuses the state files.
    pub async fn bundle(&mut self, data: &Path, at_least: Index) -> Result<Header, RepairError> {
        let fetched = self.fetch(data, at_least).await;
        if let Err(error) = &fetched {
            // The partial download may have filled the disk. If it cannot be deleted now, the next attempt deletes it.
            clear_incoming(&*self.environment.disk, data, matches!(error, RepairError::Peer(_))).ok();
        }
        fetched
    }

    async fn fetch(&mut self, data: &Path, at_least: Index) -> Result<Header, RepairError> {
        let environment = self.environment.clone();
        let disk = &*environment.disk;
        let (header, files) = self.header(at_least).await?;
        if header.index < at_least {
            return Err(RepairError::Peer(format!(
                "{} has reached only entry {}, but entry {at_least} is needed",
                self.address, header.index
            )));
        }
        let incoming = data.join(INCOMING);
        let text = |error| StorageError::file(&incoming, error);
        clear_incoming(disk, data, files.is_some()).map_err(text)?;
        disk.create_dir_all(&incoming).map_err(text)?;
        let bundle = Bundle::at(&incoming);
        let missing = streams::missing(disk, &data.join("streams"), &header.streams)?;
        if let Some(files) = &files {
            let bytes = missing
                .iter()
                .map(|(_, it)| it.bytes)
                .fold(files.bytes(), u64::saturating_add);
            space::require_beside(disk, data, bytes, reusable_bytes(disk, data, files))?;
        }
        info!(
            from = self.address,
            index = %header.index,
            segments = missing.len(),
            "fetching a snapshot"
        );
        match &files {
            Some(files) => self.state_files(data, &header, files).await?,
            None => self.rows(&bundle.snapshot, header.index).await?,
        }
        for (stream, segment) in missing {
            let path = streams::segment_path(&bundle.streams, &stream, segment.base);
            if let Some(parent) = path.parent() {
                disk.create_dir_all(parent).map_err(text)?;
            }
            let (file, index, name) = (
                disk.create_new(&path).map_err(text)?,
                header.index,
                Some((stream.clone(), segment.base)),
            );
            let body = |from| {
                ChunkRequest {
                    index,
                    segment: name.clone(),
                    from,
                }
                .to_bytes()
            };
            self.pipelined(Kind::SnapshotRead, body, 0..segment.bytes, (&*file, &path))
                .await?;
            file.sync_data().map_err(text)?;
            if !streams::holds(disk, &path, &segment)? {
                let name = path.strip_prefix(&incoming).unwrap_or(&path);
                return Err(self.report_damage(&name.to_string_lossy()).await);
            }
            damaged_segments::before_replacing(disk, data, (&stream, segment.base), &path).map_err(text)?;
        }
        Ok(header)
    }

    async fn header(&mut self, at_least: Index) -> Result<(Header, Option<FileList>), RepairError> {
        let kind = if self.sends_files {
            Kind::SnapshotFiles
        } else {
            Kind::SnapshotHeader
        };
        let response = self.call(kind, at_least.to_bytes(), SNAPSHOT_CREATE_TIMEOUT).await?;
        let mut reader = Reader::new(&response);
        let files = if self.sends_files {
            Codec::decode(&mut reader).map_err(|error| self.failure(error))?
        } else {
            None
        };
        Ok((Header::decode(&mut reader).map_err(|error| self.failure(error))?, files))
    }

    /// Fails unless the other node has read all of its files from its device, and found them intact.
    pub(super) async fn require_intact(&mut self) -> Result<(), RepairError> {
        let response = self.call(Kind::SnapshotDamaged, Vec::new(), SCRUB_TIMEOUT).await?;
        match <(Index, bool)>::from_bytes(&response) {
            Ok((_, true)) => Ok(()),
            Ok((_, false)) | Err(_) => Err(self.failure(
                "its snapshot fits only in place of this node's state, and its release cannot verify its own device: free disk \
                 space on this node, or upgrade that one",
            )),
        }
    }

    /// Asks the other node to verify its data, because it would otherwise send the same damaged file again.
    pub(super) async fn report_damage(&mut self, name: &str) -> RepairError {
        if self.sends_files {
            // A node that finds damage restarts instead of responding.
            self.call(Kind::SnapshotDamaged, Vec::new(), SNAPSHOT_CREATE_TIMEOUT)
                .await
                .ok();
        }
        self.failure(format!("the file {name:?} of its snapshot does not match its checksum"))
    }

    /// Downloads a row snapshot, whose size is not known in advance.
    async fn rows(&mut self, path: &Path, index: Index) -> Result<(), RepairError> {
        let disk = self.environment.disk.clone();
        let text = |error| StorageError::file(path, error);
        let (file, mut from) = (disk.create_new(path).map_err(text)?, 0);
        loop {
            let chunk = ChunkRequest {
                index,
                segment: None,
                from,
            };
            let bytes = self
                .call(Kind::SnapshotRead, chunk.to_bytes(), SNAPSHOT_CHUNK_TIMEOUT)
                .await?;
            if bytes.is_empty() {
                return Ok(file.sync_data().map_err(text)?);
            }
            check_disk_space(&*disk, path)?;
            file.write_all_at(&bytes, from).map_err(text)?;
            from += bytes.len() as u64;
        }
    }

    /// Downloads `range` of a file, without syncing it. `body` returns the request for the chunk at an offset. The chunks are written
    /// in order, so that the file's length shows the progress. The file stays shorter if the other node's is.
    pub(super) async fn pipelined(
        &mut self,
        kind: Kind,
        body: impl Fn(u64) -> Vec<u8>,
        range: Range<u64>,
        (file, path): (&dyn File, &Path),
    ) -> Result<(), RepairError> {
        let step = SNAPSHOT_CHUNK_BYTES as u64;
        let (mut chunks, mut requested, mut written) = (range.end.saturating_sub(range.start).div_ceil(step), 0, 0);
        let mut received = BTreeMap::new();
        while written < chunks {
            while requested < chunks.min(written + CHUNKS_IN_FLIGHT) {
                self.send(
                    Frame::new(kind, requested, body(range.start + requested * step)),
                    SNAPSHOT_CHUNK_TIMEOUT,
                )
                .await?;
                requested += 1;
            }
            let frame = self.receive(SNAPSHOT_CHUNK_TIMEOUT).await?;
            if !(written..requested).contains(&frame.id) {
                return Err(self.failure("it sent a chunk that was not requested"));
            }
            received.insert(frame.id, frame.body);
            while let Some(mut chunk) = received.remove(&written) {
                let at = range.start + written * step;
                chunk.truncate((range.end - at).min(step) as usize);
                check_disk_space(&*self.environment.disk, path)?;
                file.write_all_at(&chunk, at)
                    .map_err(|error| StorageError::file(path, error))?;
                written += 1;
                if chunk.len() < SNAPSHOT_CHUNK_BYTES {
                    chunks = requested;
                }
            }
        }
        Ok(())
    }
}

/// Deletes an earlier download, except for its state files if `keeps_parts` is set.
fn clear_incoming(disk: &dyn Disk, data: &Path, keeps_parts: bool) -> std::io::Result<()> {
    let incoming = data.join(INCOMING);
    if !disk.exists(&incoming)? {
        return Ok(());
    }
    if !keeps_parts || !disk.exists(&incoming.join(PARTS))? {
        return disk.remove_dir_all(&incoming);
    }
    let mut others = disk
        .list(&incoming)?
        .into_iter()
        .filter(|entry| !entry.path.ends_with(PARTS));
    others.try_for_each(|entry| {
        if entry.is_dir {
            disk.remove_dir_all(&entry.path)
        } else {
            disk.remove_file(&entry.path)
        }
    })
}

/// Fails if another chunk would leave too little disk space for the running node's own writes.
pub fn check_disk_space(disk: &dyn Disk, path: &Path) -> Result<(), RepairError> {
    let directory = path.parent().unwrap_or(path);
    match disk.free_bytes(directory) {
        Ok(free) if free < DISK_START_BYTES_MIN + SNAPSHOT_CHUNK_BYTES as u64 => Err(RepairError::Unusable(format!(
            "{}: only {free} bytes are free on the disk, which is not enough for a snapshot",
            path.display()
        ))),
        // If the query fails, continue. The writes will report a full disk themselves.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Syncs the directory entries of the downloaded files. Call this before recording that they are to be installed.
///
/// # Errors
/// Fails on an I/O error.
pub fn sync_incoming(disk: &dyn Disk, data: &Path) -> Result<(), StorageError> {
    let incoming = data.join(INCOMING);
    let synced = durable::sync_tree(disk, &incoming).and_then(|()| disk.sync_dir(data));
    synced.map_err(|error| StorageError::file(&incoming, error))
}
