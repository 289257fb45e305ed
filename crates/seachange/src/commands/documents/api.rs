//! The requests that the `collection` commands share.

use std::path::Path;
use std::time::Duration;

use client::wire::{Code, DocumentValue, SEQUENCE_HEADER, SESSION_HEADER, SessionOpened};
use client::{Admin, HttpRequest, HttpResponse, RetryPolicy, escape};
use environment::Environment;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::cli::connection::{ClusterFlags, explain};
use crate::cli::{compat, output};
use crate::commands::data::send::read_bytes;

/// The time that is added to `--timeout` for a change of rules. A node waits for the change before it responds.
const CHANGE_TIME: Duration = Duration::from_secs(30);

/// A client for one collection.
pub(crate) struct Collection {
    pub admin: Admin,
    path: String,
    /// The session of the writes, and its last sequence number.
    session: Option<(u64, u64)>,
}

/// A listed document. Unlike `client::wire::Document`, it has the expiry time.
#[derive(Deserialize, Serialize)]
pub(super) struct Listed {
    pub id: String,
    version: u64,
    etag: String,
    changed_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<u64>,
    pub document: Box<RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<DocumentValue>,
}

impl Listed {
    /// Removes the expiry time if the rule `expire_after_ms` yields it.
    pub fn omit_expiry_by_rule(&mut self, expire_after_ms: Option<u64>) {
        if self.expires_at_ms == expire_after_ms.map(|after| self.changed_ms.saturating_add(after)) {
            self.expires_at_ms = None;
        }
    }
}

/// One page of a list or of a count.
#[derive(Deserialize)]
pub(super) struct Page {
    #[serde(default)]
    pub documents: Vec<Listed>,
    #[serde(default)]
    pub count: u64,
    pub next: Option<String>,
    #[serde(default)]
    pub warnings: Vec<String>,
}

impl Collection {
    pub fn new(name: &str, cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<Collection> {
        Ok(Collection::with(name, cluster.admin(environment)?))
    }

    pub fn for_change(name: &str, cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<Collection> {
        let timeout = Duration::from_secs(cluster.timeout.into()) + CHANGE_TIME;
        Ok(Collection::with(
            name,
            cluster.admin_with_timeout(environment, timeout)?,
        ))
    }

    fn with(name: &str, admin: Admin) -> Collection {
        Collection {
            admin,
            path: format!("/v1/collections/{}", escape(name)),
            session: None,
        }
    }

    /// Returns the path of a route of the collection, with the parameters that have a value.
    pub fn path(&self, route: &str, parameters: &[(&str, Option<String>)]) -> String {
        let pairs = parameters.iter();
        let pairs = pairs.filter_map(|(name, value)| Some(format!("{name}={}", escape(value.as_ref()?))));
        let query = pairs.collect::<Vec<_>>().join("&");
        format!("{}{route}{}{query}", self.path, if query.is_empty() { "" } else { "?" })
    }

    pub async fn send(&self, request: &HttpRequest) -> Result<HttpResponse, client::Error> {
        self.admin.http().send(request).await
    }

    /// Replaces the collection's rules.
    pub async fn set_rules(&self, rules: Vec<u8>, shorten_expiry: bool) -> anyhow::Result<HttpResponse> {
        let path = self.path("", &[("shorten_expiry", shorten_expiry.then(|| true.to_string()))]);
        match self.admin.http().send_explained(&HttpRequest::put(path, rules)).await {
            Ok(response) => Ok(response),
            Err(failed) if compat::is_expiry_shortened(&failed) => {
                let mut explained = explain(failed.error);
                explained.remedy = "Add --shorten-expiry to confirm.".to_owned();
                Err(explained.into())
            }
            Err(failed) => Err(failed.error.into()),
        }
    }

    /// Sends a write in a session, so that it is applied once even if it is retried.
    pub async fn write(&mut self, request: HttpRequest) -> Result<HttpResponse, client::Error> {
        let (session, sequence) = match self.session {
            Some((session, last)) => (session, last + 1),
            None => {
                let open = HttpRequest::post("/v1/sessions", "").repeat(RetryPolicy::Freely);
                (self.send(&open).await?.json::<SessionOpened>()?.session, 1)
            }
        };
        self.session = Some((session, sequence));
        let request = request.header(SESSION_HEADER, session.to_string());
        let request = request.header(SEQUENCE_HEADER, sequence.to_string());
        self.send(&request.repeat(RetryPolicy::IfNotDone)).await
    }

    pub async fn describe(&self) -> Result<client::wire::Collection, client::Error> {
        self.admin.http().get_json(&self.path).await
    }

    /// Returns the schema, or `None` if the collection has none or does not exist.
    pub async fn schema(&self) -> Result<Option<Value>, client::Error> {
        match self.describe().await {
            Ok(collection) => Ok(collection.rules.schema),
            Err(error) if error.code() == Code::UnknownTable => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Returns the text of an argument, or else the contents of a file.
pub(super) fn body(text: Option<&str>, file: Option<&Path>, bytes_max: usize) -> anyhow::Result<Vec<u8>> {
    match file {
        Some(path) => read_bytes(path, bytes_max),
        None => Ok(text.unwrap_or_default().into()),
    }
}

/// Returns a count with the singular or the plural of a noun.
pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", output::grouped(count), if count == 1 { "" } else { "s" })
}

pub(crate) fn print_warnings(warnings: &[String]) {
    for warning in warnings {
        output::progress(format!("warning: {}", output::one_line(warning)));
    }
}

/// Explains a client error in terms of collections instead of tables.
pub(super) fn explained(error: anyhow::Error) -> anyhow::Error {
    let error = match error.downcast::<client::Error>() {
        Ok(error) => error,
        Err(other) => return other,
    };
    let is_unknown = error.code() == Code::UnknownTable;
    let mut explained = explain(error);
    if is_unknown {
        explained.remedy = "`seachange collection list` shows the collections.".to_owned();
    }
    explained.into()
}
