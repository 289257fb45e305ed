//! Waits for changes of the collections. The first one compiles the `documents` module, which on a busy node can take
//! longer than a request waits.

use std::time::Duration;

use client::Admin;
use client::wire::Code;
use environment::Environment;
use machine::DOCUMENTS;

use super::POLL_INTERVAL;
use crate::cli::output;
use crate::cli::waiter::Waiter;

/// The maximum wait for one change.
const WAIT_MAX: Duration = Duration::from_secs(300);

/// Sends a request that may create collections. If it is refused during a change of the collections, repeats it when that
/// change has ended.
pub(crate) async fn retry_after_change<T, F: Future<Output = Result<T, client::Error>>>(
    admin: &Admin,
    environment: &Environment,
    request: impl Fn() -> F,
) -> Result<T, client::Error> {
    loop {
        let error = match request().await {
            Err(error) if error.code() == Code::ChangeRefused => error,
            result => return result,
        };
        if !wait_for_change(admin, environment).await {
            return Err(error);
        }
    }
}

/// Waits for the running change of the collections. Returns whether there was one, and it has ended.
pub(crate) async fn wait_for_change(admin: &Admin, environment: &Environment) -> bool {
    let Some(id) = admin.app(DOCUMENTS).await.ok().and_then(|info| info.change) else {
        return false;
    };
    output::progress(format!("waiting for change {id} of the collections"));
    let waiter = Waiter::change(admin, environment, id).await;
    let deadline = environment.clock.now() + WAIT_MAX;
    while environment.clock.now() < deadline {
        environment.sleep(POLL_INTERVAL).await;
        match waiter.read(|| admin.change(id)).await {
            Ok(change) if change.stage.is_final() => return true,
            Ok(_) => {}
            Err(_) => break,
        }
    }
    false
}
