//! Removes a collection's expiry rule while its documents are about to expire. The test rounds begin at level 2, so the
//! cluster's level can be raised during a round.

use std::collections::BTreeSet;
use std::time::Duration;

use client::HttpRequest;
use client::wire::CollectionChanged;
use futures::future::join;
use machine::Feature;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure, put_json};

const LIFETIME_MS: u64 = 5000;
const DOCUMENTS: usize = 12;
/// The poll interval. It is shorter than the time between raising the cluster's level and the upgrade of the documents
/// module.
const POLL: Duration = Duration::from_millis(150);
/// The number of rounds to run at level 3. The second round also shortens the lifetimes of the first round's documents.
const ROUNDS: usize = 2;
/// The maximum number of collections to use. A failed request may still change the rule later, so its collection is not
/// used again.
const COLLECTIONS: usize = 4;
const EXPLICIT: &str = "explicit";

const SURVIVES: &str = "no document expires under a removed rule";
const EXPLICIT_WINS: &str = "an explicit expiry time outlasts the rule";
const SHORTENS: &str = "a confirmed rule reaches existing documents";

#[derive(Debug, Deserialize)]
struct Page {
    documents: Vec<Document>,
}

#[derive(Debug, Deserialize)]
struct Document {
    id: String,
    changed_ms: u64,
    expires_at_ms: Option<u64>,
}

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    // The other cluster follows only the collections that existed when its migration began.
    if context.successor.is_some() {
        return Ok(());
    }
    let (mut collection, mut rounds) = (0, 0);
    while collection < COLLECTIONS && rounds < ROUNDS && !context.should_stop() {
        let path = format!("/v1/collections/sessions-{collection}");
        let round = Round { context, path };
        let has_level = context.has(Feature::DocumentsUpgrade).await;
        if round.run(has_level).await? {
            rounds += usize::from(has_level);
        } else {
            collection += 1;
            context.pause().await;
        }
    }
    Ok(())
}

struct Round<'c> {
    context: &'c Context,
    path: String,
}

impl Round<'_> {
    /// Returns whether every rule change completed at the first attempt.
    async fn run(&self, has_level: bool) -> Result<bool, Finding> {
        let context = self.context;
        if !self.set_rule(&json!({"expire_after_ms": LIFETIME_MS})).await {
            return Ok(false);
        }
        let page = self.list().await;
        let is_shortened = |document: &Document| document.expires_at_ms.is_some();
        // The expiry times are read after the page, and a document that was deleted in between has none.
        if has_level && !page.iter().all(is_shortened) {
            let again = self.list().await;
            let is_same = |one: &Document, other: &Document| (&other.id, other.changed_ms) == (&one.id, one.changed_ms);
            let remains = |one: &Document| !is_shortened(one) && again.iter().any(|other| is_same(one, other));
            ensure(!page.iter().any(remains), SHORTENS, || format!("{page:?}"))?;
        }
        for number in 0..DOCUMENTS {
            self.write(&number.to_string()).await;
            context.environment.sleep(2 * POLL).await;
        }
        let Some(end_ms) = self.list().await.iter().map(|it| it.changed_ms + LIFETIME_MS).max() else {
            return Ok(true);
        };
        let explicit_ms = end_ms - LIFETIME_MS / 4;
        self.write(&format!("{EXPLICIT}?expires_at_ms={explicit_ms}")).await;
        let remove = async {
            let mut is_first = true;
            while !self.set_rule(&json!({})).await {
                is_first = false;
                context.pause().await;
            }
            is_first
        };
        let (is_first, checked) = join(remove, self.watch(end_ms)).await;
        checked.map(|()| is_first)
    }

    /// Checks that the documents that still exist when the rule is removed at level 3 survive past `end_ms`, the latest
    /// of their former expiry times.
    async fn watch(&self, end_ms: u64) -> Result<(), Finding> {
        let (context, show) = (self.context, HttpRequest::get(&self.path));
        let rules = || async { context.send(&show).await?.json::<Value>() };
        while !context.retry(rules).await["rules"]["expire_after_ms"].is_null() {
            context.environment.sleep(POLL).await;
        }
        for _ in 0..u128::from(LIFETIME_MS).div_ceil(POLL.as_millis()) {
            if context.has(Feature::DocumentsUpgrade).await {
                return self.check_survivors(end_ms).await;
            }
            context.environment.sleep(POLL).await;
        }
        Ok(())
    }

    async fn check_survivors(&self, end_ms: u64) -> Result<(), Finding> {
        let ids = |page: Vec<Document>| page.into_iter().map(|it| it.id).collect::<BTreeSet<_>>();
        let mut survivors = ids(self.list().await);
        survivors.remove(EXPLICIT);
        loop {
            self.context.environment.sleep(Duration::from_millis(LIFETIME_MS)).await;
            // A write reveals the log time.
            self.write("clock").await;
            let page = self.list().await;
            if page.iter().any(|document| document.changed_ms > end_ms) {
                let found = ids(page);
                let observed = || format!("{}: {found:?} remain of {survivors:?}", self.path);
                ensure(survivors.is_subset(&found), SURVIVES, observed)?;
                return ensure(!found.contains(EXPLICIT), EXPLICIT_WINS, observed);
            }
        }
    }

    /// Sends one request to set the rules, without retrying. Returns whether the change is complete.
    async fn set_rule(&self, rules: &Value) -> bool {
        let request = put_json(format!("{}?shorten_expiry=true", self.path), rules);
        let response = self.context.send(&request).await;
        let changed = response.and_then(|response| response.json::<CollectionChanged>());
        changed
            .map_err(|error| self.context.record_error(error))
            .is_ok_and(|changed| changed.done)
    }

    async fn write(&self, target: &str) {
        let request = put_json(format!("{}/documents/{target}", self.path), &json!({}));
        self.context.retry(|| self.context.send(&request)).await;
    }

    async fn list(&self) -> Vec<Document> {
        let request = HttpRequest::get(format!("{}/documents", self.path));
        let page = || async { self.context.send(&request).await?.json::<Page>() };
        self.context.retry(page).await.documents
    }
}
