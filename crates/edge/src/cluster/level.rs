//! `GET /v1/level`, `POST /v1/level/raise`, `POST /v1/level/hold` and `POST /v1/level/release`

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::Request;
use client::wire::{Code, LevelAhead, LevelInfo, LevelKnown, LevelRaised, LevelResponse, RaiseRequest};
use machine::{Body, Catalog, Decision, Feature, Index, Level, NextLevel, NodeId, RaiseWithout, next_level};

use crate::apps::changes;
use crate::codes::{self, ApiError};
use crate::http::error_sets::{CatalogProblems, ControlProblems};
use crate::members;
use crate::service::{Api, Written};

/// Show the cluster's level
///
/// Nodes of two releases can run side by side. The features of the newer release form a numbered level, which a log
/// entry enables once every member supports it. Until then, each node can be downgraded to its old binary.
#[utoipa::path(
    get, path = "/v1/level", tag = "cluster", operation_id = "show_level",
    responses((status = 200, description = "The current level, and the blockers of the next one.", body = LevelInfo), CatalogProblems),
)]
pub(crate) async fn show(api: Api) -> Result<Json<LevelInfo>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let next = next_level(&catalog, &BTreeSet::new(), api.now().log);
    let show_next = |next: NextLevel| LevelAhead {
        level: next.level.0,
        blockers: changes::show_blockers(&catalog, next.blockers, api.now()),
    };
    let members = catalog.voters.union(&catalog.learners);
    let known = members.filter_map(|id| Some((id, catalog.cluster.nodes.get(id)?)));
    let raised = catalog.raises().filter_map(|(change, raise)| {
        let event = change.history.last()?;
        Some(LevelRaised {
            index: event.index.0,
            time_ms: event.time.0,
            from: raise.from.0,
            to: raise.to.0,
        })
    });
    Ok(Json(LevelInfo {
        index: index.0,
        level: catalog.cluster.level.0,
        faults: catalog.faults().map(str::to_owned).collect(),
        held: catalog.is_level_held(),
        nodes: known
            .map(|(id, node)| LevelKnown {
                node: id.0,
                name: node.name.clone(),
                binary: node.version().to_owned(),
                knows: node.holds().unwrap_or(node.level_max).0,
            })
            .collect(),
        raised: raised.collect(),
        next: next.map(show_next),
    }))
}

/// Raise the level
///
/// Raises the level by one, permanently. The new level applies from the next entry on, and binaries that do not support
/// it can no longer start. Repeating the request raises the level again if every member supports a higher one.
#[utoipa::path(
    post, path = "/v1/level/raise", tag = "cluster", operation_id = "raise_level",
    request_body(content = Option<RaiseRequest>, description = "Optional.", example = json!({"without": ["c"]})),
    responses((status = 200, description = "The new level, and the index of the log entry that raised it.", body = LevelResponse), ControlProblems),
)]
pub(crate) async fn raise(api: Api, request: Request) -> Result<Written<LevelResponse>, ApiError> {
    let request = api.buffer_json(request, "a request to raise the level").await?;
    let requested: RaiseRequest =
        request.parse_optional_json("a request to raise the level, {\"without\": [names]} or an empty body")?;
    let (index, catalog) = api.fresh_catalog().await?;
    let without = members::resolve_names(&catalog, &requested.without)?;
    let Some(next) = next_level(&catalog, &without, api.now().log) else {
        return Err(refused(format!(
            "the level is {}, and no member supports a higher one: upgrade all members to a newer binary first",
            catalog.cluster.level
        )));
    };
    if !next.blockers.is_empty() {
        let reasons: Vec<String> = next
            .blockers
            .into_iter()
            .map(|blocker| blocker.kind.to_string())
            .collect();
        return Err(refused(reasons.join("; ")));
    }
    let mut warnings = open_move_warnings(&catalog, next.level);
    warnings.extend(api.cluster.level_warning());
    let with_warnings = |mut response: LevelResponse| {
        response.warnings = warnings;
        response
    };
    if requested.dry_run {
        let response = LevelResponse::new(index.0, next.level.0);
        return Ok(Written::Unchanged(with_warnings(response)));
    }
    let body = if without.is_empty() {
        Body::RaiseLevel(next.level)
    } else {
        Body::RaiseWithout(RaiseWithout {
            level: next.level,
            without,
        })
    };
    let respond = |index| with_warnings(decided(&api, index));
    api.commit(request, body, false, respond).await
}

/// Describes each move that has begun without remainders, if a raise to `next` enables them.
fn open_move_warnings(catalog: &Catalog, next: Level) -> Vec<String> {
    if catalog.has(Feature::Remainders) || next < Feature::Remainders.level() {
        return Vec::new();
    }
    let describe = |application: &String| {
        let moving = catalog.moving(application)?;
        let tables: BTreeSet<&str> = moving.moves.iter().map(|one| one.spec.from.as_str()).collect();
        let (id, level, tables) = (moving.change, catalog.cluster.level, Vec::from_iter(tables).join(", "));
        let remedy = if moving.switched {
            format!("Before a revert, run `seachange change revert {id} --dry-run`")
        } else {
            format!("To prevent that, run `seachange change abort {id}`, and upgrade again at level {next}")
        };
        Some(format!(
            "the open move of change {id} ({application}: {tables}) keeps the behavior of level {level}, so it can \
             drop rows without approval, and its revert can lose values. {remedy}"
        ))
    };
    catalog.applications.keys().filter_map(describe).collect()
}

/// Hold the level
///
/// Until the hold is released, the level is not raised automatically and cannot be raised manually. Every member can
/// therefore still be downgraded to its old binary. The hold survives such a downgrade.
#[utoipa::path(
    post, path = "/v1/level/hold", tag = "cluster", operation_id = "hold_level",
    responses((status = 200, description = "The level, and the log index at which it is held.", body = LevelResponse), ControlProblems),
)]
pub(crate) async fn hold(api: Api, request: Request) -> Result<Written<LevelResponse>, ApiError> {
    let request = api.buffer(request, "a request to hold the level").await?;
    let (_, catalog) = api.fresh_catalog().await?;
    if catalog.hold_level().is_empty() && !catalog.is_level_held() {
        return Err(refused(
            "the level does not need a hold: no member supports a higher level; to hold it during an upgrade, use \
             `seachange roll --hold`"
                .to_owned(),
        ));
    }
    let respond = |index| decided(&api, index);
    let status = api.cluster.status();
    match status.leader.filter(|leader| *leader != status.node) {
        Some(leader) if !catalog.has(Feature::Access) => {
            let index = hold_through_peer(&api, &catalog, leader).await?;
            Ok(Written::Applied(index, respond(index)))
        }
        Some(_) | None => api.propose_registrations(request, Catalog::hold_level, respond).await,
    }
}

/// Proposes the hold over the peer protocol, because a leader of release 0.1.0 has no route to which the request could
/// be forwarded. The entries name no principal, so this must be used only at a level without access control.
async fn hold_through_peer(api: &Api, catalog: &Catalog, leader: NodeId) -> Result<Index, ApiError> {
    for registration in catalog.hold_level() {
        let decision = api.cluster.propose_to(leader, &Body::RegisterNode(registration)).await;
        // A hold is idempotent, so the client can repeat the request after any failure.
        let unavailable = |error| {
            ApiError::new(
                Code::Unavailable,
                format!("the leader did not record the hold: {error}"),
            )
        };
        if let Decision::Refused { code, reason } = decision.map_err(unavailable)? {
            return Err(codes::from_rejection(code, &reason));
        }
    }
    Ok(api.fresh_catalog().await?.0)
}

/// Release the hold on the level
///
/// The level can be raised again. It is raised automatically ten minutes after the last member starts a binary that
/// supports the next level.
#[utoipa::path(
    post, path = "/v1/level/release", tag = "cluster", operation_id = "release_level",
    responses((status = 200, description = "The level, and the log index at which the hold is released.", body = LevelResponse), ControlProblems),
)]
pub(crate) async fn release(api: Api, request: Request) -> Result<Written<LevelResponse>, ApiError> {
    let request = api.buffer(request, "a request to release the level").await?;
    api.propose_registrations(request, Catalog::release_level, |index| decided(&api, index))
        .await
}

fn decided(api: &Api, index: Index) -> LevelResponse {
    LevelResponse::new(index.0, api.cluster.catalog().cluster.level.0)
}

fn refused(detail: String) -> ApiError {
    ApiError::new(Code::ChangeRefused, detail)
}
