//! Writes a copy of a running node's data to a directory that [`Archive`](super::Archive) can open. The starting
//! snapshot is written first, then the log after it, and finally the marker file that makes the copy valid.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use environment::{BoxFuture, Disk, Environment, File};
use machine::Index;
use store::format::ReportedDigest;
use store::format::copied::{self, Copied};
use store::log::{Identity, Log, LogOptions, read_page};
use store::snapshot::{Reader, Snapshots};

use super::Error;
use crate::storage::repair::wait_for;

const LOG: &str = "log";
const SNAPSHOTS: &str = "snapshots";

/// The first phase of a copy, which receives the starting snapshot.
pub struct SnapshotCopy {
    environment: Environment,
    directory: PathBuf,
    identity: Identity,
    snapshots: Snapshots,
    start: Index,
    file: Option<Box<dyn File>>,
    bytes: u64,
}

/// The second phase of a copy, which receives the log after the snapshot.
pub struct LogCopy {
    environment: Environment,
    directory: PathBuf,
    identity: Identity,
    log: Log,
    next: Index,
}

impl SnapshotCopy {
    /// Starts a copy in `directory`, which is created if necessary. `start` is the index of the snapshot, or zero to
    /// start with the first entry. This call blocks.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn begin(
        environment: &Environment,
        directory: &Path,
        owner: Identity,
        start: Index,
    ) -> Result<SnapshotCopy, Error> {
        let disk = &environment.disk;
        let snapshots = Snapshots::open(disk.clone(), &directory.join(SNAPSHOTS))?;
        let file = (start > Index(0)).then(|| disk.create_new(&snapshots.path_unfinished(start)));
        let file = file.transpose().map_err(failed(directory))?;
        Ok(SnapshotCopy {
            environment: environment.clone(),
            directory: directory.to_owned(),
            identity: owner,
            snapshots,
            start,
            file,
            bytes: 0,
        })
    }

    /// Returns the path of the finished snapshot.
    pub(crate) fn path(&self) -> PathBuf {
        self.snapshots.path(self.start)
    }

    /// Returns the number of bytes received so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Appends the next chunk of the snapshot. This call blocks.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn put(&mut self, chunk: &[u8]) -> Result<(), Error> {
        if let Some(file) = &self.file {
            file.write_all_at(chunk, self.bytes).map_err(failed(&self.directory))?;
        }
        self.bytes += chunk.len() as u64;
        Ok(())
    }

    /// Finishes the snapshot, and returns the writer for the log after it. This call blocks.
    ///
    /// # Errors
    /// Fails if the received data is not the requested snapshot. See [`Error`].
    pub fn end(self) -> BoxFuture<'static, Result<LogCopy, Error>> {
        Box::pin(async move {
            let (disk, directory) = (&self.environment.disk, &self.directory);
            let mut before = None;
            if let Some(file) = &self.file {
                file.sync_data().map_err(failed(directory))?;
                let reader = Reader::open(&**disk, &self.snapshots.path_unfinished(self.start))
                    .map_err(|error| Error::Copy(format!("the received data is not a complete snapshot: {error}")))?;
                let header = reader.header();
                if (header.index, header.cluster) != (self.start, self.identity.cluster) {
                    return Err(Error::Copy(format!(
                        "received the snapshot at entry {} of cluster {:016x}, but requested the snapshot at entry \
                         {} of cluster {:016x}",
                        header.index, header.cluster.0, self.start, self.identity.cluster.0
                    )));
                }
                before = Some((header.index, header.term));
                self.snapshots.finish(self.start)?;
            }
            let opened = Log::open(
                &self.environment,
                &directory.join(LOG),
                self.identity,
                LogOptions::default(),
            )?;
            if let Some((index, term)) = before {
                let purged = wait_for(|done| opened.log.purge_through(index, term, done)).await;
                purged.map_err(|error| Error::CopyDisk(error.to_string()))?;
            }
            Ok(LogCopy {
                environment: self.environment,
                directory: self.directory,
                identity: self.identity,
                log: opened.log,
                next: self.start.next(),
            })
        })
    }
}

impl LogCopy {
    /// Returns the index of the next expected entry.
    #[must_use]
    pub fn next(&self) -> Index {
        self.next
    }

    /// Appends the next page of entries, none of which may be after `last`. This call blocks.
    ///
    /// # Errors
    /// Fails if the page does not contain the expected entries. See [`Error`].
    pub fn put<'a>(&'a mut self, page: &'a Bytes, last: Index) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let records = read_page(page).map_err(|error| Error::Copy(error.to_string()))?;
            let mut next = self.next;
            for record in &records {
                if record.index != next || record.index > last {
                    return Err(Error::Copy(format!(
                        "received entry {}, but expected entry {next} of {last}",
                        record.index
                    )));
                }
                next = record.index.next();
            }
            if records.is_empty() {
                return Err(Error::Copy(format!(
                    "the node did not send entry {next}, although it reported having it"
                )));
            }
            let appended = wait_for(|done| self.log.append(records, done)).await;
            appended.map_err(|error| Error::CopyDisk(error.to_string()))?;
            self.next = next;
            Ok(())
        })
    }

    /// Completes the copy after the log has been received up to `last`, and stores the digests that the node reported.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn end(self, last: Index, reported: Vec<ReportedDigest>) -> BoxFuture<'static, Result<(), Error>> {
        Box::pin(async move {
            // If the log ends at its purge point, it has no entry whose term could be recorded.
            if let Some((_, term)) = self.log.last().filter(|(index, _)| *index == last) {
                let noted = self.log.save_committed(Some((last, term)));
                noted.map_err(failed(&self.directory))?;
            }
            self.log.shutdown().await;
            let copied = Copied {
                cluster: self.identity.cluster,
                node: self.identity.node,
                last,
                digests: reported,
            };
            copied::write(&*self.environment.disk, &self.directory, &copied).map_err(Error::unreadable)
        })
    }
}

/// Deletes the files of an incomplete copy from `directory`. This call blocks.
///
/// # Errors
/// Fails on an I/O error.
pub fn discard(disk: &dyn Disk, directory: &Path) -> std::io::Result<()> {
    // Delete the marker file first, so that the remaining files are never mistaken for a valid copy.
    let note = directory.join(copied::COPIED_FILE);
    for note in [note.with_extension("new"), note] {
        if disk.exists(&note)? {
            disk.remove_file(&note)?;
        }
    }
    for part in [SNAPSHOTS, LOG] {
        let path = directory.join(part);
        if disk.exists(&path)? {
            disk.remove_dir_all(&path)?;
        }
    }
    Ok(())
}

fn failed(directory: &Path) -> impl FnOnce(std::io::Error) -> Error {
    let directory = directory.to_owned();
    move |error| Error::CopyDisk(format!("{}: {error}", directory.display()))
}
