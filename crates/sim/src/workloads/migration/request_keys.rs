//! The commands that clients send with an `Idempotency-Key` instead of their session.

use std::sync::atomic::{AtomicBool, Ordering};

use client::{Admin, HttpRequest, HttpResponse};
use machine::{Feature, Setting};
use parking_lot::Mutex;

use super::clusters::Clusters;
use crate::oracles::watch::Finding;
use crate::workloads::context::ensure;

pub(super) const HEADER: &str = "idempotency-key";
/// The number of the latest commands that are repeated after each step, besides the first one.
const REPEATED: usize = 6;
const REPLAYED: &str = "a retry with an idempotency key returns the original reply";
const PAUSED: &str = "the target of a stopped migration does not apply the source's request again";

#[derive(Default)]
pub(super) struct RequestKeys {
    /// Whether both clusters accept the header.
    is_supported: AtomicBool,
    acknowledged: Mutex<Vec<(HttpRequest, Vec<u8>)>>,
}

impl RequestKeys {
    pub fn is_supported(&self) -> bool {
        self.is_supported.load(Ordering::Relaxed)
    }

    pub fn observe(&self, request: &HttpRequest, response: &HttpResponse) {
        let mut acknowledged = self.acknowledged.lock();
        if request.headers.iter().any(|(name, _)| name == HEADER)
            && acknowledged.iter().all(|(it, _)| it.headers != request.headers)
        {
            acknowledged.push((request.clone(), response.body.to_vec()));
            if acknowledged.len() > 1 + REPEATED {
                acknowledged.remove(1);
            }
        }
    }

    pub async fn verify(&self, clusters: &Clusters<'_>) -> Result<(), Finding> {
        let acknowledged = self.acknowledged.lock().clone();
        for (request, original) in acknowledged {
            let body = clusters.send(&request).await?.body;
            ensure(body == original, REPLAYED, || {
                format!(
                    "{}: {body:?} instead of {}",
                    request.path,
                    String::from_utf8_lossy(&original)
                )
            })?;
        }
        for side in &clusters.sides {
            if self.is_supported()
                || !side
                    .status()
                    .await
                    .is_ok_and(|it| it.level >= Feature::RequestKeys.level().0)
            {
                return Ok(());
            }
        }
        self.is_supported.store(true, Ordering::Relaxed);
        Ok(())
    }
}

/// Checks that `target` rejects the retry of a request whose write it has copied without the key.
pub(super) async fn verify_pause(clusters: &Clusters<'_>, target: &Admin, retry: &HttpRequest) -> Result<(), Finding> {
    loop {
        match target.http().send_once(retry).await {
            Ok(response) => return Err((PAUSED, format!("{}: status {}", retry.path, response.status))),
            Err(error) if error.to_string().contains(Setting::IdempotencyKeysPaused.name()) => return Ok(()),
            Err(error) => clusters.tolerate(retry, error).await?,
        }
    }
}
