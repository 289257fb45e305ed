//! Requests that make the standbys the voters.

use super::Admin;
use crate::wire::{MembersDryRun, Planned, PromotionReport, PromotionRequest, SwitchoverRequest};
use crate::{Error, HttpRequest};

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

    /// Like [`Admin::promote_standbys`], but sends the request once, to the first address. The deadline can then allow for a
    /// long promotion without delaying an error.
    ///
    /// # Errors
    /// See [`Http::send_once`](crate::Http::send_once).
    pub async fn promote_standbys_once(&self, request: &PromotionRequest) -> Result<PromotionReport, Error> {
        let request = HttpRequest::post("/v1/standby/promotion", "").json(request)?;
        self.http.send_once(&request).await?.json()
    }

    /// Returns the effects that a promotion would have, without writing anything. The first address must be a standby's.
    ///
    /// # Errors
    /// See [`Http::send_once`](crate::Http::send_once).
    pub async fn dry_run_promotion(&self, request: &PromotionRequest) -> Result<PromotionReport, Error> {
        let request = HttpRequest::post("/v1/standby/promotion/dry-run", "").json(request)?;
        self.http.send_once(&request).await?.json()
    }
}
