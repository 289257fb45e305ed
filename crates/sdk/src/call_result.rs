use std::collections::BTreeMap;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};

use crate::{Refusal, base64, json};

/// The payload of the command that [`Call::then`](crate::Call::then) names. `C` is the type of the context.
///
/// If the command refuses or traps, the call is retained as failed, so handle every outcome and return a reply.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallResult<C> {
    /// The key under which the call was requested.
    pub key: String,
    /// The `Idempotency-Key` of the call's requests.
    pub id: String,
    /// The context that the call was given.
    pub context: C,
    /// The response, or the reason why there is none.
    pub outcome: CallOutcome,
}

/// The way in which a call has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum CallOutcome {
    /// The endpoint has sent a response that is not retried. Its status may still report an error.
    Response(CallResponse),
    /// The outcome is unknown: the endpoint may or may not have processed the request.
    GaveUp(GaveUp),
}

/// The reason why a call has no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum GaveUp {
    /// The call's deadline has passed.
    Deadline,
    /// A call that is sent [at most once](crate::Call::at_most_once) may have been sent.
    Interrupted,
    /// An operator has cancelled the call.
    Cancelled,
    /// A reason that a later release has added.
    #[serde(other)]
    Other,
}

/// The response to a call.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallResponse {
    /// The HTTP status code.
    pub status: u16,
    /// `content-type` and the [selected](crate::Call::response_header) headers, by lowercase name.
    pub headers: BTreeMap<String, String>,
    /// The body, up to 1 MiB.
    pub body: Vec<u8>,
    /// Whether the body was longer.
    pub truncated: bool,
}

impl CallResponse {
    /// Creates a response without headers or a body, for a test.
    #[must_use]
    pub fn new(status: u16) -> CallResponse {
        CallResponse {
            status,
            headers: BTreeMap::new(),
            body: Vec::new(),
            truncated: false,
        }
    }

    /// Sets a JSON body and its `content-type`, for a test.
    ///
    /// # Panics
    /// Panics if the value cannot be serialized as JSON.
    #[must_use]
    pub fn with_json(mut self, value: &(impl Serialize + ?Sized)) -> CallResponse {
        self.body = serde_json::to_vec(value).expect("the body is written as JSON");
        self.headers.insert("content-type".into(), "application/json".into());
        self
    }

    /// Returns whether the status is 2xx.
    #[must_use]
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Returns the value of a header. The name is case-insensitive.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(&name.to_ascii_lowercase()).map(String::as_str)
    }

    /// Deserializes the body.
    ///
    /// # Errors
    /// Refuses if the body cannot be deserialized as a `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        json::decode(&self.body, || "the body of the response".to_owned())
    }
}

#[derive(Deserialize)]
struct ResultJson<C> {
    key: String,
    id: String,
    context: C,
    response: Option<ResponseJson>,
    gave_up: Option<GaveUp>,
}

#[derive(Deserialize)]
struct ResponseJson {
    status: u16,
    headers: BTreeMap<String, String>,
    #[serde(default)]
    body: String,
    body_base64: Option<String>,
    #[serde(default)]
    truncated: bool,
}

impl<'de, C: Deserialize<'de>> Deserialize<'de> for CallResult<C> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let result = ResultJson::deserialize(deserializer)?;
        let outcome = match (result.response, result.gave_up) {
            (Some(response), _) => CallOutcome::Response(CallResponse {
                status: response.status,
                headers: response.headers,
                body: match response.body_base64 {
                    Some(text) => base64::decode(&text).ok_or_else(|| D::Error::custom("invalid base64"))?,
                    None => response.body.into_bytes(),
                },
                truncated: response.truncated,
            }),
            (None, Some(reason)) => CallOutcome::GaveUp(reason),
            (None, None) => return Err(D::Error::missing_field("response")),
        };
        Ok(CallResult {
            key: result.key,
            id: result.id,
            context: result.context,
            outcome,
        })
    }
}
