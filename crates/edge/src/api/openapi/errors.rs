//! `GET /v1/errors` and `GET /v1/errors/{code}`: the error reference, which the `type` of every problem links to.

use axum::Json;
use client::wire::{Code, ErrorInfo, ErrorList};

use crate::codes::ApiError;
use crate::http::error_sets::{ANY, AnyProblems, problems};
use crate::http::extract::UrlPath;

problems!(ShowProblems: ANY, &[Code::NotFound]);

/// List error codes
///
/// Returns the meaning, the recommended action and the retry rule of each code.
#[utoipa::path(
    get, path = "/v1/errors", tag = "about", operation_id = "list_errors",
    responses((status = 200, description = "The errors, ordered by number.", body = ErrorList), AnyProblems),
)]
pub(crate) async fn list() -> Json<ErrorList> {
    Json(ErrorList {
        errors: Code::ALL.iter().copied().map(ErrorInfo::from).collect(),
    })
}

/// Show an error code
///
/// The `type` of a problem links to this route.
#[utoipa::path(
    get, path = "/v1/errors/{code}", tag = "about", operation_id = "show_error",
    params(("code" = Code, Path, description = "The error code.", example = "outcome_unknown")),
    responses((status = 200, description = "The code's meaning and the recommended action.", body = ErrorInfo), ShowProblems),
)]
pub(crate) async fn show(UrlPath(name): UrlPath<String>) -> Result<Json<ErrorInfo>, ApiError> {
    let Some(code) = Code::from_name(&name) else {
        let detail = format!("there is no error code {name:?}: `GET /v1/errors` lists them all");
        return Err(ApiError::new(Code::NotFound, detail));
    };
    Ok(Json(code.into()))
}
