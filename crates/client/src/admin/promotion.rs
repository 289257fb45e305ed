//! Requests that make the standbys the voters.

use super::Admin;
use crate::Error;
use crate::wire::{MembersDryRun, Planned, PromotionReport, PromotionRequest, SwitchoverRequest};

impl Admin {
    /// Plans the exchange of voters and standbys.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The error `change_refused` includes the reason.
    pub async fn switch_over(&self, request: &SwitchoverRequest) -> Result<Planned, Error> {
        self.http.post_json("/v1/standby/switchover", request).await
    }

    /// Returns the effects that a switchover would have, without writing anything.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn dry_run_switchover(&self, request: &SwitchoverRequest) -> Result<MembersDryRun, Error> {
        self.http
            .post_idempotent("/v1/standby/switchover/dry-run", request)
            .await
    }

    /// Promotes the standbys after the loss of the voters. The client must address a standby.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). After `outcome_unknown`, it is safe to repeat the request.
    pub async fn promote_standbys(&self, request: &PromotionRequest) -> Result<PromotionReport, Error> {
        self.http.post_json("/v1/standby/promotion", request).await
    }

    /// Returns the effects that a promotion would have, without writing anything. The client must address a standby.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn dry_run_promotion(&self, request: &PromotionRequest) -> Result<PromotionReport, Error> {
        self.http
            .post_idempotent("/v1/standby/promotion/dry-run", request)
            .await
    }
}
