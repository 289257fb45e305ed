//! Copies timers, calls, sessions and Kafka producers before the fence, so that only their last changes remain after it.

use bytes::Bytes;
use client::Admin;
use client::wire::HandoverStepName;
use machine::log::codec::Codec;
use machine::migration::model::precopy::Page;
use machine::{ChangeId, ClientStatePage, Stage, Subject, TakeoverStep};

use super::{Attempt, StepError, TakeoverDriver, request};
use crate::limits::TAKEOVER_PAUSE;

#[derive(PartialEq, Eq)]
pub(super) enum Progress {
    /// The scan has reached this position.
    Scanning(Option<Bytes>),
    /// The source has more changes than fit into a page.
    Lagging,
    /// The copy has everything that the source had at the request, or the takeover has no pre-copy.
    Current,
}

impl TakeoverDriver {
    /// Lifts the fence of a takeover that was aborted before it recorded that fence. If this fails, the hold time ends it.
    pub(super) async fn lift_unrecorded_fence(&self, attempt: Attempt) {
        let catalog = self.watch.catalog();
        let aborted = catalog.changes.get(&attempt.id).filter(|it| it.stage == Stage::Aborted);
        if let Some(Subject::Takeover(takeover)) = aborted.map(|it| &it.subject)
            && let (Some(source), Some(fence), None) = (attempt.source, attempt.fence, takeover.fence)
            && self.remote.gate.confirm().await.is_ok()
        {
            let mut lift = request(&catalog, takeover, attempt.id, HandoverStepName::Lift);
            lift.fence = Some(fence.0);
            source.hand_over(&lift).await.ok();
        }
    }

    /// Copies one page.
    pub(super) async fn precopy(&self, id: ChangeId, source: &Admin) -> Result<Progress, StepError> {
        let catalog = self.watch.catalog();
        let takeover = catalog
            .takeover()
            .filter(|(current, _)| *current == id)
            .map(|(_, it)| it);
        let Some(after) = takeover.and_then(|it| catalog.precopy_cursor(id, it)) else {
            return Ok(Progress::Current);
        };
        let invalid = |error| StepError::Refused(format!("cannot decode the timers that the source sent: {error}"));
        let response =
            ClientStatePage::from_bytes(&source.client_state_page(&after.page_request()).await?).map_err(invalid)?;
        let page = match (response.rows.first(), catalog.precopied(id)) {
            (Some(row), _) => Box::<Page>::from_bytes(&row.value).map_err(invalid)?,
            (None, None) => return Ok(Progress::Current),
            (None, Some(_)) => return Err(StepError::Refused("the source no longer serves its timers".to_owned())),
        };
        // Even an empty page is recorded, so that the cursor stays within the source's recent changes.
        let (is_current, fence) = (page.is_current, None);
        let is_applied = self.try_step(id, TakeoverStep::Precopy { after, page, fence }).await?;
        // The catalog must show the result of the page.
        self.reads.fresh().await?;
        Ok(match self.watch.catalog().precopied(id) {
            Some(cursor) if is_applied && is_current && cursor.is_scanned() => Progress::Current,
            Some(cursor) if is_applied && is_current => Progress::Scanning(cursor.progress()),
            Some(_) | None => Progress::Lagging,
        })
    }

    /// Adopts or deletes the rows that the pre-copy of an ended takeover has left.
    pub(super) async fn clean_precopy(&self) {
        while let Some(id) = self
            .watch
            .catalog()
            .precopy_to_clean()
            .filter(|_| !self.watch.is_stopping())
        {
            if !self.try_step(id, TakeoverStep::Clean).await.unwrap_or(false) {
                self.watch.environment.sleep(TAKEOVER_PAUSE).await;
            }
        }
    }
}
