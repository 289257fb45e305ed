//! A client that maintains a copy of the ledger's accounts by following the table's change feed through the public API.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::wire::{Code, FollowedRow, RowChange, RowChangesParameters};
use client::{Admin, Error, Options};
use environment::Environment;
use parking_lot::Mutex;

/// The application and table that it copies.
pub const FOLLOWED: (&str, &str) = ("ledger", "accounts");
/// The client's name.
const NAME: &str = "follower";
/// The delay before a retry.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The copy of the table: each account's balance.
pub type Copied = BTreeMap<Bytes, i64>;

/// Returns a task that follows the feed until its process ends.
///
/// # Errors
/// Fails if the client options are invalid, which is a bug in the simulator.
pub fn follow(
    environment: &Environment,
    addresses: Vec<String>,
    copied: Arc<Mutex<Copied>>,
) -> Result<impl Future<Output = ()> + Send + 'static, Error> {
    let admin = Admin::new(environment.clone(), Options::new(addresses).named(NAME))?;
    let environment = environment.clone();
    Ok(async move {
        let (application, table) = FOLLOWED;
        loop {
            copied.lock().clear();
            let parameters = RowChangesParameters {
                follow: true,
                ..RowChangesParameters::default()
            };
            let mut changes = admin.row_changes(application, table, parameters);
            loop {
                match changes.next().await {
                    Ok(Some(change)) => apply_change(&mut copied.lock(), change),
                    Err(error) if error.code() == Code::FeedOff => {
                        // If this request fails, the feed is still off on the next attempt, which repeats the request.
                        admin.switch_feed(application, table, true).await.ok();
                        break;
                    }
                    Err(error) if error.code() == Code::ChangesGone => break,
                    Ok(None) | Err(_) => environment.sleep(RETRY_DELAY).await,
                }
            }
            environment.sleep(RETRY_DELAY).await;
        }
    })
}

fn apply_change(copied: &mut Copied, change: RowChange) {
    let Some(FollowedRow { key, document, .. }) = change.row else {
        return;
    };
    match document {
        Some((_, document)) => drop(copied.insert(key, balance(&document))),
        None => drop(copied.remove(&key)),
    }
}

/// Returns an account's balance from a document in either shape.
#[must_use]
pub fn balance(document: &[u8]) -> i64 {
    let account: serde_json::Value = serde_json::from_slice(document).unwrap_or_default();
    let balance = &account["balance"];
    let amount = balance["amount"].as_i64().or_else(|| balance.as_i64());
    amount.unwrap_or(i64::MIN)
}
