//! Extends the lifetime in a collection's expiry rule once, and checks the documents' expiry times. The documents may
//! have been written at level 2, before the documents module was upgraded.

use client::HttpRequest;
use machine::Feature;
use serde_json::{Value, json};

use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, put_json};

const COLLECTION: &str = "/v1/collections/leases";
pub(super) const YEAR_MS: u64 = 365 * 24 * 3600 * 1000;
/// The start of the year 2100.
const EXPLICIT_MS: u64 = 4_102_444_800_000;
/// The number of times that the check is attempted. A delayed request can set the first rule again, so a single
/// mismatch is not a violation.
const CHECKS: usize = 3;

const FOLLOWS_RULE: &str = "expiry times follow the collection's rule";

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    // The other cluster follows only the collections that existed when its migration began.
    if context.successor.is_some() {
        return Ok(());
    }
    set_rule(context, YEAR_MS).await;
    for target in ["by-rule".to_owned(), format!("explicit?expires_at_ms={EXPLICIT_MS}")] {
        let write = put_json(format!("{COLLECTION}/documents/{target}"), &json!({}));
        context.retry(|| context.send(&write)).await;
    }
    if !context.reaches(Feature::DocumentsUpgrade).await {
        return Ok(());
    }
    let list = HttpRequest::get(format!("{COLLECTION}/documents"));
    let mut page = Value::Null;
    for _ in 0..CHECKS {
        set_rule(context, 2 * YEAR_MS).await;
        page = context.retry(|| async { context.send(&list).await?.json() }).await;
        let (by_rule, explicit) = (&page["documents"][0], &page["documents"][1]);
        let expected = by_rule["changed_ms"].as_u64().unwrap_or_default() + 2 * YEAR_MS;
        if by_rule["expires_at_ms"] == expected && explicit["expires_at_ms"] == EXPLICIT_MS {
            return Ok(());
        }
    }
    Err((FOLLOWS_RULE, format!("after the rule was extended: {page}")))
}

/// Repeats the request until the change is complete.
async fn set_rule(context: &Context, expire_after_ms: u64) {
    let request = put_json(COLLECTION, &json!({"expire_after_ms": expire_after_ms}));
    context.change_collection(&request).await;
}
