//! `POST /v1/changes/{change}/revert/dry-run` and `…/finalize/dry-run`
//!
//! Each dry run has its own route, because a released node would ignore a parameter and perform the step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::Json;
use axum::extract::Request;
use bytes::Bytes;
use client::wire::{Code, DroppedValues, FinalizePreview, FinalizePreviewRequest, RevertPreview};
use machine::{Action, Catalog, ChangeId, Feature, Requester, Right, RunningSteps, Stage, TableId, Upgrade, Version};

use super::changes::{show_stage, unknown};
use crate::codes::{self, ApiError};
use crate::http::error_sets::{CALL, READ, problems};
use crate::http::extract::UrlPath;
use crate::principal::principal_of;
use crate::service::Api;
use crate::tables::remainders::{self, Position};

/// The maximum number of rows that one request examines.
pub(crate) const PAGE_ROWS_MAX: u64 = 10_000;
/// The time after which a request starts no further read. It is well below the timeout of a node's first attempt.
const PAGE_TIME_MAX: Duration = Duration::from_millis(300);

const STEP: &[Code] = &[
    Code::UnknownChange,
    Code::ChangeRefused,
    Code::TooLarge,
    Code::UnsupportedMediaType,
];
problems!(RevertProblems: READ, STEP);
problems!(FinalizeProblems: READ, STEP, CALL);

/// Check the revert of an application upgrade
///
/// Returns the version that would become active, whether the revert would be rejected, and what it can lose. The
/// request has no effect.
#[utoipa::path(
    post, path = "/v1/changes/{change}/revert/dry-run", tag = "changes", operation_id = "preview_revert",
    params(("change" = u64, Path, description = "The change's id.", example = 5)),
    responses((status = 200, description = "The findings.", body = RevertPreview), RevertProblems),
)]
pub(crate) async fn revert(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Json<RevertPreview>, ApiError> {
    let (id, principal) = (ChangeId(id), principal_of(request.headers()));
    api.buffer(request, "a dry run").await?;
    let (_, catalog) = api.fresh_catalog().await?;
    let upgrade = switched_upgrade(&api, &catalog, id, &principal)?;
    let mut preview = RevertPreview::default();
    preview.application = upgrade.application.clone();
    preview.version = upgrade.from.unwrap_or_default().0;
    let id = reverted_migration(&catalog, id);
    preview.warnings = catalog.untracked_split_warnings(id);
    preview.warnings.extend(loss_warning(&catalog, id));
    preview.warnings.extend(call_warning(&api, &catalog, upgrade));
    preview
        .warnings
        .extend(super::streams::revert_warnings(&catalog, upgrade));
    if let Some(reverted) = catalog.upgrade(id) {
        preview
            .warnings
            .extend(super::pending_payloads::revert_warning(&api, &catalog, reverted).await?);
    }
    if let Some(running) = catalog.stepping(&upgrade.application).filter(|it| it.change == id) {
        preview
            .warnings
            .extend(removal_warning(&catalog, &upgrade.application, running));
        preview
            .warnings
            .extend(displaced_warning(&api, &upgrade.application).await?);
    }
    if let Some(rows) = catalog.partial_rows(id) {
        let problem = format!("the revert would restore partial documents: {rows}");
        if catalog.revert_needs_approval(id) {
            preview.blocker = Some(format!(
                "{problem}. Delete the remaining parts, write the missing ones, or run `seachange change approve {id}`"
            ));
        } else {
            preview.warnings.push(problem);
        }
    }
    Ok(Json(preview))
}

/// Returns the change with a migration that a revert of the change `id` includes, or else `id`.
pub(super) fn reverted_migration(catalog: &Catalog, id: ChangeId) -> ChangeId {
    let upgrade = catalog.upgrade(id);
    let migration = upgrade.and_then(|upgrade| catalog.switched_migration(&upgrade.application));
    migration.map_or(id, |(migration, ..)| migration.max(id))
}

/// Returns a warning if the revert restores rows that a migration has removed, such as duplicates.
fn removal_warning(catalog: &Catalog, name: &str, running: &RunningSteps) -> Option<String> {
    let mut steps = running.steps.iter();
    let is_migration = steps.any(|it| !catalog.history_of(name, it.bound.version).is_empty());
    (is_migration && running.approved).then(|| {
        "the revert restores the rows that the migration has removed. The next upgrade decides again which rows to remove, \
         so later writes can make it keep them, or remove others"
            .to_owned()
    })
}

/// Returns a warning if values are displaced. A write through a step can displace those of other rows in its group.
async fn displaced_warning(api: &Api, name: &str) -> Result<Option<String>, ApiError> {
    let (_, page) = remainders::read(api, name, machine::remainders::Request::Summary).await?;
    let displaced = page
        .stores
        .iter()
        .filter(|it| it.purpose == machine::remainders::Purpose::Displaced);
    let count: u64 = displaced.map(|it| it.totals.records).sum();
    Ok((count > 0).then(|| {
        format!(
            "the revert does not restore the values that later writes have displaced ({count}): `seachange app \
             remainders {name}` lists them"
        )
    }))
}

/// Returns a warning if the version that a revert restores cannot receive the results of existing calls.
fn call_warning(api: &Api, catalog: &Catalog, upgrade: &Upgrade) -> Option<String> {
    let (name, version) = (&upgrade.application, upgrade.from?);
    let manifest = &catalog.applications.get(name)?.versions.get(&version)?.manifest;
    let calls = api.cluster.call_overview().state;
    calls.obstacle(catalog, manifest, catalog.contract(name, version))?;
    let unsent = if catalog.has(Feature::HeldCalls) {
        "held"
    } else {
        "still sent"
    };
    Some(format!(
        "version {version} cannot receive the results of some existing calls. Pending calls are {unsent}, and results \
         wait for a version that accepts them (seachange call list {name})"
    ))
}

/// Check the finalization of an application upgrade
///
/// Counts the values that finalizing would discard, and the rows that the new version cannot read. Each request examines
/// at most 10,000 rows of one table, and has no effect. While the response has `next`, repeat the request with `cursor`
/// set to it. A caller that may not read a table gets only the counts of its first page.
#[utoipa::path(
    post, path = "/v1/changes/{change}/finalize/dry-run", tag = "changes", operation_id = "preview_finalize",
    params(("change" = u64, Path, description = "The change's id.", example = 5)),
    request_body(content = Option<FinalizePreviewRequest>, description = "The page to examine.", example = json!({"limit": 1000})),
    responses((status = 200, description = "The findings of one page.", body = FinalizePreview), FinalizeProblems),
)]
pub(crate) async fn finalize(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Json<FinalizePreview>, ApiError> {
    let (id, principal) = (ChangeId(id), principal_of(request.headers()));
    let headers = request.headers().clone();
    let request = api.buffer_json(request, "a dry run").await?;
    let (_, catalog) = api.fresh_catalog().await?;
    let upgrade = switched_upgrade(&api, &catalog, id, &principal)?;
    if let Some(reason) = catalog.finalize_obstacle(id) {
        return Err(codes::from_rejection("step_refused", &reason));
    }
    let requested: FinalizePreviewRequest = request.parse_optional_json("{\"cursor\", \"limit\"} or an empty body")?;
    let position = Position::parse(requested.cursor.as_deref())?;
    let limit = requested.limit.unwrap_or(PAGE_ROWS_MAX).min(PAGE_ROWS_MAX);
    if limit == 0 {
        return Err(ApiError::malformed("limit must be at least 1"));
    }
    let mut preview = FinalizePreview::default();
    let migration = catalog.switched_migration(&upgrade.application);
    if let Some((migration, ..)) = migration.filter(|(migration, ..)| *migration <= id) {
        preview.warnings.extend(loss_warning(&catalog, migration));
        preview
            .warnings
            .extend(displacement_warnings(&catalog, &upgrade.application));
    }
    preview.warnings.extend(unreadable_warnings(&catalog, upgrade));
    if requested.cursor.is_none() {
        preview
            .warnings
            .extend(super::old_readers::warnings(&api, &catalog, (id, upgrade), &headers).await);
    }
    let mut tables = examined_tables(&catalog, id, &upgrade.application).split_off(&position.table);
    let Some((table, name)) = tables.pop_first() else {
        return Ok(Json(preview));
    };
    let may_read = catalog.allows(
        principal.caller.as_ref(),
        &Action::within(Right::Read, &upgrade.application, name),
    );
    let mut findings = DroppedValues::default();
    findings.table = name.to_owned();
    findings.is_redacted = !may_read;
    // A cursor within a table contains a key, so only a reader of the table may receive or choose one.
    let after = if may_read { position.key_in(table) } else { Bytes::new() };
    let last = scan(
        &api,
        &upgrade.application,
        Some((id, table)),
        after,
        limit,
        &mut findings,
    )
    .await?;
    // If the change has ended meanwhile, the reads have found nothing.
    switched_upgrade(&api, &api.cluster.catalog(), id, &principal)?;
    findings.is_complete = last.is_none();
    preview.findings = Some(findings);
    preview.next_table = tables.keys().next().map(|next| Position::cursor(*next, &[]));
    preview.next = match last.filter(|_| may_read) {
        Some(key) => Some(Position::cursor(table, &key)),
        None => preview.next_table.clone(),
    };
    Ok(Json(preview))
}

/// Describes the rows that the background checks have found, and the checks that have not finished.
fn unreadable_warnings<'a>(catalog: &'a Catalog, upgrade: &'a Upgrade) -> impl Iterator<Item = String> {
    let (name, version) = (&upgrade.application, upgrade.to);
    let is_paused = catalog.indexes.get(name).is_some_and(|it| it.paused);
    let unchecked = catalog.unchecked_tables(name).map(move |check| {
        let state = if is_paused { "is paused" } else { "has not finished" };
        let table = &check.table;
        format!("the check that version {version} can read the rows of table {table} {state}")
    });
    let unreadable = catalog.unreadable_tables(name).map(move |check| {
        let (count, table) = (check.failed, &check.table);
        format!("version {version} cannot read {count} of the rows in table {table} (seachange app convert {name})")
    });
    unreadable.chain(unchecked)
}

/// Describes the values of reverted versions that finalizing the application's moves would displace.
fn displacement_warnings(catalog: &Catalog, application: &str) -> BTreeSet<String> {
    let warnings = catalog.displaced_by_moves(application).map(|store| {
        format!(
            "finalizing the move displaces any values that the reverted version {} left in table {}. No later upgrade \
             restores them, but `seachange app remainders {application}` still lists them",
            store.version, store.table
        )
    });
    warnings.collect()
}

/// Examines up to `rows_max` rows after the key `after`. Returns the last key if more rows follow. `finalized` is the
/// last change to finalize and the table's id, or `None` for the open migration or conversion.
pub(crate) async fn scan(
    api: &Api,
    application: &str,
    finalized: Option<(ChangeId, TableId)>,
    mut after: Bytes,
    rows_max: u64,
    findings: &mut DroppedValues,
) -> Result<Option<Bytes>, ApiError> {
    let deadline = api.environment.clock.now() + PAGE_TIME_MAX;
    loop {
        let (table, limit) = (findings.table.clone(), (rows_max - findings.examined) as usize);
        let request = match finalized {
            Some((change, id)) => machine::remainders::Request::Finalization {
                change,
                id,
                table,
                after,
                limit,
            },
            None => machine::remainders::Request::Dropped { table, after, limit },
        };
        let (_, page) = remainders::read(api, application, request).await?;
        findings.examined += page.examined;
        findings.dropped += page.values.len() as u64;
        findings.unreadable += page.unreadable.len() as u64;
        if !findings.is_redacted {
            let keys = page
                .unreadable
                .iter()
                .map(|key| String::from_utf8_lossy(key).into_owned());
            findings.add_details(page.values.into_iter().map(|value| (value.pointer, 1)), keys);
        }
        match page.next {
            Some(key) if findings.examined < rows_max && api.environment.clock.now() < deadline => after = key,
            last => return Ok(last),
        }
    }
}

/// Returns the upgrade of change `id`, if the caller could revert or finalize it now.
fn switched_upgrade<'a>(
    api: &Api,
    catalog: &'a Catalog,
    id: ChangeId,
    principal: &Requester,
) -> Result<&'a Upgrade, ApiError> {
    let change = catalog.changes.get(&id).ok_or_else(|| unknown(id.0))?;
    let Some(upgrade) = catalog.upgrade(id) else {
        let detail = format!("change {id} has no dry run for this step, because it is not an application upgrade");
        return Err(ApiError::new(Code::ChangeRefused, detail).with_reason("not_an_upgrade"));
    };
    api.require(catalog, principal, &Action::with(Right::Change, &upgrade.application))?;
    if change.stage != Stage::Switched {
        let stage = show_stage(change.stage);
        let detail = format!("change {id} is {stage}: only a switched change can be reverted or finalized");
        return Err(codes::from_rejection("step_refused", &detail));
    }
    Ok(upgrade)
}

/// Returns the tables of the previous version that a switched upgrade reshapes or moves.
pub(crate) fn converted_tables<'a>(catalog: &Catalog, upgrade: &'a Upgrade) -> BTreeMap<TableId, &'a str> {
    let application = catalog.applications.get(&upgrade.application);

    let tables = upgrade.tables_before.iter().filter_map(|(name, id)| {
        let shape_in = |version: Version| Some(application?.versions.get(&version)?.manifest.table(name)?.shape);
        let shapes = shape_in(upgrade.from?).zip(shape_in(upgrade.to));
        let is_moved = catalog.replaced_table(&upgrade.application, *id).is_some();
        (is_moved || shapes.is_some_and(|(from, to)| from != to)).then_some((*id, name.as_str()))
    });
    tables.collect()
}

/// Returns the tables from which a finalization of the change `id`, and of the earlier ones, can discard values.
fn examined_tables<'a>(catalog: &'a Catalog, id: ChangeId, application: &str) -> BTreeMap<TableId, &'a str> {
    let migration = catalog.switched_migration(application).map(|(id, ..)| id);
    let mut tables = BTreeMap::new();
    for (change, _, upgrade) in catalog
        .switched_changes(application)
        .filter(|(change, ..)| *change <= id)
    {
        if migration == Some(change) {
            tables.extend(converted_tables(catalog, upgrade));
        }
        let before = upgrade.tables_before.iter().map(|(name, id)| (*id, name.as_str()));
        tables.extend(before.filter(|(_, name)| catalog.narrowed_schemas(upgrade, name).is_some()));
    }
    tables
}

/// Describes what a switched upgrade can lose, if the cluster has not retained all of its remainders.
pub(super) fn loss_warning(catalog: &Catalog, id: ChangeId) -> Option<String> {
    let upgrade = catalog.upgrade(id).filter(|_| !catalog.retains_remainders(id))?;
    let tables: Vec<&str> = converted_tables(catalog, upgrade).into_values().collect();
    let (from, to, level) = (upgrade.from?, upgrade.to, Feature::Remainders.level());
    (!tables.is_empty()).then(|| {
        format!(
            "change {id} can lose values, because it started below level {level}. Rows that version {to} wrote may \
             already have lost the fields that only version {from} has, and a revert can permanently lose the values \
             and rows that version {from} cannot represent. Affected tables: {}",
            tables.join(", ")
        )
    })
}
