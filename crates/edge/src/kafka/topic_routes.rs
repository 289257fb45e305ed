//! `/v1/topics`: plain Kafka topics, which do not belong to an application.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Request;
use client::wire::{TopicChanged, TopicDefaults, TopicList, TopicRecord, TopicRequest};
use machine::Body;
use machine::kafka::{ChangeTopic, TopicStep};

use crate::codes::ApiError;
use crate::http::error_sets::{CatalogProblems, ControlProblems};
use crate::http::extract::UrlPath;
use crate::routing::forward::Forward;
use crate::service::{Api, Written};

/// List plain topics
///
/// Their records are written with the Kafka protocol, and can be read with it or over HTTP.
#[utoipa::path(
    get, path = "/v1/topics", tag = "streams", operation_id = "list_topics",
    responses((status = 200, description = "The topics, sorted by name.", body = TopicList), CatalogProblems),
)]
pub(crate) async fn list(api: Api) -> Result<Json<TopicList>, ApiError> {
    let ((index, catalog), streams) = (api.fresh_catalog().await?, api.cluster.streams());
    let topics = catalog.topics.values().map(|topic| TopicRecord {
        name: topic.name.clone(),
        partitions: topic.streams().collect(),
        bytes: topic
            .streams()
            .filter_map(|stream| streams.get(&stream))
            .map(|stream| stream.bytes)
            .sum(),
        configs: topic.configs.clone(),
    });
    Ok(Json(TopicList {
        index: index.0,
        topics: topics.collect(),
    }))
}

/// Create a topic
#[utoipa::path(
    post, path = "/v1/topics/{topic}", tag = "streams", operation_id = "create_topic",
    request_body(content = TopicRequest, description = "Partitions and configs.", example = json!({"partitions": 6})),
    responses((status = 200, description = "The log entry that created the topic.", body = TopicChanged), ControlProblems),
)]
pub(crate) async fn create(
    api: Api,
    UrlPath(topic): UrlPath<String>,
    request: Request,
) -> Result<Written<TopicChanged>, ApiError> {
    let (request, input) = read(&api, request).await?;
    let step = TopicStep::Create {
        partitions: input.partitions.unwrap_or(1),
        configs: configs(input.configs),
    };
    change(&api, request, ChangeTopic { topic, step }).await
}

/// Add partitions to a topic, or change its configs
#[utoipa::path(
    patch, path = "/v1/topics/{topic}", tag = "streams", operation_id = "alter_topic",
    request_body(content = TopicRequest, description = "Partitions and configs.", example = json!({"configs": {"retention.ms": "-1"}})),
    responses((status = 200, description = "The log entry that changed the topic.", body = TopicChanged), ControlProblems),
)]
pub(crate) async fn alter(
    api: Api,
    UrlPath(topic): UrlPath<String>,
    request: Request,
) -> Result<Written<TopicChanged>, ApiError> {
    let (request, input) = read(&api, request).await?;
    let step = TopicStep::Alter {
        partitions: input.partitions,
        configs: configs(input.configs),
    };
    change(&api, request, ChangeTopic { topic, step }).await
}

/// Delete a topic, with its records and committed offsets
#[utoipa::path(
    delete, path = "/v1/topics/{topic}", tag = "streams", operation_id = "delete_topic",
    responses((status = 200, description = "The log entry that deleted the topic.", body = TopicChanged), ControlProblems),
)]
pub(crate) async fn delete(
    api: Api,
    UrlPath(topic): UrlPath<String>,
    request: Request,
) -> Result<Written<TopicChanged>, ApiError> {
    let request = api.buffer(request, "a topic").await?;
    let step = TopicStep::Delete;
    change(&api, request, ChangeTopic { topic, step }).await
}

/// Get the topic defaults
///
/// Returns the topic configs whose default has been changed for the cluster.
#[utoipa::path(
    get, path = "/v1/topic-defaults", tag = "streams", operation_id = "get_topic_defaults",
    responses((status = 200, description = "The defaults.", body = TopicDefaults), CatalogProblems),
)]
pub(crate) async fn defaults(api: Api) -> Result<Json<TopicDefaults>, ApiError> {
    let mut defaults = TopicDefaults::default();
    defaults
        .configs
        .clone_from(&api.fresh_catalog().await?.1.topic_defaults.configs);
    Ok(Json(defaults))
}

/// Change the topic defaults
///
/// A default applies to every topic that does not set the config. That of `cleanup.policy` applies only to new topics.
#[utoipa::path(
    patch, path = "/v1/topic-defaults", tag = "streams", operation_id = "alter_topic_defaults",
    request_body(content = TopicDefaults, description = "The defaults to change.", example = json!({"configs": {"retention.ms": "-1"}})),
    responses((status = 200, description = "The log entry that changed the defaults.", body = TopicChanged), ControlProblems),
)]
pub(crate) async fn alter_defaults(api: Api, request: Request) -> Result<Written<TopicChanged>, ApiError> {
    let request = api.buffer_json(request, "topic defaults").await?;
    let input: TopicDefaults = request.parse_json("{\"configs\"}")?;
    let body = Body::SetTopicDefaults(configs(input.configs));
    api.commit(request, body, true, |index| TopicChanged { index: index.0 })
        .await
}

async fn read(api: &Api, request: Request) -> Result<(Forward, TopicRequest), ApiError> {
    let request = api.buffer_json(request, "a topic").await?;
    let input = request.parse_json("{\"partitions\", \"configs\"}")?;
    Ok((request, input))
}

fn configs(input: BTreeMap<String, String>) -> BTreeMap<String, Option<String>> {
    input
        .into_iter()
        .map(|(name, value)| (name, Some(value).filter(|value| !value.is_empty())))
        .collect()
}

async fn change(api: &Api, request: Forward, change: ChangeTopic) -> Result<Written<TopicChanged>, ApiError> {
    let change = super::topics::prepare(change, &api.cluster.catalog());
    api.commit(request, Body::ChangeTopic(change), false, |index| TopicChanged {
        index: index.0,
    })
    .await
}
