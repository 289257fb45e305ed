//! Records how the source's application differs from the one that a migration copies. If the source is lost, this
//! cluster can then name what it lacks.

use std::collections::BTreeSet;

use client::Admin;
use client::wire::{ApplicationInfo, Code};
use machine::migration::model::journal::{PageStatus, SourcePage};
use machine::migration::model::lineage::LineageStep;
use machine::migration::model::observations::SourceChanges;
use machine::{Body, Feature};

use super::{Copier, Job, Reader};
use crate::limits::MIGRATION_VERDICT_INTERVAL;
use crate::migration::Error;

impl Copier {
    /// Compares the applications if that is due, or if the page shows another version. `page` is `None` if the source
    /// has rejected the request for it. Fails if the page must not be applied.
    pub(super) async fn survey(
        &self,
        job: Job<'_>,
        source: &Admin,
        reader: &mut Reader,
        page: Option<&SourcePage>,
    ) -> Result<(), Error> {
        let (plan, now) = (&job.migration.plan, self.watch.now());
        let is_complete_copy = plan.follow && (plan.whole || plan.since.is_some());
        let known_version = job.replication.and_then(|it| it.versions).map(|(source, _)| source);
        let has_changed = page.is_none_or(|page| known_version != Some(page.version));
        if !is_complete_copy
            || !job.catalog.has(Feature::SourceObservations)
            || job.fence.is_some()
            || now < reader.survey_due && !has_changed
        {
            return Ok(());
        }
        reader.survey_due = now + MIGRATION_VERDICT_INTERVAL / 4;
        // A forward migration starts a new journal, and scans again.
        let has_journal = plan.since.is_none() || page.is_none_or(|page| page.status != PageStatus::UnknownReader);
        let application = match source.app(&plan.application).await {
            Ok(application) => has_journal.then_some(application),
            Err(error) if error.code() == Code::UnknownApplication => None,
            // This cluster may lack the permission, which copying does not require.
            Err(client::Error::Problem(_)) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        let changes = application
            .and_then(|it| differences(job, &it))
            .unwrap_or(SourceChanges {
                is_removed: true,
                ..SourceChanges::default()
            });
        let is_upgraded = has_changed && plan.since.is_none() && !job.catalog.is_builtin_documents(&plan.application);
        let replaced = (changes.dropped_tables.first()).filter(|_| is_upgraded && !changes.new_tables.is_empty());
        let blocked = replaced.map(|table| {
            Error::Blocked(format!(
                "the source's version of {} has replaced table {table}, whose copies would be deleted: revert that \
                 change, or stop this migration and start a new one",
                plan.application
            ))
        });
        let known = job.catalog.observations.get(&job.id).map(|it| it.source.clone());
        if changes != known.unwrap_or_default() {
            let change = job.id;
            self.propose_batch(Body::StepLineage(LineageStep::RecordSource { change, changes }))
                .await;
        }
        blocked.map_or(Ok(()), Err)
    }
}

/// Returns `None` if the source has no active version.
fn differences(job: Job<'_>, source: &ApplicationInfo) -> Option<SourceChanges> {
    let mut versions = source.versions.iter();
    let active = versions.find(|it| Some(it.manifest.version) == source.in_force)?;
    let theirs = BTreeSet::from_iter(active.manifest.tables.iter().map(|table| &table.name));
    let plans = job
        .catalog
        .migrations_from(job.migration.plan.cluster)
        .map(|(.., it)| &it.plan);
    let plans = plans.filter(|plan| plan.application == source.name);
    let copied = BTreeSet::from_iter(plans.flat_map(|plan| &plan.tables).map(|table| &table.from));
    let own = job.migration.plan.tables.iter().map(|table| &table.from);
    Some(SourceChanges {
        new_tables: theirs.difference(&copied).map(|name| (*name).clone()).collect(),
        dropped_tables: own.filter(|name| !theirs.contains(name)).cloned().collect(),
        is_removed: false,
    })
}
