use std::fmt;

use serde::Serialize;

use crate::json;

/// The application's response to a successful command or query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply(Vec<u8>);

impl Reply {
    /// Creates a JSON reply. A handler typically ends with `Reply::json(&receipt)`.
    ///
    /// # Errors
    /// Refuses if the value cannot be serialized as JSON.
    pub fn json<T: Serialize + ?Sized>(value: &T) -> Result<Reply, Refusal> {
        json::to_json(value).map(Reply)
    }

    /// Creates an empty reply. Clients of the HTTP API receive `null`.
    #[must_use]
    pub fn empty() -> Reply {
        Reply(Vec::new())
    }

    /// Creates a reply from raw bytes in an application-defined format.
    #[must_use]
    pub fn bytes(bytes: Vec<u8>) -> Reply {
        Reply(bytes)
    }

    /// Returns the reply's bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Converts the reply into its bytes.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

/// The application's decision to decline a call. The call's writes and events are discarded, and the caller receives
/// the reason.
#[derive(Clone, PartialEq, Eq)]
pub struct Refusal(Vec<u8>);

/// The wire format of [`Refusal::new`] and [`Refusal::coded`].
#[derive(Serialize)]
struct Reason<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<&'a str>,
    reason: &'a str,
}

impl Refusal {
    /// Creates the refusal `{"reason":…}`, with a human-readable message.
    #[must_use]
    pub fn new(reason: impl AsRef<str>) -> Refusal {
        let reason = reason.as_ref();
        Refusal::json(&Reason { code: None, reason })
    }

    /// Creates the refusal `{"code":…,"reason":…}`, with a stable machine-readable code and a human-readable message.
    #[must_use]
    pub fn coded(code: &str, reason: impl AsRef<str>) -> Refusal {
        let (code, reason) = (Some(code), reason.as_ref());
        Refusal::json(&Reason { code, reason })
    }

    /// Creates a refusal with an application-defined JSON body.
    #[must_use]
    pub fn json<T: Serialize + ?Sized>(value: &T) -> Refusal {
        // This avoids `encode`, whose error is itself a refusal.
        let body = serde_json::to_vec(value);
        Refusal(body.unwrap_or_else(|_| br#"{"code":"not_json","reason":"the application refused"}"#.to_vec()))
    }

    /// Returns the refusal's bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Converts the refusal into its bytes.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&String::from_utf8_lossy(&self.0))
    }
}

impl fmt::Debug for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Refusal({self})")
    }
}

impl std::error::Error for Refusal {}
