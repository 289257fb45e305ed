//! Drives a takeover from another cluster. The leader fences the source, copies the remaining data, requests the
//! handover, and starts to serve. Each step is recorded in one of the two logs before the next begins, so a new leader
//! can resume it.

mod coverage;
mod manifests;

use std::sync::Arc;
use std::time::Duration;

use client::wire::{Code, HandoverRequest, HandoverStepName, ServedBy};
use client::{Admin, Error};
use environment::Instant;
use machine::log::codec::Codec;
use machine::{
    Body, Catalog, ChangeId, ClientStatePage, Commands, Decision, Index, Stage, StepTakeover, Subject, SwitchFeed,
    Takeover, TakeoverStep,
};
use tracing::{debug, info, warn};

use super::copy::Lags;
use super::remote::RemoteClusters;
use crate::background::StateWatch;
use crate::limits::{TAKEOVER_CHECK_INTERVAL, TAKEOVER_LAG, TAKEOVER_PAUSE, TAKEOVER_SILENCE_MAX, TAKEOVER_WAIT_MAX};
use crate::metrics::debug_log::{CHANGE, VariantName};

/// The result of one step. `Ok` means that the takeover has made progress, or has been aborted.
type StepOutcome = Result<(), Stalled>;

/// The reason why a step failed. The step is retried.
struct Stalled(String);

impl<E: std::error::Error> From<E> for Stalled {
    fn from(error: E) -> Stalled {
        Stalled(error.to_string())
    }
}

/// This leader's in-memory state for one takeover.
struct Attempt {
    id: ChangeId,
    started: Instant,
    stalled_since: Option<Instant>,
    /// Time of the last check that the source cluster is still fenced.
    last_checked: Instant,
}

/// The leader's task that drives takeovers.
#[derive(Clone)]
pub struct TakeoverDriver {
    pub watch: StateWatch,
    pub remote: RemoteClusters,
    pub commands: Arc<dyn Commands>,
    pub lags: Arc<Lags>,
}

impl TakeoverDriver {
    pub async fn run(mut self) {
        let mut attempt: Option<Attempt> = None;
        let mut announced = Vec::new();
        while self.watch.changed().await {
            loop {
                let catalog = self.watch.catalog();
                let takeover = catalog.takeover();
                let Some((id, takeover)) = takeover.filter(|_| !self.watch.is_stopping()) else {
                    attempt = None;
                    break;
                };
                let now = self.watch.now();
                let attempt = match &mut attempt {
                    Some(known) if known.id == id => known,
                    other => other.insert(Attempt {
                        id,
                        started: now,
                        stalled_since: None,
                        last_checked: now,
                    }),
                };
                match self.advance(&catalog, takeover, attempt).await {
                    Ok(()) => attempt.stalled_since = None,
                    Err(Stalled(reason)) => self.wait_or_abort(takeover, attempt, reason).await,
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

    async fn advance(&self, catalog: &Catalog, takeover: &Takeover, attempt: &mut Attempt) -> StepOutcome {
        let id = attempt.id;
        if let Some(fence) = takeover.fence.filter(|_| takeover.decided) {
            return self.open(id, fence).await;
        }
        let source = self.remote.connect(&takeover.plan.from).await?;
        let Some(fence) = takeover.fence else {
            return self.fence_source(catalog, takeover, &source, attempt).await;
        };
        let handover = |step| request(catalog, takeover, id, step);
        if let Some(reason) = &takeover.giving_up {
            return match source.hand_over(&handover(HandoverStepName::Lift)).await {
                Ok(_) => self.fail(id, reason.clone(), true).await,
                // The source refuses to lift the fence only if it has already handed over.
                Err(Error::Problem(problem)) if problem.code == Code::ChangeRefused => self.open(id, fence).await,
                Err(error) => Err(error.into()),
            };
        }
        if !takeover.has_client_state {
            return self.copy_client_state(catalog, id, takeover, &source).await;
        }
        let mut migrations = catalog.migrations_from(takeover.plan.cluster);
        if migrations.any(|(.., migration)| !migration.has_reached(fence)) {
            return self.wait_for_rows(attempt, &source).await;
        }
        match source.hand_over(&handover(HandoverStepName::Commit)).await {
            Ok(_) => self.open(id, fence).await,
            // The source lifted the fence before it received the commit.
            Err(Error::Problem(problem)) if problem.code == Code::ChangeRefused => {
                self.fail(id, problem.detail.clone(), true).await
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Fences the source cluster once the replication lag is small, so that it holds requests only briefly.
    async fn fence_source(
        &self,
        catalog: &Catalog,
        takeover: &Takeover,
        source: &Admin,
        attempt: &mut Attempt,
    ) -> StepOutcome {
        let id = attempt.id;
        if let Some(body) = next_feed_to_enable(catalog, takeover) {
            return self.propose(body).await;
        }
        match coverage::missing(catalog, takeover, source).await {
            Ok(None) => {}
            Ok(Some(reason)) => return self.fail(id, reason, false).await,
            Err(error) => return self.handle_source_error(id, error).await,
        }
        let now = self.watch.now();
        let waited = now - attempt.started;
        let lags = catalog.migrations_from(takeover.plan.cluster);
        let mut lags = lags.map(|(id, _, migration)| self.lags.of(id, migration, now).unwrap_or(Duration::MAX));
        // A source with continuous writes may never be fully caught up, so the permitted lag grows over time.
        let allowed = (TAKEOVER_LAG + waited / 10).min(Duration::from_millis(takeover.plan.hold_ms) / 2);
        if lags.any(|lag| lag > allowed) {
            if waited > TAKEOVER_WAIT_MAX {
                let reason = "replication cannot keep up with the writes at the source: give this cluster more capacity, or \
                 switch when the load is lower";
                return self.fail(id, reason.to_owned(), false).await;
            }
            debug!(target: CHANGE, change = %id, ?allowed, ?waited, "waiting for the replication lag to fall");
            self.watch.environment.sleep(TAKEOVER_PAUSE / 4).await;
            return Ok(());
        }
        let handover = request(catalog, takeover, id, HandoverStepName::Fence);
        match source.hand_over(&handover).await {
            Ok(decided) => {
                let fence = Index(decided.index);
                self.record_step(id, TakeoverStep::Fenced { fence }).await
            }
            Err(error) => self.handle_source_error(id, error).await,
        }
    }

    /// Handles a failed request. If the source refused, it is still serving, so the takeover fails. If it did not
    /// respond, its state is unknown, so the request is retried.
    async fn handle_source_error(&self, id: ChangeId, error: Error) -> StepOutcome {
        match &error {
            Error::Problem(problem) if matches!(problem.code, Code::ChangeRefused | Code::WrongCluster) => {
                self.fail(id, problem.detail.clone(), false).await
            }
            _ => Err(error.into()),
        }
    }

    /// Waits for the last rows and events while the source cluster remains fenced.
    async fn wait_for_rows(&self, attempt: &mut Attempt, source: &Admin) -> StepOutcome {
        let changes = &self.watch.state.changed;
        let seen = changes.get();
        self.watch.until(TAKEOVER_PAUSE, || changes.get() != seen).await;
        let now = self.watch.now();
        if now - attempt.last_checked < TAKEOVER_CHECK_INTERVAL {
            return Ok(());
        }
        attempt.last_checked = now;
        debug!(target: CHANGE, change = %attempt.id, "waiting for the rows and events before the fence");
        match source.handover().await {
            Ok(record) if record.served_by == ServedBy::Itself => {
                let reason = "the remaining data was not copied before the hold time expired: see `seachange migrate show`, \
                     and increase --hold";
                self.fail(attempt.id, reason.to_owned(), true).await
            }
            // The source is no longer fenced for any cluster, and is waiting for confirmation that this cluster has not
            // taken over.
            Ok(record) if record.served_by == ServedBy::Undecided && record.other.is_none() => {
                let reason = "the source lost entries after it was fenced, and is resuming from its remaining data: start the \
                 takeover again";
                self.fail(attempt.id, reason.to_owned(), true).await
            }
            Ok(_) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Copies the sessions, consumers and timers. Coverage is checked first, and that check is final because nothing
    /// new is created at the source after the fence.
    async fn copy_client_state(
        &self,
        catalog: &Catalog,
        id: ChangeId,
        takeover: &Takeover,
        source: &Admin,
    ) -> StepOutcome {
        if let Some(reason) = coverage::missing(catalog, takeover, source).await? {
            return self.fail(id, reason, false).await;
        }
        let mut after = takeover.last.clone();
        loop {
            let page = match ClientStatePage::from_bytes(&source.client_state_page(&after).await?) {
                Ok(page) => page,
                Err(error) => {
                    let reason = format!("cannot decode the client state that the source sent: {error}");
                    return self.fail(id, reason, false).await;
                }
            };
            let next = page.rows.last().map_or_else(|| after.clone(), |row| row.key.clone());
            let all = !page.more || next == after;
            let step = TakeoverStep::Carry {
                time: page.time,
                predecessors: page.predecessors,
                after,
                rows: page.rows,
                all,
            };
            self.record_step(id, step).await?;
            if all {
                return Ok(());
            }
            after = next;
        }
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
        debug!(target: CHANGE, %change, step = %VariantName(&step), "recording a takeover step");
        let body = Body::StepTakeover(StepTakeover { change, step });
        match self.commands.propose(body).await {
            // This rejection means that the copied data is invalid. Any other rejection means that an earlier leader
            // already took the step, and the log determines what follows.
            Ok(Decision::Refused {
                code: "takeover_invalid",
                reason,
            }) => Box::pin(self.fail(change, reason, false)).await,
            Ok(_) => Ok(()),
            Err(error) => Err(Stalled(format!("this cluster: {error}"))),
        }
    }

    async fn propose(&self, body: Body) -> StepOutcome {
        match self.commands.propose(body).await {
            Ok(Decision::Refused { reason, .. }) => Err(Stalled(format!("this cluster: {reason}"))),
            Ok(_) => Ok(()),
            Err(error) => Err(Stalled(format!("this cluster: {error}"))),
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

/// Returns an entry that enables the feed of a migrated table, if one is disabled. The feeds are needed to replicate
/// writes back to the source after the takeover.
fn next_feed_to_enable(catalog: &Catalog, takeover: &Takeover) -> Option<Body> {
    catalog
        .migrations_from(takeover.plan.cluster)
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
