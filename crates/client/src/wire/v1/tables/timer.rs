use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::wire::v1::{UsageList, from_base64, to_base64};

/// The body of `POST /v1/apps/{app}/timers/failed/retry` and `…/cancel`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TimerKeys {
    /// Keys that are valid UTF-8.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
    /// Keys of arbitrary bytes, in base64.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys_base64: Vec<String>,
}

impl TimerKeys {
    /// Returns a request for these keys.
    #[must_use]
    pub fn new(keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        let mut request = TimerKeys::default();
        for key in keys {
            match std::str::from_utf8(key.as_ref()) {
                Ok(text) => request.keys.push(text.to_owned()),
                Err(_) => request.keys_base64.push(to_base64(key.as_ref())),
            }
        }
        request
    }

    /// Returns all keys as bytes.
    ///
    /// # Errors
    /// Returns an error if an element of `keys_base64` is not valid base64.
    pub fn decode(self) -> Result<Vec<Bytes>, String> {
        let binary = self.keys_base64.iter().map(|text| {
            let key = from_base64(text).map_err(|error| format!("keys_base64 contains invalid base64: {error}"));
            key.map(Bytes::from)
        });
        self.keys.into_iter().map(|key| Ok(key.into())).chain(binary).collect()
    }
}

/// The response to `POST /v1/apps/{app}/timers/held/resume` and `cancel`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct HoldResolved {
    /// The index of the log entry that applied the request.
    pub index: u64,
    /// Whether the hold has ended. If not, repeat the request.
    pub done: bool,
}

/// The response to retrying or cancelling failed timers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct TimersResolved {
    /// The application's name.
    pub application: String,
    /// The log entry that applied the request.
    pub index: u64,
}

impl TimersResolved {
    /// Returns the response for the entry at `index`.
    #[must_use]
    pub fn new(application: String, index: u64) -> Self {
        TimersResolved { application, index }
    }
}

/// The number of pending timers for one command and payload version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct TimerUsage {
    /// The command's name.
    pub command: String,
    /// The payload version.
    pub version: u16,
    /// The number of timers, including failed timers that wait for a retry.
    pub pending: u64,
}

impl TimerUsage {
    /// Returns a count of `pending` timers.
    #[must_use]
    pub fn new(command: String, version: u16, pending: u64) -> Self {
        TimerUsage {
            command,
            version,
            pending,
        }
    }
}

/// The response to `GET /v1/apps/{app}/usage`, including pending timers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ApplicationUsage {
    /// Usage by clients and consumers.
    #[serde(flatten)]
    pub usage: UsageList,
    /// Pending timers by command and payload version. Nodes of 0.2.0 do not report them.
    #[serde(default)]
    pub timers: Vec<TimerUsage>,
    /// Whether the application has too many timers to count, so that `timers` contains lower bounds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub timers_truncated: bool,
}

impl ApplicationUsage {
    /// Combines the usage by clients with the counts of pending timers.
    #[must_use]
    pub fn new(usage: UsageList, timers: Vec<TimerUsage>, timers_truncated: bool) -> Self {
        ApplicationUsage {
            usage,
            timers,
            timers_truncated,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_keys_round_trip() {
        let keys = [&b"text"[..], b"\xff\x00"];
        let mut request = TimerKeys::new(keys);
        assert_eq!(request.clone().decode().unwrap(), keys);
        request.keys_base64.push("?".to_owned());
        assert!(request.decode().is_err());
    }
}
