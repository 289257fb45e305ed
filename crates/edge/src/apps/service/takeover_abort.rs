//! The outcome of aborting a takeover. Once the source is fenced, the abort is only a request: the source may already
//! have handed over, and only it knows.

use std::time::Duration;

use client::wire::Code;
use machine::{ChangeId, Stage};

use crate::codes::ApiError;
use crate::limits::REROUTE_PAUSE;
use crate::service::Api;

/// The maximum wait for the source's response to the abort.
const OUTCOME_TIME_MAX: Duration = Duration::from_secs(3);

/// Waits until an abort that this node has applied takes effect. Returns at once for other kinds of change.
///
/// # Errors
/// Fails if the source had already handed over, or does not respond in time.
pub(super) async fn confirm(api: &Api, id: ChangeId) -> Result<(), ApiError> {
    let deadline = api.environment.clock.now() + OUTCOME_TIME_MAX;
    loop {
        let catalog = api.cluster.catalog();
        let Some((_, takeover)) = catalog.takeover_by_id(id).filter(|(stage, _)| *stage != Stage::Aborted) else {
            return Ok(());
        };
        let source = takeover.plan.cluster.name();
        if takeover.decided {
            let detail = format!(
                "takeover {id} cannot be aborted, because cluster {source} had already handed over. This cluster \
                 serves: use `seachange migrate revert` to switch back"
            );
            return Err(ApiError::new(Code::ChangeRefused, detail));
        }
        if api.environment.clock.now() >= deadline {
            let detail = format!(
                "takeover {id} is not aborted yet, because cluster {source} has not confirmed that it still serves. If \
                 it has already handed over, the takeover completes: see `seachange change list`"
            );
            return Err(ApiError::new(Code::OutcomeUnknown, detail));
        }
        api.environment.sleep(REROUTE_PAUSE).await;
    }
}
