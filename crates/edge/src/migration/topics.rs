//! `POST /v1/topic-migrations` and `POST /v1/handover/topics`: the target's and the source's side of a topic migration.

use std::collections::BTreeSet;

use axum::extract::Request;
use client::Admin;
use client::wire::{Code, Planned, TopicMigrationRequest};
use machine::kafka::Topic;
use machine::log::codec::Codec;
use machine::migration::model::topics::{Chunk, TopicPage, TopicPageRequest, TopicState};
use machine::migration::topics::TopicMigrationOptions;
use machine::{Action, Body, Consistency, Feature, Right, TimeMs};

use super::remote::{announce, other_cluster, remote_error, update_source};
use crate::codes::{self, ApiError};
use crate::http::check_numbers;
use crate::http::error_sets::{READ, WRITE, problems};
use crate::http::extract::parameter_bytes;
use crate::limits::ROWS_BODY_BYTES_MAX;
use crate::service::{Api, Written};

problems!(PlanProblems: WRITE, &[Code::ChangeRefused]);
problems!(PageProblems: READ);

/// The default rate limit, in records per second. It is high enough to be effectively unlimited.
const RATE_DEFAULT: u64 = 1_000_000_000;

/// Copy the plain topics of another cluster
///
/// Records keep their offsets and timestamps. With `follow`, later records and changes to the topics are replicated
/// too, until a takeover or until the migration is stopped. The migration is listed and controlled under
/// `/v1/migrations`. Both clusters must be at level 3.
#[utoipa::path(
    post, path = "/v1/topic-migrations", tag = "migrations", operation_id = "plan_topic_migration",
    request_body(content = TopicMigrationRequest, description = "The source cluster.", example = json!({
        "from": ["127.0.0.1:8070"], "follow": true
    })),
    responses((status = 200, description = "The migration's id.", body = client::wire::Planned), PlanProblems),
)]
pub(crate) async fn plan(api: Api, request: Request) -> Result<Written<Planned>, ApiError> {
    let request = api.buffer_json(request, "a migration").await?;
    let form = "{\"from\": [addresses], \"follow\", \"exclude\", \"records_per_second\", \"within_ms\"}";
    let input: TopicMigrationRequest = request.parse_json(form)?;
    check_numbers([input.records_per_second, input.within_ms])?;
    let invalid = |reason: &str| codes::from_rejection("migration_invalid", reason);
    let catalog = api.initialized_catalog().await?;
    if !catalog.has(Feature::VerifiedMigrations) {
        return Err(invalid(
            "topics can be copied only to a cluster at level 3: raise this cluster's level",
        ));
    }
    let source = other_cluster(&api, &input.from)?;
    let page = match source.topic_page(TopicPageRequest::default().to_bytes().into()).await {
        Ok(bytes) => TopicPage::from_bytes(&bytes)
            .map_err(|error| invalid(&format!("cannot decode the topics that the source sent: {error}")))?,
        Err(error) if error.code() == Code::NotFound => {
            return Err(invalid(
                "the source's release cannot migrate topics: upgrade it, and raise it to level 3",
            ));
        }
        Err(error) => return Err(remote_error(error)),
    };
    let excluded: BTreeSet<String> = input.exclude.into_iter().collect();
    if let Some((migration, state)) = catalog.topic_migration()
        && (migration.plan.cluster, migration.plan.follow) == (page.cluster, input.follow)
        && state.excluded == excluded
    {
        let planned = Written::Unchanged(Planned { change: state.change.0 });
        let forwarded = update_source(&api, &request, page.cluster, &input.from).await?;
        return Ok(forwarded.map_or(planned, Written::Forwarded));
    }
    if !catalog.has(Feature::ProducedBytes) && catalog.reversible_switch(&page).is_none() {
        check_retention(&source, &page, &excluded).await?;
    }
    let options = TopicMigrationOptions {
        from: input.from,
        follow: input.follow,
        excluded,
        rate: input.records_per_second.unwrap_or(RATE_DEFAULT),
        deadline: input
            .within_ms
            .map(|within| TimeMs(api.now().log.0.saturating_add(within))),
    };
    let plan = catalog
        .plan_topic_migration(&page, options)
        .map_err(|reason| invalid(&reason))?;
    if input.follow {
        // This also makes the source retain its tombstones.
        announce(&api, &source, page.cluster).await?;
    }
    api.propose_plan(request, Body::MigrateTopics(plan)).await
}

/// Refuses a copy that retention would truncate, because only the source counts the compressed size of a compacted topic.
async fn check_retention(source: &Admin, page: &TopicPage, excluded: &BTreeSet<String>) -> Result<(), ApiError> {
    let is_limited = |state: &TopicState| {
        let topic = Topic {
            configs: state.configs.clone(),
            ..Topic::default()
        };
        topic.limits_compacted_bytes()
    };
    let mut topics = page.topics.iter();
    let Some((name, _)) = topics.find(|(name, state)| is_limited(state) && !excluded.contains(*name)) else {
        return Ok(());
    };
    let required = Feature::ProducedBytes.level();
    if source.level().await.map_err(remote_error)?.level < required.0 {
        return Ok(());
    }
    let reason = format!(
        "the copy of topic {name} could lose keys, because retention.bytes counts uncompressed bytes below level {required}: \
         raise this cluster's level, remove the topic's limit, or use --exclude-topic {name}"
    );
    Err(codes::from_rejection("migration_invalid", &reason))
}

/// Read a page of the plain topics
///
/// The request and the response are in the binary format that the target cluster of a migration uses. Reading a topic's
/// records also requires the permission to follow that topic.
#[utoipa::path(
    post, path = "/v1/handover/topics", tag = "migrations", operation_id = "read_topic_page",
    params(("sizes" = Option<bool>, Query, description = "Whether records have their produced sizes.", example = true)),
    request_body(content = Vec<u8>, description = "The offsets from which to read.", content_type = "application/octet-stream"),
    responses(
        (status = 200, description = "One page.", body = Vec<u8>, content_type = "application/octet-stream"),
        PageProblems,
    ),
)]
pub(crate) async fn page(api: Api, request: Request) -> Result<Vec<u8>, ApiError> {
    let has_sizes = parameter_bytes(request.uri(), "sizes").is_some_and(|value| value == "true");
    let request = api.buffer_up_to(request, ROWS_BODY_BYTES_MAX, "a page request").await?;
    let requested = TopicPageRequest::from_bytes(&request.body)
        .map_err(|error| ApiError::malformed(format!("the page request cannot be decoded: {error}")))?;
    api.read_barrier(Consistency::Linearizable).await?;
    let (catalog, principal) = (api.cluster.catalog(), request.principal());
    for topic in requested.ends.keys() {
        api.require(&catalog, &principal, &Action::with(Right::Follow, topic))?;
    }
    let mut page = api.cluster.topic_page(requested).await?;
    if !has_sizes {
        page.chunks.values_mut().for_each(Chunk::remove_sizes);
    }
    Ok(page.to_bytes())
}
