//! Gives the survivor of a lost quorum the entries that only the backup has.
//!
//! A page has only committed entries, so appending them is what a leader would have done. An interruption therefore leaves a
//! valid log.

use std::path::Path;
use std::sync::Arc;

use environment::{BoxFuture, Environment};
use machine::{ClusterId, Index, NodeId, Term};
use store::log::{Log, Record, Vote};
use store::state::{Backend, Error as BackendError};

use super::{Bucket, Error, History, Inventory, PageReader};
use crate::members::recovery::{
    DataDirectory, OpenBackend, PlannedLog, RecoveryError, Survivor, ends_with_recovery, extension, summarize,
};
use crate::raft;
use crate::storage::repair::wait_for;

/// The result of comparing a survivor with the backup.
pub struct CaughtUp {
    /// The survivor, with the entries that were added.
    pub survivor: Survivor,
    /// The last entry of the backup, if the destination could be listed and has the survivor's epoch.
    pub backup_end: Option<Index>,
    /// The reason why the survivor may still lack entries of the backup.
    pub shortfall: Option<Error>,
}

/// Returns the last entry of each epoch of a cluster from the number `epoch` on.
///
/// # Errors
/// The destination cannot be listed.
pub async fn ends(bucket: &Bucket, cluster: ClusterId, epoch: u64) -> Result<Vec<(History, (Index, Term))>, Error> {
    let mut ends = Vec::new();
    for history in bucket.histories(cluster).await? {
        if history.epoch.number >= epoch
            && let end @ (Index(1..), _) = bucket.newest(history).await?.end()
        {
            ends.push((history, end));
        }
    }
    Ok(ends)
}

/// Appends the backup's later entries to the log of the stopped `node` in `data`, in place of conflicting uncommitted ones.
/// Without a bucket, only reports what an earlier call has appended. Returns `None` without any change if the directory has
/// neither the planned log nor an extension of it that awaits its recovery.
///
/// # Errors
/// The node is running, or its files cannot be read or written.
pub async fn catch_up(
    environment: &Environment,
    bucket: Option<&Bucket>,
    backend: impl Fn(&Path) -> Result<Arc<dyn Backend>, BackendError> + Sync,
    data: &Path,
    node: NodeId,
    planned: PlannedLog,
) -> Result<Option<CaughtUp>, RecoveryError> {
    catch_up_boxed(environment, bucket, &backend, data, node, planned).await
}

fn catch_up_boxed<'a>(
    environment: &'a Environment,
    bucket: Option<&'a Bucket>,
    backend: OpenBackend<'a>,
    data: &'a Path,
    node: NodeId,
    planned: PlannedLog,
) -> BoxFuture<'a, Result<Option<CaughtUp>, RecoveryError>> {
    Box::pin(async move {
        let directory = DataDirectory::open(environment, backend, data, planned.is_damaged).await?;
        let caught_up = async {
            let (before, mut backup_end) = (summarize(&directory)?, None);
            if (before.cluster, before.node) != (planned.cluster, node) {
                return Ok(None);
            }
            if before.last == planned.last {
                extension::record(environment, data, &directory, planned)?;
            } else if ends_with_recovery(&directory.log)
                || !extension::is_recorded(environment, data, &directory, planned)?
            {
                return Ok(None);
            }
            let shortfall = match bucket {
                Some(bucket) => extend(bucket, &directory, &before, &mut backup_end).await.err(),
                None => None,
            };
            if let Some(Error::Storage(error)) = shortfall {
                return Err(RecoveryError::Interrupted(error));
            }
            Ok(Some(CaughtUp {
                survivor: summarize(&directory)?,
                backup_end,
                shortfall,
            }))
        }
        .await;
        directory.log.shutdown().await;
        caught_up
    })
}

async fn extend(
    bucket: &Bucket,
    directory: &DataDirectory,
    survivor: &Survivor,
    backup_end: &mut Option<Index>,
) -> Result<(), Error> {
    let (log, checkpoint) = (&directory.log, History::of(directory.catalog()).epoch);
    // The checkpoint may precede the epoch's first entry, which then leaves only the number.
    let is_own = |it: &History| {
        it.epoch.number == survivor.epoch && (checkpoint.number < survivor.epoch || it.epoch == checkpoint)
    };
    let own: Vec<_> = ends(bucket, survivor.cluster, survivor.epoch)
        .await?
        .into_iter()
        .filter(|(history, _)| is_own(history))
        .collect();
    let [(history, (end, end_term))] = own[..] else {
        return Err(Error::Target(format!(
            "the destination has no single backup of epoch {} of this cluster",
            survivor.epoch
        )));
    };
    *backup_end = Some(end);
    if end <= survivor.committed {
        return Ok(());
    }
    if log.term_at(end) == Some(end_term) {
        return Ok(log.save_committed(Some((end, end_term)))?);
    }
    let position = LogPosition {
        history,
        log,
        committed: survivor.committed,
        last: survivor.last.0,
    };
    // A salvaged log may understate the term of its checkpoint.
    let ((mut reached, _), mut reader) = position
        .pages(bucket, survivor.is_damaged.then_some(survivor.applied))
        .await?;
    while let Some(mut page) = reader.next().await? {
        page.records
            .retain(|record| log.term_at(record.index) != Some(record.term));
        let removes_survivor =
            |record: &Record| raft::members_of(record.clone()).is_some_and(|it| !it.nodes.contains_key(&survivor.node));
        let rest = page.records.split_off(
            page.records
                .iter()
                .position(removes_survivor)
                .unwrap_or(page.records.len()),
        );
        append(log, survivor.node, page.records).await?;
        if let Some(removal) = rest.first() {
            return Err(Error::Incomplete(format!(
                "entry {} removes the survivor from the cluster",
                removal.index
            )));
        }
        reached = page.name.last;
    }
    if reached < end { Err(lacks(reached)) } else { Ok(()) }
}

fn lacks(after: Index) -> Error {
    Error::Incomplete(format!("the backup's log does not continue after entry {after}"))
}

/// The extent of a log that the backup may continue.
#[derive(Clone, Copy)]
pub(crate) struct LogPosition<'l> {
    pub history: History,
    pub log: &'l Log,
    pub committed: Index,
    pub last: Index,
}

impl LogPosition<'_> {
    /// Returns a late entry that both logs have, and that does not precede the last committed one, with the pages after it.
    /// The entry at `trusted` matches whatever its term.
    async fn pages(self, bucket: &Bucket, trusted: Option<Index>) -> Result<((Index, Term), PageReader), Error> {
        let pages = bucket.pages(self.history, self.committed).await?;
        let inventory = Inventory::new(self.history, Vec::new(), pages);
        let candidates = inventory.pages.iter().flat_map(|page| {
            let indexes = [self.committed, self.last, page.previous(), page.last].into_iter();
            indexes.filter_map(|index| Some((index, page.term_at(index)?)))
        });
        let matches =
            |(index, term): &(Index, Term)| self.log.term_at(*index) == Some(*term) || Some(*index) == trusted;
        let common = candidates.filter(|(index, _)| *index >= self.committed).filter(matches);
        let start = common.max().ok_or_else(|| lacks(self.committed))?;
        Ok((
            start,
            PageReader::new(bucket, self.history, start, inventory.chain(start.0)),
        ))
    }
}

/// Returns the last entry that a log shares with the backup, the backup's last index, and the pages in between. Returns `None`
/// if the log has all of the backup's entries.
pub(crate) async fn later_pages(
    bucket: &Bucket,
    position: LogPosition<'_>,
) -> Result<Option<((Index, Term), Index, PageReader)>, Error> {
    let (end, end_term) = bucket.newest(position.history).await?.end();
    if end <= position.committed || position.log.term_at(end) == Some(end_term) {
        return Ok(None);
    }
    let (start, pages) = position.pages(bucket, None).await?;
    Ok(Some((start, end, pages)))
}

async fn append(log: &Log, node: NodeId, records: Vec<Record>) -> Result<(), Error> {
    let Some((first, last)) = records.first().zip(records.last()) else {
        return Ok(());
    };
    let (previous, (last, term)) = (Index(first.index.0 - 1), (last.index, last.term));
    if log.last().is_some_and(|(last, _)| last > previous) {
        wait_for(|done| log.truncate_after(Some(previous), done)).await?;
    }
    // A node's vote is never older than its entries.
    if log.read_vote().is_none_or(|vote| vote.term < term) {
        log.save_vote(Vote {
            term,
            node: Some(node),
            committed: false,
        })?;
    }
    wait_for(|done| log.append(records, done)).await?;
    Ok(log.save_committed(Some((last, term)))?)
}
