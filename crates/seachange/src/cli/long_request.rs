//! Requests whose duration depends on the size of a node's data.

use std::time::Duration;

use client::wire::Code;
use client::{Admin, Error, HttpRequest};
use environment::Environment;
use serde::de::DeserializeOwned;

/// The timeout of one attempt. Probes detect a dead node much earlier.
pub const TIMEOUT: Duration = Duration::from_secs(7 * 86_400);
const RETRY_TIME_MAX: Duration = Duration::from_secs(3600);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Sends an empty POST to the first address, and retries for a limited time while the node is unavailable.
///
/// # Errors
/// Returns the error of the last attempt.
pub async fn post<T: DeserializeOwned>(admin: &Admin, environment: &Environment, path: &str) -> Result<T, Error> {
    let started = environment.clock.now();
    loop {
        let error = match admin.http().send_once(&HttpRequest::post(path, "")).await {
            Ok(response) => return response.json(),
            Err(error) => error,
        };
        let is_transient = matches!(error.code(), Code::Unavailable | Code::NoLeader | Code::Overloaded);
        if !is_transient || environment.clock.now() - started > RETRY_TIME_MAX {
            return Err(error);
        }
        environment.sleep(RETRY_PAUSE).await;
    }
}
