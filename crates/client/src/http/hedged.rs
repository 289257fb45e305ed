//! Idempotent writes that must tolerate both a slow commit and a node that hangs.

use std::time::Duration;

use environment::timeout;
use futures::future::{Either, select};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Attempt, History, Http, HttpRequest, HttpResponse, RetryPolicy, Success};
use crate::wire::Code;
use crate::{Error, limits};

/// The time for which the first attempt waits, even if the client's deadline is shorter. It equals the longest fence.
const FIRST_ATTEMPT_TIME: Duration = Duration::from_secs(8);

impl Http {
    /// Like [`Http::post_idempotent`], but keeps waiting for the first attempt during the retries.
    pub(crate) async fn post_hedged<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T, Error> {
        let request = HttpRequest::post(path, "").json(body)?;
        let repeatable = request.clone().repeat(RetryPolicy::Freely);
        let (mut first, retries) = (Box::pin(self.first_attempt(&request)), Box::pin(self.send(&repeatable)));
        let response = match timeout(&self.environment, limits::HTTP_READ_ATTEMPT_MIN, &mut first).await {
            Ok(Some(result)) => result,
            Ok(None) => retries.await,
            Err(_) => match select(first, retries).await {
                Either::Left((None, retries)) => retries.await,
                Either::Right((Err(error @ Error::Unavailable(_)), first)) => first.await.unwrap_or(Err(error)),
                Either::Left((Some(result), _)) | Either::Right((result, _)) => result,
            },
        };
        response?.json()
    }

    /// Returns `None` if the request must be retried.
    async fn first_attempt(&self, request: &HttpRequest) -> Option<Result<HttpResponse, Error>> {
        let deadline = self.environment.clock.now() + self.options.deadline.max(FIRST_ATTEMPT_TIME);
        match self.attempt(request, true, deadline, History::default()).await {
            Attempt::Done(Success::Complete(response)) => Some(Ok(response)),
            Attempt::Final(failed) if failed.error.code() != Code::OutcomeUnknown => Some(Err(failed.error)),
            _ => None,
        }
    }
}
