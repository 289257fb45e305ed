//! Clients race to update a few documents: each reads a document, then writes the next version with `If-Match`.
//!
//! Every write is conditional and carries the version that it expects to create, so a document's history is a single chain.

pub(super) mod conversions;
pub(super) mod erasure;
mod expiry;
mod permanent_drop;
mod removed_rule;

use std::collections::BTreeMap;

use client::wire::{Code, DocumentWritten};
use client::{HttpRequest, HttpResponse};
use futures::future::{try_join_all, try_join3};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use server::operator::package::{Package, PackagedCode};

use super::context::{Context, ensure, put_json};
use crate::operator::keep_compiled;
use crate::oracles::watch::Finding;

const COLLECTION: &str = "/v1/collections/counters";
const DOCUMENTS: u64 = 2;
const CLIENTS: u64 = 3;

const FRESH_READS: &str = "document reads reflect acknowledged writes";
const ONE_WINNER: &str = "conditional writes have one winner";

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    keep_module_compiled().map_err(|error| ("set-up", format!("{error:#}")))?;
    let create = HttpRequest::put(COLLECTION, "");
    context.retry(|| context.send(&create)).await;
    context.migrate("documents").await;
    let documents: Vec<Document> = (0..DOCUMENTS).map(Document::new).collect();
    let clients = (0..CLIENTS).map(|_| update_until_stopped(context, &documents));
    let collections = async {
        expiry::run(context).await?;
        permanent_drop::run(context).await
    };
    try_join3(try_join_all(clients), collections, removed_rule::run(context)).await?;
    for document in &documents {
        while document.read(context).await?.is_none() {
            context.pause().await;
        }
    }
    Ok(())
}

/// Lets all seeds share one compilation of the built-in documents application.
pub(super) fn keep_module_compiled() -> anyhow::Result<()> {
    for (manifest, module) in server::operator::package::documents()? {
        let code = PackagedCode::Module(module.into());
        keep_compiled(&Package::new(manifest, code))?;
    }
    Ok(())
}

async fn update_until_stopped(context: &Context, documents: &[Document]) -> Result<(), Finding> {
    while !context.should_stop() {
        let document = &documents[context.below(DOCUMENTS) as usize];
        let base = document.read(context).await?;
        // Pause between the read and the write, so that other clients can read the same version.
        context.pause().await;
        if let Some(base) = base {
            document.write(context, &base).await?;
        }
    }
    Ok(())
}

/// One state of a document. Version 0 means that it does not exist.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
struct State {
    version: u64,
    /// Identifies the write that created this state.
    write: u64,
    #[serde(skip)]
    etag: String,
}

impl State {
    fn of(response: &HttpResponse) -> Result<State, Finding> {
        let state: State = response.json().map_err(|error| (FRESH_READS, error.to_string()))?;
        let etag = response.headers.get("etag").and_then(|etag| etag.to_str().ok());
        Ok(State {
            etag: etag.unwrap_or_default().trim_matches('"').to_owned(),
            ..state
        })
    }
}

/// The observed states of one document.
#[derive(Default)]
struct History {
    /// The highest version that is known to exist. A read that begins now must return at least this one.
    latest: u64,
    /// The state in which each version was read or acknowledged.
    states: BTreeMap<u64, State>,
}

impl History {
    fn observe(&mut self, state: &State) -> Result<(), Finding> {
        self.latest = self.latest.max(state.version);
        let known = self.states.entry(state.version).or_insert_with(|| state.clone());
        ensure(known == state, ONE_WINNER, || format!("both {known:?} and {state:?}"))
    }
}

struct Document {
    path: String,
    history: Mutex<History>,
}

impl Document {
    fn new(number: u64) -> Document {
        Document {
            path: format!("{COLLECTION}/documents/{number}"),
            history: Mutex::default(),
        }
    }

    /// Reads the document at a random node. Returns `None` if the request fails.
    async fn read(&self, context: &Context) -> Result<Option<State>, Finding> {
        let expected = self.history.lock().latest;
        let state = match context.send(&HttpRequest::get(&self.path)).await {
            Ok(response) => State::of(&response)?,
            Err(error) if matches!(error.code(), Code::RowNotFound | Code::UnknownTable) => State::default(),
            Err(error) => {
                context.record_error(error);
                return Ok(None);
            }
        };
        ensure(state.version >= expected, FRESH_READS, || {
            format!("{}: read {state:?} after version {expected} was written", self.path)
        })?;
        self.history.lock().observe(&state)?;
        Ok(Some(state))
    }

    async fn write(&self, context: &Context, base: &State) -> Result<(), Finding> {
        let (version, write) = (base.version + 1, context.below(u64::MAX));
        let request = put_json(&self.path, &json!({"version": version, "write": write}));
        let request = match base.version {
            0 => request.header("if-none-match", "*"),
            _ => request.header("if-match", format!("\"{}\"", base.etag)),
        };
        let response = context.send(&request).await;
        match response.and_then(|response| response.json::<DocumentWritten>()) {
            Ok(written) => {
                ensure(written.version == Some(version), ONE_WINNER, || {
                    format!("{}: a write on top of {base:?} returned {written:?}", self.path)
                })?;
                let etag = written.etag.unwrap_or_default();
                self.history.lock().observe(&State { version, write, etag })?;
                context.complete();
            }
            // Another write must have created this version, so later reads must show it.
            Err(error) if error.code() == Code::PreconditionFailed => {
                let mut history = self.history.lock();
                history.latest = history.latest.max(version);
            }
            Err(error) => context.record_error(error),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_winner_is_reported() {
        let state = |write| State {
            version: 1,
            write,
            etag: format!("etag-{write}"),
        };
        let mut history = History::default();
        assert_eq!(history.observe(&state(1)), Ok(()));
        assert_eq!(history.observe(&state(1)), Ok(()));
        assert_eq!(history.observe(&state(2)).unwrap_err().0, ONE_WINNER);
    }
}
