//! The routes that serve the web console. The console is a static page that uses only the public API, so these routes need
//! no state, and a gateway serves them too.
//!
//! Redirects to the console are relative, so that they keep the path prefix of a reverse proxy.

mod asset;

use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Redirect, Response};
use client::wire::Code;

use crate::codes::ApiError;
use crate::http::error_sets::{ANY, AnyProblems, problems};
use crate::http::extract::UrlPath;
use crate::http::feed::preferred;
use crate::server::workers::Workers;
use crate::service::Api;

problems!(FileProblems: ANY, &[Code::NotFound]);

/// The file that `/ui/` serves.
pub(crate) const INDEX: &str = "index.html";
const HTML: &str = "text/html";

/// Redirect to the console or the API reference
///
/// Redirects a client that asks for `text/html` to the web console, and any other client to `/v1/docs`.
#[utoipa::path(
    get, path = "/", tag = "about", operation_id = "start",
    responses((status = 307, description = "A redirect to `ui/` or `/v1/docs`."), AnyProblems),
)]
pub(crate) async fn start(headers: HeaderMap) -> Response {
    let is_browser = preferred(&headers, &["application/json", HTML]) == HTML;
    let location = if is_browser { "ui/" } else { "/v1/docs" };
    ([(header::VARY, "accept")], Redirect::temporary(location)).into_response()
}

/// Redirect to the web console
#[utoipa::path(
    get, path = "/ui", tag = "about", operation_id = "console_redirect",
    responses((status = 307, description = "A redirect to `ui/`."), AnyProblems),
)]
pub(crate) async fn redirect() -> Redirect {
    Redirect::temporary("ui/")
}

/// Show the web console
#[utoipa::path(
    get, path = "/ui/", tag = "about", operation_id = "console",
    responses(
        (status = 200, description = "The HTML page.", body = String, content_type = "text/html"),
        (status = 304, description = "The page matches `If-None-Match`."),
        AnyProblems,
    ),
)]
pub(crate) async fn page(api: Api, headers: HeaderMap) -> Result<Response, ApiError> {
    serve(&api.workers, INDEX, &headers).await
}

/// Get the web console's script, stylesheet or icon
#[utoipa::path(
    get, path = "/ui/{file}", tag = "about", operation_id = "console_file",
    params(("file" = String, Path, description = "`console.js`, `console.css` or `icon.svg`.", example = "console.js")),
    responses(
        (status = 200, description = "The file.", body = String, content_type = "text/javascript"),
        (status = 304, description = "The file matches `If-None-Match`."),
        FileProblems,
    ),
)]
pub(crate) async fn file(api: Api, UrlPath(name): UrlPath<String>, headers: HeaderMap) -> Result<Response, ApiError> {
    serve(&api.workers, &name, &headers).await
}

/// Responds to a request for one of the console's files.
pub(crate) async fn serve(workers: &Workers, name: &str, headers: &HeaderMap) -> Result<Response, ApiError> {
    let Some(asset) = asset::find(name) else {
        let detail = format!("the console has no file {name:?}: see `GET /ui/`");
        return Err(ApiError::new(Code::NotFound, detail));
    };
    Ok(asset.respond(workers, headers).await)
}
