//! The steps between the fence and the handover, during which the source holds its clients' requests.
//!
//! The checks run concurrently with the copying of client state and of the last rows. They compare digests that are
//! maintained incrementally, so their duration does not depend on the number of rows.

use std::sync::Arc;

use bytes::Bytes;
use client::Admin;
use client::wire::{Code, HandoverStepName, ServedBy};
use environment::channel::oneshot;
use futures::FutureExt;
use machine::log::codec::Codec;
use machine::migration::model::assessment::refusal;
use machine::migration::model::replication::ReplicationVerdict;
use machine::{Catalog, ChangeId, ClientStatePage, Index, Takeover, TakeoverStep};
use tracing::debug;

use super::assessment::Assessment;

use super::streams::{self, StreamEnd};
use super::{Attempt, StepError, StepOutcome, TakeoverDriver, repair_error, request};
use crate::limits::{TAKEOVER_CHECK_INTERVAL, TAKEOVER_PAUSE};
use crate::metrics::debug_log::CHANGE;

impl TakeoverDriver {
    /// Takes the next step while the source is fenced at `fence`.
    pub(super) async fn advance_fenced(
        &self,
        catalog: &Arc<Catalog>,
        takeover: &Takeover,
        fence: Index,
        source: &Admin,
        attempt: &mut Attempt,
    ) -> StepOutcome {
        let assessment = Assessment {
            catalog,
            plan: &takeover.plan,
            is_planned: true,
        };
        let Some(ends) = attempt.stream_ends.as_ref().filter(|_| takeover.has_client_state) else {
            // A new leader repeats the checks, because their results are not in the log.
            let ends = self
                .check_and_copy(assessment, attempt, takeover, fence, source)
                .await?;
            attempt.stream_ends = Some(ends);
            return Ok(());
        };
        // Rows can be filtered or found to differ up to the fence, so this check uses the same catalog as the commit.
        if let Some(reason) = refusal(&assessment.row_findings()) {
            return Err(StepError::Refused(reason));
        }
        if !has_verified(assessment, fence) {
            return self.wait_for_rows(catalog, takeover, fence, source, attempt).await;
        }
        if let Some(reason) = streams::difference(&*self.streams, ends).await? {
            // The streams also differ if the source has resumed serving.
            let expired = has_resumed(source).await.then(|| expired_hold(catalog, takeover));
            return Err(StepError::Refused(expired.unwrap_or(reason)));
        }
        if let Some(trim) = streams::trim(&*self.streams, ends) {
            self.propose(trim).await?;
        }
        let repair = self.repair_expiries_at_fence(assessment, source, attempt.outdated.get_or_insert_default());
        repair.await.map_err(repair_error)?;
        if self.has_new_obstacle(attempt.id) {
            return Ok(());
        }
        self.commit(catalog, takeover, attempt.id, fence, source).await
    }

    /// Requests the handover.
    async fn commit(
        &self,
        catalog: &Catalog,
        takeover: &Takeover,
        id: ChangeId,
        fence: Index,
        source: &Admin,
    ) -> StepOutcome {
        self.remote.gate.confirm().await?;
        let commit = request(catalog, takeover, id, HandoverStepName::Commit);
        match source.hand_over(&commit).await {
            Ok(_) => self.open(id, fence).await,
            // The source lifted the fence before it received the commit.
            Err(client::Error::Problem(problem)) if problem.code == Code::ChangeRefused => {
                self.fail(id, problem.detail.clone(), true).await
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Returns whether the takeover was aborted, or a repaired row was blocked or filtered, during the last checks.
    fn has_new_obstacle(&self, id: ChangeId) -> bool {
        let catalog = &*self.watch.catalog();
        let takeover = catalog.takeover().filter(|(current, _)| *current == id);
        takeover.is_none_or(|(_, takeover)| {
            let assessment = Assessment {
                catalog,
                plan: &takeover.plan,
                is_planned: true,
            };
            takeover.giving_up.is_some() || refusal(&assessment.row_findings()).is_some()
        })
    }

    /// Checks the source's inventory, which is final because nothing is created after the fence, and copies the client
    /// state. Returns the ends of the source's streams.
    async fn check_and_copy(
        &self,
        assessment: Assessment<'_>,
        attempt: &Attempt,
        takeover: &Takeover,
        fence: Index,
        source: &Admin,
    ) -> Result<Vec<StreamEnd>, StepError> {
        let (id, known) = (attempt.id, &attempt.upgrades);
        let (passed, has_passed) = oneshot::channel();
        let check = async move {
            let revocations = self.copy_revocations(assessment.catalog, source);
            let inventory = assessment.fenced_inventory(source, fence, known);
            let (inventory, revocations) = futures::join!(inventory, revocations);
            let inventory = inventory?;
            revocations?;
            if let Some(reason) = refusal(&assessment.findings(&inventory)) {
                return Err(StepError::Refused(reason));
            }
            passed.send(()).ok();
            Ok(streams::read_ends(assessment, &inventory, source).await?)
        };
        let has_passed = has_passed.map(|received| received.is_ok());
        let copy = self.copy_client_state(assessment.catalog, id, takeover, source, has_passed);
        // Neither part is cancelled, so that no proposal is in flight when the next step begins.
        let (ends, copied) = futures::join!(check, copy);
        let ends = ends?;
        copied.map(|()| ends)
    }

    /// Copies the sessions, consumers and timers. The last page waits for `has_passed`, because a leader of release 0.2.0
    /// commits without a further check once that page is in the log.
    async fn copy_client_state(
        &self,
        catalog: &Catalog,
        id: ChangeId,
        takeover: &Takeover,
        source: &Admin,
        has_passed: impl Future<Output = bool>,
    ) -> StepOutcome {
        if takeover.has_client_state {
            return Ok(());
        }
        let mut after = takeover.last.clone();
        let mut page = self.read_client_state(catalog, takeover, source, &after).await?;
        while page.more {
            let next = page.rows.last().map(|row| row.key.clone()).filter(|next| *next > after);
            let incomplete = || StepError::Refused("the source sent an incomplete page of client state".to_owned());
            let next = next.ok_or_else(incomplete)?;
            let staged = self.try_step(id, carry(page, after));
            let (is_staged, read) = futures::join!(staged, self.read_client_state(catalog, takeover, source, &next));
            // A page is staged only if it continues the previous one. Otherwise the log shows where to resume.
            if !is_staged? {
                return Ok(());
            }
            (page, after) = (read?, next);
        }
        if has_passed.await {
            self.try_step(id, carry(page, after)).await?;
        }
        Ok(())
    }

    async fn read_client_state(
        &self,
        catalog: &Catalog,
        takeover: &Takeover,
        source: &Admin,
        after: &Bytes,
    ) -> Result<ClientStatePage, StepError> {
        let request = catalog.client_state_request(after);
        let mut page = ClientStatePage::from_bytes(&source.client_state_page(&request).await?).map_err(|error| {
            StepError::Refused(format!("cannot decode the client state that the source sent: {error}"))
        })?;
        super::client_state::add_optional_state(catalog, source, after, &mut page).await?;
        catalog.reset_unreplicated_consumers(takeover.plan.cluster, &self.watch.state.consumers(), &mut page.rows);
        Ok(page)
    }

    /// Waits for the last rows and events while the source cluster remains fenced.
    async fn wait_for_rows(
        &self,
        catalog: &Arc<Catalog>,
        takeover: &Takeover,
        fence: Index,
        source: &Admin,
        attempt: &mut Attempt,
    ) -> StepOutcome {
        let has_changed = || !Arc::ptr_eq(catalog, &self.watch.catalog());
        self.watch.until(TAKEOVER_PAUSE, has_changed).await;
        let now = self.watch.now();
        if now - attempt.last_checked < TAKEOVER_CHECK_INTERVAL {
            return Ok(());
        }
        attempt.last_checked = now;
        debug!(target: CHANGE, change = %attempt.id, "waiting for the rows and events before the fence");
        let record = source.handover().await?;
        let cluster = takeover.plan.cluster;
        let has_rows = (catalog.migrations_from(cluster)).all(|(.., migration)| migration.has_reached(fence));
        match record.served_by {
            ServedBy::Itself => Err(StepError::Lifted(expired_hold(catalog, takeover))),
            // The source is no longer fenced for any cluster, and is waiting for confirmation that this cluster has not
            // taken over.
            ServedBy::Undecided if record.other.is_none() => {
                let reason = "the source lost entries after it was fenced, and is resuming from its remaining data: start the \
                 takeover again";
                Err(StepError::Lifted(reason.to_owned()))
            }
            // An earlier leader committed, and the verdict on which it relied has been replaced since.
            ServedBy::Another if has_rows => self.commit(catalog, takeover, attempt.id, fence, source).await,
            ServedBy::Undecided | ServedBy::Another => Ok(()),
        }
    }
}

/// Returns whether the source is known to have lifted its fence.
pub(super) async fn has_resumed(source: &Admin) -> bool {
    let record = source.handover().await;
    record.is_ok_and(|record| record.served_by == ServedBy::Itself)
}

/// Describes the first of the takeover's migrations that cannot read from the source.
pub(super) fn blocked_migration(catalog: &Catalog, takeover: &Takeover) -> Option<String> {
    let mut migrations = catalog.migrations_from(takeover.plan.cluster);
    let (id, _, migration) = migrations.find(|(.., migration)| !migration.source_error.is_empty())?;
    Some(format!("migration {id} is blocked: {}", migration.source_error))
}

/// Explains why the takeover was not complete when the source lifted its fence.
pub(super) fn expired_hold(catalog: &Catalog, takeover: &Takeover) -> String {
    blocked_migration(catalog, takeover).unwrap_or_else(|| {
        "the remaining data was not copied and verified before the hold time expired: see `seachange migrate show`, \
         and increase --hold; if the source is recomputing expiry times after a rule change, wait until it has finished"
            .to_owned()
    })
}

/// Returns whether every migration has copied everything up to the fence, and has compared the digests if it has any.
fn has_verified(assessment: Assessment<'_>, fence: Index) -> bool {
    let catalog = assessment.catalog;
    catalog
        .migrations_from(assessment.plan.cluster)
        .all(|(id, _, migration)| {
            let replication = catalog.replications.get(&id);
            migration.has_reached(fence) && replication.is_none_or(|it| is_final(&it.verdict, fence))
        })
}

/// Returns whether a verdict covers everything up to the fence.
fn is_final(verdict: &ReplicationVerdict, fence: Index) -> bool {
    match verdict {
        ReplicationVerdict::Pending => false,
        ReplicationVerdict::Equal { index } => *index >= fence,
        // A difference in any table that is not excluded is a finding, and has aborted the takeover.
        ReplicationVerdict::Different { index, tables } => *index >= fence && !tables.is_empty(),
    }
}

fn carry(page: ClientStatePage, after: Bytes) -> TakeoverStep {
    TakeoverStep::Carry {
        time: page.time,
        predecessors: page.predecessors,
        after,
        rows: page.rows,
        all: !page.more,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdict_before_the_fence_is_insufficient() {
        let equal = |index| ReplicationVerdict::Equal { index: Index(index) };
        let verdicts = [ReplicationVerdict::Pending, equal(8), equal(9), equal(10)];
        assert_eq!(verdicts.map(|it| is_final(&it, Index(9))), [false, false, true, true]);
    }
}
