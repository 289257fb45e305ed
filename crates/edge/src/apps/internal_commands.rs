//! `GET /v1/apps/{app}/internal-commands`

use axum::Json;
use client::wire::{Code, InternalCommands};
use machine::{Baseline, MigrationHistory, ReadError};

use super::convert::history;
use crate::codes::ApiError;
use crate::http::error_sets::{ANY, problems};
use crate::http::extract::UrlPath;
use crate::service::Api;

problems!(Problems: ANY, &[Code::UnknownApplication, Code::Unavailable]);

/// List an application's internal commands
///
/// Returns the commands that only the application's timers and calls can run, and the endpoints that it may call.
/// Manifests in responses omit the fields `internal`, `endpoints`, `propagate_idempotency_keys`, `steps`, `migrations`,
/// `baseline`, `chain` and a table's `schema`, because released clients would reject them. This response includes all of them.
#[utoipa::path(
    get, path = "/v1/apps/{app}/internal-commands", tag = "applications", operation_id = "list_internal_commands",
    responses((status = 200, description = "Command names by version.", body = InternalCommands), Problems),
)]
pub(crate) async fn list(api: Api, UrlPath(application): UrlPath<String>) -> Result<Json<InternalCommands>, ApiError> {
    let (_, catalog) = api.fresh_catalog().await?;
    if !catalog.applications.contains_key(&application) {
        return Err(ReadError::UnknownApplication(application).into());
    }
    let mut response = InternalCommands::default();
    for (version, contract) in catalog.contracts.get(&application).into_iter().flatten() {
        if !contract.internal.is_empty() {
            response.versions.insert(version.0, contract.internal.clone());
        }
        for (table, chain) in &contract.chains {
            let tables = response.chains.entry(version.0).or_default();
            tables.insert(table.clone(), chain.iter().map(|shape| shape.0).collect());
        }
        for (table, schema) in &contract.row_schemas {
            let tables = response.row_schemas.entry(version.0).or_default();
            tables.insert(table.clone(), schema.text().to_owned());
        }
        if !contract.steps.is_empty() {
            response.steps.insert(
                version.0,
                contract.steps.iter().map(super::convert::steps::show).collect(),
            );
        }
        if !contract.history.is_empty() {
            let MigrationHistory { baseline, migrations } = &contract.history;
            let migrations = migrations.iter().map(history::show_migration);
            response.migrations.insert(version.0, migrations.collect());
            let baseline = (*baseline != Baseline::default()).then(|| (version.0, history::show_baseline(baseline)));
            response.baselines.extend(baseline);
        }
        if contract.propagates_keys {
            response.propagate_idempotency_keys.insert(version.0);
        }
        if !contract.endpoints.is_empty() {
            response.endpoints.insert(version.0, contract.endpoints.clone());
        }
    }
    if let Some(active) = catalog.active_version(&application) {
        let applied = catalog.applied_steps(&application, active.manifest.version).into_iter();
        response.applied_steps = applied.map(|(name, version)| (name, version.0)).collect();
    }
    response.has_open_steps = catalog.has_open_steps(&application);
    let migration = catalog.switched_migration(&application).map(|(id, ..)| id);
    for (id, _, upgrade) in catalog.switched_changes(&application) {
        let mut target = client::wire::RevertTarget::default();
        target.version = upgrade.from.unwrap_or_default().0;
        target.change = id.0;
        target.has_migration = migration == Some(id);
        response.revert_targets.push(target);
    }
    Ok(Json(response))
}
