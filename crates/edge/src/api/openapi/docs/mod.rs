//! `GET /v1/docs`: an interactive API reference. All of its assets are embedded in this binary, and its content
//! security policy allows requests only to the node that served it.

use axum::http::{HeaderName, HeaderValue, header};
use axum::response::{IntoResponse, Response};
use client::wire::Code;

use crate::codes::ApiError;
use crate::http::error_sets::{ANY, AnyProblems, problems};
use crate::http::extract::UrlPath;

problems!(FileProblems: ANY, &[Code::NotFound]);

const PAGE: &str = include_str!("page.html");
const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Show the interactive API reference
#[utoipa::path(
    get, path = "/v1/docs", tag = "about", operation_id = "docs",
    responses((status = 200, description = "The HTML page.", body = String, content_type = "text/html"), AnyProblems),
)]
pub(crate) async fn page() -> Response {
    asset("text/html; charset=utf-8", PAGE)
}

/// Get the API reference's script or stylesheet
#[utoipa::path(
    get, path = "/v1/docs/{file}", tag = "about", operation_id = "docs_file",
    params(("file" = String, Path, description = "`page.js` or `page.css`.", example = "page.js")),
    responses((status = 200, description = "The file.", body = String, content_type = "text/javascript"), FileProblems),
)]
pub(crate) async fn file(UrlPath(name): UrlPath<String>) -> Result<Response, ApiError> {
    match name.as_str() {
        "page.js" => Ok(asset("text/javascript; charset=utf-8", SCRIPT)),
        "page.css" => Ok(asset("text/css; charset=utf-8", STYLE)),
        other => Err(ApiError::new(
            Code::NotFound,
            format!("the API reference has no file {other:?}: see `GET /v1/docs`"),
        )),
    }
}

fn asset(media_type: &'static str, text: &'static str) -> Response {
    let headers: [(HeaderName, HeaderValue); 4] = [
        (header::CONTENT_TYPE, HeaderValue::from_static(media_type)),
        (header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY)),
        (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
        // Browsers must revalidate the assets, because an upgrade of the node can change them.
        (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
    ];
    (headers, text).into_response()
}
