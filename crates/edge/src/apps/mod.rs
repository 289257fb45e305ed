//! `GET /v1/apps` and `GET /v1/apps/{app}`

pub(crate) mod batch;
pub(crate) mod changes;
pub(crate) mod commands;
pub(crate) mod convert;
pub(crate) mod dry_run;
pub(crate) mod internal_commands;
pub(crate) mod manifest_depth;
pub(crate) mod modules;
pub(crate) mod old_readers;
mod pending_payloads;
pub(crate) mod programs;
pub(crate) mod queries;
pub(crate) mod redact;
pub(crate) mod rehearsal;
pub(crate) mod removal;
pub(crate) mod repair;
pub(crate) mod service;
pub(crate) mod sessions;
pub(crate) mod step_preview;
mod streams;
pub(crate) mod transform_package;
pub(crate) mod usage;

use axum::Json;
use axum::http::{HeaderMap, Uri};
use client::wire::{ApplicationInfo, ApplicationList, Code, RemovedAt, VersionSwitch};
use machine::log::codec::Codec;
use machine::{Application, ApplicationVersion, ArchivedVersion, Catalog, Consistency, ReadValue, Version};

use self::convert::show_version;
pub(crate) use self::convert::{history, read_contract, read_manifest};
use crate::codes::ApiError;
use crate::http::error_sets::{ANY, CatalogProblems, problems};
use crate::http::extract::{UrlPath, parameter_bytes};
use crate::principal::principal_of;
use crate::service::Api;
use crate::tables::{conversion, indexes, moves};

problems!(ShowProblems: ANY, &[Code::UnknownApplication, Code::NotFound, Code::Unavailable]);

/// List applications
#[utoipa::path(
    get, path = "/v1/apps", tag = "applications", operation_id = "list_applications",
    responses((status = 200, description = "The applications, ordered by name.", body = ApplicationList), CatalogProblems),
)]
pub(super) async fn list(api: Api, headers: HeaderMap) -> Result<Json<ApplicationList>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let caller = principal_of(&headers).caller;
    let apps = catalog
        .applications
        .iter()
        .map(|(name, application)| info(&catalog, name, application))
        .map(|app| redact::application_for(&catalog, app, caller.as_ref()));
    Ok(Json(ApplicationList {
        index: index.0,
        apps: apps.collect(),
    }))
}

/// Show an application
///
/// Returns the application's versions with their manifests, the active version, and the running change. Archived
/// versions are omitted unless `version` names one.
#[utoipa::path(
    get, path = "/v1/apps/{app}", tag = "applications", operation_id = "show_application",
    params(
        ("version" = Option<u32>, Query, description = "Return only this version, even if it is archived.", example = 1),
    ),
    responses((status = 200, description = "The application.", body = ApplicationInfo), ShowProblems),
)]
pub(super) async fn show(
    api: Api,
    UrlPath(name): UrlPath<String>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Json<ApplicationInfo>, ApiError> {
    let (_, catalog) = api.fresh_catalog().await?;
    let Some(application) = catalog.applications.get(&name) else {
        return Err(machine::ReadError::UnknownApplication(name).into());
    };
    let caller = principal_of(&headers).caller;
    let mut app = redact::application_for(&catalog, info(&catalog, &name, application), caller.as_ref());
    // Do not use `UrlQuery`, which rejects unknown parameters. Released versions of this route ignore them.
    if let Some(version) = parameter_bytes(&uri, "version") {
        let version = std::str::from_utf8(&version).ok().and_then(|text| text.parse().ok());
        let version = version.ok_or_else(|| ApiError::malformed("`version` must be a version number"))?;
        select_version(&api, &mut app, version).await?;
    }
    Ok(Json(app))
}

/// Reduces `app` to one version, which is read from the archive if the catalog no longer has it.
async fn select_version(api: &Api, app: &mut ApplicationInfo, version: u32) -> Result<(), ApiError> {
    app.versions.retain(|known| known.manifest.version == version);
    app.history.retain(|switch| switch.version == version);
    if !app.versions.is_empty() {
        return Ok(());
    }
    let read = ArchivedVersion::read(&app.name, Version(version));
    // The state is at least as recent as the catalog from which `app` was built.
    let ReadValue::Document(Some(row)) = api.read(read, Consistency::Stale).await?.value else {
        return Err(ApiError::new(
            Code::NotFound,
            format!("{} has no version {version}", app.name),
        ));
    };
    let archived = ArchivedVersion::from_bytes(&row).map_err(|error| {
        ApiError::new(
            Code::Internal,
            format!("archived version {version} is unreadable: {error}"),
        )
    })?;
    app.versions = vec![show_version(&archived.version, archived.contract.as_ref(), true)];
    let switches = archived.switches.iter().map(|index| VersionSwitch {
        index: index.0,
        version,
    });
    app.history = switches.collect();
    Ok(())
}

pub(super) fn info(catalog: &Catalog, name: &str, application: &Application) -> ApplicationInfo {
    let upcoming = catalog.upcoming_change(name).map(|(id, ..)| id);
    // A replacement is part of the open change.
    let change = upcoming
        .filter(|id| !catalog.is_replacement(*id))
        .or(application.reversible);
    let targets = Vec::from_iter(catalog.open_changes(name).map(|(.., upgrade)| upgrade.to));
    let show = |version: &ApplicationVersion| {
        let number = version.manifest.version;
        let is_retired = catalog.is_retired(name, number) && !targets.contains(&number);
        show_version(version, catalog.contract(name, number), is_retired)
    };
    ApplicationInfo {
        name: name.to_owned(),
        in_force: application.active.map(|version| version.0),
        versions: application.versions.values().map(show).collect(),
        change: change.map(|id| id.0),
        reversible: application.reversible.map(|id| id.0),
        history: application
            .history
            .iter()
            .map(|(index, version)| VersionSwitch {
                index: index.0,
                version: version.0,
            })
            .collect(),
        removed: catalog.removed.get(name).map(|removed| RemovedAt {
            index: removed.index.0,
            time_ms: removed.time.0,
            version: removed.version.0,
            reason: removed.reason.clone(),
        }),
        conversions: conversion::records(catalog, name),
        kept_tables: catalog
            .retained_tables(name)
            .map(|(table, _)| table.to_owned())
            .collect(),
        indexes: indexes::records(catalog, name),
        moves: moves::records(catalog, name),
    }
}
