//! Calls that revert or finalize a takeover, and that manage the relations to other clusters.

use super::Admin;
use crate::Error;
use crate::wire::{
    ClusterReport, ConfirmedReopenRequest, FinalizeRequest, ForceRequest, HandoverDecided, LineageRecord, OtherCluster,
    Planned, RevertRequest, StepTaken, TakeoverDryRun,
};

impl Admin {
    /// Returns the cluster's relations to other clusters, and the progress of a revert or a finalization.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). Release 0.2.0 responds with `not_found`.
    pub async fn lineage(&self) -> Result<LineageRecord, Error> {
        self.http.get_json("/v1/handover/lineage").await
    }

    /// Starts to revert a takeover. The result has the index of the request, whose progress [`Admin::lineage`] returns.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn revert_takeover(&self, id: u64, parameters: &RevertRequest) -> Result<StepTaken, Error> {
        let path = format!("/v1/takeovers/{id}/revert");
        self.http.post_idempotent(&path, parameters).await
    }

    /// Finalizes a takeover. The cluster then stops the source's reverse migrations in the background.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn finalize_takeover(&self, id: u64, parameters: &FinalizeRequest) -> Result<StepTaken, Error> {
        let path = format!("/v1/takeovers/{id}/finalize");
        self.http.post_idempotent(&path, parameters).await
    }

    /// Like [`Admin::reopen`], but can name the clusters that are destroyed.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn reopen_confirmed(&self, parameters: &ConfirmedReopenRequest) -> Result<HandoverDecided, Error> {
        self.http.post_json("/v1/handover/reopen", parameters).await
    }

    /// Makes the cluster stop monitoring another cluster, and stop expecting a takeover by it.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn forget_cluster(&self, cluster: &str) -> Result<HandoverDecided, Error> {
        let cluster = cluster.to_owned();
        let parameters = OtherCluster { cluster };
        self.http.post_json("/v1/handover/forget", &parameters).await
    }

    /// Asks a cluster to take over from its successor, whose leader makes this call during a revert. It is safe to retry.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn take_back(&self, successor: &str) -> Result<Planned, Error> {
        let cluster = successor.to_owned();
        let parameters = OtherCluster { cluster };
        self.http.post_idempotent("/v1/handover/take-back", &parameters).await
    }

    /// Sends the findings of the calling cluster's leader, and returns the receiver's.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn exchange_reports(&self, report: &ClusterReport) -> Result<ClusterReport, Error> {
        self.http.post_idempotent("/v1/handover/reports", report).await
    }
}

/// The calls that follow the loss of another cluster.
impl Admin {
    /// Lists the inconsistencies with which this cluster would serve without another one.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). Releases before 0.5.0 respond with `not_found`.
    pub async fn gaps(&self, cluster: &str) -> Result<TakeoverDryRun, Error> {
        let path = format!("/v1/handover/peers/{}/gaps", crate::http::escape(cluster));
        self.http.get_json(&path).await
    }

    /// Like [`Admin::force_takeover`], but accepts the named losses.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The code is `change_refused` if a loss is not accepted.
    pub async fn force_takeover_with(&self, id: u64, request: &ForceRequest) -> Result<StepTaken, Error> {
        self.http.post_json(&format!("/v1/takeovers/{id}/force"), request).await
    }
}
