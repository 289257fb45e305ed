//! Calls that check the cluster's health.

use std::time::Duration;

use serde::de::DeserializeOwned;

use super::Admin;
use crate::Error;
use crate::health;
use crate::http::{HttpRequest, query_string};
use crate::wire::HealthReport;

impl Admin {
    /// Returns the cluster's health, as computed by one node that queries all members. It needs no leader or quorum.
    ///
    /// The client's deadline limits only the search for a node that responds. That node may then take several seconds,
    /// because it waits for unresponsive members.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The code is `not_found` if the node runs release 0.2.0 or earlier.
    pub async fn health(&self) -> Result<HealthReport, Error> {
        self.request_health(None).await
    }

    /// Like [`Admin::health`], but also samples the members' metrics over `seconds`, to find slow members.
    ///
    /// # Errors
    /// See [`Admin::health`]. The code is `malformed` if `seconds` exceeds 10.
    pub async fn health_with_metrics(&self, seconds: u64) -> Result<HealthReport, Error> {
        self.request_health(Some(seconds)).await
    }

    async fn request_health(&self, sample_seconds: Option<u64>) -> Result<HealthReport, Error> {
        let interval = sample_seconds.map(|seconds| Duration::from_secs(seconds.min(health::SAMPLE_SECONDS_MAX)));
        let query = query_string(&[("sample_seconds", sample_seconds.map(|seconds| seconds.to_string()))]);
        self.survey(format!("/v1/health{query}"), health::response_time_max(interval))
            .await
    }

    /// Sends a request for which a node queries all members, and waits up to `time_max` for its response.
    pub(super) async fn survey<T: DeserializeOwned>(&self, path: String, time_max: Duration) -> Result<T, Error> {
        // `Http::send` would time out an attempt too early, because the node may wait for an unresponsive member before
        // it responds.
        let address = self.http.send(&HttpRequest::get("/healthz")).await?.address;
        let node = self.http.at(address)?.here().with_deadline(time_max);
        match node.send_once(&HttpRequest::get(path)).await {
            // A read has no effect, even if its response is lost.
            Err(Error::OutcomeUnknown(reason)) => Err(Error::Unavailable(reason)),
            response => response?.json(),
        }
    }
}
