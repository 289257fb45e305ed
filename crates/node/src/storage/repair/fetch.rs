//! Downloads a snapshot from another node over a dedicated connection.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use environment::{Disk, Environment, Stream, timeout};
use machine::Index;
use machine::log::codec::Codec;
use store::snapshot::{Header, SegmentExtent};
use store::{durable, streams};
use tracing::info;

use super::bundle::{Bundle, INCOMING};
use super::error::RepairError;
use crate::limits::{
    DISK_START_BYTES_MIN, PEER_CALL_TIMEOUT, SNAPSHOT_CHUNK_BYTES, SNAPSHOT_CHUNK_TIMEOUT, SNAPSHOT_CREATE_TIMEOUT,
};
use crate::peer::frames::{self, Frame, Hello, Kind};
use crate::peer::messages::LogEnd;
use crate::peer::report::{self, Report, ReportRequest};
use crate::storage::error::StorageError;
use crate::storage::history::{self, Position};
use crate::storage::snapshots::ChunkRequest;

/// A connection to a node from which a snapshot can be downloaded.
pub struct Source {
    environment: Environment,
    address: String,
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
            stream,
        })
    }

    /// Sends a request, and fails if no part of the response arrives for `limit`.
    async fn call(&mut self, kind: Kind, body: Vec<u8>, limit: Duration) -> Result<Bytes, RepairError> {
        let request = Frame::new(kind, 0, body);
        let sent = timeout(&self.environment, limit, frames::write(&mut self.stream, &request)).await;
        let responded = match sent {
            Ok(Ok(())) => crate::peer::idle::read_frame(&self.environment, &mut self.stream, limit).await,
            failed => failed.map(|sent| sent.map(|()| None)),
        };
        let response = responded
            .map_err(|_| RepairError::Peer(format!("{} did not respond within {} s", self.address, limit.as_secs())))?
            .map_err(|error| self.failure(error))?;
        match response {
            Some(frame) if frame.kind == Kind::Response => Ok(frame.body),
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
    /// Returns a message that describes the failure. The partial download is deleted, and the next attempt starts over.
    pub async fn bundle(&mut self, data: &Path, at_least: Index) -> Result<Header, RepairError> {
        let fetched = self.fetch(data, at_least).await;
        if fetched.is_err() {
            // The partial download may have filled the disk. If it cannot be deleted now, the next attempt deletes it.
            self.environment.disk.remove_dir_all(&data.join(INCOMING)).ok();
        }
        fetched
    }

    async fn fetch(&mut self, data: &Path, at_least: Index) -> Result<Header, RepairError> {
        let environment = self.environment.clone();
        let disk = &*environment.disk;
        let response = self
            .call(Kind::SnapshotHeader, at_least.to_bytes(), SNAPSHOT_CREATE_TIMEOUT)
            .await?;
        let header = Header::from_bytes(&response).map_err(|error| self.failure(error))?;
        if header.index < at_least {
            return Err(RepairError::Peer(format!(
                "{} has reached only entry {}, but entry {at_least} is needed",
                self.address, header.index
            )));
        }
        let incoming = data.join(INCOMING);
        let text = |error| StorageError::file(&incoming, error);
        if disk.exists(&incoming).map_err(text)? {
            disk.remove_dir_all(&incoming).map_err(text)?;
        }
        disk.create_dir_all(&incoming).map_err(text)?;
        let bundle = Bundle::at(&incoming);
        let missing = streams::missing(disk, &data.join("streams"), &header.streams)?;
        info!(
            from = self.address,
            index = %header.index,
            segments = missing.len(),
            "fetching a snapshot"
        );
        self.file(&bundle.snapshot, header.index, None, None).await?;
        for (stream, segment) in missing {
            let path = streams::segment_path(&bundle.streams, &stream, segment.base);
            if let Some(parent) = path.parent() {
                disk.create_dir_all(parent).map_err(text)?;
            }
            self.file(&path, header.index, Some((stream, segment.base)), Some(&segment))
                .await?;
            if !streams::holds(disk, &path, &segment)? {
                return Err(RepairError::Peer(format!(
                    "{} sent a segment that does not match the snapshot",
                    self.address
                )));
            }
        }
        Ok(header)
    }

    /// Downloads one file. For a segment, only the length that the snapshot specifies is downloaded.
    async fn file(
        &mut self,
        path: &Path,
        index: Index,
        of: Option<(String, machine::Offset)>,
        segment: Option<&SegmentExtent>,
    ) -> Result<(), RepairError> {
        let disk = self.environment.disk.clone();
        let text = |error| StorageError::file(path, error);
        let file = disk.create_new(path).map_err(text)?;
        let bytes_max = segment.map_or(u64::MAX, |segment| segment.bytes);
        let mut from = 0;
        while from < bytes_max {
            let chunk = ChunkRequest {
                index,
                segment: of.clone(),
                from,
            };
            let bytes = self
                .call(Kind::SnapshotRead, chunk.to_bytes(), SNAPSHOT_CHUNK_TIMEOUT)
                .await?;
            if bytes.is_empty() {
                break;
            }
            let wanted = usize::try_from(bytes_max - from).unwrap_or(usize::MAX).min(bytes.len());
            check_disk_space(&*disk, path)?;
            file.write_all_at(&bytes[..wanted], from).map_err(text)?;
            from += wanted as u64;
        }
        Ok(file.sync_data().map_err(text)?)
    }
}

/// Fails if another chunk would leave too little disk space for the running node's own writes.
fn check_disk_space(disk: &dyn Disk, path: &Path) -> Result<(), RepairError> {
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
