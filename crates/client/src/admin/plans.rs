//! Plans and manifests of application versions.

use super::Admin;
use crate::http::escape;
use crate::wire::{
    AppManifest, ChangePlan, Code, ExtendedManifest, InternalCommands, PlanPreview, Planned, VersionInfo,
};
use crate::{Error, HttpRequest, RequestError, RetryPolicy};

/// The first cluster level that has row schemas and `skip_scan`.
const ROW_CHECKS_LEVEL: u16 = 4;

impl Admin {
    /// Plans the installation or upgrade of an application. Upload its module first.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn plan(&self, plan: &ChangePlan) -> Result<Planned, RequestError> {
        let request = || HttpRequest::post("/v1/changes", "");
        self.send_plan(request, plan).await
    }

    /// Checks a plan and predicts its steps, without changing anything.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn preview(&self, plan: &ChangePlan) -> Result<PlanPreview, RequestError> {
        let request = || HttpRequest::post("/v1/changes/dry-run", "").repeat(RetryPolicy::Freely);
        self.send_plan(request, plan).await
    }

    /// Sends a plan, and sends it again without its optional parts if a node of an earlier release rejects them.
    /// Checking the level first would omit them wrongly at a node that has not applied the current level yet.
    async fn send_plan<T: serde::de::DeserializeOwned>(
        &self,
        request: fn() -> HttpRequest,
        plan: &ChangePlan,
    ) -> Result<T, RequestError> {
        let mut response = self.http.send_explained(&request().json(plan)?).await;
        let is_invalid = |it: &RequestError| matches!(&it.error, Error::Problem(problem) if [400, 413, 422].contains(&problem.status));
        if plan.has_row_checks()
            && response.as_ref().is_err_and(is_invalid)
            && self.node_status().await?.level < ROW_CHECKS_LEVEL
        {
            let request = request().json(&plan.clone().without_row_checks())?;
            response = self.http.send_explained(&request).await;
        }
        Ok(response?.json()?)
    }

    /// Returns the complete manifest of a version that [`Admin::app`] lists.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn manifest(&self, version: &VersionInfo) -> Result<AppManifest, Error> {
        let manifest = version.planned();
        let mut declared = self.internal_commands(&manifest.application).await?;
        let mut manifest = AppManifest::from(ExtendedManifest {
            internal_commands: declared.versions.remove(&manifest.version).unwrap_or_default(),
            endpoints: declared.endpoints.remove(&manifest.version).unwrap_or_default(),
            manifest,
        });
        manifest.propagate_idempotency_keys = declared.propagate_idempotency_keys.contains(&manifest.version);
        manifest.steps = declared.steps.remove(&manifest.version).unwrap_or_default();
        let mut chains = declared.chains.remove(&manifest.version).unwrap_or_default();
        let schemas = declared.row_schemas.remove(&manifest.version).unwrap_or_default();
        for table in &mut manifest.tables {
            table.schema = schemas.get(&table.name).and_then(|text| json::parse(text).ok());
            table.chain = chains.remove(&table.name).unwrap_or_default();
        }
        manifest.migrations = declared.migrations.remove(&manifest.version);
        manifest.baseline = declared.baselines.remove(&manifest.version);
        if manifest.migrations.is_some() {
            // The cluster has derived these.
            (manifest.moves, manifest.steps) = (Vec::new(), Vec::new());
            manifest
                .tables
                .iter_mut()
                .for_each(|it| (it.shape, it.chain) = (1, Vec::new()));
        }
        Ok(manifest)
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
