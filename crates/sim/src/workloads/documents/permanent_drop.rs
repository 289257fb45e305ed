//! Collections are dropped permanently: first while the drop must be rejected, then concurrently with a change of their expiry rule.
//!
//! A delayed request can create a collection again and write to it. The dropped rows are therefore identified by their ETags.

use std::collections::BTreeSet;
use std::time::Duration;

use client::wire::{Code, RowsParameters};
use client::{Error, HttpRequest};
use futures::future::join;
use machine::{Feature, TIMERS};
use serde_json::{Value, json};

use super::expiry::YEAR_MS;
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure, post_json, put_json};

const ROUNDS: usize = 3;
/// The maximum delay between a rule change and the drop of the collection. It is about as long as the rule change
/// takes.
const DROP_DELAY_MS_MAX: u64 = 60;
/// The name of a command that is not in the built-in manifest. While the active manifest declares it, the state machine
/// rejects every change to a collection.
const BLOCKER: &str = "blocker";

const REJECTED: &str = "a rejected drop deletes nothing";
const EMPTY: &str = "a dropped collection leaves no rows";

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    // The other cluster follows only the collections that existed when its migration began.
    if context.successor.is_some() || !context.reaches(Feature::DocumentsUpgrade).await {
        return Ok(());
    }
    let mut version = 0;
    for number in (0..ROUNDS).take_while(|_| !context.should_stop()) {
        let name = format!("drafts-{number}");
        let path = format!("/v1/collections/{name}");
        Round { context, name, path }.run(&mut version).await?;
    }
    Ok(())
}

struct Round<'c> {
    context: &'c Context,
    name: String,
    path: String,
}

impl Round<'_> {
    /// `version` is the newest version of the application that [`set_blocker`] has seen.
    async fn run(&self, version: &mut u64) -> Result<(), Finding> {
        let context = self.context;
        let written = self.fill().await;
        *version = set_blocker(context, true, *version).await;
        self.check_rejection(&written).await?;
        *version = set_blocker(context, false, *version).await;
        context.pause().await;
        self.drop_and_wait(&written).await;
        let create = HttpRequest::put(&self.path, "");
        context.retry(|| context.send(&create)).await;
        let found = self.etags().await;
        ensure(found.is_disjoint(&written), EMPTY, || {
            format!("{} has {found:?} after {written:?} were dropped", self.name)
        })
    }

    /// Creates the collection with two documents and an earlier version. Returns their ETags.
    async fn fill(&self) -> BTreeSet<String> {
        let context = self.context;
        context.change_collection(&self.set_rule(YEAR_MS)).await;
        // The bulk request is atomic and begins with `create`, so repeating it has no effect.
        let writes = [("create", "a"), ("create", "b"), ("replace", "b")];
        let writes = writes.map(|(how, id)| json!({"how": how, "id": id, "document": {"how": how}}));
        let bulk = post_json(format!("{}/bulk", self.path), &json!({"writes": writes}));
        loop {
            self.attempt(&bulk).await;
            let written = self.etags().await;
            if written.len() == writes.len() {
                return written;
            }
            context.pause().await;
        }
    }

    async fn check_rejection(&self, written: &BTreeSet<String>) -> Result<(), Finding> {
        let (context, request) = (self.context, self.drop_request());
        let send = || async {
            match context.send(&request).await {
                Err(error) if error.code() == Code::ChangeRefused => Ok(true),
                response => response.map(|_| false),
            }
        };
        let is_rejected = context.retry(send).await;
        ensure(is_rejected, "set-up", || {
            format!("{} was dropped despite the blocker", self.name)
        })?;
        let found = self.etags().await;
        ensure(found == *written, REJECTED, || {
            format!("{} has {found:?} of {written:?}", self.name)
        })
    }

    /// Drops the collection. After the drop is accepted, the client only reads, so the cluster must complete the drop
    /// without further requests.
    async fn drop_and_wait(&self, written: &BTreeSet<String>) {
        let (context, request, extend) = (self.context, self.drop_request(), self.set_rule(2 * YEAR_MS));
        let drop_soon = async {
            let delay = Duration::from_millis(context.below(DROP_DELAY_MS_MAX));
            context.environment.sleep(delay).await;
            self.attempt(&request).await
        };
        let (_, mut is_accepted) = join(self.attempt(&extend), drop_soon).await;
        // A drop that never completes keeps this loop running, which the run reports as a liveness failure.
        while context.retry(|| scan(context, &self.name, None)).await.is_some() {
            if self.attempt(&HttpRequest::get(&self.path)).await {
                if self.etags().await.is_disjoint(written) {
                    // The rule change came after the drop, and created the collection again.
                    return;
                }
                is_accepted = is_accepted || self.attempt(&request).await;
            }
            context.record_error(format_args!("the drop of {} is incomplete", self.name));
            context.pause().await;
        }
    }

    /// Returns the ETags of the collection's stored documents and earlier versions.
    async fn etags(&self) -> BTreeSet<String> {
        let (context, prefix) = (self.context, format!("{}/", self.name));
        let documents = context.retry(|| scan(context, &self.name, None)).await;
        let versions = context.retry(|| scan(context, "history", Some(&prefix))).await;
        documents.into_iter().chain(versions).flatten().collect()
    }

    fn set_rule(&self, expire_after_ms: u64) -> HttpRequest {
        put_json(&self.path, &json!({"expire_after_ms": expire_after_ms, "versions": 2}))
    }

    fn drop_request(&self) -> HttpRequest {
        HttpRequest::delete(format!("{}?for_good=true", self.path))
    }

    /// Sends a request once. Returns whether it is known to have succeeded.
    async fn attempt(&self, request: &HttpRequest) -> bool {
        let response = self.context.send(request).await;
        response.inspect_err(|error| self.context.record_error(error)).is_ok()
    }
}

/// Returns the ETags of a table's rows, or `None` if the table does not exist. It also reads a table whose drop is pending.
async fn scan(context: &Context, table: &str, prefix: Option<&str>) -> Result<Option<BTreeSet<String>>, Error> {
    let parameters = RowsParameters {
        prefix: prefix.map(str::to_owned),
        ..RowsParameters::default()
    };
    let page = match context.admin.scan_rows("documents", table, &parameters).await {
        Err(error) if error.code() == Code::UnknownTable => return Ok(None),
        page => page?,
    };
    let etag = |row: &[u8]| Some(serde_json::from_slice::<Value>(row).ok()?["etag"].as_str()?.to_owned());
    Ok(Some(page.rows.iter().filter_map(|row| etag(&row.document)).collect()))
}

/// Adds [`BLOCKER`] to the active manifest, or removes it. Returns the resulting version.
///
/// A partitioned node can report an old manifest, so versions below `oldest` are ignored. The state machine rejects a
/// delayed plan because its version number is out of date.
async fn set_blocker(context: &Context, is_wanted: bool, oldest: u64) -> u64 {
    let http = context.admin.http();
    let attempt = || async {
        let app: Value = http.get_json("/v1/apps/documents").await?;
        let number = app["in_force"].as_u64().unwrap_or_default();
        anyhow::ensure!(number >= oldest, "version {number} of documents is stale");
        let mut versions = app["versions"].as_array().into_iter().flatten();
        let active = versions.find(|version| version["manifest"]["version"] == number);
        let active = active.ok_or_else(|| anyhow::anyhow!("documents has no active version"))?;
        let mut commands = active["manifest"]["commands"].as_array().cloned().unwrap_or_default();
        if commands.iter().any(|command| command["name"] == BLOCKER) == is_wanted {
            return Ok(number);
        }
        let internal: Value = http.get_json("/v1/apps/documents/internal-commands").await?;
        for command in &mut commands {
            if internal.to_string().contains(&command["name"].to_string()) {
                command["internal"] = json!(true);
            }
        }
        commands.retain(|command| command["name"] != BLOCKER);
        commands.extend(is_wanted.then(|| json!({"name": BLOCKER})));
        let mut manifest = next_manifest(active);
        manifest["commands"] = json!(commands);
        let plan = json!({"manifest": manifest, "code": active["code"], "finalize": true, "allow_breaking": BLOCKER});
        context.send(&post_json("/v1/changes", &plan)).await?;
        anyhow::bail!("the change of the blocker has not switched yet")
    };
    context.retry(attempt).await
}

/// Returns a copy of a version's manifest with the version number incremented. The indexes and the configuration are
/// merged into it, because the API reports them separately.
fn next_manifest(version: &Value) -> Value {
    let mut manifest = version["manifest"].clone();
    manifest["version"] = json!(manifest["version"].as_u64().unwrap_or_default() + 1);
    let mut config = version["config"].as_object().cloned().unwrap_or_default();
    // Otherwise, activating the new version would set these timers again.
    config.remove(TIMERS);
    manifest["config"] = config.into();
    for table in manifest["tables"].as_array_mut().into_iter().flatten() {
        if let Some(indexes) = version["indexes"].get(table["name"].as_str().unwrap_or_default()) {
            table["indexes"] = indexes.clone();
        }
    }
    manifest
}
