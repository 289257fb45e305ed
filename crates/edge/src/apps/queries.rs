//! `POST /v1/apps/{app}/queries/{query}`

use axum::Json;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use client::wire::{Code, Consistency, ConsistencyParameter, QueryOutcome, QueryReply};
use machine::{Read, ReadValue};
use serde_json::value::RawValue;

use crate::codes::{self, ApiError};
use crate::http::error_sets::{CALL, READ, problems};
use crate::http::extract::{UrlPath, UrlQuery};
use crate::http::media::Media;
use crate::http::{consistency, media};
use crate::routing::forward::Forward;
use crate::routing::{cutover_redirect, successor};
use crate::service::Api;

problems!(Problems: READ, CALL, &[Code::UnknownQuery, Code::TooLarge, Code::UnsupportedMediaType]);

/// Run a query
///
/// Runs one of the application's read-only queries on the node that receives the request.
#[utoipa::path(
    post, path = "/v1/apps/{app}/queries/{query}", tag = "reads", operation_id = "ask_query",
    params(
        ("query" = String, Path, description = "The query's name.", example = "total"),
        ConsistencyParameter,
    ),
    request_body(content = serde_json::Value, description = "The query's optional payload.",
        content_type = "application/json", example = json!({})),
    responses((status = 200, description = "The query's result, or the application's refusal.", body = QueryReply), Problems),
)]
pub(crate) async fn run(
    api: Api,
    UrlPath((application, query)): UrlPath<(String, String)>,
    UrlQuery(parameters): UrlQuery<ConsistencyParameter>,
    request: Request,
) -> Result<Response, ApiError> {
    let request = read_payload(&api, request).await?;
    let accepts_local_state =
        request.from_peer || request.targets_this_cluster || parameters.consistency == Consistency::Stale;
    loop {
        if !accepts_local_state {
            cutover_redirect::up_to_date(&api.router).await?;
        }
        let fences = api.cluster.catalog().cluster.service.fences;
        let reply = run_locally(&api, application.clone(), query.clone(), &parameters, &request).await?;
        if api.router.successor(&request).is_some() {
            // The query started after another cluster took over, but before this node learned of the takeover.
            return successor::forward(&api.router, request.to_original_request()?).await;
        }
        if accepts_local_state || api.cluster.catalog().cluster.service.is_latest(fences) {
            return Ok(Json(reply).into_response());
        }
    }
}

/// Buffers a query's payload.
async fn read_payload(api: &Api, request: Request) -> Result<Forward, ApiError> {
    media::check_media(request.headers(), Media::Json)?;
    api.buffer_up_to(request, machine::limits::COMMAND_BYTES_MAX, "a query's payload")
        .await
}

/// Runs a query against this cluster's application.
async fn run_locally(
    api: &Api,
    application: String,
    query: String,
    parameters: &ConsistencyParameter,
    request: &Forward,
) -> Result<QueryReply, ApiError> {
    // Allow an empty payload, because many queries have no parameters.
    if !request.body.is_empty()
        && let Err(error) = serde_json::from_slice::<&RawValue>(&request.body)
    {
        return Err(ApiError::malformed(format!("the payload is not valid JSON: {error}")));
    }
    let read = Read::Query {
        application,
        query,
        payload: request.body.clone(),
    };
    let result = api.read(read, consistency(parameters.consistency)).await?;
    let (outcome, bytes) = match result.value {
        ReadValue::Reply(bytes) => (QueryOutcome::Answered, bytes),
        ReadValue::Refused(bytes) => (QueryOutcome::Refused, bytes),
        ReadValue::Document(_)
        | ReadValue::Pairs { .. }
        | ReadValue::Usage(_)
        | ReadValue::Feed { .. }
        | ReadValue::Remainders(_) => {
            return Err(codes::wrong_value());
        }
    };
    Ok(QueryReply {
        index: result.index.0,
        outcome,
        answer: bytes,
    })
}
