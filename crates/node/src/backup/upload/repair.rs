//! Uploads missing and damaged objects again from this node's copies. An undecryptable object may be intact, and is left alone.

use std::collections::BTreeMap;

use machine::Index;
use tracing::warn;

use super::Uploader;
use super::check::Check;
use super::survey::Survey;
use crate::backup::error::conclusive;
use crate::backup::names::SegmentName;
use crate::backup::{Error, History, Page, PageName, SnapshotName};

impl Uploader {
    /// Repairs what it can up to the entry `last`, and updates `survey` and `bad` accordingly.
    pub(super) async fn repair(
        &self,
        survey: &mut Survey,
        bad: &mut BTreeMap<String, bool>,
        last: Index,
    ) -> Result<(), Error> {
        let history = survey.inventory.history;
        for (segment, users) in &survey.segments {
            let key = segment.key(history);
            if (survey.missing.contains(&key) || bad.get(&key) == Some(&true))
                && let Some(user) = users.last()
                && self
                    .repair_segment(history, segment, survey.inventory.snapshots[*user])
                    .await?
            {
                survey.missing.remove(&key);
                self.count_repair(&key, bad);
            }
        }
        let Some(mut reached) = survey.inventory.snapshots.first().map(|oldest| oldest.index) else {
            return Ok(());
        };
        let (pages, mut ranges) = (&mut survey.inventory.pages, Vec::new());
        for page in pages.iter() {
            ranges.extend((page.previous() > reached).then(|| (reached, page.previous())));
            if !bad.is_empty() && bad.get(&page.key(history)) == Some(&true) {
                ranges.push((page.previous(), page.last));
            }
            reached = reached.max(page.last);
        }
        ranges.push((reached, last));
        for (mut after, end) in ranges {
            while after < end
                && let Some(page) = self.repair_page(history, after, end).await?
            {
                self.count_repair(&page.key(history), bad);
                after = page.last;
                pages.push(page);
            }
        }
        pages.sort();
        pages.dedup();
        Ok(())
    }

    fn count_repair(&self, key: &str, bad: &mut BTreeMap<String, bool>) {
        warn!(key, "repaired a missing or damaged object of the backup");
        self.progress.lock().repairs += 1;
        bad.remove(key);
    }

    async fn repair_segment(&self, history: History, name: &SegmentName, user: SnapshotName) -> Result<bool, Error> {
        let files = self.maintenance.snapshot_store().newest_files();
        let local = if name.is_state_file() {
            files.as_ref().and_then(|files| {
                let file = files
                    .list
                    .files
                    .iter()
                    .find(|file| file.contents() == (name.base.0, name.digest))?;
                Some((files.path_of(file), file.bytes))
            })
        } else if self
            .streams
            .local_segments(&name.stream)
            .iter()
            .any(|it| it.base == name.base)
        {
            // The segment may have grown, and only the snapshot has its earlier size.
            let header = conclusive(self.bucket.header(history, user).await)?.unwrap_or_default();
            let extent = header
                .streams
                .get(&name.stream)
                .and_then(|it| it.segments.iter().find(|it| it.base == name.base));
            extent.map(|extent| (self.segment_path(name), extent.bytes))
        } else {
            None
        };
        let Some((path, bytes)) = local else { return Ok(false) };
        if !self.holds(path.clone(), name, bytes).await? {
            return Ok(false);
        }
        self.upload_file(
            &name.key(history),
            self.open(path).await?.0,
            bytes,
            Check::digest(name.digest),
        )
        .await?;
        Ok(true)
    }

    /// Uploads a page that starts after the entry `after`, if the log still has it.
    async fn repair_page(&self, history: History, after: Index, last: Index) -> Result<Option<PageName>, Error> {
        let Some(term) = self
            .log
            .term_at(after)
            .filter(|_| last <= self.watch.state.applied.get())
        else {
            return Ok(None);
        };
        let records = self.read_page(after.next(), last).await?;
        let encode = move || Ok(Page::of(records, term).map(|page| (page.name, page.encode(history.cluster))));
        let page = self.maintenance.work("backup page", encode).await?;
        let Some((name, bytes)) = page.filter(|(name, _)| name.previous() == after) else {
            return Ok(None);
        };
        self.bucket.put(&name.key(history), bytes).await?;
        Ok(Some(name))
    }
}
