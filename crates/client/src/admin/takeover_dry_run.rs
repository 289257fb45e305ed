//! The dry run of a takeover.

use super::Admin;
use crate::Error;
use crate::wire::{TakeoverDryRun, TakeoverRequest};

impl Admin {
    /// Lists what [`Admin::take_over`] would leave behind, change or refuse. Neither cluster is modified.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The code is `not_found` if the node runs release 0.2.0.
    pub async fn dry_run_takeover(&self, parameters: &TakeoverRequest) -> Result<TakeoverDryRun, Error> {
        self.http.post_idempotent("/v1/takeovers/dry-run", parameters).await
    }
}
