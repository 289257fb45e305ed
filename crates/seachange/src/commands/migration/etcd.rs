//! Reads etcd keys as rows through etcd's JSON gateway: first all keys with a prefix at one revision, then every later
//! change.

use client::wire::{MigrationRow, from_base64, to_base64};
use client::{Error, Http, HttpRequest, Options, Repeat};
use environment::Environment;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::cli::connection::explain;
use crate::cli::exit::CliError;
use crate::cli::output;

/// The gRPC status codes CANCELLED and UNAVAILABLE, which indicate that the server is shutting down or unreachable.
const SHUTDOWN_CODES: [u32; 2] = [1, 14];
/// The number of keys per request.
const PAGE_KEYS: usize = 1000;

/// A reader of the keys with one prefix in etcd.
pub(super) struct Etcd {
    http: Http,
    address: String,
    prefix: String,
    /// The first key of the next page.
    next: Vec<u8>,
    /// The revision of the first response, at which all later pages are read. It advances as changes are imported.
    revision: Option<i64>,
}

/// An open watch on the keys.
pub(super) struct Changes {
    lines: client::Lines,
    prefix: String,
}

impl Etcd {
    pub fn new(environment: &Environment, address: &str, prefix: &str) -> anyhow::Result<Etcd> {
        let http = Http::new(environment.clone(), Options::new([address]).named("etcd"))?;
        Ok(Etcd {
            http,
            address: address.to_owned(),
            prefix: prefix.to_owned(),
            next: first_key(prefix),
            revision: None,
        })
    }

    /// Returns the next page of rows, with the prefix removed from their keys. An empty page marks the end.
    pub async fn page(&mut self) -> anyhow::Result<Vec<MigrationRow>> {
        let body = json!({
            "key": to_base64(&self.next), "range_end": to_base64(&range_end(self.prefix.as_bytes())), "limit": PAGE_KEYS,
            "revision": self.revision.unwrap_or_default().to_string(),
        });
        let response = self.http.send(&post("/v3/kv/range", &body)?).await;
        let page: Page = response.map_err(explain_read)?.json()?;
        let is_first = self.revision.is_none();
        // Keep the first revision. Later pages are read at it, but their headers report the newest revision.
        self.revision.get_or_insert(parse_revision(&page.header.revision)?);
        let Some(last) = page.kvs.last() else {
            if is_first {
                let what = format!("etcd at {} has no key that begins with {:?}", self.address, self.prefix);
                let remedy =
                    "If the keys begin with a slash, put two slashes after the address: etcd://HOST:PORT//PREFIX.";
                return Err(CliError::failed(what, remedy).into());
            }
            return Ok(Vec::new());
        };
        self.next = [&unbase64(&last.key)?[..], &[0]].concat();
        let rows = page.kvs.into_iter().map(|pair| row(pair, &self.prefix, false));
        rows.collect()
    }

    /// Starts watching for changes after the last imported revision.
    pub async fn changes(&self) -> anyhow::Result<Changes> {
        let create = json!({
            "key": to_base64(&first_key(&self.prefix)), "range_end": to_base64(&range_end(self.prefix.as_bytes())),
            "start_revision": (self.revision.unwrap_or_default() + 1).to_string(), "fragment": true,
        });
        let request = post("/v3/watch", &json!({ "create_request": create }))?;
        let lines = self.http.send_for_lines(&request).await?;
        let prefix = self.prefix.clone();
        Ok(Changes { lines, prefix })
    }

    /// Records that all changes up to `revision` have been imported.
    pub fn mark_imported(&mut self, revision: Option<i64>) {
        self.revision = self.revision.max(revision);
    }
}

/// Like [`explain`], with a remedy for etcd. A server that rejects a TLS client may just close the connection.
fn explain_read(error: Error) -> CliError {
    let is_connection = matches!(error, Error::Unavailable(_) | Error::OutcomeUnknown(_));
    let mut cli_error = explain(error);
    if is_connection {
        cli_error.remedy = "Check etcd's address and --etcd-ca. If etcd requires a client certificate, pass it with --etcd-certificate: \
                          --certificate applies only to the cluster."
            .to_owned();
    }
    cli_error
}

impl Changes {
    /// Returns the next changes, or `None` if the connection has closed. The future is cancel-safe.
    pub async fn next(&mut self) -> anyhow::Result<Option<Changed>> {
        match self.lines.next().await {
            Ok(Some(line)) => read_changes(&line, &self.prefix),
            Ok(None) | Err(Error::Unavailable(_)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

/// A batch of changed keys.
#[derive(Debug)]
pub(super) struct Changed {
    pub rows: Vec<MigrationRow>,
    /// The revision up to which all changes have been received, including this batch.
    pub revision: Option<i64>,
}

/// Parses one line of a watch response. Returns `None` if etcd is shutting down.
fn read_changes(line: &[u8], prefix: &str) -> anyhow::Result<Option<Changed>> {
    let result = match read(line)? {
        Watched::Result(result) => result,
        Watched::Error(error) if SHUTDOWN_CODES.contains(&error.grpc_code) => return Ok(None),
        Watched::Error(error) => {
            let what = format!("cannot watch etcd for changes: {}", output::one_line(&error.message));
            return Err(CliError::failed(what, "").into());
        }
    };
    if result.canceled {
        let what = format!("etcd cancelled the watch: {}", output::one_line(&result.cancel_reason));
        let remedy = "Start the migration again; importing the same keys again is safe.";
        return Err(CliError::failed(what, remedy).into());
    }
    // Use the last event's revision, because the header has the newest revision even if earlier changes are still to
    // come.
    let last = result.events.last().filter(|_| !result.fragment);
    let revision = last.map(|event| parse_revision(&event.kv.mod_revision)).transpose()?;
    let rows = result.events.into_iter();
    let rows = rows.map(|event| row(event.kv, prefix, event.kind.as_deref() == Some("DELETE")));
    let rows = rows.collect::<anyhow::Result<_>>()?;
    Ok(Some(Changed { rows, revision }))
}

/// Converts a key-value pair to a row. A deleted key becomes a row without a document.
fn row(pair: Pair, prefix: &str, is_deleted: bool) -> anyhow::Result<MigrationRow> {
    let key = decode_utf8(&pair.key)?;
    let key = key.strip_prefix(prefix).unwrap_or(&key).to_owned();
    let value = decode_utf8(&pair.value)?;
    // A value that is not valid JSON becomes a JSON string.
    let document = match json::parse(&value) {
        Ok(_) => value,
        Err(_) => Value::String(value).to_string(),
    };
    let document = (!is_deleted).then_some(document);
    Ok(MigrationRow { key, document })
}

/// A range response of etcd's gateway.
#[derive(Deserialize)]
struct Page {
    header: Header,
    #[serde(default)]
    kvs: Vec<Pair>,
}

#[derive(Deserialize)]
struct Header {
    /// A decimal number, encoded as a string.
    revision: String,
}

#[derive(Deserialize)]
struct Pair {
    key: String,
    #[serde(default)]
    value: String,
    /// The revision of the key's last change.
    #[serde(default)]
    mod_revision: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Watched {
    Result(WatchedKeys),
    Error(Failure),
}

#[derive(Deserialize)]
struct Failure {
    #[serde(default)]
    grpc_code: u32,
    #[serde(default)]
    message: String,
}

#[derive(Deserialize)]
struct WatchedKeys {
    #[serde(default)]
    canceled: bool,
    /// Whether the next line continues the same response.
    #[serde(default)]
    fragment: bool,
    #[serde(default)]
    cancel_reason: String,
    #[serde(default)]
    events: Vec<Event>,
}

#[derive(Deserialize)]
struct Event {
    /// Absent if the key was written.
    #[serde(rename = "type")]
    kind: Option<String>,
    kv: Pair,
}

fn post(path: &str, body: &Value) -> anyhow::Result<HttpRequest> {
    let request = HttpRequest::post(path, serde_json::to_vec(body)?);
    Ok(request
        .header("content-type", "application/json")
        .repeat(Repeat::Freely))
}

fn read<T: DeserializeOwned>(line: &[u8]) -> anyhow::Result<T> {
    let unreadable = |error: serde_json::Error| {
        let line_text = output::one_line(&String::from_utf8_lossy(line)).into_owned();
        CliError::failed(format!("cannot parse etcd's response ({error}): {line_text}"), "")
    };
    Ok(serde_json::from_slice(line).map_err(unreadable)?)
}

fn parse_revision(text: &str) -> anyhow::Result<i64> {
    text.parse()
        .map_err(|_| anyhow::anyhow!("etcd returned the invalid revision {text:?}"))
}

/// Returns the first key with the prefix. In etcd, a zero byte means the start of the key space.
fn first_key(prefix: &str) -> Vec<u8> {
    match prefix {
        "" => vec![0],
        prefix => prefix.as_bytes().to_vec(),
    }
}

/// Returns the first key after all keys with the prefix. In etcd, a zero byte means no upper bound.
fn range_end(prefix: &[u8]) -> Vec<u8> {
    let Some(last) = prefix.iter().rposition(|byte| *byte < u8::MAX) else {
        return vec![0];
    };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    end
}

fn unbase64(text: &str) -> anyhow::Result<Vec<u8>> {
    from_base64(text).map_err(|reason| anyhow::anyhow!("cannot parse etcd's response: {reason}"))
}

fn decode_utf8(encoded: &str) -> anyhow::Result<String> {
    String::from_utf8(unbase64(encoded)?).map_err(|error| {
        let what = format!(
            "etcd contains {:?}, which is not valid UTF-8",
            output::text(error.as_bytes())
        );
        CliError::failed(
            what,
            "Only UTF-8 keys and values can be imported: use a prefix that excludes the others.",
        )
        .into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_error_names_the_certificate_flag() {
        for error in [
            Error::Unavailable("reset".into()),
            Error::OutcomeUnknown("closed".into()),
        ] {
            assert!(explain_read(error).remedy.contains("--etcd-certificate"));
        }
    }

    #[test]
    fn range_end_increments_last_byte() {
        assert_eq!(range_end(b"a/"), b"a0");
        assert_eq!(range_end(b""), b"\0");
    }

    #[test]
    fn watch_events_become_rows_or_deletions() {
        // The format of etcd 3.4.
        let line = br#"{"result":{"header":{"cluster_id":"1","revision":"9"},"events":[
            {"kv":{"key":"Yi9h","create_revision":"6","mod_revision":"6","version":"1","value":"eyJuIjoxfQ=="}},
            {"type":"DELETE","kv":{"key":"Yi9i","mod_revision":"7"}}]}}"#;
        let Changed { rows, revision } = read_changes(line, "b/").unwrap().unwrap();
        let rows: Vec<_> = rows
            .iter()
            .map(|row| (row.key.as_str(), row.document.as_deref()))
            .collect();
        assert_eq!(
            (rows, revision),
            (vec![("a", Some(r#"{"n":1}"#)), ("b", None)], Some(7))
        );
        let created = br#"{"result":{"header":{"revision":"9"},"created":true}}"#;
        let created = read_changes(created, "").unwrap().unwrap();
        assert_eq!(created.revision, None, "older changes may still arrive");
        let closing = br#"{"error":{"grpc_code":14,"http_code":503,"message":"transport is closing"}}"#;
        assert!(read_changes(closing, "").unwrap().is_none());
        let compacted = br#"{"result":{"header":{"revision":"9"},"canceled":true,"compact_revision":"5","cancel_reason":"compacted"}}"#;
        assert!(
            read_changes(compacted, "")
                .unwrap_err()
                .to_string()
                .contains("compacted")
        );
    }
}
