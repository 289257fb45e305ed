//! The responses of etcd's JSON gateway. It encodes bytes in base64 and 64-bit integers as strings, and omits fields
//! that have their default value.

use bytes::Bytes;
use client::wire::from_base64;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::super::stop::interrupted;
use crate::cli::exit::{CliError, Exit};
use crate::cli::output;

/// The maximum number of bytes of an unexpected response that a message shows.
const EXCERPT_BYTES_MAX: usize = 200;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Header {
    pub cluster_id: String,
    #[serde(deserialize_with = "decimal")]
    pub revision: i64,
}

/// The response to a range request.
#[derive(Debug, Deserialize)]
pub(super) struct Page {
    pub header: Header,
    #[serde(default)]
    pub kvs: Vec<Pair>,
    #[serde(default)]
    pub more: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Pair {
    #[serde(deserialize_with = "base64")]
    pub key: Bytes,
    #[serde(deserialize_with = "base64")]
    pub value: Bytes,
    /// The revision of the key's last change.
    #[serde(deserialize_with = "decimal")]
    pub mod_revision: i64,
    /// The id of the key's lease, or 0.
    #[serde(deserialize_with = "decimal")]
    pub lease: i64,
}

#[derive(Deserialize)]
pub(super) struct Lease {
    /// The remaining time in seconds, rounded down, or -1 if the lease has ended.
    #[serde(rename = "TTL", default, deserialize_with = "decimal")]
    pub ttl: i64,
}

/// A message of a watch.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Changes {
    header: Header,
    created: bool,
    canceled: bool,
    /// Whether the next message continues the same response.
    fragment: bool,
    #[serde(deserialize_with = "decimal")]
    compact_revision: i64,
    cancel_reason: String,
    pub events: Vec<Event>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Event {
    /// Absent if the key was written.
    #[serde(rename = "type")]
    kind: Option<String>,
    pub kv: Pair,
}

/// The failure of a request or a watch.
#[derive(Debug)]
pub(super) enum Failure {
    /// etcd is unreachable, restarting or without a leader.
    Unavailable(String),
    /// The token is missing or has expired.
    Unauthenticated(String),
    /// etcd has cancelled the watch for a reason other than compaction.
    Cancelled(String),
    /// The response exceeds the size that the client accepts.
    TooLarge,
    /// etcd has discarded the requested revision.
    Compacted,
    Interrupted,
    Fatal(anyhow::Error),
}

impl Event {
    pub fn is_deletion(&self) -> bool {
        self.kind.as_deref() == Some("DELETE")
    }
}

impl Changes {
    pub fn parse(line: &[u8]) -> Result<Changes, Failure> {
        #[derive(Deserialize)]
        struct Message {
            result: Option<Changes>,
        }
        // If etcd stops in the middle of a message, the last line is incomplete.
        if serde_json::from_slice::<serde::de::IgnoredAny>(line).is_err_and(|error| error.is_eof()) {
            return Err(Failure::Unavailable("the connection ended within a message".to_owned()));
        }
        match parse::<Message>(line)?.result {
            None => Err(Failure::of_response(200, line)),
            Some(changes) if changes.compact_revision > 0 => Err(Failure::Compacted),
            Some(changes) if changes.canceled => Err(Failure::Cancelled(changes.cancel_reason)),
            Some(changes) => Ok(changes),
        }
    }

    /// Returns the revision up to which all changes have been received, if this message establishes one.
    pub fn complete_revision(&self) -> Option<i64> {
        match self.events.last() {
            _ if self.created || self.fragment => None,
            // The header has the newest revision even if earlier changes are still to come.
            Some(last) => Some(last.kv.mod_revision),
            // This is a progress notification, which etcd sends only to a watch that has caught up.
            None => Some(self.header.revision),
        }
    }
}

impl Failure {
    /// Classifies an error response, or an error within a watch.
    pub fn of_response(status: u16, body: &[u8]) -> Failure {
        let parsed = json::parse(body).unwrap_or_default();
        let error = parsed.get("error").filter(|error| error.is_object()).unwrap_or(&parsed);
        // In a watch, etcd 3.5 and earlier name the gRPC status `grpc_code`.
        let code = error.get("grpc_code").or(error.get("code")).and_then(Value::as_u64);
        let message = match error["message"].as_str() {
            Some(message) => output::one_line(message).into_owned(),
            None => format!("status {status}: {}", excerpt(body)),
        };
        let fatal = |what: String, remedy: &str| Failure::Fatal(CliError::failed(what, remedy).into());
        let mentions = |phrases: &[&str]| phrases.iter().any(|phrase| message.contains(phrase));
        let token_errors = [
            "invalid auth token",
            "user name is empty",
            "auth store is old",
            "header is old",
        ];
        match code {
            _ if mentions(&token_errors) => Failure::Unauthenticated(message),
            _ if mentions(&["has been compacted"]) => Failure::Compacted,
            _ if mentions(&["is a future revision"]) => replaced("its revision has gone backward"),
            _ if mentions(&["larger than max"]) => Failure::TooLarge,
            // CANCELLED, UNKNOWN, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, INTERNAL and UNAVAILABLE.
            Some(1 | 2 | 4 | 8 | 13 | 14) => Failure::Unavailable(message),
            Some(7) => fatal(
                format!("etcd denied access to the keys: {message}"),
                "Grant the etcd user read access to the prefix.",
            ),
            Some(_) => fatal(format!("etcd rejected the request: {message}"), ""),
            None if (502..=504).contains(&status) => Failure::Unavailable(message),
            None => fatal(
                format!("unexpected response from etcd: {message}"),
                "Check that the address is the client port of etcd 3.4 or later, and that etcd runs with \
                 --enable-grpc-gateway. If etcd uses TLS, specify --etcd-ca.",
            ),
        }
    }

    /// Returns the error for a failure that is not retried any more.
    pub fn into_error(self) -> anyhow::Error {
        let failed = |what: String, remedy: &str| CliError::failed(what, remedy).into();
        match self {
            Failure::Unavailable(cause) => {
                let what = format!("etcd is unavailable: {}", output::one_line(&cause));
                let remedy = "Check etcd's address and --etcd-ca. If etcd requires a client certificate, pass it with \
                              --etcd-certificate.";
                CliError::new(Exit::Unreachable, what, remedy).into()
            }
            Failure::Unauthenticated(cause) => failed(
                format!("etcd requires authentication: {cause}"),
                "Specify --etcd-user and --etcd-password-file.",
            ),
            Failure::Cancelled(cause) => failed(
                format!("etcd cancelled the watch: {}", output::one_line(&cause)),
                "Run the command again; importing the same keys again is safe.",
            ),
            Failure::TooLarge => failed(
                "a value in etcd is several times larger than a document can be".to_owned(),
                "Use a prefix that excludes it.",
            ),
            Failure::Compacted => failed(
                "etcd repeatedly compacted its history before all keys were read".to_owned(),
                "Increase etcd's --auto-compaction-retention, or import narrower prefixes.",
            ),
            Failure::Interrupted => interrupted().into(),
            Failure::Fatal(error) => error,
        }
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        Failure::Fatal(error)
    }
}

/// Returns the failure for an etcd whose history does not continue the imported one. Resynchronizing with it could
/// delete every row.
pub(super) fn replaced(evidence: &str) -> Failure {
    let what = format!("etcd was restored or replaced during the import: {evidence}");
    let remedy = "If it has the right data, run the command again with --prune.";
    Failure::Fatal(CliError::failed(what, remedy).into())
}

pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(body).map_err(|error| {
        let what = format!("cannot parse etcd's response ({error}): {}", excerpt(body));
        Failure::Fatal(CliError::failed(what, "Check that the address is etcd's client port.").into())
    })
}

fn excerpt(body: &[u8]) -> String {
    let start = String::from_utf8_lossy(&body[..body.len().min(EXCERPT_BYTES_MAX)]);
    output::one_line(start.trim()).into_owned()
}

fn decimal<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
}

fn base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    let decoded = from_base64(&String::deserialize(deserializer)?);
    decoded.map(Bytes::from).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_messages_advance_the_revision() {
        let revision = |fields: &str| {
            let line = format!(r#"{{"result":{{"header":{{"revision":"9"}}{fields}}}}}"#);
            Changes::parse(line.as_bytes()).unwrap().complete_revision()
        };
        let events = r#","events":[{"type":"DELETE","kv":{"key":"Yi9i","mod_revision":"7"}}]"#;
        assert_eq!(revision(events), Some(7));
        assert_eq!(revision(&format!(r#"{events},"fragment":true"#)), None);
        assert_eq!(revision(r#","created":true"#), None);
        assert_eq!(revision(""), Some(9));
    }

    #[test]
    fn shutdown_is_transient_in_every_error_format() {
        for line in [
            r#"{"error":{"grpc_code":14,"http_code":503,"message":"transport is closing"}}"#,
            r#"{"error":{"code":14,"message":"error reading from server: EOF"}}"#,
            r#"{"error":{"code":1,"message":"grpc: the client connection is closing"}}"#,
            r#"{"result":{"header":{"revi"#,
        ] {
            let failure = Changes::parse(line.as_bytes()).unwrap_err();
            assert!(matches!(failure, Failure::Unavailable(_)), "{line}");
        }
    }

    #[test]
    fn compaction_and_expired_tokens_are_recognized() {
        let watch = br#"{"result":{"header":{},"canceled":true,"compact_revision":"5"}}"#;
        assert!(matches!(Changes::parse(watch), Err(Failure::Compacted)));
        let range = br#"{"code":11,"message":"etcdserver: mvcc: required revision has been compacted"}"#;
        assert!(matches!(Failure::of_response(400, range), Failure::Compacted));
        let token =
            br#"{"error":"etcdserver: invalid auth token","message":"etcdserver: invalid auth token","code":16}"#;
        assert!(matches!(Failure::of_response(401, token), Failure::Unauthenticated(_)));
        assert!(matches!(Failure::of_response(404, b"[]"), Failure::Fatal(_)));
    }

    #[test]
    fn connection_error_names_the_certificate_flag() {
        let error = Failure::Unavailable("reset".into()).into_error();
        assert!(error.to_string().contains("--etcd-certificate"));
    }
}
