use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::value::RawValue;

use crate::{Context, Refusal, base64, json};

/// The virtual table that contains the application's calls.
pub(crate) const CALLS: &str = "/calls";

/// An HTTP request to another system, for [`Context::call`].
///
/// ```
/// # fn pay(context: &mut sdk::Context<'_>, order: u64) -> Result<(), sdk::Refusal> {
/// let charge = sdk::Call::post("payments", "/charges").json(&[order, 700])?;
/// context.call(format!("charge/{order}"), charge.then("charged", &order)?.within_ms(3_600_000))
/// # }
/// ```
#[derive(Debug, Clone, Serialize)]
#[must_use]
pub struct Call {
    endpoint: String,
    method: String,
    path: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    headers: BTreeMap<String, String>,
    #[serde(flatten)]
    body: Option<Body>,
    #[serde(skip_serializing_if = "Option::is_none")]
    then: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    within_ms: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    at_most_once: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    response_headers: Vec<String>,
}

/// A body, as one member of a JSON object.
#[derive(Debug, Clone, Serialize)]
pub(crate) enum Body {
    #[serde(rename = "json")]
    Json(Box<RawValue>),
    #[serde(rename = "body")]
    Text(String),
    #[serde(rename = "body_base64")]
    Base64(String),
}

impl Body {
    pub(crate) fn of(bytes: &[u8]) -> Body {
        match String::from_utf8_lossy(bytes) {
            Cow::Borrowed(text) => Body::Text(text.to_owned()),
            Cow::Owned(_) => Body::Base64(base64::encode(bytes)),
        }
    }
}

impl Call {
    /// Creates a request without a body. `method` is `GET`, `HEAD`, `POST`, `PUT`, `PATCH` or `DELETE`. `endpoint` is one
    /// of the manifest's `endpoints`.
    ///
    /// `path` is appended to the endpoint's URL, and may have a query. It must be percent-encoded, and must not have a `.`
    /// or `..` segment. Encode any part that comes from a client, so that the client cannot choose another path.
    pub fn new(method: &str, endpoint: &str, path: &str) -> Call {
        Call {
            endpoint: endpoint.to_owned(),
            method: method.to_owned(),
            path: path.to_owned(),
            headers: BTreeMap::new(),
            body: None,
            then: None,
            context: None,
            within_ms: None,
            at_most_once: false,
            response_headers: Vec::new(),
        }
    }

    /// Creates a `GET` request. See [`Call::new`].
    pub fn get(endpoint: &str, path: &str) -> Call {
        Call::new("GET", endpoint, path)
    }

    /// Creates a `POST` request. See [`Call::new`].
    pub fn post(endpoint: &str, path: &str) -> Call {
        Call::new("POST", endpoint, path)
    }

    /// Creates a `PUT` request. See [`Call::new`].
    pub fn put(endpoint: &str, path: &str) -> Call {
        Call::new("PUT", endpoint, path)
    }

    /// Creates a `PATCH` request. See [`Call::new`].
    pub fn patch(endpoint: &str, path: &str) -> Call {
        Call::new("PATCH", endpoint, path)
    }

    /// Creates a `DELETE` request. See [`Call::new`].
    pub fn delete(endpoint: &str, path: &str) -> Call {
        Call::new("DELETE", endpoint, path)
    }

    /// Sets a JSON body. The `content-type` defaults to `application/json`.
    ///
    /// # Errors
    /// Refuses if the value cannot be serialized as JSON.
    pub fn json<T: Serialize + ?Sized>(mut self, value: &T) -> Result<Call, Refusal> {
        self.body = Some(Body::Json(raw(value)?));
        Ok(self)
    }

    /// Sets a body of text or bytes.
    pub fn body(mut self, body: impl AsRef<[u8]>) -> Call {
        self.body = Some(Body::of(body.as_ref()));
        self
    }

    /// Sets a header. It is stored in the log, so credentials belong in the endpoint's `headers_file` instead.
    pub fn header(mut self, name: &str, value: &str) -> Call {
        self.headers.insert(name.to_ascii_lowercase(), value.to_owned());
        self
    }

    /// Selects a response header for the result. By default, the result has only `content-type`.
    pub fn response_header(mut self, name: &str) -> Call {
        self.response_headers.push(name.to_owned());
        self
    }

    /// Names the command that receives the [`CallResult`](crate::CallResult), with `context` in it. The manifest must
    /// declare the command with `internal = true`.
    ///
    /// # Errors
    /// Refuses if the context cannot be serialized as JSON.
    pub fn then<T: Serialize + ?Sized>(mut self, command: &str, context: &T) -> Result<Call, Refusal> {
        (self.then, self.context) = (Some(command.to_owned()), Some(raw(context)?));
        Ok(self)
    }

    /// Sets the time after which the cluster gives up, from 1 ms to 30 days. The default is one day.
    pub fn within_ms(mut self, within_ms: u64) -> Call {
        self.within_ms = Some(within_ms);
        self
    }

    /// Never sends the request twice, for an endpoint that ignores `Idempotency-Key`. Every response is then final, and
    /// a lost response ends the call with [`GaveUp::Interrupted`](crate::GaveUp::Interrupted).
    pub fn at_most_once(mut self) -> Call {
        self.at_most_once = true;
        self
    }
}

fn raw<T: Serialize + ?Sized>(value: &T) -> Result<Box<RawValue>, Refusal> {
    json::decode(&json::to_json(value)?, || "a value of a call".to_owned())
}

impl Context<'_> {
    /// Requests an HTTP call, atomically with the command's writes. The leader sends it after the command is committed,
    /// at least once, and always with the same `Idempotency-Key`. The call replaces any other with the same key, whose
    /// result is then discarded.
    ///
    /// This requires cluster level 3. An invalid call traps the command.
    ///
    /// # Errors
    /// Refuses if the call cannot be serialized as JSON.
    pub fn call(&mut self, key: impl AsRef<str>, call: Call) -> Result<(), Refusal> {
        self.host().put(CALLS, key.as_ref().as_bytes(), &json::to_json(&call)?);
        Ok(())
    }

    /// Returns whether a pending or failed call has this key.
    pub fn has_call(&mut self, key: impl AsRef<str>) -> bool {
        self.host().get(CALLS, key.as_ref().as_bytes(), &mut Vec::new())
    }

    /// Cancels the call with this key, if there is one. Its `then` command does not run. The request may already have
    /// been sent.
    pub fn cancel_call(&mut self, key: impl AsRef<str>) {
        self.host().delete(CALLS, key.as_ref().as_bytes());
    }
}
