//! `PUT /v1/modules/{sha256}`

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use client::wire::{Code, ModuleStored};
use environment::channel::oneshot;
use environment::timeout;
use machine::limits::{MODULE_BYTES_MAX, MODULE_CHUNK_BYTES};
use machine::{Body, Decision, Digest, Index, ModuleChunk, SubmitError};

use super::extract::UrlPath;
use super::problems::{WRITE, problems};
use super::{Api, decided, index_of};
use crate::codes::{self, Refusal};
use crate::limits::MODULE_TIME_FACTOR;
use crate::router::{Routed, Work};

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
pub(super) async fn store(
    State(api): State<Arc<Api>>,
    UrlPath(module): UrlPath<String>,
    request: Request,
) -> Result<Response, Refusal> {
    let Some(digest) = Digest::parse(&module) else {
        return Err(Refusal::malformed(format!(
            "{module:?} is not a SHA-256 digest: identify the module by 64 hexadecimal digits; the request had \
                 no effect"
        )));
    };
    let Ok(Ok(_place)) = timeout(&api.environment, api.limits.hold_max, api.uploads.acquire()).await else {
        return Err(codes::of_submit(&SubmitError::Overloaded(
            "too many module uploads are in progress".into(),
        )));
    };
    let request = api.take(request, MODULE_BYTES_MAX, "a module").await?;
    let bytes = request.body.clone();
    let work = Work {
        bytes: bytes.len(),
        // Retrying is safe, because chunks that are already stored are ignored.
        repeatable: true,
        time_max: api.limits.request_time_max.saturating_mul(MODULE_TIME_FACTOR),
        request,
    };
    match api
        .router
        .route(&work, || bring(&api, &work, digest, bytes.clone()))
        .await?
    {
        Routed::Here(brought) => {
            let index = brought?;
            api.caught_up(index).await;
            let stored = ModuleStored {
                module: digest.to_string(),
                bytes: bytes.len() as u64,
            };
            Ok(decided(index, stored))
        }
        Routed::Elsewhere(response) => {
            api.show_here(index_of(response.headers())).await;
            Ok(response)
        }
    }
}

/// Validates the module and writes it to the log.
async fn bring(api: &Api, work: &Work, digest: Digest, bytes: Bytes) -> Result<Result<Index, Refusal>, SubmitError> {
    let status = api.cluster.status();
    let leads = status.leader == Some(status.node);
    if !leads && (status.leader.is_none() || !api.router.passes(&work.request)) {
        // The entire request is forwarded to the leader, which validates it, so skip validation here.
        return Err(SubmitError::NotLeader { leader: status.leader });
    }
    if let Err(refusal) = check(api, digest, bytes.clone()).await {
        return Ok(Err(refusal));
    }
    propose_pieces(api, work, digest, &bytes).await
}

/// Validates the module's digest and content on a worker thread, because the check is CPU-intensive.
async fn check(api: &Api, digest: Digest, bytes: Bytes) -> Result<(), Refusal> {
    let (answer, answered) = oneshot::channel();
    let module_check = api.module_check.clone();
    api.environment.spawn_worker("edge-module-check", async move {
        let checked = check_bytes(digest, &bytes).and_then(|()| match module_check {
            None => Ok(()),
            Some(module_check) => module_check(&bytes).map_err(|(code, text)| {
                let code = Code::from_name(&code).unwrap_or(Code::ModuleInvalid);
                Refusal::new(code, format!("{text}; the request had no effect"))
            }),
        });
        // A send error means that the client has disconnected.
        let _ = answer.send(checked);
    });
    answered.await.unwrap_or_else(|_| {
        Err(Refusal::new(
            Code::Internal,
            "module validation ended without a result, so the request had no effect: please report this bug",
        ))
    })
}

fn check_bytes(digest: Digest, bytes: &[u8]) -> Result<(), Refusal> {
    if bytes.is_empty() {
        return Err(Refusal::new(
            Code::ModuleInvalid,
            "the module is empty: send its bytes as the body; the request had no effect",
        ));
    }
    let found = Digest::of(bytes);
    if found != digest {
        return Err(Refusal::new(
            Code::ModuleDigestMismatch,
            format!(
                "the body's SHA-256 digest is {found}, not {digest}; the request had no effect: upload the module \
                 again"
            ),
        ));
    }
    Ok(())
}

async fn propose_pieces(
    api: &Api,
    work: &Work,
    module: Digest,
    bytes: &Bytes,
) -> Result<Result<Index, Refusal>, SubmitError> {
    let status = api.cluster.status();
    let mut last = status.applied;
    // Only the leader can skip stored chunks. Chunks in a follower's state may already be deleted on the leader.
    let leads = status.leader == Some(status.node);
    let catalog = api.cluster.catalog();
    let known = catalog.modules.get(&module).filter(|_| leads);
    let here = known.map_or(0, |module| module.bytes_here);
    // Always send the last chunk, even if it is stored. That keeps the module from being garbage-collected before the
    // client plans a change with it.
    let last_piece = (bytes.len() - 1) / MODULE_CHUNK_BYTES * MODULE_CHUNK_BYTES;
    let mut at = usize::try_from(here).unwrap_or(usize::MAX).min(last_piece);
    while at < bytes.len() {
        let piece = bytes.slice(at..bytes.len().min(at + MODULE_CHUNK_BYTES));
        let next = at + piece.len();
        let body = Body::ModuleChunk(ModuleChunk {
            module,
            bytes_total: bytes.len() as u64,
            at: at as u64,
            bytes: piece,
        });
        let body = work.request.asked(body, &api.cluster.catalog());
        match api.router.propose(work, &body).await? {
            Decision::Done { index } => last = index,
            Decision::Refused { code, reason } => return Ok(Err(codes::of_refused(code, &reason))),
            decision @ (Decision::SessionOpened { .. }
            | Decision::Planned(_)
            | Decision::Registered(_)
            | Decision::Answered(_)) => {
                return Ok(Err(codes::unexpected(&decision)));
            }
        }
        at = next;
    }
    Ok(Ok(last))
}
