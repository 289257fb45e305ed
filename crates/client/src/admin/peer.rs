//! Calls whose responses include information from the other cluster of a migration.

use super::Admin;
use crate::Error;
use crate::http::escape;
use crate::wire::{
    MigrationProgress, MigrationWithdrawn, PeerClusterHealth, PeerClusterList, PeerClusterState, RevertRequest,
    TakeBackDryRunRequest, TakeoverDryRun,
};

impl Admin {
    /// Lists the clusters that take part in a migration or takeover with this one, or did so earlier.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). Release 0.2.0 responds to all calls in this module with `not_found`.
    pub async fn peer_clusters(&self) -> Result<PeerClusterList, Error> {
        self.http.get_json("/v1/handover/peers").await
    }

    /// Returns the state of one of the [`Admin::peer_clusters`].
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). If the other cluster does not respond, the result has an `error`.
    pub async fn peer_cluster(&self, cluster: &str) -> Result<PeerClusterState, Error> {
        let path = format!("/v1/handover/peers/{}", escape(cluster));
        self.http.get_json(&path).await
    }

    /// Returns a summary of the health of one of the [`Admin::peer_clusters`].
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn peer_cluster_health(&self, cluster: &str) -> Result<PeerClusterHealth, Error> {
        let path = format!("/v1/handover/peers/{}/health", escape(cluster));
        self.http.get_json(&path).await
    }

    /// Returns the lag of a running migration, and compares its counts with those of the source cluster.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn migration_progress(&self, id: u64) -> Result<MigrationProgress, Error> {
        self.http.get_json(&format!("/v1/migrations/{id}/progress")).await
    }

    /// Makes the cluster tell the source of a stopped migration that the migration has ended.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn withdraw_migration(&self, id: u64) -> Result<MigrationWithdrawn, Error> {
        let path = format!("/v1/migrations/{id}/withdraw");
        self.http.post_idempotent(&path, &serde_json::Map::new()).await
    }

    /// Lists what [`Admin::revert_takeover`] would leave behind, change or refuse. Neither cluster is modified.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn dry_run_revert(&self, id: u64, parameters: &RevertRequest) -> Result<TakeoverDryRun, Error> {
        let path = format!("/v1/takeovers/{id}/revert/dry-run");
        self.http.post_idempotent(&path, parameters).await
    }

    /// Lists what [`Admin::take_back`] would leave behind, change or refuse. The successor's nodes make this call.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn dry_run_take_back(&self, parameters: &TakeBackDryRunRequest) -> Result<TakeoverDryRun, Error> {
        let path = "/v1/handover/take-back/dry-run";
        self.http.post_idempotent(path, parameters).await
    }
}
