//! Remainders, and the effect that reverting or finalizing a change has on stored values.

use super::Admin;
use crate::Error;
use crate::http::{escape, query_string};
use crate::wire::{
    FinalizePreview, FinalizePreviewRequest, PurgeRemaindersRequest, RemainderList, RemainderPage, RemainderParameters,
    RemaindersPurged, RevertPreview, RevertResponse, StepRequest,
};

impl Admin {
    /// Returns the number and size of an application's remainders.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The code is `not_found` if the node runs release 0.3.0 or earlier.
    pub async fn remainders(&self, app: &str) -> Result<RemainderList, Error> {
        let path = format!("/v1/apps/{}/remainders", escape(app));
        self.http.get_json(&path).await
    }

    /// Returns one page of the values in a table's remainders.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The code is `not_found` if the node runs release 0.3.0 or earlier.
    pub async fn remainder_values(
        &self,
        app: &str,
        table: &str,
        parameters: &RemainderParameters,
    ) -> Result<RemainderPage, Error> {
        let query = query_string(&[
            ("limit", parameters.limit.map(|limit| limit.to_string())),
            ("cursor", parameters.cursor.clone()),
        ]);
        let path = format!("/v1/apps/{}/tables/{}/remainders{query}", escape(app), escape(table));
        self.http.get_json(&path).await
    }

    /// Permanently deletes the values of reverted versions, displaced values, or both.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The code is `not_found` if the node runs release 0.3.0 or earlier.
    pub async fn purge_remainders(
        &self,
        app: &str,
        request: &PurgeRemaindersRequest,
    ) -> Result<RemaindersPurged, Error> {
        let path = format!("/v1/apps/{}/remainders/purge", escape(app));
        self.http.post_json(&path, request).await
    }

    /// Reverts a change like [`Admin::revert`], and also returns the cluster's warnings.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn revert_with_warnings(&self, id: u64, reason: Option<String>) -> Result<RevertResponse, Error> {
        let path = format!("/v1/changes/{id}/revert");
        self.http.post_json(&path, &StepRequest { reason }).await
    }

    /// Describes what reverting an application upgrade would do.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The code is `not_found` if the node runs release 0.3.0 or earlier.
    pub async fn preview_revert(&self, id: u64) -> Result<RevertPreview, Error> {
        let path = format!("/v1/changes/{id}/revert/dry-run");
        self.http.post_idempotent(&path, &serde_json::json!({})).await
    }

    /// Counts the values that finalizing an application upgrade would discard from one page of rows.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The code is `not_found` if the node runs release 0.3.0 or earlier.
    pub async fn preview_finalize(&self, id: u64, request: &FinalizePreviewRequest) -> Result<FinalizePreview, Error> {
        let path = format!("/v1/changes/{id}/finalize/dry-run");
        self.http.post_idempotent(&path, request).await
    }
}
