//! Drives a takeover from another cluster. The leader fences the source, copies the remaining data, requests the
//! handover, and starts to serve. Each step is recorded in one of the two logs before the next begins, so a new leader
//! can resume it.

pub(crate) mod assessment;
mod catch_up;
mod client_state;
mod expiry;
mod fenced;
mod precopy;
mod revocations;
mod streams;

use std::sync::Arc;
use std::time::Duration;

use client::wire::{Code, HandoverRequest, HandoverStepName};
use client::{Admin, Error};
use environment::Instant;
use machine::migration::model::assessment::{Finding, FindingStatus, refusal};
use machine::{
    Body, Catalog, ChangeId, Commands, Decision, Index, Reads, Stage, StepTakeover, Streams, Subject, SwitchFeed,
    Takeover, TakeoverStep,
};
use tracing::{debug, info, warn};

use self::assessment::{Assessment, OpenUpgrade};
use self::precopy::Progress;
use super::copy::Lags;
use super::remote::{RemoteClusters, observer};
use crate::background::StateWatch;
use crate::limits::{TAKEOVER_CHECK_INTERVAL, TAKEOVER_LAG, TAKEOVER_PAUSE, TAKEOVER_SILENCE_MAX, TAKEOVER_WAIT_MAX};
use crate::metrics::debug_log::{CHANGE, VariantName};

/// The result of one step. `Ok` means that the takeover has made progress, or has been aborted.
type StepOutcome = Result<(), StepError>;

/// The reason why a step failed.
enum StepError {
    /// The step is retried.
    Stalled(String),
    /// The takeover must be aborted, and its fence lifted.
    Refused(String),
    /// The source has lifted the fence, so the takeover has failed.
    Lifted(String),
}

impl<E: Into<super::Error>> From<E> for StepError {
    fn from(error: E) -> StepError {
        StepError::Stalled(error.into().to_string())
    }
}

/// This leader's in-memory state for one takeover.
#[derive(Default)]
struct Attempt {
    id: ChangeId,
    started: Instant,
    stalled_since: Option<Instant>,
    /// The time since which a migration has been unable to read from the source.
    blocked_since: Option<Instant>,
    /// The last timer that any scan has reached. Only progress beyond it restarts the time limit.
    scanned: Option<bytes::Bytes>,
    /// A client for the source cluster, which remembers the node that responds.
    source: Option<Admin>,
    /// The fence that the source has confirmed to this leader.
    fence: Option<Index>,
    /// Time of the last check of the source's inventory, or that it is still fenced.
    last_checked: Instant,
    /// Whether the last check of the inventory found nothing to wait for.
    is_assessed: bool,
    /// The source's open upgrades at that check, so that their values are counted only once.
    upgrades: Vec<OpenUpgrade>,
    /// The rows whose expiry times remain to be repaired, or `None` before the first repair.
    outdated: Option<expiry::Outdated>,
    /// The ends of the source's streams, once its inventory has been checked after the fence.
    stream_ends: Option<Vec<streams::StreamEnd>>,
}

impl Attempt {
    /// Fails if a migration has been blocked for `TAKEOVER_SILENCE_MAX` without interruption.
    fn require_progress(&mut self, blocked: Option<String>, now: Instant) -> StepOutcome {
        self.blocked_since = blocked.as_ref().map(|_| self.blocked_since.unwrap_or(now));
        match blocked.zip(self.blocked_since) {
            Some((reason, since)) if now - since > TAKEOVER_SILENCE_MAX => Err(StepError::Refused(reason)),
            _ => Ok(()),
        }
    }
}

/// The leader's task that drives takeovers.
#[derive(Clone)]
pub struct TakeoverDriver {
    pub watch: StateWatch,
    pub remote: RemoteClusters,
    pub commands: Arc<dyn Commands>,
    pub reads: Arc<dyn Reads>,
    pub streams: Arc<dyn Streams>,
    pub lags: Arc<Lags>,
}

impl TakeoverDriver {
    pub async fn run(mut self) {
        let mut attempt: Option<Attempt> = None;
        let mut announced = Vec::new();
        while self.watch.changed().await {
            loop {
                let current = self.watch.catalog().takeover().map(|(id, _)| id);
                if let Some(ended) = attempt.take_if(|it| Some(it.id) != current) {
                    self.lift_unrecorded_fence(ended).await;
                }
                self.clean_precopy().await;
                let catalog = self.watch.catalog();
                let takeover = catalog.takeover();
                let Some((id, takeover)) = takeover.filter(|_| !self.watch.is_stopping()) else {
                    break;
                };
                let now = self.watch.now();
                let attempt = match &mut attempt {
                    Some(known) if known.id == id => known,
                    other => other.insert(Attempt {
                        id,
                        started: now,
                        last_checked: now,
                        ..Attempt::default()
                    }),
                };
                let outcome = match self.advance(&catalog, takeover, attempt).await {
                    Err(StepError::Refused(reason)) => self.fail(id, reason, false).await,
                    Err(StepError::Lifted(reason)) => self.fail(id, reason, true).await,
                    outcome => outcome,
                };
                match outcome {
                    Ok(()) => attempt.stalled_since = None,
                    Err(StepError::Stalled(reason) | StepError::Refused(reason) | StepError::Lifted(reason)) => {
                        self.wait_or_abort(takeover, attempt, reason).await;
                    }
                }
            }
            self.announce_addresses(&mut announced).await;
        }
    }

    /// Pauses before a retry. If no fence is recorded yet, aborts the takeover after `TAKEOVER_SILENCE_MAX`. A source
    /// that was fenced without this cluster's knowledge lifts the fence itself.
    async fn wait_or_abort(&self, takeover: &Takeover, attempt: &mut Attempt, reason: String) {
        let now = self.watch.now();
        if attempt.stalled_since.is_none() {
            warn!(change = %attempt.id, reason, "the takeover is stalled; retrying");
        }
        let since = *attempt.stalled_since.get_or_insert(now);
        if takeover.fence.is_none() && now - since >= TAKEOVER_SILENCE_MAX {
            // If the abort cannot be recorded, the next stalled step tries again.
            self.fail(attempt.id, reason, false).await.ok();
        }
        self.watch.environment.sleep(TAKEOVER_PAUSE).await;
    }

    async fn advance(&self, catalog: &Arc<Catalog>, takeover: &Takeover, attempt: &mut Attempt) -> StepOutcome {
        let id = attempt.id;
        if let Some(fence) = takeover.fence.filter(|_| takeover.decided) {
            return self.open(id, fence).await;
        }
        // Reads need no confirmed leader. Each request that changes the source confirms the leadership first.
        let source = match &attempt.source {
            // A stalled takeover uses a new client, because the source's addresses may have changed.
            Some(source) if attempt.stalled_since.is_none() => source.clone(),
            Some(_) | None => observer(&self.remote.environment, &takeover.plan.from)?,
        };
        attempt.source = Some(source.clone());
        let Some(fence) = takeover.fence else {
            return self.fence_source(catalog, takeover, &source, attempt).await;
        };
        let Some(reason) = &takeover.giving_up else {
            let outcome = self.advance_fenced(catalog, takeover, fence, &source, attempt).await;
            if let Err(StepError::Stalled(reason)) = &outcome
                && fenced::has_resumed(&source).await
            {
                return Err(StepError::Refused(format!("the hold time expired: {reason}")));
            }
            return outcome;
        };
        self.remote.gate.confirm().await?;
        let lift = request(catalog, takeover, id, HandoverStepName::Lift);
        match source.hand_over(&lift).await {
            Ok(_) => self.fail(id, reason.clone(), true).await,
            // The source refuses to lift the fence only if it has already handed over.
            Err(Error::Problem(problem)) if problem.code == Code::ChangeRefused => self.open(id, fence).await,
            Err(error) => Err(error.into()),
        }
    }

    /// Fences the source cluster once the copy is verified and the replication lag is small, so that the source holds
    /// requests only briefly.
    async fn fence_source(
        &self,
        catalog: &Catalog,
        takeover: &Takeover,
        source: &Admin,
        attempt: &mut Attempt,
    ) -> StepOutcome {
        let id = attempt.id;
        let assessment = Assessment {
            catalog,
            plan: &takeover.plan,
            is_planned: true,
        };
        attempt.require_progress(fenced::blocked_migration(catalog, takeover), self.watch.now())?;
        if !attempt.is_assessed || self.watch.now() - attempt.last_checked >= TAKEOVER_CHECK_INTERVAL {
            let inventory = assessment.inventory(source, &attempt.upgrades).await;
            let inventory = inventory.map_err(source_error)?;
            attempt.upgrades.clone_from(&inventory.upgrades);
            // Each check advances the counts, so they do not use up the time limit.
            if attempt.upgrades.iter().any(OpenUpgrade::is_counting) {
                attempt.started = self.watch.now();
            }
            attempt.last_checked = self.watch.now();
            attempt.is_assessed = self.proceeds(&assessment.findings(&inventory), attempt).await?;
        }
        if !attempt.is_assessed || !self.proceeds(&assessment.row_findings(), attempt).await? {
            return Ok(());
        }
        if let Some(body) = next_feed_to_enable(catalog, takeover) {
            return self.propose(body).await;
        }
        if attempt.outdated.is_none() {
            // Both are repeated after the fence, when little remains to be done.
            self.copy_revocations(catalog, source).await?;
            let repaired = self.repair_expiries(assessment, source).await;
            attempt.outdated = Some(repaired.map_err(repair_error)?);
        }
        let (progress, now) = (self.precopy(id, source).await?, self.watch.now());
        if let Progress::Scanning(key) = &progress
            && *key > attempt.scanned
        {
            (attempt.started, attempt.scanned) = (now, key.clone());
        }
        let waited = now - attempt.started;
        if progress != Progress::Current && waited <= TAKEOVER_WAIT_MAX {
            return Ok(());
        }
        let lags = catalog.migrations_from(takeover.plan.cluster);
        let mut lags = lags.map(|(id, _, migration)| self.lags.of(id, migration, now).unwrap_or(Duration::MAX));
        // A source with continuous writes may never be fully caught up, so the permitted lag grows over time.
        let allowed = (TAKEOVER_LAG + waited / 10).min(Duration::from_millis(takeover.plan.hold_ms) / 2);
        if progress != Progress::Current || lags.any(|lag| lag > allowed) {
            if waited > TAKEOVER_WAIT_MAX {
                let reason = "replication cannot keep up with the writes at the source: give this cluster more capacity, or \
                 switch when the load is lower";
                return Err(StepError::Refused(reason.to_owned()));
            }
            debug!(target: CHANGE, change = %id, ?allowed, ?waited, "waiting for the replication lag to fall");
            self.watch.environment.sleep(TAKEOVER_PAUSE / 4).await;
            return Ok(());
        }
        self.remote.gate.confirm().await?;
        let handover = request(catalog, takeover, id, HandoverStepName::Fence);
        let fence = Index(source.hand_over(&handover).await.map_err(source_error)?.index);
        attempt.last_checked = self.watch.now();
        attempt.fence = Some(fence);
        self.record_fence((id, takeover), fence, source).await
    }

    /// Fails if the findings prevent the takeover. If it has to wait for one of them, pauses and returns false.
    async fn proceeds(&self, findings: &[Finding], attempt: &Attempt) -> Result<bool, StepError> {
        if let Some(reason) = refusal(findings) {
            return Err(StepError::Refused(reason));
        }
        let Some(Finding { message, .. }) = findings.iter().find(|it| it.status == FindingStatus::Waiting) else {
            return Ok(true);
        };
        if self.watch.now() - attempt.started > TAKEOVER_WAIT_MAX {
            return Err(StepError::Refused(format!(
                "{message}, and the takeover has waited for {} seconds: see `seachange migrate show`",
                TAKEOVER_WAIT_MAX.as_secs()
            )));
        }
        debug!(target: CHANGE, change = %attempt.id, reason = message, "waiting for the verification");
        self.watch.environment.sleep(TAKEOVER_PAUSE).await;
        Ok(false)
    }

    async fn open(&self, id: ChangeId, fence: Index) -> StepOutcome {
        let next = self.record_step(id, TakeoverStep::Open { fence, forced: false }).await;
        if self.watch.catalog().takeover().is_none() {
            info!(change = %id, "the source cluster has handed over; this cluster is now serving");
        }
        next
    }

    /// Aborts the takeover, if that is still possible.
    async fn fail(&self, id: ChangeId, reason: String, lifted: bool) -> StepOutcome {
        warn!(change = %id, reason, "aborting the takeover");
        self.record_step(id, TakeoverStep::Fail { reason, lifted }).await
    }

    async fn record_step(&self, change: ChangeId, step: TakeoverStep) -> StepOutcome {
        self.try_step(change, step).await.map(drop)
    }

    /// Proposes a step, and returns whether it was applied.
    async fn try_step(&self, change: ChangeId, step: TakeoverStep) -> Result<bool, StepError> {
        debug!(target: CHANGE, %change, step = %VariantName(&step), "recording a takeover step");
        let body = Body::StepTakeover(StepTakeover { change, step });
        match self.commands.propose(body).await {
            // This rejection means that the copied data is invalid. Any other rejection means that an earlier leader
            // already took the step, and the log determines what follows.
            Ok(Decision::Refused {
                code: "takeover_invalid",
                reason,
            }) => Err(StepError::Refused(reason)),
            Ok(decision) => Ok(!matches!(decision, Decision::Refused { .. })),
            Err(error) => Err(StepError::Stalled(format!("this cluster: {error}"))),
        }
    }

    async fn propose(&self, body: Body) -> StepOutcome {
        match self.commands.propose(body).await {
            Ok(Decision::Refused { reason, .. }) => Err(StepError::Stalled(format!("this cluster: {reason}"))),
            Ok(_) => Ok(()),
            Err(error) => Err(StepError::Stalled(format!("this cluster: {error}"))),
        }
    }

    /// Sends this cluster's addresses to the predecessor that forwards requests to it, whenever the addresses change.
    async fn announce_addresses(&self, announced: &mut Vec<String>) {
        let catalog = self.watch.catalog();
        let mut last = catalog.changes.iter().rev();
        let last = last.find_map(|(id, change)| match &change.subject {
            Subject::Takeover(takeover) if change.stage == Stage::Switched => Some((*id, takeover)),
            _ => None,
        });
        let now = catalog.http_addresses();
        let Some((id, takeover)) = last.filter(|_| *announced != now && catalog.serves()) else {
            return;
        };
        if let Ok(source) = self.remote.connect(&takeover.plan.from).await {
            // Ignore errors, because the predecessor may no longer exist.
            let handover = request(&catalog, takeover, id, HandoverStepName::Fence);
            let _ = source.hand_over(&handover).await;
            *announced = now;
        }
    }
}

/// Classifies a failed request before the fence. If the source refused, it is still serving, so the takeover fails. If it
/// did not respond, its state is unknown, so the request is retried.
fn source_error(error: Error) -> StepError {
    match error {
        Error::Problem(problem) if matches!(problem.code, Code::ChangeRefused | Code::WrongCluster) => {
            StepError::Refused(problem.detail)
        }
        error => error.into(),
    }
}

/// Classifies a failed repair of expiry times.
fn repair_error(error: super::Error) -> StepError {
    match error {
        super::Error::Blocked(reason) => StepError::Refused(reason),
        error => error.into(),
    }
}

fn request(catalog: &Catalog, takeover: &Takeover, id: ChangeId, step: HandoverStepName) -> HandoverRequest {
    HandoverRequest {
        cluster: takeover.plan.cluster.name(),
        to: catalog.cluster.id.name(),
        change: id.0,
        step,
        fence: takeover.fence.map(|fence| fence.0),
        addresses: catalog.http_addresses(),
        hold_ms: Some(takeover.plan.hold_ms),
    }
}

/// Returns an entry that enables the feed of a migrated table, if one is disabled. Unless the migration is verified, the
/// feeds are needed to replicate writes back to the source after the takeover.
fn next_feed_to_enable(catalog: &Catalog, takeover: &Takeover) -> Option<Body> {
    catalog
        .migrations_from(takeover.plan.cluster)
        .filter(|(id, ..)| !catalog.replications.contains_key(id))
        .find_map(|(.., migration)| {
            let application = &migration.plan.application;
            let is_off = |to: &&String| {
                let known = catalog.applications.get(application);
                known.is_some_and(|known| known.tables.contains_key(*to)) && catalog.feed(application, to).is_none()
            };
            let table = migration.plan.tables.iter().map(|table| &table.to).find(is_off)?;
            Some(Body::SwitchFeed(SwitchFeed {
                application: application.clone(),
                table: table.clone(),
                on: true,
            }))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_block_fails() {
        let (mut attempt, mut now) = (Attempt::default(), Instant::default());
        let mut fails = |is_blocked: bool| {
            now = now + TAKEOVER_SILENCE_MAX * 2;
            attempt.require_progress(is_blocked.then(String::new), now).is_err()
        };
        assert_eq!([true, false, true, true].map(&mut fails), [false, false, false, true]);
    }
}
