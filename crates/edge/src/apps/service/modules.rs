//! Validation of a module, and its upload to the log in chunks.

use axum::http::Method;
use bytes::Bytes;
use client::wire::{Code, ModuleStored};
use machine::limits::MODULE_CHUNK_BYTES;
use machine::{Body, Decision, Digest, Index, ModuleChunk, SubmitError};

use crate::codes::{self, ApiError};
use crate::limits::MODULE_TIME_FACTOR;
use crate::routing::router::{PendingWrite, Routed};
use crate::service::{Api, Call, Encoded, Operation, Written};

/// A module, with the digest that the sender expects it to have.
pub(crate) struct Module {
    pub digest: Digest,
    pub bytes: Bytes,
}

impl Operation for Module {
    fn encode(&self) -> Result<Encoded, ApiError> {
        Ok(Encoded {
            method: Method::PUT,
            target: format!("/v1/modules/{}", self.digest),
            media_type: "application/octet-stream",
            body: self.bytes.clone(),
            idempotency_key: None,
            request_key: None,
        })
    }
}

/// Waits for a permit to upload a module. Acquire it before the module is buffered, and hold it until it is stored.
pub(crate) async fn admit_module(api: &Api) -> Result<impl Sized + use<'_>, ApiError> {
    api.acquire(&api.uploads, "too many module uploads are in progress")
        .await
}

/// Stores a module in the log. The caller must hold a permit from [`admit_module`].
pub(crate) async fn store_module(api: &Api, call: Call<Module>) -> Result<Written<ModuleStored>, ApiError> {
    let Module { digest, bytes } = call.input;
    // Each chunk is a separate commit.
    let chunks = u32::try_from(bytes.len() / MODULE_CHUNK_BYTES).unwrap_or(u32::MAX);
    let work = PendingWrite {
        bytes: bytes.len(),
        // Retrying is safe, because chunks that are already stored are ignored.
        repeatable: true,
        time_max: api
            .limits
            .request_time_max
            .saturating_mul(MODULE_TIME_FACTOR.max(chunks)),
        request: call.request,
    };
    let attempt = || validate_and_store(api, &work, digest, bytes.clone());
    match api.router.route(&work, attempt).await? {
        Routed::Local(result) => {
            let index = result?;
            api.wait_for_applied(index).await;
            let stored = ModuleStored {
                module: digest.to_string(),
                bytes: bytes.len() as u64,
            };
            Ok(Written::Applied(index, stored))
        }
        Routed::Remote(response) => {
            api.wait_for_forwarded(response.headers()).await;
            Ok(Written::Forwarded(response))
        }
    }
}

/// Validates the module and writes it to the log.
async fn validate_and_store(
    api: &Api,
    work: &PendingWrite,
    digest: Digest,
    bytes: Bytes,
) -> Result<Result<Index, ApiError>, SubmitError> {
    let status = api.cluster.status();
    let is_leader = status.leader == Some(status.node);
    if !is_leader && (status.leader.is_none() || !api.router.can_use_peer_connection(&work.request)) {
        // The entire request is forwarded to the leader, which validates it, so skip validation here.
        return Err(SubmitError::NotLeader { leader: status.leader });
    }
    if let Err(error) = check(api, digest, bytes.clone()).await {
        return Ok(Err(error));
    }
    propose_chunks(api, work, digest, &bytes).await
}

/// Validates the module's digest and content on a worker thread, because the check is CPU-intensive.
async fn check(api: &Api, digest: Digest, bytes: Bytes) -> Result<(), ApiError> {
    let module_check = api.module_check.clone();
    let checked = api.run_on_thread("edge-module-check", move || {
        check_bytes(digest, &bytes)?;
        let checked = module_check.map_or(Ok(()), |module_check| module_check(&bytes));
        checked.map_err(|error| {
            let code = Code::from_name(error.code).unwrap_or(Code::ModuleInvalid);
            ApiError::new(code, format!("{error}; the request had no effect"))
        })
    });
    let lost = "module validation ended without a result, so the request had no effect: please report this bug";
    checked.await.ok_or_else(|| ApiError::new(Code::Internal, lost))?
}

fn check_bytes(digest: Digest, bytes: &[u8]) -> Result<(), ApiError> {
    if bytes.is_empty() {
        let detail = "the module is empty: send its bytes as the body; the request had no effect";
        return Err(ApiError::new(Code::ModuleInvalid, detail));
    }
    let found = Digest::of(bytes);
    if found != digest {
        let detail = format!(
            "the body's SHA-256 digest is {found}, not {digest}; the request had no effect: upload the module again"
        );
        return Err(ApiError::new(Code::ModuleDigestMismatch, detail));
    }
    Ok(())
}

async fn propose_chunks(
    api: &Api,
    work: &PendingWrite,
    module: Digest,
    bytes: &Bytes,
) -> Result<Result<Index, ApiError>, SubmitError> {
    let status = api.cluster.status();
    let mut last = status.applied;
    // Only the leader can skip stored chunks. Chunks in a follower's state may already be deleted on the leader.
    let is_leader = status.leader == Some(status.node);
    let catalog = api.cluster.catalog();
    let known = catalog.modules.get(&module).filter(|_| is_leader);
    let stored_bytes = known.map_or(0, |module| module.local_bytes);
    // Always send the last chunk, even if it is stored. That keeps the module from being garbage-collected before the
    // client plans a change with it.
    let last_chunk = (bytes.len() - 1) / MODULE_CHUNK_BYTES * MODULE_CHUNK_BYTES;
    let start = usize::try_from(stored_bytes).unwrap_or(usize::MAX).min(last_chunk);
    for at in (start..bytes.len()).step_by(MODULE_CHUNK_BYTES) {
        let body = Body::ModuleChunk(ModuleChunk {
            module,
            bytes_total: bytes.len() as u64,
            at: at as u64,
            bytes: bytes.slice(at..bytes.len().min(at + MODULE_CHUNK_BYTES)),
        });
        let body = work.request.attribute(body, &api.cluster.catalog());
        match api.router.propose(work, &body).await? {
            Decision::Done { index } => last = index,
            Decision::Refused { code, reason } => return Ok(Err(codes::from_rejection(code, &reason))),
            decision @ (Decision::SessionOpened { .. }
            | Decision::Planned(_)
            | Decision::Registered(_)
            | Decision::Completed(_)
            | Decision::Deferred { .. }) => {
                return Ok(Err(codes::unexpected(&decision)));
            }
        }
    }
    Ok(Ok(last))
}
