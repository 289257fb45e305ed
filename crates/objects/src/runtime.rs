//! The crate's only uses of tokio's tasks and timers.

#![allow(clippy::disallowed_methods)] // The simulator replaces the whole crate.

use std::time::Duration;

use environment::objects::ObjectError;

pub(crate) use tokio::task::JoinSet;
pub(crate) use tokio::time::Instant;

pub(crate) async fn sleep(duration: Duration) {
    tokio::time::sleep(duration).await;
}

/// Runs disk I/O or cryptography on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ObjectError> + Send + 'static,
) -> Result<T, ObjectError> {
    tokio::task::spawn_blocking(work).await.map_err(task_failed)?
}

pub(crate) fn task_failed(error: tokio::task::JoinError) -> ObjectError {
    ObjectError::Unavailable(format!("an object storage task did not complete: {error}"))
}

/// Runs a cleanup from a destructor. Does nothing outside a runtime.
pub(crate) fn detach(cleanup: impl Future<Output = ()> + Send + 'static) {
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        runtime.spawn(cleanup);
    }
}

pub(crate) async fn timeout<T>(limit: Duration, future: impl Future<Output = T>) -> Result<T, ObjectError> {
    tokio::time::timeout(limit, future).await.map_err(|_| {
        let seconds = limit.as_secs();
        ObjectError::Unavailable(format!(
            "the object storage server did not respond within {seconds} seconds"
        ))
    })
}
