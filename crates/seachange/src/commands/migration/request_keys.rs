//! Reports the idempotency keys that stay in the source.

use client::Admin;
use client::wire::{MigrationStatus, TakeoverFinding, TakeoverFindingStatus};
use machine::log::codec::Codec;
use machine::migration::model::topics::TOPICS;
use machine::request_keys::model::COUNT_REQUEST;
use machine::{ClientStatePage, Feature};

use super::dry_run::finding;
use crate::output;

/// Tells the operator that a stopped migration has paused its application's keys.
pub(super) async fn report_pause(admin: &Admin, stopped: &MigrationStatus) {
    if stopped.follow
        && stopped.application != TOPICS
        && admin
            .level()
            .await
            .is_ok_and(|it| it.level >= Feature::RequestKeys.level().0)
    {
        output::progress(format!(
            "note: {} rejects new idempotency keys for one key lifetime, because the source may have applied them. \
             If no client retries a request to the source here, run `seachange settings set idempotency-keys-paused 0`",
            stopped.application
        ));
    }
}

/// Returns a warning if the destination cannot receive the source's keys. A released destination does not know of them.
pub(super) async fn uncopied(
    destination: &Admin,
    source: impl Future<Output = anyhow::Result<Admin>>,
) -> Option<TakeoverFinding> {
    let required = Feature::RequestKeys.level().0;
    destination.level().await.ok().filter(|it| it.level < required)?;
    let source = source.await.ok()?;
    source.level().await.ok().filter(|it| it.level >= required)?;
    // If the caller may not count the keys, there may be some.
    let page = source.client_state_page(&[COUNT_REQUEST]).await.ok();
    let count =
        page.and_then(|page| u64::from_bytes(&ClientStatePage::from_bytes(&page).ok()?.rows.first()?.value).ok());
    let message =
        "the destination is below level 4, so idempotency keys stay behind, and requests with one will be rejected";
    (count != Some(0)).then(|| {
        finding(
            "idempotency_keys",
            TakeoverFindingStatus::Warning,
            "idempotency-keys",
            message,
        )
    })
}
