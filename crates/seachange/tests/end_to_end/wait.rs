//! Polling with a deadline. [`poll`] has the only loop, and the other functions adapt conditions to it.

use std::panic::Location;
use std::time::Duration;

use environment::Environment;

/// Generous, because only a failing test waits this long.
pub const DEADLINE: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_millis(25);

/// Repeats `attempt` until it succeeds. At the deadline, panics with the caller's location and the last error.
#[track_caller]
pub fn poll<T>(
    environment: &Environment,
    mut attempt: impl AsyncFnMut() -> Result<T, String>,
) -> impl Future<Output = T> {
    let caller = Location::caller();
    async move {
        let mut last_error = "the first attempt did not finish".to_owned();
        let polling = async {
            loop {
                match attempt().await {
                    Ok(value) => return value,
                    Err(error) => last_error = error,
                }
                environment.sleep(INTERVAL).await;
            }
        };
        let polled = environment::timeout(environment, DEADLINE, polling).await;
        polled.unwrap_or_else(|_| panic!("timed out at {caller}: {last_error}"))
    }
}

/// Waits until `attempt` returns a value.
#[track_caller]
pub fn until_some<T>(
    environment: &Environment,
    what: &str,
    mut attempt: impl AsyncFnMut() -> Option<T>,
) -> impl Future<Output = T> {
    poll(environment, async move || {
        attempt().await.ok_or_else(|| format!("waiting for {what}"))
    })
}

/// Waits until a blocking condition holds.
#[track_caller]
pub fn until(environment: &Environment, what: &str, mut holds: impl FnMut() -> bool) -> impl Future<Output = ()> {
    until_some(environment, what, async move || holds().then_some(()))
}

/// Waits until an asynchronous condition holds.
#[track_caller]
pub fn wait_until(environment: &Environment, mut holds: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    until_some(environment, "a condition", async move || holds().await.then_some(()))
}
