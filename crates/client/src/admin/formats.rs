//! The formats of streams.

use super::Admin;
use crate::Error;
use crate::http::escape;
use crate::wire::StreamFormats;

impl Admin {
    /// Returns the event versions and the downcasts of a stream's offsets.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The code is `not_found` on nodes up to release 0.4.0.
    pub async fn stream_formats(&self, stream: &str) -> Result<StreamFormats, Error> {
        self.http
            .get_json(&format!("/v1/streams/{}/formats", escape(stream)))
            .await
    }
}
