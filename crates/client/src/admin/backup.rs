//! Requests that concern a restored cluster.

use super::Admin;
use crate::Error;
use crate::http::HttpRequest;
use crate::wire::Resumed;

impl Admin {
    /// Ends the pause of a cluster that was restored from a continuous backup. Does nothing if it is not paused.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn resume(&self) -> Result<Resumed, Error> {
        self.http.call(HttpRequest::post("/v1/resume", "")).await
    }
}
