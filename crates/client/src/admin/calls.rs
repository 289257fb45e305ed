//! Calls from applications to other systems.

use super::Admin;
use crate::Error;
use crate::http::{escape, query_string};
use crate::wire::{CallKeys, CallList, CallPauseRequest, CallSummary, CallsChanged, CallsParameters, Code};

impl Admin {
    /// Returns the number of pending and failed calls, and whether calls are paused.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn call_summary(&self) -> Result<CallSummary, Error> {
        match self.http.get_json("/v1/calls").await {
            // Releases before 0.3.0 have neither the route nor calls.
            Err(error) if error.code() == Code::NotFound => Ok(CallSummary::default()),
            result => result,
        }
    }

    /// Returns one page of an application's pending and failed calls.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn calls(&self, application: &str, parameters: &CallsParameters) -> Result<CallList, Error> {
        let query = query_string(&[
            ("failed", parameters.failed.then(|| true.to_string())),
            ("key", parameters.key.clone()),
            ("limit", parameters.limit.map(|limit| limit.to_string())),
            ("cursor", parameters.cursor.clone()),
        ]);
        let path = format!("/v1/apps/{}/calls{query}", escape(application));
        self.http.get_json(&path).await
    }

    /// Ends the backoff of pending calls, and delivers the results of failed calls again. Keys without a call are ignored.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The code is `not_found` if none of the keys has a call.
    pub async fn retry_calls(&self, application: &str, keys: &CallKeys) -> Result<CallsChanged, Error> {
        let path = format!("/v1/apps/{}/calls/retry", escape(application));
        self.http.post_json(&path, keys).await
    }

    /// Gives up on pending calls, and deletes failed calls. Keys without a call are ignored.
    ///
    /// # Errors
    /// See [`Admin::retry_calls`].
    pub async fn cancel_calls(&self, application: &str, keys: &CallKeys) -> Result<CallsChanged, Error> {
        let path = format!("/v1/apps/{}/calls/cancel", escape(application));
        self.http.post_json(&path, keys).await
    }

    /// Pauses the calls to one endpoint, or to all.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn pause_calls(&self, endpoint: Option<&str>) -> Result<CallsChanged, Error> {
        let endpoint = endpoint.map(str::to_owned);
        let request = CallPauseRequest { endpoint };
        self.http.post_idempotent("/v1/calls/pause", &request).await
    }

    /// Resumes the calls to one endpoint, or to all.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn resume_calls(&self, endpoint: Option<&str>) -> Result<CallsChanged, Error> {
        let endpoint = endpoint.map(str::to_owned);
        let request = CallPauseRequest { endpoint };
        self.http.post_idempotent("/v1/calls/resume", &request).await
    }
}
