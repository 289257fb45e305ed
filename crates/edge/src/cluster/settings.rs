//! `GET /v1/settings`, and `PUT` and `DELETE /v1/settings/{name}`

use axum::Json;
use axum::extract::Request;
use client::wire::{ClusterSettings, Code, SettingChanged, SettingRecord, SettingRequest};
use machine::{Body, ChangeSetting, Setting};

use crate::codes::ApiError;
use crate::http::error_sets::{CatalogProblems, WRITE, problems};
use crate::http::extract::UrlPath;
use crate::routing::forward::Forward;
use crate::service::{Api, Written};

problems!(Problems: WRITE, &[Code::ChangeRefused, Code::NotFound]);

/// List cluster settings
///
/// If a setting is not set, each node uses its own command-line flag. A setting without a flag is then disabled.
#[utoipa::path(
    get, path = "/v1/settings", tag = "cluster", operation_id = "list_settings",
    responses((status = 200, description = "All settings.", body = ClusterSettings), CatalogProblems),
)]
pub(crate) async fn list(api: Api) -> Result<Json<ClusterSettings>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let record = |setting: Setting| SettingRecord {
        name: setting.name().to_owned(),
        value: catalog.setting(setting),
        min: *setting.range().start(),
        max: *setting.range().end(),
    };
    let mut list = ClusterSettings::default();
    list.index = index.0;
    list.settings = Setting::ALL.into_iter().map(record).collect();
    list.leader_zones = Some(catalog.cluster.topology.leader_zones.clone());
    Ok(Json(list))
}

/// Change a cluster setting
///
/// The value applies on every node from the returned log index on, and overrides the node's flag. `scrub-interval` is
/// an alias of `scan-seconds`.
#[utoipa::path(
    put, path = "/v1/settings/{name}", tag = "cluster", operation_id = "change_setting",
    params(("name" = String, Path, description = "The setting's name, as listed by `GET /v1/settings`.", example = "stream-retain-hours")),
    request_body(content = SettingRequest, description = "The new value.", example = json!({"value": 720})),
    responses((status = 200, description = "The log entry that changed the setting.", body = SettingChanged), Problems),
)]
pub(crate) async fn set(
    api: Api,
    UrlPath(name): UrlPath<String>,
    request: Request,
) -> Result<Written<SettingChanged>, ApiError> {
    let setting = named(&name)?;
    let request = api.buffer_json(request, "a setting").await?;
    let input: SettingRequest = request.parse_json("{\"value\"}")?;
    change(&api, request, setting, Some(input.value)).await
}

/// Unset a cluster setting
///
/// Each node uses its own command-line flag again. A setting without a flag is disabled.
#[utoipa::path(
    delete, path = "/v1/settings/{name}", tag = "cluster", operation_id = "unset_setting",
    params(("name" = String, Path, description = "The setting's name, as listed by `GET /v1/settings`.", example = "stream-retain-hours")),
    responses((status = 200, description = "The log entry that unset the setting.", body = SettingChanged), Problems),
)]
pub(crate) async fn unset(
    api: Api,
    UrlPath(name): UrlPath<String>,
    request: Request,
) -> Result<Written<SettingChanged>, ApiError> {
    let setting = named(&name)?;
    let request = api.buffer(request, "a setting").await?;
    change(&api, request, setting, None).await
}

async fn change(
    api: &Api,
    request: Forward,
    setting: Setting,
    value: Option<u64>,
) -> Result<Written<SettingChanged>, ApiError> {
    let body = Body::ChangeSetting(ChangeSetting { setting, value });
    api.commit(request, body, true, |index| SettingChanged {
        index: index.0,
        name: setting.name().to_owned(),
        value,
    })
    .await
}

fn named(name: &str) -> Result<Setting, ApiError> {
    let unknown = || format!("there is no setting {name:?}: `GET /v1/settings` lists them; the request had no effect");
    Setting::named(name).ok_or_else(|| ApiError::new(Code::NotFound, unknown()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scrub_interval_is_an_alias() {
        assert_eq!(named("scrub-interval").ok(), Some(Setting::ScanSeconds));
    }
}
