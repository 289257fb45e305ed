//! `GET /v1/apps/{app}/internal-commands`, and the `internal` field of the commands in a plan.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use bytes::Bytes;
use client::wire::{Code, ExtendedPlanRequest, InternalCommands};
use machine::{PlanApplication, ReadError, Safeguards};

use super::changes;
use crate::codes::{self, ApiError};
use crate::http::Api;
use crate::http::extract::UrlPath;
use crate::http::json::parse;
use crate::http::openapi::problems::{ANY, problems};

problems!(Problems: ANY, &[Code::UnknownApplication, Code::Unavailable]);

/// List an application's internal commands
///
/// Returns the commands that only the application's timers can run. Manifests in responses omit the `internal` field,
/// because clients of 0.2.0 would reject it.
#[utoipa::path(
    get, path = "/v1/apps/{app}/internal-commands", tag = "applications", operation_id = "list_internal_commands",
    params(("app" = String, Path, description = "The application's name.", example = "ledger")),
    responses((status = 200, description = "Command names by version.", body = InternalCommands), Problems),
)]
pub(crate) async fn list(
    State(api): State<Arc<Api>>,
    UrlPath(application): UrlPath<String>,
) -> Result<Json<InternalCommands>, ApiError> {
    let (_, catalog) = api.fresh_catalog().await?;
    if !catalog.applications.contains_key(&application) {
        return Err(codes::from_read_error(&ReadError::UnknownApplication(application)));
    }
    let mut response = InternalCommands::default();
    for (version, contract) in catalog.contracts.get(&application).into_iter().flatten() {
        if !contract.internal.is_empty() {
            response.versions.insert(version.0, contract.internal.clone());
        }
    }
    Ok(Json(response))
}

/// Parses the body of a plan or a dry run.
pub(crate) fn parse_plan(body: &Bytes, api: &Api) -> Result<(PlanApplication, Safeguards), ApiError> {
    read_plan(parse(body, changes::PLAN_FORM)?, api)
}

/// Converts a plan to the form that the log stores.
pub(crate) fn read_plan(request: ExtendedPlanRequest, api: &Api) -> Result<(PlanApplication, Safeguards), ApiError> {
    let (plan, mut safeguards) = changes::read_plan(request.plan, api)?;
    if !request.internal_commands.is_empty() {
        safeguards.contract.get_or_insert_default().internal = request.internal_commands;
    }
    Ok((plan, safeguards))
}
