//! Adds the entries that only the continuous backup has.

use std::collections::BTreeSet;
use std::time::Duration;

use environment::timeout;
use machine::standby::Era;
use machine::{Index, NodeId, PromotionReport, Term};
use store::log::Record;

use super::Promoter;
use super::log_view::LogView;
use super::plan::names;
use crate::backup::catch_up::{LogPosition, later_pages};
use crate::backup::{Bucket, Error, History, PageReader};
use crate::raft;

/// The time after which the destination counts as unreachable. It may have been lost with the voters.
const LISTING_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Extension {
    /// The number of entries that were added.
    pub entries: u64,
    /// The last of them.
    last: Index,
    /// The standbys that those entries remove from the cluster.
    removed: BTreeSet<NodeId>,
    pub warnings: Vec<String>,
}

impl Promoter {
    /// Adds to a dry run's report what the backup's entries would change.
    pub(super) async fn preview_backup(&self, view: &LogView, report: &mut PromotionReport) {
        let extension = self.read_backup(None, view).await;
        if extension.entries > 0 {
            (report.backup_entries, report.held) = (extension.entries, extension.last);
            let warning = "the time and the offsets are those before the backup's entries are added";
            report.warnings.push(warning.to_owned());
        }
        let removed = names(&view.catalog, &extension.removed);
        report.voters.retain(|name| !removed.contains(name));
        report.warnings.extend(extension.warnings);
    }

    /// Reads the backup's newer entries, and appends them to the log if `era` is set.
    pub(super) async fn read_backup(&self, era: Option<Era>, view: &LogView) -> Extension {
        let mut extension = Extension::default();
        if let Some(bucket) = self.bucket_for(view, &mut extension.warnings)
            && let Err(error) = self.extend(bucket, era, view, &mut extension).await
        {
            extension.warnings.push(format!(
                "the continuous backup may have newer entries, which are not included: {error}"
            ));
        }
        for name in names(&view.catalog, &extension.removed) {
            extension.warnings.push(format!(
                "the backup's entries remove {name} from the cluster, so it does not become a voter: join it again with \
                 an empty data directory"
            ));
        }
        extension
    }

    /// Returns no bucket if the log already ends with a promotion.
    fn bucket_for(&self, view: &LogView, warnings: &mut Vec<String>) -> Option<&Bucket> {
        if view.unapplied.is_some() {
            return None;
        }
        if self.bucket.is_none() && !view.catalog.cluster.backup_configurations.is_empty() {
            let name = view.catalog.node_name(self.group.node());
            warnings.push(format!(
                "the continuous backup is not read, because {name} has no --backup-url"
            ));
        }
        self.bucket.as_ref()
    }

    /// Returns the last entry that both have, the backup's last index, and its pages, unless it has nothing newer.
    async fn list(&self, bucket: &Bucket, view: &LogView) -> Result<Option<((Index, Term), Index, PageReader)>, Error> {
        let position = LogPosition {
            history: History::of(&view.catalog),
            log: &self.log,
            committed: view.tail.committed.0,
            last: view.tail.last.0,
        };
        let listed = timeout(&self.environment, LISTING_TIME_MAX, later_pages(bucket, position)).await;
        listed.map_err(|_| Error::Target("the destination does not respond".to_owned()))?
    }

    async fn extend(
        &self,
        bucket: &Bucket,
        era: Option<Era>,
        view: &LogView,
        extension: &mut Extension,
    ) -> Result<(), Error> {
        let Some((mut previous, end, mut pages)) = self.list(bucket, view).await? else {
            return Ok(());
        };
        while let Some(mut page) = pages.next().await? {
            let (removed, is_cut) = cut_at_removal(&mut page.records, self.group.node(), view);
            let last = page
                .records
                .last()
                .map_or(previous, |record| (record.index, record.term));
            let is_new = |record: &&Record| self.log.term_at(record.index) != Some(record.term);
            let added = page.records.iter().filter(is_new).count() as u64;
            if let Some(era) = era {
                let appended = self.fence.force_append(era, previous, page.records, true).await;
                appended.map_err(|error| Error::Incomplete(error.to_string()))?;
                // The promotion plans from the applied catalog, which must therefore follow the added entries.
                let applied = self.applied_state.applied.reach(last.0);
                timeout(&self.environment, LISTING_TIME_MAX, applied).await.ok();
            }
            previous = last;
            extension.entries += added;
            extension.last = last.0;
            extension.removed.extend(removed);
            if is_cut {
                let index = last.0.next();
                return Err(Error::Incomplete(format!(
                    "entry {index} removes this standby from the cluster. To keep the later entries, restore the backup \
                     instead"
                )));
            }
        }
        if previous.0 < end {
            let after = previous.0;
            return Err(Error::Incomplete(format!(
                "the backup's log does not continue after entry {after}"
            )));
        }
        Ok(())
    }
}

/// Ends `records` before one that removes `candidate`. Returns the standbys that they then remove, and whether it cut them.
fn cut_at_removal(records: &mut Vec<Record>, candidate: NodeId, view: &LogView) -> (BTreeSet<NodeId>, bool) {
    let mut removed = BTreeSet::new();
    for position in 0..records.len() {
        let Some(members) = raft::members_of(records[position].clone()) else {
            continue;
        };
        let is_removed = |node: &NodeId| !members.nodes.contains_key(node);
        if is_removed(&candidate) {
            records.truncate(position);
            return (removed, true);
        }
        let standbys = view.standbys().iter().copied();
        let joined = standbys.filter(|node| view.tail.members.nodes.contains_key(node));
        removed = joined.filter(is_removed).collect();
    }
    (removed, false)
}
