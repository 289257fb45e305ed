//! Applies the entries that revert and finalize a takeover. They record what is left to do in the other cluster, so that
//! any leader can continue.

use crate::migration::model::lineage::{LineageStep, Relative, Revert, RevertProgress, RevertStage};
use crate::{
    Catalog, ChangeId, ClusterId, Decision, Feature, Index, PlanMigration, Serving, Stage, Step, Subject, Successors,
    Takeover, TimeMs, limits, refused,
};

impl Catalog {
    /// Relates the source of a migration that is being stopped, until it confirms the stop. If it is lost instead, this
    /// cluster serves its clients, and it must not return.
    pub(in crate::migration) fn watch_stopped_source(&mut self, id: ChangeId, plan: &PlanMigration) {
        let is_from_source = |it: &Subject| matches!(it, Subject::Takeover(it) if it.plan.cluster == plan.cluster);
        let has_takeover = self.changes.values().any(|change| is_from_source(&change.subject));
        let is_copy = |id: &ChangeId, it: &PlanMigration| {
            it.follow && (it.whole || has_takeover) && self.replications.contains_key(id)
        };
        let is_last =
            (self.migrations_from(plan.cluster)).all(|(other, _, it)| other == id || !is_copy(&other, &it.plan));
        let is_copy = is_copy(&id, plan);
        let is_new = !self.related_clusters().contains_key(&plan.cluster);
        if self.has(Feature::JournaledTimers) && self.serves() && is_copy && is_last && is_new {
            self.update_relative(plan.cluster, Index(id.0), |it| it.addresses.clone_from(&plan.from));
        }
    }

    /// Returns whether a cluster is related only because it has not confirmed the stop of a migration.
    #[must_use]
    pub fn awaits_stop_confirmation(&self, cluster: ClusterId) -> bool {
        let cause = (self.lineage.relatives.get(&cluster)).and_then(|it| self.changes.get(&ChangeId(it.since.0)));
        cause.is_some_and(|change| matches!(change.subject, Subject::Migration(_)))
    }

    /// Ends the relation that [`Self::watch_stopped_source`] has recorded, if there is one.
    pub(in crate::migration) fn confirm_stop(&mut self, cluster: ClusterId) {
        if self.awaits_stop_confirmation(cluster)
            && let Some(mut relative) = self.lineage.relatives.remove(&cluster)
            && relative.index_offset > 0
        {
            relative.addresses.clear();
            self.lineage.relatives.insert(cluster, relative);
        }
    }

    /// Returns the takeover with this id, and its stage.
    #[must_use]
    pub fn takeover_by_id(&self, id: ChangeId) -> Option<(Stage, &Takeover)> {
        let change = self.changes.get(&id)?;
        match &change.subject {
            Subject::Takeover(takeover) => Some((change.stage, takeover)),
            _ => None,
        }
    }

    /// Returns the takeovers that can still be reverted.
    pub fn revertible_takeovers(&self) -> impl Iterator<Item = (ChangeId, &Takeover)> {
        self.changes.iter().filter_map(|(id, change)| match &change.subject {
            Subject::Takeover(takeover) if change.stage == Stage::Switched => Some((*id, takeover)),
            _ => None,
        })
    }

    /// Returns the addresses of the clusters that must not accept writes while this cluster does.
    #[must_use]
    pub fn related_clusters(&self) -> Successors {
        let mut related = Successors::new();
        // A takeover below level 3 is recorded only in its change.
        for change in self.changes.values().filter(|change| change.switch_index.is_some()) {
            if let Subject::Takeover(Takeover { plan, .. }) = &change.subject
                && self.cluster.service.predecessors.contains(&plan.cluster)
            {
                related.insert(plan.cluster, plan.from.clone());
            }
        }
        let relatives = self.lineage.relatives.iter();
        related.extend(relatives.map(|(cluster, relative)| (*cluster, relative.addresses.clone())));
        related.retain(|_, addresses| !addresses.is_empty());
        related
    }

    /// Updates the record of a related cluster, which is created if necessary. Does nothing below level 3.
    pub(crate) fn update_relative(&mut self, cluster: ClusterId, index: Index, update: impl FnOnce(&mut Relative)) {
        if !self.has(Feature::VerifiedMigrations) {
            return;
        }
        let relatives = &mut self.lineage.relatives;
        let relative = relatives.entry(cluster).or_default();
        relative.since = index;
        update(relative);
        let oldest = relatives.iter().min_by_key(|(_, relative)| relative.since);
        if let Some((&oldest, _)) = oldest.filter(|_| relatives.len() > limits::SUCCESSORS_MAX) {
            relatives.remove(&oldest);
        }
    }
}

/// Applies or refuses a step.
pub(crate) fn apply(catalog: &mut Catalog, at: (Index, TimeMs), step: LineageStep) -> Decision {
    let index = at.0;
    let result = match step {
        LineageStep::RequestRevert {
            change,
            hold_ms,
            excluded,
        } => {
            let revert = Revert {
                index,
                change,
                hold_ms,
                excluded,
                progress: RevertProgress::default(),
            };
            return request_revert(catalog, revert).map_or_else(|refusal| refusal, |index| Decision::Done { index });
        }
        LineageStep::AdvanceRevert { request, progress } => advance_revert(catalog, request, progress),
        LineageStep::Finalize { change, force } => finalize(catalog, at, change, force),
        LineageStep::RecordCleanup { cluster, error } => {
            let relative = catalog.lineage.relatives.get_mut(&cluster);
            if let Some(relative) = relative.filter(|relative| relative.cleanup.is_some()) {
                relative.cleanup = error.map(truncated);
            }
            Ok(())
        }
        LineageStep::Forget { cluster } => forget(catalog, index, cluster),
        LineageStep::RecordFirstMembers { cluster, .. } if catalog.other_members.contains_key(&cluster) => Ok(()),
        LineageStep::RecordMembers { cluster, addresses } | LineageStep::RecordFirstMembers { cluster, addresses } => {
            catalog.record_members(cluster, &addresses);
            Ok(())
        }
        LineageStep::SetSource { cluster, addresses } => catalog.set_source(cluster, &addresses),
        LineageStep::RecordSource { change, changes } => catalog.record_source_changes(change, changes),
        LineageStep::ConfirmStop { cluster } => {
            catalog.confirm_stop(cluster);
            Ok(())
        }
    };
    result.map_or_else(|refusal| refusal, |()| Decision::Done { index })
}

fn truncated(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(limits::REASON_BYTES_MAX));
    text
}

fn find(catalog: &Catalog, id: ChangeId) -> Result<(Stage, &Takeover), Decision> {
    let unknown = || refused("unknown_change", format!("change {id} is not a takeover"));
    catalog.takeover_by_id(id).ok_or_else(unknown)
}

fn wrong_stage(verb: &str, id: ChangeId, stage: Stage) -> Decision {
    let reason = format!("cannot {verb} takeover {id}, which is {}", stage.name());
    refused("step_refused", reason)
}

/// Returns the index that identifies the request.
fn request_revert(catalog: &mut Catalog, revert: Revert) -> Result<Index, Decision> {
    let (id, index) = (revert.change, revert.index);
    let (stage, _) = find(catalog, id)?;
    if let Some(pending) = catalog.lineage.pending_revert() {
        if (pending.change, pending.hold_ms, &pending.excluded) == (id, revert.hold_ms, &revert.excluded) {
            return Ok(pending.index);
        }
        let reason = format!("takeover {} is already being reverted: wait for that", pending.change);
        return Err(refused("step_refused", reason));
    }
    if stage != Stage::Switched {
        return Err(wrong_stage("revert", id, stage));
    }
    if !catalog.serves() {
        let reason = "this cluster is not serving clients: send the request to the cluster that is";
        return Err(refused("step_refused", reason));
    }
    catalog.lineage.revert = Some(revert);
    Ok(index)
}

fn advance_revert(catalog: &mut Catalog, request: Index, progress: RevertProgress) -> Result<(), Decision> {
    let stale = || refused("takeover_passed", "the revert has changed since the step was proposed");
    let pending = catalog.lineage.pending_revert();
    let change = pending.filter(|it| it.index == request).ok_or_else(stale)?.change;
    let may_have_succeeded = match catalog.cluster.service.serving {
        Serving::Fenced { .. } => true,
        Serving::HandedOver { .. } => matches!(catalog.takeover_by_id(change), Some((Stage::Reverted, _))),
        Serving::Here | Serving::TakingOver { .. } | Serving::Unresolved { .. } => false,
    };
    if may_have_succeeded && matches!(progress.stage, RevertStage::Failed | RevertStage::Unsupported) {
        return Err(stale());
    }
    if let Some(revert) = &mut catalog.lineage.revert {
        let message = truncated(progress.message);
        revert.progress = RevertProgress { message, ..progress };
    }
    Ok(())
}

fn finalize(catalog: &mut Catalog, at: (Index, TimeMs), id: ChangeId, force: bool) -> Result<(), Decision> {
    let (stage, takeover) = find(catalog, id)?;
    let cluster = takeover.plan.cluster;
    match stage {
        Stage::Switched => {
            let event = super::perform_step(catalog, id, Step::Finalize)?;
            catalog.record_event(id, at, event);
        }
        Stage::Finalized => {}
        other => return Err(wrong_stage("finalize", id, other)),
    }
    if let Some(relative) = catalog.lineage.relatives.get_mut(&cluster) {
        // Clear the last error, so that the caller sees the result of the next attempt.
        relative.cleanup = (relative.cleanup.is_some() && !force).then(String::new);
    }
    Ok(())
}

/// Records that the source of the takeover `id`, which is being finalized, must stop its reverse migrations.
pub(super) fn schedule_cleanup(catalog: &mut Catalog, id: ChangeId) -> Result<(), Decision> {
    if !catalog.has(Feature::VerifiedMigrations) {
        return Ok(());
    }
    if catalog.lineage.pending_revert().is_some_and(|it| it.change == id) {
        let reason = format!("takeover {id} is being reverted: wait for the result");
        return Err(refused("step_refused", reason));
    }
    let plan = find(catalog, id)?.1.plan.clone();
    catalog.cluster.service.successors.remove(&plan.cluster);
    catalog.update_relative(plan.cluster, Index(id.0), |relative| {
        relative.addresses = plan.from;
        relative.cleanup = Some(String::new());
    });
    Ok(())
}

fn forget(catalog: &mut Catalog, index: Index, cluster: ClusterId) -> Result<(), Decision> {
    let (name, service) = (cluster.name(), &catalog.cluster.service);
    let is_fenced = matches!(&service.serving, Serving::Fenced { fence } if fence.to == cluster);
    if is_fenced || service.others().contains_key(&cluster) {
        let reason = format!("cluster {name} may be serving: if it is destroyed, run `seachange migrate reopen`");
        return Err(refused("step_refused", reason));
    }
    let is_from_it = |(_, takeover): &(ChangeId, &Takeover)| takeover.plan.cluster == cluster;
    let revertible = catalog.revertible_takeovers().find(is_from_it);
    if let Some((id, _)) = revertible.or(catalog.takeover().filter(is_from_it)) {
        let reason = format!("takeover {id} from cluster {name} has not ended: finalize or abort it first");
        return Err(refused("step_refused", reason));
    }
    let is_related = catalog.related_clusters().contains_key(&cluster);
    let is_reader = catalog.journals.values().any(|it| it.readers.contains_key(&cluster));
    let is_successor = catalog.cluster.service.successors.remove(&cluster).is_some();
    if is_related {
        catalog.update_relative(cluster, index, |relative| {
            relative.addresses.clear();
            relative.cleanup = None;
        });
    } else if !is_reader && !is_successor {
        let reason = format!("this cluster has no record of cluster {name}: check the id");
        return Err(refused("step_refused", reason));
    }
    Ok(())
}
