//! `GET /v1/changes/{change}/readers`: the clients whose reads would fail after a finalization.

use std::time::Duration;

use axum::Json;
use axum::http::HeaderMap;
use machine::{Action, Catalog, ChangeId, Feature, Right, Upgrade};
use serde::{Deserialize, Serialize};

use crate::codes::ApiError;
use crate::http::error_sets::AnyProblems;
use crate::http::extract::UrlPath;
use crate::principal::principal_of;
use crate::service::Api;
use crate::service::layouts::LayoutReader;
use crate::service::member_query::query_member;

/// The time after its last read for which a reader is listed.
const READER_TIME_MS: u64 = 3_600_000;
const MEMBER_TIME_MAX: Duration = Duration::from_secs(1);

/// The last read of a client.
#[derive(Serialize, Deserialize, utoipa::ToSchema)]
pub(crate) struct LayoutRead {
    /// The client.
    reader: LayoutReader,
    /// The time since the read.
    age_ms: u64,
}

fn local_reads(api: &Api, catalog: &Catalog, change: ChangeId) -> Vec<LayoutRead> {
    let Some(upgrade) = catalog.upgrade(change) else {
        return Vec::new();
    };
    let readers = api.layout_readers.of(&upgrade.application);
    let now_ms = api.environment.clock.wall_ms();
    let reads = readers.into_iter().map(|(reader, time)| LayoutRead {
        reader,
        age_ms: now_ms.saturating_sub(time),
    });
    let is_affected = |it: &LayoutRead| {
        Some(machine::Version(it.reader.version)) <= upgrade.from && catalog.ends_layout(upgrade, &it.reader.table)
    };
    reads
        .filter(|it| it.age_ms <= READER_TIME_MS && is_affected(it))
        .collect()
}

/// List this node's readers of an old layout
///
/// Returns the clients that have read, within the last hour, a layout that ends when the change is finalized. A node
/// records at most 256 readers for each application, in memory. The finalization's dry run combines the lists of all members.
#[utoipa::path(
    get, path = "/v1/changes/{change}/readers", tag = "changes", operation_id = "list_layout_readers",
    params(("change" = u64, Path, description = "The change's id.", example = 5)),
    responses((status = 200, description = "The readers.", body = Vec<LayoutRead>), AnyProblems),
)]
pub(crate) async fn readers(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    headers: HeaderMap,
) -> Result<Json<Vec<LayoutRead>>, ApiError> {
    let (id, catalog) = (ChangeId(id), api.cluster.catalog());
    if let Some(upgrade) = catalog.upgrade(id) {
        api.require(
            &catalog,
            &principal_of(&headers),
            &Action::with(Right::Change, &upgrade.application),
        )?;
    }
    Ok(Json(local_reads(&api, &catalog, id)))
}

/// Describes the clients of all members whose reads would fail after a finalization.
pub(crate) async fn warnings(
    api: &Api,
    catalog: &Catalog,
    (id, upgrade): (ChangeId, &Upgrade),
    headers: &HeaderMap,
) -> Vec<String> {
    let (status, path) = (api.cluster.status(), &format!("/v1/changes/{id}/readers"));
    let others = status
        .members
        .iter()
        .map(|it| it.node)
        .filter(|node| *node != status.node);
    let others = others.map(|node| async move {
        (
            node,
            query_member::<Vec<LayoutRead>>(api, node, path, headers, MEMBER_TIME_MAX).await,
        )
    });
    let (mut reads, mut warnings) = (local_reads(api, catalog, id), Vec::new());
    // At a lower level, a member may lack the route.
    let needs_all =
        catalog.has(Feature::Steps) && upgrade.tables_before.keys().any(|it| catalog.ends_layout(upgrade, it));
    for (node, listed) in futures::future::join_all(others).await {
        if listed.is_none() && needs_all {
            warnings.push(format!(
                "{} did not report its readers of the old layout",
                catalog.node_name(node)
            ));
        }
        reads.extend(listed.into_iter().flatten());
    }
    reads.sort_by(|one, other| (&one.reader, one.age_ms).cmp(&(&other.reader, other.age_ms)));
    reads.dedup_by(|one, other| one.reader == other.reader);
    warnings.extend(reads.into_iter().map(|LayoutRead { reader, age_ms }| {
        let (LayoutReader { principal, host, version, table }, age) = (reader, age_ms / 1000);
        format!("{principal:?} at {host} read {table} in the layout of version {version} {age} s ago. Such reads fail after the finalization")
    }));
    warnings
}
