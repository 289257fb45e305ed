//! The methods that accept or return the types of earlier releases.

use super::Admin;
use crate::Error;
use crate::wire::{AnyChangeList, DryRun, ExtendedPlanRequest, PlanRequest, Planned, Status, StatusDetails};

impl Admin {
    /// Returns the fields of [`Admin::node_status`] that release 0.2.0 had.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn status(&self) -> Result<Status, Error> {
        self.node_status().await.map(Status::from)
    }

    /// Returns [`Admin::status`] together with the node's timer backlog.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn status_details(&self) -> Result<StatusDetails, Error> {
        self.http.get_json("/v1/status").await
    }

    /// Plans a change.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn plan_change(&self, plan: &PlanRequest) -> Result<Planned, Error> {
        self.http.post_json("/v1/changes", plan).await
    }

    /// Returns the effects that a plan would have, without writing anything.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn dry_run(&self, plan: &PlanRequest) -> Result<DryRun, Error> {
        self.http.post_idempotent("/v1/changes/dry-run", plan).await
    }

    /// Plans a change like [`Admin::plan_change`], to a version that may have internal commands.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn plan_extended(&self, plan: &ExtendedPlanRequest) -> Result<Planned, Error> {
        self.http.post_json("/v1/changes", plan).await
    }

    /// Checks a plan like [`Admin::dry_run`], for a version that may have internal commands.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn dry_run_extended(&self, plan: &ExtendedPlanRequest) -> Result<DryRun, Error> {
        self.http.post_idempotent("/v1/changes/dry-run", plan).await
    }

    /// Lists changes of every kind, with their common fields. A node of the first release has only application changes.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn all_changes(&self) -> Result<AnyChangeList, Error> {
        self.http.get_json("/v1/changes/all").await
    }
}
