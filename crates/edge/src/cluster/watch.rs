//! `GET /v1/watch`: streams updates to the status, changes and applications.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use client::wire::{ApplicationInfo, ChangeRecord, NodeStatus, WatchRecord, Watched};
use environment::Instant;
use futures::FutureExt;
use machine::{Caller, Catalog, Index};
use serde::Deserialize;

use super::status;
use crate::apps::{self, changes};
use crate::codes::ApiError;
use crate::http::error_sets::AnyProblems;
use crate::http::extract::{Parameters, UrlQuery};
use crate::http::feed::{Feed, FeedError, FeedFormat, last_event_id};
use crate::limits::{FOLLOW_PAUSE, WATCH_PAUSE};
use crate::service::{Api, Now};

const KINDS: [&str; 3] = ["status", "change", "application"];

/// The query string of a watch.
#[derive(Default, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct WatchParameters {
    /// A comma-separated list of the record kinds to return: `status`, `change`, `application`.
    #[param(example = "status,change")]
    kinds: Option<String>,
}

impl Parameters for WatchParameters {
    const NAMES: &'static [&'static str] = &["kinds"];
}

/// Watch the cluster
///
/// Starts with the current state: the node's status, each application, and each change that has not ended. After that,
/// each record is sent again in full whenever it changes. With `Last-Event-ID`, changes that have ended since that
/// index are included too, so that the client misses no outcome. The status is sent again when the role, term, leader,
/// level, members or reason for parking changes, but not when the log advances. Empty lines (or comments) are
/// heartbeats. The response is newline-delimited JSON, or server-sent events with `Accept: text/event-stream`.
#[utoipa::path(
    get, path = "/v1/watch", tag = "cluster", operation_id = "watch",
    params(
        WatchParameters,
        ("Last-Event-ID" = Option<u64>, Header, description = "The `index` of the last record that the client received."),
    ),
    responses(
        (status = 200, description = "A stream of records.", content(
            (WatchRecord = "application/x-ndjson"), (WatchRecord = "text/event-stream"),
        )),
        AnyProblems,
    ),
)]
pub(crate) async fn watch(
    api: Api,
    UrlQuery(parameters): UrlQuery<WatchParameters>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let form = FeedFormat::of(&headers);
    let since = last_event_id(&headers)?.map(Index);
    let kinds = kinds(parameters.kinds.as_deref())?;
    Ok(form.response(Watch {
        last_sent: api.environment.clock.now(),
        api,
        form,
        caller: crate::principal::principal_of(&headers).caller,
        kinds,
        since,
        sent: SentState::default(),
    }))
}

fn kinds(requested: Option<&str>) -> Result<BTreeSet<&'static str>, ApiError> {
    let Some(requested) = requested else {
        return Ok(KINDS.into());
    };
    let named = requested.split(',').map(|name| {
        let known = KINDS.into_iter().find(|kind| *kind == name);
        known.ok_or_else(|| {
            ApiError::malformed(format!(
                "unknown kind {name:?}: use one or more of {}",
                KINDS.join(", ")
            ))
        })
    });
    named.collect()
}

struct Watch {
    api: Api,
    form: FeedFormat,
    caller: Option<Caller>,
    kinds: BTreeSet<&'static str>,
    since: Option<Index>,
    sent: SentState,
    /// The time at which a record or heartbeat was last sent.
    last_sent: Instant,
}

/// The state that the client has received. Its size is bounded by the size of the catalog.
#[derive(Default)]
struct SentState {
    status: Option<NodeStatus>,
    catalog: Option<Arc<Catalog>>,
    changes: BTreeMap<u64, ChangeRecord>,
    applications: BTreeMap<String, ApplicationInfo>,
}

impl Feed for Watch {
    async fn next(&mut self) -> Result<Option<Bytes>, FeedError> {
        let mut turn = None;
        loop {
            if self.api.stopping.is_triggered() {
                return Ok(None);
            }
            let (applied, updates) = self.poll_updates()?;
            // The other watchers may want an update that this one omits.
            turn.take_if(|_| updates.is_some());
            if let Some(updates) = updates.filter(|it| !it.is_empty()) {
                self.last_sent = self.api.environment.clock.now();
                return Ok(Some(updates));
            }
            let now = self.api.environment.clock.now();
            if now - self.last_sent >= self.api.limits.heartbeat {
                self.last_sent = now;
                return Ok(Some(self.form.heartbeat()));
            }
            if turn.is_some() {
                self.wait(applied).await;
            } else {
                // Only one idle watcher follows the log. Its next update passes the turn along the queue, which wakes the others.
                let (queued, limit) = (
                    self.api.watch_turn.clone().lock_owned(),
                    WATCH_PAUSE.min(self.api.limits.heartbeat),
                );
                turn = environment::timeout(&self.api.environment, limit, queued).await.ok();
            }
        }
    }
}

impl Watch {
    /// Returns the applied index, and the encoded records of the selected kinds if anything has changed since the previous call.
    fn poll_updates(&mut self) -> Result<(Index, Option<Bytes>), FeedError> {
        // Read the status first, so that the catalog is never older than the reported index.
        let status = status::of_node(&self.api);
        let catalog = self.api.cluster.catalog();
        let index = Index(status.applied);
        let mut updates = Vec::new();
        let timeless = without_progress(&status);
        if self.sent.status.as_ref() != Some(&timeless) {
            self.sent.status = Some(timeless);
            updates.push(Watched::Status {
                status: Box::new(status.into()),
            });
        }
        let same = self
            .sent
            .catalog
            .as_ref()
            .is_some_and(|shown| Arc::ptr_eq(shown, &catalog));
        if !same {
            self.applications(&catalog, &mut updates);
            self.changes(&catalog, &mut updates);
            self.sent.catalog = Some(catalog);
        }
        if updates.is_empty() {
            return Ok((index, None));
        }
        let mut out = Vec::new();
        for watched in updates {
            if self.kinds.contains(watched.kind()) {
                let record = WatchRecord {
                    index: index.0,
                    watched,
                };
                self.form.put(index.0, &record, &mut out)?;
            }
        }
        Ok((index, Some(out.into())))
    }

    fn applications(&mut self, catalog: &Catalog, updates: &mut Vec<Watched>) {
        let shown = std::mem::take(&mut self.sent.applications);
        for (name, application) in &catalog.applications {
            let info = apps::info(catalog, name, application);
            let info = apps::redact::application_for(catalog, info, self.caller.as_ref());
            if shown.get(name) != Some(&info) {
                updates.push(Watched::Application {
                    application: Box::new(info.clone()),
                });
            }
            self.sent.applications.insert(name.clone(), info);
        }
    }

    fn changes(&mut self, catalog: &Catalog, updates: &mut Vec<Watched>) {
        let is_first = self.sent.catalog.is_none();
        let shown = std::mem::take(&mut self.sent.changes);
        for (id, change, upgrade) in catalog.upgrades() {
            // A blocker includes its duration. Compare records at a fixed time, so that elapsed time alone does not
            // count as an update.
            let timeless = changes::record(catalog, id, change, upgrade, Now::default(), self.caller.as_ref());
            let last = change.history.last().map(|event| event.index);
            let is_updated = if is_first {
                !change.stage.is_final() || self.since.is_some_and(|since| last > Some(since))
            } else {
                shown.get(&id.0) != Some(&timeless)
            };
            if is_updated {
                let record = changes::record(catalog, id, change, upgrade, self.api.now(), self.caller.as_ref());
                updates.push(Watched::Change {
                    change: Box::new(record),
                });
            }
            self.sent.changes.insert(id.0, timeless);
        }
    }

    /// Waits until something may have changed, for at most one heartbeat interval.
    async fn wait(&self, applied: Index) {
        let api = &self.api;
        let environment = &api.environment;
        let leader = api.cluster.status().leader;
        let applied = async {
            api.cluster.applied(applied.next()).await;
            // Limit the polling rate: a busy cluster applies thousands of entries per second, and few of them produce
            // an update.
            environment.sleep(FOLLOW_PAUSE).await;
        }
        .fuse();
        let elected = async {
            api.cluster.leader_known(leader).await;
            environment.sleep(FOLLOW_PAUSE).await;
        }
        .fuse();
        let stopped = api.stopping.triggered().fuse();
        let paused = environment.sleep(WATCH_PAUSE.min(api.limits.heartbeat)).fuse();
        futures::pin_mut!(applied, elected, stopped, paused);
        futures::select_biased! {
            () = stopped => {}
            () = elected => {}
            () = applied => {}
            () = paused => {}
        }
    }
}

/// Returns the status with the fields that change on every entry cleared.
fn without_progress(status: &NodeStatus) -> NodeStatus {
    let mut timeless = status.clone();
    (timeless.last, timeless.committed, timeless.applied) = (0, 0, 0);
    timeless.log_ahead_ms = 0;
    timeless.process_ms = None;
    timeless.clients.clear();
    timeless.digest.clear();
    (timeless.live_bytes, timeless.stored_bytes) = (None, None);
    timeless.members.iter_mut().for_each(|member| member.matched = None);
    timeless
}
