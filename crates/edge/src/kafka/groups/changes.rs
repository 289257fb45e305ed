//! `/v1/groups/{group}`: resets and deletes consumer groups.

use axum::extract::Request;
use client::wire::{Code, GroupChanged, GroupReset, ResetOffset, ResetTarget};
use environment::Instant;
use kafka::messages::ByTopic;
use machine::kafka::{
    Code as KafkaCode, Committed, GroupStep, KafkaError, Operation, group_deletion_permission, group_permission,
};
use machine::{Body, Catalog, Decision, Offset, TimeMs};

use super::offsets::committed_in;
use crate::codes::{self, ApiError};
use crate::http::error_sets::{READ, WRITE, problems};
use crate::http::extract::UrlPath;
use crate::kafka::connection::find;
use crate::kafka::flat;
use crate::routing::forward::Forward;
use crate::routing::router::Routed;
use crate::service::{Api, Written};
use crate::streams::partition::PartitionReader;
use crate::streams::records::explain;

problems!(Problems: READ, WRITE, &[Code::ChangeRefused, Code::UnknownConsumer, Code::UnknownStream]);

/// Reset a group's offsets
///
/// The group must have no members. All offsets change in one log entry. With `topic`, a missing group is created.
#[utoipa::path(
    post, path = "/v1/groups/{group}/reset", tag = "streams", operation_id = "reset_group",
    request_body(content = GroupReset, description = "The new position.", example = json!({"to": "earliest", "topic": "orders"})),
    responses((status = 200, description = "The previous and the new offsets.", body = GroupChanged), Problems),
)]
pub(crate) async fn reset(
    api: Api,
    UrlPath(group): UrlPath<String>,
    request: Request,
) -> Result<Written<GroupChanged>, ApiError> {
    let request = api.buffer_json(request, "a reset").await?;
    let input: GroupReset = request.parse_json("{\"to\", \"topic\", \"partition\", \"dry_run\"}")?;
    let (catalog, principal) = (api.fresh_catalog().await?.1, request.principal());
    api.require(&catalog, &principal, &group_permission(&group))?;
    let deadline = api.environment.clock.now() + api.limits.request_time_max;
    let (mut changed, mut offsets) = (GroupChanged::default(), Vec::new());
    for (topic, &partition) in flat(&selected(&api, &catalog, &group, &input)?) {
        let (source, stream) = find(&catalog, topic, partition).map_err(|error| refusal(&group, error))?;
        api.require(&catalog, &principal, &source.commit_permission(&group))?;
        if let ResetTarget::TimeMs(_) = input.to {
            api.require(&catalog, &principal, &source.read_permission())?;
        }
        let (offset, mut shown) = (
            resolve(&api, &stream, &input.to, deadline).await?,
            ResetOffset::default(),
        );
        (shown.topic, shown.partition, shown.offset) = (topic.to_owned(), partition, offset.0);
        shown.previous = api.cluster.consumers().get(&stream, &group).map(|it| it.offset.0);
        changed.offsets.push(shown);
        offsets.push(Committed {
            topic: topic.to_owned(),
            partition,
            offset: Some(offset),
            metadata: String::new(),
        });
    }
    if input.dry_run {
        return Ok(Written::Unchanged(changed));
    }
    submit(&api, request, &group, GroupStep::Commit { by: None, offsets }, changed).await
}

/// Delete a group
///
/// Deletes a consumer group that has no members, with all of its offsets.
#[utoipa::path(
    delete, path = "/v1/groups/{group}", tag = "streams", operation_id = "delete_group",
    responses((status = 200, description = "The group was deleted.", body = GroupChanged), Problems),
)]
pub(crate) async fn delete(
    api: Api,
    UrlPath(group): UrlPath<String>,
    request: Request,
) -> Result<Written<GroupChanged>, ApiError> {
    let request = api.buffer(request, "a group").await?;
    api.require(
        &api.cluster.catalog(),
        &request.principal(),
        &group_deletion_permission(&group),
    )?;
    submit(&api, request, &group, GroupStep::Delete, GroupChanged::default()).await
}

fn selected(api: &Api, catalog: &Catalog, group: &str, input: &GroupReset) -> Result<ByTopic<u32>, ApiError> {
    match (input.topic.clone(), input.partition) {
        (Some(topic), Some(partition)) => Ok(vec![(topic, vec![partition])]),
        (Some(topic), None) => {
            let count = find(catalog, &topic, 0)
                .map_err(|error| refusal(group, error))?
                .0
                .partitions();
            Ok(vec![(topic, (0..count).collect())])
        }
        (None, Some(_)) => Err(ApiError::malformed("partition requires topic")),
        (None, None) => {
            let topics = Some(committed_in(catalog, &api.cluster.consumers(), group)).filter(|it| !it.is_empty());
            topics.ok_or_else(|| {
                ApiError::new(
                    Code::UnknownConsumer,
                    format!("group {group:?} has no offsets: specify a topic"),
                )
            })
        }
    }
}

async fn resolve(api: &Api, stream: &str, to: &ResetTarget, deadline: Instant) -> Result<Offset, ApiError> {
    let Some(topics) = api.topics.as_deref() else {
        return Err(ApiError::new(Code::Unavailable, "this server cannot read records"));
    };
    let extent = topics.extent(stream);
    Ok(match *to {
        ResetTarget::Earliest => extent.start,
        ResetTarget::Latest => extent.end,
        ResetTarget::Offset(offset) => Offset(offset).max(extent.start).min(extent.end),
        ResetTarget::TimeMs(ms) => {
            let reader = PartitionReader {
                environment: &api.environment,
                topics,
                workers: &api.workers,
                stream,
                deadline,
            };
            reader
                .first_since(TimeMs(ms))
                .await
                .map_err(explain)?
                .map_or(extent.end, |(offset, _)| offset)
        }
        _ => return Err(ApiError::malformed("this position is not supported")),
    })
}

async fn submit(
    api: &Api,
    request: Forward,
    group: &str,
    step: GroupStep,
    result: GroupChanged,
) -> Result<Written<GroupChanged>, ApiError> {
    let (caller, operation) = (
        request.principal().caller,
        Operation::Group {
            group: group.to_owned(),
            step,
        },
    );
    match api
        .propose(
            request,
            Body::Kafka(vec![machine::kafka::Request { caller, operation }]),
            false,
        )
        .await?
    {
        Routed::Local(Decision::Completed(results)) => match results.into_iter().find_map(Result::err) {
            Some(error) => Err(refusal(group, error)),
            // The decision has no index, so only a barrier shows that this node has applied the entry.
            None => Ok(match api.fresh_catalog().await {
                Ok((index, _)) => Written::Applied(index, result),
                Err(_) => Written::Unchanged(result),
            }),
        },
        Routed::Local(decision) => Err(codes::unexpected(&decision)),
        Routed::Remote(response) => Ok(Written::Forwarded(response)),
    }
}

fn refusal(group: &str, error: KafkaError) -> ApiError {
    let (code, reason) = match error.code {
        KafkaCode::NON_EMPTY_GROUP | KafkaCode::UNKNOWN_MEMBER_ID => {
            (Code::ChangeRefused, "it has members, so stop its consumers first")
        }
        KafkaCode::GROUP_ID_NOT_FOUND => (Code::UnknownConsumer, "it does not exist"),
        KafkaCode::UNKNOWN_TOPIC_OR_PARTITION => (Code::UnknownStream, "the topic or partition does not exist"),
        KafkaCode::GROUP_AUTHORIZATION_FAILED | KafkaCode::TOPIC_AUTHORIZATION_FAILED => {
            (Code::PermissionDenied, "a permission is missing")
        }
        other => (Code::ChangeRefused, other.name().unwrap_or_default()),
    };
    let reason = error.reason.as_deref().unwrap_or(reason);
    ApiError::new(code, format!("cannot change group {group:?}: {reason}"))
}
