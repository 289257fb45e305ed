//! Adds the entries that only the continuous backup has.

use std::time::Duration;

use environment::timeout;
use machine::standby::Era;
use machine::{Index, PromotionReport, Term};

use super::Promoter;
use super::log_view::LogView;
use crate::backup::catch_up::{LogPosition, later_pages};
use crate::backup::{Bucket, Error, History, PageReader};
use crate::raft;

/// The time after which the destination counts as unreachable. It may have been lost with the voters.
const LISTING_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Extension {
    /// The number of entries that were added.
    pub entries: u64,
    /// The reason why the backup may have further entries.
    pub warning: Option<String>,
}

impl Promoter {
    /// Adds to a dry run's report how far the backup reaches.
    pub(super) async fn preview_backup(&self, view: &LogView, report: &mut PromotionReport) {
        let Some(bucket) = self.bucket_for(view, &mut report.warnings) else {
            return;
        };
        match self.list(bucket, view).await {
            Ok(Some((_, end, _))) if end > report.held => {
                report.backup_entries = end.0 - report.held.0;
                report.held = end;
                let warning = "the time and the offsets are those before the backup's entries are added";
                report.warnings.push(warning.to_owned());
            }
            Ok(_) => {}
            Err(error) => report.warnings.push(shortfall(&error)),
        }
    }

    pub(super) async fn add_backup(&self, era: Era, view: &LogView) -> Extension {
        let (mut warnings, mut entries) = (Vec::new(), 0);
        if let Some(bucket) = self.bucket_for(view, &mut warnings)
            && let Err(error) = self.extend(bucket, era, view, &mut entries).await
        {
            warnings.push(shortfall(&error));
        }
        let warning = warnings.pop();
        Extension { entries, warning }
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

    async fn extend(&self, bucket: &Bucket, era: Era, view: &LogView, entries: &mut u64) -> Result<(), Error> {
        let Some((mut previous, end, mut pages)) = self.list(bucket, view).await? else {
            return Ok(());
        };
        while let Some(mut page) = pages.next().await? {
            let me = self.group.node();
            let removes_me = |record: &store::log::Record| {
                raft::members_of(record.clone()).is_some_and(|members| !members.nodes.contains_key(&me))
            };
            let removal = page.records.iter().position(removes_me);
            page.records.truncate(removal.unwrap_or(usize::MAX));
            let last = page
                .records
                .last()
                .map_or(previous, |record| (record.index, record.term));
            let is_new = |record: &&store::log::Record| self.log.term_at(record.index) != Some(record.term);
            let added = page.records.iter().filter(is_new).count() as u64;
            let appended = self.fence.force_append(era, previous, page.records, true).await;
            appended.map_err(|error| Error::Incomplete(error.to_string()))?;
            (previous, *entries) = (last, *entries + added);
            if removal.is_some() {
                let index = last.0.next();
                return Err(Error::Incomplete(format!(
                    "entry {index} removes this standby from the cluster"
                )));
            }
            // The promotion plans from the applied catalog, which must therefore follow the added entries.
            let applied = self.applied_state.applied.reach(last.0);
            timeout(&self.environment, LISTING_TIME_MAX, applied).await.ok();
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

fn shortfall(error: &Error) -> String {
    format!("the continuous backup may have newer entries, which are not included: {error}")
}
