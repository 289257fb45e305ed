//! Carries out a revert: asks the previous cluster to take over again, and follows that takeover until it ends.

use std::sync::Arc;
use std::time::Duration;

use client::wire::{self, Code, TakeoverRecord};
use client::{Admin, Options};
use environment::Instant;
use machine::migration::model::assessment::Finding;
use machine::migration::model::lineage::{LineageStep, Revert, RevertProgress, RevertStage};
use machine::{Body, Catalog, ChangeId, Commands, Index, Stage};
use tracing::info;

use super::identified;
use crate::background::StateWatch;
use crate::limits::{TAKEOVER_PAUSE, TAKEOVER_WAIT_MAX};
use crate::migration::Error;
use crate::migration::remote::{RemoteClusters, require_current};

/// Time for which the other cluster may prepare its takeover, which includes copying new tables.
const PREPARATION_TIMEOUT: Duration = Duration::from_secs(30);
/// Time without a response after which a revert fails, provided that this cluster still serves.
const SILENCE_MAX: Duration = Duration::from_secs(10);

pub async fn run(mut watch: StateWatch, clusters: RemoteClusters, commands: Arc<dyn Commands>) {
    while watch.changed().await {
        // The request whose attempts are failing, and since when.
        let mut failing: Option<(Index, Instant)> = None;
        // The request that waits for the reverse migrations, and since when.
        let mut waiting: Option<(Index, Instant)> = None;
        loop {
            let catalog = watch.catalog();
            let Some(revert) = catalog.lineage.pending_revert() else {
                break;
            };
            let started = watch.now();
            let earlier = failing.take().filter(|(request, _)| *request == revert.index);
            let progress = match advance(&clusters, &catalog, revert).await {
                Ok(progress) => progress,
                Err(Error::Remote(error)) if is_premature(&error) => {
                    waiting.take_if(|(request, _)| *request != revert.index);
                    let (_, since) = *waiting.get_or_insert((revert.index, started));
                    let has_failed = watch.now() - since >= TAKEOVER_WAIT_MAX;
                    has_failed.then(|| ended(revert, RevertStage::Failed, error.to_problem().detail))
                }
                Err(error) => {
                    let (_, since) = *failing.insert(earlier.unwrap_or((revert.index, started)));
                    let message = format!("the previous cluster is unavailable: {error}");
                    // After the handover, apply would refuse the failure, and each attempt would add an entry to the log.
                    let has_handed_over = catalog.cluster.service.successor().is_some()
                        && matches!(catalog.takeover_by_id(revert.change), Some((Stage::Reverted, _)));
                    let has_failed = !has_handed_over && watch.now() - since >= SILENCE_MAX;
                    has_failed.then(|| ended(revert, RevertStage::Failed, message))
                }
            };
            if let Some(progress) = progress {
                info!(stage = ?progress.stage, reason = progress.message, "recording the progress of a revert");
                let request = revert.index;
                // Apply refuses a failure while the other cluster may be taking over. The next attempt then decides.
                let step = LineageStep::AdvanceRevert { request, progress };
                commands.propose(Body::StepLineage(step)).await.ok();
            }
            if !watch.pause(TAKEOVER_PAUSE / 2).await {
                return;
            }
        }
    }
}

/// Returns whether the previous cluster cannot plan its takeover yet, because its reverse migrations have not started.
fn is_premature(error: &client::Error) -> bool {
    // The detail of a rejection ends with its reason.
    let suffix = format!("({})", Finding::REVERSE_PENDING);
    matches!(error, client::Error::Problem(problem) if problem.detail.ends_with(&suffix))
}

fn ended(revert: &Revert, stage: RevertStage, message: String) -> RevertProgress {
    RevertProgress {
        stage,
        message,
        ..revert.progress.clone()
    }
}

/// Performs the next step, and returns the progress if it has changed.
async fn advance(
    clusters: &RemoteClusters,
    catalog: &Catalog,
    revert: &Revert,
) -> Result<Option<RevertProgress>, Error> {
    let Some((stage, takeover)) = catalog.takeover_by_id(revert.change) else {
        let message = "the takeover is no longer retained".to_owned();
        return Ok(Some(ended(revert, RevertStage::Failed, message)));
    };
    let (plan, own) = (&takeover.plan, catalog.cluster.id.name());
    let (remote, record) = identified(clusters, plan.cluster, &plan.from).await?;
    // An earlier leader may have started the takeover without recording its id, and it may have succeeded since.
    let known = revert.progress.takeover.filter(|_| stage != Stage::Reverted);
    if known.is_none() && stage != Stage::Reverted {
        let options = Options::new(&plan.from).named("another cluster");
        let patient = Admin::new(clusters.environment.clone(), options.deadline(PREPARATION_TIMEOUT))?;
        return request(&patient.here(), &own, revert).await.map(Some);
    }
    let list = remote.takeovers().await?;
    require_current(list.index, record.index)?;
    let is_ours = |it: &&TakeoverRecord| it.cluster == own && known.is_none_or(|id| id.0 == it.id);
    let missing = || Error::Blocked("it has no record of its takeover".to_owned());
    Ok(outcome(list.takeovers.iter().rfind(is_ours).ok_or_else(missing)?))
}

async fn request(remote: &Admin, own: &str, revert: &Revert) -> Result<RevertProgress, Error> {
    let error = match remote.take_back(own).await {
        Ok(planned) => {
            return Ok(RevertProgress {
                stage: RevertStage::Running,
                takeover: Some(ChangeId(planned.change)),
                ..RevertProgress::default()
            });
        }
        Err(error) => error,
    };
    let (stage, message) = match error.code() {
        Code::NotFound => {
            let message = "the previous cluster runs release 0.2.0, so it must be asked directly";
            (RevertStage::Unsupported, message.to_owned())
        }
        Code::Unauthenticated | Code::PermissionDenied => {
            let message = format!("the previous cluster rejected the credentials of this cluster's node: {error}");
            (RevertStage::Unsupported, message)
        }
        Code::Unavailable | Code::OutcomeUnknown => return Err(error.into()),
        _ if is_premature(&error) => return Err(error.into()),
        _ => (RevertStage::Failed, error.to_problem().detail),
    };
    Ok(ended(revert, stage, message))
}

/// Returns the outcome of the other cluster's takeover, once it has one.
fn outcome(takeover: &TakeoverRecord) -> Option<RevertProgress> {
    let stage = match takeover.stage {
        wire::Stage::Preparing | wire::Stage::Ready => return None,
        wire::Stage::Aborted => RevertStage::Failed,
        wire::Stage::Switched | wire::Stage::Finalized | wire::Stage::Reverted => RevertStage::Completed,
    };
    Some(RevertProgress {
        stage,
        takeover: Some(ChangeId(takeover.id)),
        switch_index: takeover.switch_index.map(Index),
        message: takeover.last.clone(),
    })
}
