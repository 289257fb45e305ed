//! Application versions with internal commands.

use super::Admin;
use crate::Error;
use crate::http::escape;
use crate::wire::{Code, DryRun, ExtendedPlanRequest, InternalCommands, Planned};

impl Admin {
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

    /// Returns the internal commands of each version of an application.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn internal_commands(&self, application: &str) -> Result<InternalCommands, Error> {
        let path = format!("/v1/apps/{}/internal-commands", escape(application));
        match self.http.get_json(&path).await {
            // Releases before 0.3.0 have neither the route nor internal commands.
            Err(error) if error.code() == Code::NotFound => Ok(InternalCommands::default()),
            result => result,
        }
    }
}
