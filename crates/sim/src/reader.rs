//! A consumer that reads the ledger's stream from its first event through the public API, and commits its offset.

use std::sync::Arc;
use std::time::Duration;

use client::wire::{CommitRequest, EventRecord};
use client::{Admin, Error, Options};
use environment::Environment;
use parking_lot::Mutex;

/// The stream that the ledger writes.
pub const TRANSFERS: &str = "ledger.transfers";
/// The consumer's name.
const NAME: &str = "auditor";
/// The number of events between two commits.
const COMMIT_EVENTS: usize = 20;
/// The delay before a retry.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The consumer's progress.
#[derive(Debug, Default)]
pub struct Consumed {
    /// The events read, starting at offset 0. A gap would be a bug in the client library.
    pub events: Vec<EventRecord>,
    /// The last offset whose commit was acknowledged.
    pub committed: u64,
    /// The highest offset to which the operator has tried to trim the stream.
    pub trimmed: u64,
    /// The description of a wrong result that a later read of the same events returned.
    pub misread: Option<String>,
}

/// Returns a task that reads the stream until its process ends.
///
/// # Errors
/// Fails if the client options are invalid, which is a bug in the simulator.
pub fn read(
    environment: &Environment,
    addresses: Vec<String>,
    consumed: Arc<Mutex<Consumed>>,
) -> Result<impl Future<Output = ()> + Send + 'static, Error> {
    let admin = Admin::new(environment.clone(), Options::new(addresses).named(NAME))?;
    let environment = environment.clone();
    Ok(async move {
        let mut events = admin.events(TRANSFERS, 0, true);
        loop {
            match events.next().await {
                Ok(Some(event)) => {
                    let read = {
                        let mut consumed = consumed.lock();
                        consumed.events.push(event);
                        consumed.events.len()
                    };
                    if read % COMMIT_EVENTS == 0 {
                        commit(&admin, read as u64, &consumed).await;
                    }
                }
                Ok(None) | Err(_) => environment.sleep(RETRY_DELAY).await,
            }
        }
    })
}

async fn commit(admin: &Admin, offset: u64, consumed: &Mutex<Consumed>) {
    let commit = CommitRequest {
        offset,
        ..CommitRequest::default()
    };
    // A failed commit is not retried, because the next one supersedes it.
    if admin.commit_consumer(TRANSFERS, NAME, &commit).await.is_ok() {
        consumed.lock().committed = offset;
    }
}
