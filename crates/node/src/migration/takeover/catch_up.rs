//! Records the source's fence once every copy has reached it.
//!
//! A recorded fence permits a forced takeover, which activates the replies, timers and offsets. The rows, events and
//! records that they refer to must therefore have arrived.

use client::Admin;
use machine::migration::model::assessment::refusal;
use machine::{Catalog, ChangeId, Index, Takeover, TakeoverStep};

use super::assessment::Assessment;
use super::fenced::{blocked_migration, expired_hold, has_resumed};
use super::precopy::Progress;
use super::{StepError, StepOutcome, TakeoverDriver};
use crate::limits::TAKEOVER_PAUSE;

impl TakeoverDriver {
    /// Copies the last changes of the fenced source, and records its fence.
    pub(super) async fn record_fence(
        &self,
        takeover: (ChangeId, &Takeover),
        fence: Index,
        source: &Admin,
    ) -> StepOutcome {
        self.lags.announce_fence(Some((takeover.0, fence)));
        self.watch.wake_tasks();
        let outcome = self.catch_up(takeover, fence, source).await;
        // Unless the log has the fence now, the source may resume, and the copies must not stop at it.
        self.lags.announce_fence(None);
        self.watch.wake_tasks();
        outcome
    }

    async fn catch_up(&self, (id, takeover): (ChangeId, &Takeover), fence: Index, source: &Admin) -> StepOutcome {
        let has_ended = |catalog: &Catalog| catalog.takeover().is_none_or(|(current, _)| current != id);
        let has_rows = |catalog: &Catalog| catalog.has_copied_up_to(takeover.plan.cluster, fence);
        let mut is_precopied = false;
        loop {
            let precopied = async { Ok(is_precopied || self.precopy(id, source).await? == Progress::Current) };
            let copied = self.watch.until(TAKEOVER_PAUSE, || has_rows(&self.watch.catalog()));
            let (precopied, ()): (Result<bool, StepError>, ()) = futures::join!(precopied, copied);
            let catalog = &*self.watch.catalog();
            if has_ended(catalog) {
                return Ok(());
            }
            let assessment = Assessment {
                catalog,
                plan: &takeover.plan,
                is_planned: true,
            };
            if let Some(reason) = refusal(&assessment.row_findings()) {
                return Err(StepError::Refused(reason));
            }
            let is_complete = has_rows(catalog) && matches!(precopied, Ok(true));
            // This request follows the copies, because they would include later writes if the source had resumed.
            let has_resumed = if is_complete {
                source.handover().await?.served_by == client::wire::ServedBy::Itself
            } else {
                has_resumed(source).await
            };
            if has_resumed {
                return Err(StepError::Lifted(expired_hold(catalog, takeover)));
            }
            if is_complete {
                return self.record_step(id, TakeoverStep::Fenced { fence }).await;
            }
            is_precopied = precopied?;
            // The caller aborts the takeover if the source stays unreachable.
            if let Some(reason) = blocked_migration(catalog, takeover) {
                return Err(StepError::Stalled(reason));
            }
        }
    }
}
