//! Copies the data needed for a replay from a running node over HTTP.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use client::wire::{Code, CopyRecord};
use client::{Admin, Error, Options};
use environment::{Disk, Environment, FileLock};
use machine::{ClusterId, Index, NodeId, StateDigest};
use node::replay::{self, LogCopy, SnapshotCopy};
use store::format::{ReportedDigest, SNAPSHOT};
use store::log::Identity;

use super::explain;
use crate::cli::connection;
use crate::cli::exit::{CliError, Exit};
use crate::cli::output::{self, Progress};
use crate::cli::scratch::Scratch;

/// The directory that receives a copy. On drop, the copy is removed if it is incomplete or temporary.
pub struct CopyDirectory {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    temporary: Option<Scratch>,
    complete: bool,
    /// Held while the copy is written, so that no other process writes to the directory or starts a node in it.
    lock: Option<Box<dyn FileLock>>,
}

/// Name of the lock file. A node uses the same name in its data directory.
const LOCK: &str = "lock";

impl CopyDirectory {
    /// Creates and locks the directory `keep`, which must be new or empty, or a temporary directory if `keep` is
    /// `None`.
    pub fn new(disk: &Arc<dyn Disk>, keep: Option<&Path>) -> anyhow::Result<CopyDirectory> {
        let (directory, temporary) = match keep {
            Some(keep) => (keep.to_owned(), None),
            None => {
                let temporary = Scratch::new()?;
                (temporary.path().to_owned(), Some(temporary))
            }
        };
        if disk.exists(&directory)? && !disk.list(&directory)?.is_empty() {
            let remedy = "Specify a new or empty directory.";
            return Err(CliError::failed(format!("{} is not empty", directory.display()), remedy).into());
        }
        store::durable::create_dir_all(&**disk, &directory)?;
        let lock = disk.lock(&directory.join(LOCK)).map_err(|error| {
            let what = format!("{} is in use: {error}", directory.display());
            CliError::failed(what, "Specify a new or empty directory.")
        })?;
        Ok(CopyDirectory {
            disk: disk.clone(),
            directory,
            temporary,
            complete: false,
            lock: Some(lock),
        })
    }

    /// Marks the copy as complete, and releases the lock so that the replay can open the directory.
    pub fn finish(&mut self) {
        self.complete = true;
        self.unlock();
    }

    fn unlock(&mut self) {
        if self.lock.take().is_some() {
            // A leftover lock file is harmless.
            self.disk.remove_file(&self.directory.join(LOCK)).ok();
        }
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }
}

impl Drop for CopyDirectory {
    fn drop(&mut self) {
        if !self.complete && self.temporary.is_none() {
            // The error can be ignored: without its metadata file, the remaining data is not recognized as a copy.
            replay::discard(&*self.disk, &self.directory).ok();
            self.unlock();
        }
    }
}

/// A completed copy and its summary.
pub struct Copied {
    /// The directory that contains the copy.
    pub directory: CopyDirectory,
    /// The node's name.
    pub name: String,
    /// Index of the state that the copy starts from.
    pub start: Index,
    /// Size of the starting snapshot.
    pub snapshot_bytes: u64,
    /// Index of the last copied entry.
    pub last: Index,
}

/// Parses the value of `--from`, a URL or a bare `HOST:PORT`, into an address.
pub fn address(url: &str) -> Result<String, Error> {
    let address = connection::bare_address(url);
    Options::new([&address]).check()?;
    Ok(address)
}

/// Copies the data needed to replay the entries from `from` through at least `to`, into `keep` or a temporary
/// directory.
///
/// # Errors
/// Fails if the node refuses the copy, if the data does not match the node's listing, or on a disk error. The partial
/// copy is removed.
pub async fn copy(
    environment: &Environment,
    address: &str,
    keep: Option<&Path>,
    from: Option<Index>,
    to: Option<Index>,
    json: bool,
) -> anyhow::Result<Copied> {
    let admin = connection::admin_at(&[address.to_owned()], environment)?;
    let node = admin.at(address).map_err(|error| refused(address, &error))?;
    let mut destination = CopyDirectory::new(&environment.disk, keep)?;
    let mut again = false;
    loop {
        let copying = Copying {
            environment,
            address,
            node: &node,
            directory: destination.directory(),
            json,
        };
        match copying.run(from, to).await {
            Ok((name, start, snapshot_bytes, last)) => {
                destination.finish();
                return Ok(Copied {
                    directory: destination,
                    name,
                    start,
                    snapshot_bytes,
                    last,
                });
            }
            Err(CopyError::Expired(reason, _)) if !again => {
                output::progress(format!("{address}: {reason}: restarting the copy"));
                replay::discard(&*environment.disk, destination.directory())?;
                again = true;
            }
            Err(CopyError::Expired(reason, code)) => {
                let what = format!("{address}: the copy failed twice: {reason}");
                let remedy = match code {
                    Code::EntriesPurged | Code::UnknownSnapshot => {
                        "The node creates snapshots faster than they can be copied. Use --from-index, copy from \
                             another member, or retry when the load is lower."
                    }
                    _ => {
                        "Another client is copying from the node, or the node restarted. Retry shortly, or copy \
                             from another member."
                    }
                };
                return Err(CliError::failed(what, remedy).with_code(code.name()).into());
            }
            Err(CopyError::Stopped(error)) => return Err(error),
        }
    }
}

/// The reason why a copy did not complete.
enum CopyError {
    /// The node has discarded the data that was being copied.
    Expired(String, Code),
    /// Any other error.
    Stopped(anyhow::Error),
}

impl From<CliError> for CopyError {
    fn from(error: CliError) -> CopyError {
        CopyError::Stopped(error.into())
    }
}

struct Copying<'a> {
    environment: &'a Environment,
    address: &'a str,
    node: &'a Admin,
    directory: &'a Path,
    json: bool,
}

impl Copying<'_> {
    async fn run(&self, from: Option<Index>, to: Option<Index>) -> Result<(String, Index, u64, Index), CopyError> {
        let listing = self.node.begin_copy().await.map_err(|error| self.failed(&error))?;
        let copied = self.copy(&listing, from, to).await;
        // The error can be ignored, because an abandoned copy soon times out on the node.
        self.node.end_copy(&listing.copy).await.ok();
        copied
    }

    async fn copy(
        &self,
        listing: &CopyRecord,
        from: Option<Index>,
        to: Option<Index>,
    ) -> Result<(String, Index, u64, Index), CopyError> {
        let last = Index(listing.last);
        let start = self.start(listing, from, to)?;
        let owner = self.owner(listing)?;
        let snapshot = SnapshotCopy::begin(self.environment, self.directory, owner, start);
        let (mut log, bytes) = self.snapshot(listing, snapshot.map_err(stopped)?, start).await?;
        let entries = Progress::new(Some(last.0.saturating_sub(start.0)), self.json);
        while log.next() <= last {
            let next = log.next();
            entries.show(next.0.saturating_sub(start.0), || {
                format!(
                    "copying entry {} of {}",
                    output::grouped(next.0),
                    output::grouped(last.0)
                )
            });
            let page = self.node.copy_entries(&listing.copy, next.0).await;
            log.put(&page.map_err(|error| self.failed(&error))?, last)
                .await
                .map_err(stopped)?;
        }
        entries.clear();
        log.end(last, self.reported_digests(listing, start)?)
            .await
            .map_err(stopped)?;
        Ok((listing.name.clone(), start, bytes, last))
    }

    async fn snapshot(
        &self,
        listing: &CopyRecord,
        mut copy: SnapshotCopy,
        start: Index,
    ) -> Result<(LogCopy, u64), CopyError> {
        let listed = listing.snapshots.iter().find(|snapshot| snapshot.index == start.0);
        let total = listed.map_or(0, |snapshot| snapshot.bytes);
        let progress = Progress::new(Some(total), self.json);
        while copy.bytes() < total {
            let chunk = self.node.copy_snapshot(&listing.copy, start.0, copy.bytes()).await;
            let chunk = chunk.map_err(|error| self.failed(&error))?;
            if chunk.is_empty() || copy.bytes().saturating_add(chunk.len() as u64) > total {
                let what = format!(
                    "{}: the snapshot at entry {start} does not have the expected size of {total} bytes",
                    self.address
                );
                return Err(CliError::failed(what, "Retry the copy.")
                    .with_code("copy_failed")
                    .into());
            }
            copy.put(&chunk).map_err(stopped)?;
            progress.show(copy.bytes(), || {
                format!(
                    "copied {} of {} bytes of the snapshot at entry {}",
                    output::grouped(copy.bytes()),
                    output::grouped(total),
                    output::grouped(start.0)
                )
            });
        }
        progress.clear();
        Ok((copy.end().await.map_err(stopped)?, total))
    }

    /// Returns the index of the state that the copy starts from.
    fn start(&self, listing: &CopyRecord, from: Option<Index>, to: Option<Index>) -> Result<Index, CopyError> {
        if listing.snapshot_format > SNAPSHOT.number && !listing.snapshots.is_empty() {
            let what = format!(
                "{}: the node's snapshots have format {}, but this binary only supports formats up to {}",
                self.address, listing.snapshot_format, SNAPSHOT.number
            );
            return Err(
                CliError::failed(what, "Run the replay with a binary from the same release as the node.").into(),
            );
        }
        let (first, last) = (Index(listing.first), Index(listing.last));
        let nothing = (first <= Index(1)).then_some(Index(0));
        let snapshots = listing.snapshots.iter().map(|snapshot| Index(snapshot.index));
        let is_continued_by_log = |index: &Index| index.0.saturating_add(1) >= first.0 && *index <= last && index.0 > 0;
        let mut starts = Vec::from_iter(nothing);
        starts.extend(snapshots.filter(is_continued_by_log));
        let start = replay::start(&starts, last, from, to).map_err(stopped)?;
        start.ok_or_else(|| stopped(replay::Error::NoStart(first)))
    }

    fn owner(&self, listing: &CopyRecord) -> Result<Identity, CopyError> {
        let cluster = u64::from_str_radix(&listing.cluster, 16);
        let cluster = cluster.map_err(|_| self.unreadable(&format!("invalid cluster id {:?}", listing.cluster)))?;
        Ok(Identity {
            cluster: ClusterId(cluster),
            node: NodeId(listing.node),
        })
    }

    /// Returns the digests that the node reports. Omits the digest of the starting snapshot, which is in the snapshot's
    /// header.
    fn reported_digests(&self, listing: &CopyRecord, start: Index) -> Result<Vec<ReportedDigest>, CopyError> {
        // A snapshot created after the copy began is past the copy's last entry.
        let inside = |index: u64| index > start.0 && index <= listing.last;
        let snapshots = listing.snapshots.iter().filter(|snapshot| inside(snapshot.index));
        let snapshots = snapshots.map(|snapshot| (snapshot.index, &snapshot.digest));
        let reported = snapshots.chain([(listing.applied, &listing.digest)]);
        let reported = reported.map(|(index, digest)| {
            let digest = StateDigest::parse(digest);
            Ok(ReportedDigest {
                index: Index(index),
                digest: digest.ok_or_else(|| self.unreadable("the node reported an invalid digest"))?,
            })
        });
        reported.collect()
    }

    fn unreadable(&self, what: &str) -> CliError {
        let remedy = "Check that the address belongs to a Seachange node.";
        CliError::failed(format!("{}: {what}", self.address), remedy).with_code("copy_failed")
    }

    fn failed(&self, error: &Error) -> CopyError {
        match error.code() {
            code @ (Code::UnknownCopy | Code::UnknownSnapshot | Code::EntriesPurged) => {
                CopyError::Expired(error.to_string(), code)
            }
            _ => refused(self.address, error).into(),
        }
    }
}

fn stopped(error: replay::Error) -> CopyError {
    explain(&error).into()
}

/// Converts a failed copy request into an error with a remedy.
fn refused(address: &str, error: &Error) -> CliError {
    let what = format!("{address}: {error}");
    match error {
        // Copy requests do not modify data, so an unknown outcome only means that the node is unreachable.
        Error::Unavailable(_) | Error::OutcomeUnknown(_) => {
            let remedy =
                "Specify the HTTP address of a running node. `seachange status` lists the addresses of all members.";
            CliError::new(Exit::Unreachable, what, remedy)
        }
        Error::Problem(problem) => {
            let remedy = match problem.code {
                Code::Unavailable => "The node cannot provide its data right now. Copy from another member.",
                Code::CopyUnderWay => "Copy from another member, or wait for the other copy to finish.",
                Code::NotFound | Code::MethodNotAllowed => {
                    "The node's release does not support copying. Upgrade it to this release, or copy its data \
                         directory."
                }
                _ => {
                    "Specify the HTTP address of a Seachange node. `seachange status` lists the addresses of all \
                     members."
                }
            };
            CliError::failed(what, remedy).with_code(problem.code.name())
        }
        Error::Unreadable { .. } | Error::Invalid(_) => {
            CliError::failed(what, "Check that the address belongs to a Seachange node.").with_code(error.code().name())
        }
    }
}

#[cfg(test)]
mod tests {
    use client::wire::CopiedSnapshot;
    use environment::real;

    use super::*;

    #[test]
    fn address_scheme_is_optional() {
        for url in [
            "https://127.0.0.1:7070",
            "http://127.0.0.1:7070",
            "http://127.0.0.1:7070/",
            "127.0.0.1:7070",
        ] {
            assert_eq!(address(url).as_deref(), Ok("127.0.0.1:7070"), "{url}");
        }
        for bad in ["", "http://", "http://host:70/v1", "ftp://host:70", "host"] {
            assert!(address(bad).is_err(), "{bad}");
        }
    }

    fn listing(first: u64, snapshots: &[u64]) -> CopyRecord {
        let digest = StateDigest::default().to_string();
        CopyRecord {
            copy: "c0".into(),
            cluster: "c1".into(),
            node: 2,
            name: "b".into(),
            first,
            last: 100,
            applied: 100,
            digest: digest.clone(),
            snapshot_format: 1,
            snapshots: snapshots
                .iter()
                .map(|index| CopiedSnapshot {
                    index: *index,
                    digest: digest.clone(),
                    bytes: 300,
                })
                .collect(),
        }
    }

    #[tokio::test]
    async fn copy_starts_at_state_contiguous_with_log() {
        let environment = real::environment();
        let admin = connection::admin_at(&["127.0.0.1:1".to_owned()], &environment).unwrap();
        let copying = Copying {
            environment: &environment,
            address: "127.0.0.1:1",
            node: &admin,
            directory: Path::new("nowhere"),
            json: true,
        };
        let start = |listing: &CopyRecord, from: Option<u64>| match copying.start(listing, from.map(Index), None) {
            Ok(start) => Ok(start.0),
            Err(CopyError::Stopped(error)) => Err(error.to_string()),
            Err(CopyError::Expired(reason, _)) => Err(reason),
        };
        assert_eq!(start(&listing(1, &[50, 80]), None), Ok(0));
        assert_eq!(start(&listing(1, &[50, 80]), Some(81)), Ok(80));
        assert_eq!(start(&listing(31, &[20, 30, 80]), None), Ok(30), "entry 21 is gone");
        assert_eq!(start(&listing(31, &[30, 80]), Some(80)), Ok(30));
        let none = start(&listing(31, &[20, 101]), None).unwrap_err();
        assert!(none.contains("entry 31"), "{none}");
        assert!(start(&listing(31, &[30]), Some(30)).unwrap_err().contains("entry 30"));
        let Err(CopyError::Stopped(error)) = copying.start(&listing(1, &[]), Some(Index(101)), None) else {
            panic!("entry 101 is not committed");
        };
        assert_eq!(error.downcast_ref::<CliError>().unwrap().code, "not_committed");
        let mut newer = listing(31, &[30]);
        newer.snapshot_format = SNAPSHOT.number + 1;
        assert!(start(&newer, None).unwrap_err().contains("format"));
        // A real node never sends these values.
        assert!(start(&listing(u64::MAX, &[0, u64::MAX]), None).is_err());
        let indexes = |listing: &CopyRecord, start| match copying.reported_digests(listing, Index(start)) {
            Ok(reported) => reported.iter().map(|reported| reported.index.0).collect::<Vec<_>>(),
            Err(_) => vec![],
        };
        assert_eq!(indexes(&listing(31, &[20, 30, 80]), 30), [80, 100]);
        newer.digest = "0-0".into();
        assert_eq!(indexes(&newer, 30), [] as [u64; 0]);
    }

    #[tokio::test]
    async fn incomplete_copy_is_removed() {
        let disk = real::environment().disk;
        let home = tempfile::tempdir().unwrap();
        let keep = home.path().join("kept");
        for whole in [false, true] {
            let mut destination = CopyDirectory::new(&disk, Some(&keep)).unwrap();
            for part in ["log", "snapshots"] {
                std::fs::create_dir(keep.join(part)).unwrap();
            }
            assert!(
                CopyDirectory::new(&disk, Some(&keep)).is_err(),
                "the directory is not empty"
            );
            if whole {
                destination.finish();
            }
            drop(destination);
            assert_eq!(std::fs::read_dir(&keep).unwrap().count() == 2, whole);
        }
        let temporary = CopyDirectory::new(&disk, None).unwrap();
        let directory = temporary.directory().to_owned();
        std::fs::write(directory.join("x"), b"x").unwrap();
        drop(temporary);
        assert!(!directory.exists());
    }
}
