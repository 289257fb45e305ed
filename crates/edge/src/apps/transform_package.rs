//! `GET /v1/packages/transform/{file}`

use bytes::Bytes;
use client::wire::Code;

use crate::codes::ApiError;
use crate::http::error_sets::{ANY, problems};
use crate::http::extract::UrlPath;
use crate::service::Api;

problems!(Problems: ANY, &[Code::NotFound]);

/// Read a file of the transform package
///
/// Returns a file of the built-in application `transform`, which runs the jq programs in manifests. Before you plan a
/// version that has programs, install this package with `finalize`, unless its version or a later one is active.
#[utoipa::path(
    get, path = "/v1/packages/transform/{file}", tag = "changes", operation_id = "read_transform_package",
    params(("file" = String, Path, description = "`manifest.toml`, or the module that it names.", example = "manifest.toml")),
    responses(
        (status = 200, description = "The file.", body = Vec<u8>, content_type = "application/octet-stream"),
        Problems,
    ),
)]
pub(crate) async fn read(api: Api, UrlPath(file): UrlPath<String>) -> Result<Bytes, ApiError> {
    let found = api.transform_package.iter().find(|(name, _)| *name == file);
    let missing = || ApiError::new(Code::NotFound, format!("the transform package has no file {file:?}"));
    found.map(|(_, bytes)| Bytes::from_static(bytes)).ok_or_else(missing)
}
