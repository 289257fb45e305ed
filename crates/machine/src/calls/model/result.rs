//! The result of a call, and the payload in which the `then` command receives it.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{CallId, base64};
use crate::tables::model::json::quoted;
use crate::{numbered, record, variants};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallResult {
    Response {
        response: Response,
    },
    /// There is no final response. The endpoint may or may not have processed the request.
    GaveUp {
        reason: GaveUp,
    },
}

variants!(CallResult {
    1 Response { response },
    2 GaveUp { reason },
});

/// The final response of an endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    /// `content-type` and the headers that the call selected, by lowercase name.
    pub headers: BTreeMap<String, String>,
    pub body: Bytes,
    /// Whether the body was cut at [`crate::limits::CALL_RESPONSE_BYTES_MAX`].
    pub is_truncated: bool,
}

record!(Response {
    status,
    headers,
    body,
    is_truncated
});

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GaveUp {
    Deadline,
    /// A call that is sent at most once may have been sent, and has no response.
    Interrupted,
    /// An operator cancelled the call.
    Cancelled,
}

numbered!(GaveUp { Deadline = 1, Interrupted = 2, Cancelled = 3 });

impl GaveUp {
    /// Returns the name that applications receive.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            GaveUp::Deadline => "deadline",
            GaveUp::Interrupted => "interrupted",
            GaveUp::Cancelled => "cancelled",
        }
    }
}

impl CallResult {
    /// Returns the size of the response's body and headers.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            CallResult::Response { response } => {
                let headers = response.headers.iter().map(|(name, value)| name.len() + value.len());
                response.body.len() + headers.sum::<usize>()
            }
            CallResult::GaveUp { .. } => 0,
        }
    }

    pub(crate) fn is_success(&self) -> bool {
        matches!(self, CallResult::Response { response } if (200..300).contains(&response.status))
    }

    /// Returns the payload of the `then` command. `context` is JSON.
    #[must_use]
    pub fn payload(&self, key: &str, id: CallId, context: &[u8]) -> Vec<u8> {
        let head = format!("{{\"key\":{},\"id\":\"{id}\",\"context\":", quoted(key));
        let tail = match self {
            CallResult::GaveUp { reason } => format!(",\"gave_up\":\"{}\"}}", reason.name()),
            CallResult::Response { response } => format!(
                ",\"response\":{{\"status\":{},\"headers\":{},{}{}}}}}",
                response.status,
                object(&response.headers),
                body_member(&response.body),
                if response.is_truncated {
                    ",\"truncated\":true"
                } else {
                    ""
                }
            ),
        };
        [head.as_bytes(), context, tail.as_bytes()].concat()
    }
}

/// Encodes headers as a JSON object.
pub(super) fn object(headers: &BTreeMap<String, String>) -> String {
    let member = |(name, value): (&String, &String)| format!("{}:{}", quoted(name), quoted(value));
    format!("{{{}}}", headers.iter().map(member).collect::<Vec<_>>().join(","))
}

/// Encodes a body as the JSON member `body`, or as `body_base64` if it is not UTF-8.
pub(super) fn body_member(body: &[u8]) -> String {
    match std::str::from_utf8(body) {
        Ok(text) => format!("\"body\":{}", quoted(text)),
        Err(_) => format!("\"body_base64\":\"{}\"", base64::encode(body)),
    }
}
