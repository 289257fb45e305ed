//! Records how the source's application differs from the one that a migration copies. If the source is lost, this
//! cluster can then name what it lacks.

use std::collections::BTreeSet;

use client::Admin;
use client::wire::{ApplicationInfo, Code};
use machine::migration::model::lineage::LineageStep;
use machine::migration::model::observations::SourceChanges;
use machine::{Body, Feature};

use super::{Copier, Job, Reader};
use crate::limits::MIGRATION_VERDICT_INTERVAL;

impl Copier {
    /// Compares the applications if that is due. A failure is ignored, because the next page reports it.
    pub(super) async fn survey(&self, job: Job<'_>, source: &Admin, reader: &mut Reader, has_journal: bool) {
        let (plan, now) = (&job.migration.plan, self.watch.now());
        let is_complete_copy = plan.follow && (plan.whole || plan.since.is_some());
        if !is_complete_copy
            || !job.catalog.has(Feature::SourceObservations)
            || job.fence.is_some()
            || now < reader.survey_due
        {
            return;
        }
        reader.survey_due = now + MIGRATION_VERDICT_INTERVAL / 4;
        let application = match source.app(&plan.application).await {
            Err(error) if error.code() != Code::UnknownApplication => return,
            application => application.ok().filter(|_| has_journal),
        };
        let changes = application
            .and_then(|it| differences(job, &it))
            .unwrap_or(SourceChanges {
                is_removed: true,
                ..SourceChanges::default()
            });
        let known = job.catalog.observations.get(&job.id).map(|it| it.source.clone());
        if changes != known.unwrap_or_default() {
            let change = job.id;
            self.propose_batch(Body::StepLineage(LineageStep::RecordSource { change, changes }))
                .await;
        }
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
