//! `PUT /v1/modules/{sha256}`

use axum::extract::Request;
use client::wire::{Code, ModuleStored};
use machine::Digest;
use machine::limits::MODULE_BYTES_MAX;

use super::service::{self, Module};
use crate::codes::ApiError;
use crate::http::error_sets::{WRITE, problems};
use crate::http::extract::UrlPath;
use crate::service::{Api, Call, Written};

problems!(Problems: WRITE, &[Code::ModuleInvalid, Code::ModuleDigestMismatch, Code::ModuleIncomplete]);

/// Upload a module
///
/// Writes a version's code to the log, which replicates it to every node. The module is validated before anything is
/// written. The request is safe to retry.
#[utoipa::path(
    put, path = "/v1/modules/{module}", tag = "changes", operation_id = "store_module",
    params(("module" = String, Path, pattern = "^[0-9a-f]{64}$", description = "The SHA-256 of the bytes, 64 hexadecimal digits.")),
    request_body(content = Vec<u8>, content_type = "application/octet-stream",
        description = "The module's bytes, at most 8 MiB."),
    responses((status = 200, description = "The module is stored in the log.", body = ModuleStored), Problems),
)]
pub(crate) async fn store(
    api: Api,
    UrlPath(module): UrlPath<String>,
    request: Request,
) -> Result<Written<ModuleStored>, ApiError> {
    let Some(digest) = Digest::parse(&module) else {
        return Err(ApiError::malformed(format!(
            "{module:?} is not a SHA-256 digest: identify the module by 64 hexadecimal digits; the request had \
                 no effect"
        )));
    };
    let _permit = service::admit_module(&api).await?;
    let request = api.buffer_up_to(request, MODULE_BYTES_MAX, "a module").await?;
    let bytes = request.body.clone();
    let input = Module { digest, bytes };
    service::store_module(&api, Call { input, request }).await
}
