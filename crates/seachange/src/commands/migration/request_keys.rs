//! Reports the idempotency keys that stay in the source.

use client::Admin;
use client::wire::{MigrationStatus, TakeoverFinding, TakeoverFindingStatus};
use environment::{Environment, timeout};
use machine::log::codec::Codec;
use machine::migration::model::topics::TOPICS;
use machine::request_keys::model::{COUNT_REQUEST, LOSS_NAME};
use machine::{ClientStatePage, Feature};

use super::control::NOTIFY_TIME_MAX;
use super::dry_run::finding;
use crate::output;

/// Tells the operator that a stopped migration has paused its application's keys.
pub(super) async fn report_pause(admin: &Admin, stopped: &MigrationStatus) {
    if stopped.follow && stopped.application != TOPICS && supports_keys(admin).await {
        output::progress(format!(
            "note: {} rejects new idempotency keys for one key lifetime, because the source may have applied them. \
             If no client retries a request to the source here, run `seachange settings set idempotency-keys-paused 0`",
            stopped.application
        ));
    }
}

/// Warns that the destination of a finished copy would apply the retry of a request that its source has applied.
///
/// The keys are not paused, because the source continues to serve, and other clients may already use the destination.
pub(super) async fn warn_after_copy(
    copy: &MigrationStatus,
    source: impl Future<Output = anyhow::Result<Admin>>,
    environment: &Environment,
) {
    if copy.follow || copy.application == TOPICS {
        return;
    }
    if timeout(environment, NOTIFY_TIME_MAX, may_have_keys(source)).await == Ok(true) {
        output::progress(
            "warning: the source's idempotency keys are not copied, so a request that is retried here runs again. To move \
             clients to this cluster, use --follow and `seachange migrate switch`",
        );
    }
}

/// Returns whether a reachable cluster has keys. If the caller may not count them, there may be some.
async fn may_have_keys(cluster: impl Future<Output = anyhow::Result<Admin>>) -> bool {
    let Ok(cluster) = cluster.await else { return false };
    if !supports_keys(&cluster).await {
        return false;
    }
    let page = cluster.client_state_page(&[COUNT_REQUEST]).await.ok();
    page.and_then(|page| u64::from_bytes(&ClientStatePage::from_bytes(&page).ok()?.rows.first()?.value).ok()) != Some(0)
}

async fn supports_keys(cluster: &Admin) -> bool {
    let level = cluster.level().await;
    level.is_ok_and(|it| it.level >= Feature::RequestKeys.level().0)
}

/// Returns a warning if the destination cannot receive the source's keys. A released destination does not know of them.
pub(super) async fn uncopied(
    destination: &Admin,
    source: impl Future<Output = anyhow::Result<Admin>>,
) -> Option<TakeoverFinding> {
    let required = Feature::RequestKeys.level().0;
    destination.level().await.ok().filter(|it| it.level < required)?;
    let message = "the destination is below level 4, so idempotency keys stay behind, and requests with one will be rejected. \
         Before you raise its level, wait until no client retries a request to the source";
    may_have_keys(source)
        .await
        .then(|| finding("idempotency_keys", TakeoverFindingStatus::Warning, LOSS_NAME, message))
}
