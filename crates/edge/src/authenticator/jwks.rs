//! Downloads the identity provider's keys from its JWKS URL: at startup, periodically, and when a JWT names an unknown
//! key.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::wire::Code;
use client::{Http, HttpRequest, Options};
use credentials::RemoteKeys;
use environment::channel::{Mutex, mpsc, oneshot};
use environment::metrics::Rarely;
use environment::timeout;

use super::Authenticator;
use crate::codes::ApiError;

/// The minimum pause between downloads. Anyone can trigger a download by presenting a JWT with an invented key id.
const PAUSE_MIN: Duration = Duration::from_secs(3);
/// The interval between downloads, which bounds the time for which a withdrawn key is still accepted.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);
/// The interval between downloads after one has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// The timeout of one download.
const DOWNLOAD_TIME_MAX: Duration = Duration::from_secs(5);
/// The minimum interval between warnings about failed downloads.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of requests that wait for a download. Further requests fail with `unavailable`.
const WAITING_MAX: usize = 1024;

/// A request that waits for the next download. The value is whether the download succeeded.
type Waiter = oneshot::Sender<bool>;

/// The handle of the download task. Dropping it stops the task.
pub(super) struct KeyFetcher {
    waiters: mpsc::Sender<Waiter>,
    /// Whether the last download failed, and left the node without any key.
    lacks_keys: Arc<AtomicBool>,
}

impl KeyFetcher {
    pub fn start(keys: Arc<RemoteKeys>) -> KeyFetcher {
        let (sender, waiters) = mpsc::channel(WAITING_MAX);
        let lacks_keys = Arc::<AtomicBool>::default();
        let waiters = Arc::new(Mutex::new(waiters));
        let lacks = lacks_keys.clone();
        let environment = keys.environment.clone();
        environment.spawn_restarting("jwks", move || run(keys.clone(), waiters.clone(), lacks.clone()));
        KeyFetcher {
            waiters: sender,
            lacks_keys,
        }
    }
}

impl Authenticator {
    /// Returns whether this node rejects every JWT because it could not download any key.
    pub fn lacks_jwt_keys(&self) -> bool {
        let fetcher = self.key_fetcher.as_ref();
        fetcher.is_some_and(|fetcher| fetcher.lacks_keys.load(Ordering::Relaxed))
    }

    /// Waits for the provider's current keys if `token` is one of its JWTs, and is signed with an unknown key.
    ///
    /// # Errors
    /// Returns `unavailable` if the keys cannot be downloaded, because clients treat a rejection as final.
    pub(super) async fn fetch_key_for(&self, token: Option<&str>) -> Result<(), ApiError> {
        let (Some(fetcher), Some(jwts), Some(token)) = (&self.key_fetcher, &self.options.jwts, token) else {
            return Ok(());
        };
        if !jwts.lacks_key_for(token.trim()) {
            return Ok(());
        }
        let (waiter, downloaded) = oneshot::channel();
        if fetcher.waiters.try_send(waiter).is_ok() && downloaded.await == Ok(true) {
            return Ok(());
        }
        Err(ApiError::new(
            Code::Unavailable,
            "cannot verify the JWT: this node does not have its key, and cannot download the identity provider's keys; \
             the request had no effect, and can be retried on this node or another",
        ))
    }
}

async fn run(keys: Arc<RemoteKeys>, waiters: Arc<Mutex<mpsc::Receiver<Waiter>>>, lacks_keys: Arc<AtomicBool>) {
    let mut waiters = waiters.lock().await;
    let (environment, warnings) = (&keys.environment, Rarely::every(WARNING_INTERVAL));
    let mut first = None;
    loop {
        let result = download(&keys).await;
        lacks_keys.store(keys.is_empty(), Ordering::Relaxed);
        if let Err(reason) = &result
            && warnings.happened(environment.clock.now()).is_some()
        {
            tracing::warn!(url = %keys.url, reason, "cannot download the JWT keys; any previous keys stay in use");
        }
        let queued = std::iter::from_fn(|| waiters.try_recv().ok());
        for waiter in first.take().into_iter().chain(queued) {
            // The client may have disconnected.
            let _ = waiter.send(result.is_ok());
        }
        environment.sleep(PAUSE_MIN).await;
        let interval = if result.is_ok() {
            REFRESH_INTERVAL
        } else {
            RETRY_INTERVAL
        };
        match timeout(environment, interval - PAUSE_MIN, waiters.recv()).await {
            Ok(None) => return,
            Ok(waiter) => first = waiter,
            Err(_) => {}
        }
    }
}

/// Downloads and installs the keys. Redirects are not followed, because they could lead to a plaintext URL.
async fn download(keys: &RemoteKeys) -> Result<(), String> {
    let url = &keys.url;
    let options = Options::new([&url.address]).named("jwks").deadline(DOWNLOAD_TIME_MAX);
    let http = Http::new(keys.environment.clone(), options).map_err(|error| error.to_string())?;
    let request = HttpRequest::get(&url.target)
        .header("host", &url.authority)
        .header("accept", "application/jwk-set+json, application/json");
    match http.send_to(&url.address, &request).await {
        Ok(response) if response.status == 200 => Ok(keys.replace(&response.body)?),
        Ok(response) => Err(format!("the server responded with status {}", response.status)),
        Err(client::Error::Unavailable(reason) | client::Error::OutcomeUnknown(reason)) => Err(reason),
        Err(error) => Err(error.to_string()),
    }
}
