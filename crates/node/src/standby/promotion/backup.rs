//! Adds the entries that only the continuous backup has.

use std::collections::BTreeSet;
use std::time::Duration;

use environment::timeout;
use machine::standby::Era;
use machine::{Index, NodeId, PromotionReport, Term};
use store::log::Record;

use super::Promoter;
use super::lockout::Lockouts;
use super::log_view::LogView;
use super::plan::{Plan, names, reinstates};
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
    /// The standbys that the unapplied entries remove from the cluster.
    removed: BTreeSet<NodeId>,
    pub warnings: Vec<String>,
}

impl Promoter {
    /// Adds to a dry run's report what the backup's entries would change.
    pub(super) async fn preview_backup(&self, view: &LogView, plan: &Plan, report: &mut PromotionReport) {
        let extension = self.read_backup(None, view, plan).await;
        if extension.entries > 0 {
            (report.backup_entries, report.held) = (extension.entries, extension.last);
            let warning = "the time and the offsets are those before the backup's entries are added";
            report.warnings.push(warning.to_owned());
        }
        report.warnings.extend(extension.warnings);
    }

    /// Reads the backup's newer entries, and appends them to the log if `era` is set.
    pub(super) async fn read_backup(&self, era: Option<Era>, view: &LogView, plan: &Plan) -> Extension {
        let mut extension = Extension {
            removed: view.removed_from(&view.tail.members),
            ..Extension::default()
        };
        if let Some(bucket) = self.bucket_for(view, &mut extension.warnings)
            && let Err(error) = self.extend(bucket, era, view, plan, &mut extension).await
        {
            extension.warnings.push(format!(
                "the continuous backup may have newer entries, which are not included: {error}"
            ));
        }
        if !extension.removed.is_empty() {
            let outcome = if reinstates(&extension.removed, &plan.voters) {
                "the promotion undoes that"
            } else {
                "join it again with an empty data directory"
            };
            let names = names(&view.catalog, &extension.removed).join(", ");
            let warning = format!("the old voters have removed {names} from the cluster: {outcome}");
            extension.warnings.push(warning);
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
        plan: &Plan,
        extension: &mut Extension,
    ) -> Result<(), Error> {
        let Some((mut previous, end, mut pages)) = self.list(bucket, view).await? else {
            return Ok(());
        };
        let mut lockouts = Lockouts::of(&view.catalog, &plan.voters);
        while let Some(mut page) = pages.next().await? {
            let lockout = page.records.iter().position(|record| lockouts.is_caused_by(record));
            page.records.truncate(lockout.unwrap_or(usize::MAX));
            let is_new = |record: &&Record| self.log.term_at(record.index) != Some(record.term);
            let held_back = page.records.split_off(extension.committable(&page.records, view));
            for (records, are_committed) in [(page.records, true), (held_back, false)] {
                let Some(last) = records.last().map(|record| (record.index, record.term)) else {
                    continue;
                };
                let added = records.iter().filter(is_new).count() as u64;
                if let Some(era) = era {
                    self.append(era, previous, records, are_committed).await?;
                }
                previous = last;
                extension.entries += added;
                extension.last = last.0;
            }
            if lockout.is_some() {
                let index = previous.0.next();
                return Err(Error::Incomplete(format!(
                    "entry {index} revokes a standby's certificate, or changes the TLS settings without its consent. To keep \
                     the later entries, restore the backup instead"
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

    async fn append(
        &self,
        era: Era,
        previous: (Index, Term),
        records: Vec<Record>,
        are_committed: bool,
    ) -> Result<(), Error> {
        let committed = records.last().map(|record| record.index).filter(|_| are_committed);
        let appended = self.fence.force_append(era, previous, records, are_committed).await;
        appended.map_err(|error| Error::Incomplete(error.to_string()))?;
        if let Some(committed) = committed {
            // The promotion plans from the applied catalog, which must therefore follow the added entries.
            let applied = self.applied_state.applied.reach(committed);
            timeout(&self.environment, LISTING_TIME_MAX, applied).await.ok();
        }
        Ok(())
    }
}

impl Extension {
    /// Returns the number of `records` that may be applied before the promotion is committed.
    ///
    /// The removal of a standby must wait for the promotion, which may undo it. An interrupted attempt then leaves a catalog in
    /// which that node is still a standby.
    fn committable(&mut self, records: &[Record], view: &LogView) -> usize {
        let mut count = 0;
        for record in records {
            if let Some(members) = raft::members_of(record.clone()) {
                self.removed.extend(view.removed_from(&members));
            }
            count += usize::from(self.removed.is_empty());
        }
        count
    }
}
