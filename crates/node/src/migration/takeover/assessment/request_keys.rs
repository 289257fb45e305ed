//! Finds the idempotency keys that a cluster below level 4 cannot take over.

use client::wire::Retry;
use client::{Admin, Error};
use machine::log::codec::Codec;
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::request_keys::model::{COUNT_REQUEST, LOSS_NAME};
use machine::{ClientStatePage, Feature};

use super::Assessment;

/// Returns the number of keys that would stay in the source.
pub(super) async fn count(assessment: Assessment<'_>, source: &Admin) -> Result<u64, Error> {
    if assessment.catalog.has(Feature::RequestKeys) {
        return Ok(0);
    }
    let page = match source.client_state_page(&[COUNT_REQUEST]).await {
        // A dry run does not need the permission to read client state. The takeover itself does, and counts again.
        Err(error) if error.code().retry() == Retry::No => return Ok(0),
        page => page?,
    };
    let count = ClientStatePage::from_bytes(&page)
        .and_then(|page| page.rows.first().map_or(Ok(0), |row| u64::from_bytes(&row.value)));
    count.map_err(|error| Error::Unavailable(format!("cannot decode the source's client state: {error}")))
}

pub(super) fn finding(assessment: Assessment<'_>, count: u64) -> Option<Finding> {
    // Below level 4, a revert cannot accept a loss.
    let status = if assessment.is_revert() {
        FindingStatus::Warning
    } else {
        FindingStatus::Loss
    };
    let message = "the source's idempotency keys stay behind, and requests with Idempotency-Key will be rejected: raise the \
        cluster that takes over to level 4 first";
    (count > 0).then(|| Finding::new("idempotency_keys", status, LOSS_NAME, message.to_owned()).with_count(count))
}
