use serde::Serialize;

use crate::context::CONFIG;
use crate::{Context, Refusal, json};

/// Prefix of the configuration keys under which the host reports each command's highest payload version.
pub(crate) const VERSION_PREFIX: &str = "/timers/version/";

/// The name of the table of timers. It is a slice of [`VERSION_PREFIX`], so that every module that uses timers contains
/// that whole string. `seachange app install` recognizes modules of older SDKs by its absence.
pub(crate) const TIMERS: &str = VERSION_PREFIX.split_at("/timers".len()).0;

/// A row of [`TIMERS`].
#[derive(Serialize)]
struct Timer<'t, T: ?Sized> {
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u16>,
    at_ms: u64,
    command: &'t str,
    payload: &'t T,
}

impl Context<'_> {
    /// Schedules one of the application's commands, with a JSON payload, for log time `at_ms` (milliseconds since the
    /// Unix epoch). A time in the past means immediately. The timer replaces any other timer with the same key.
    ///
    /// The command is applied at most once. If it fails it is retried, and if the application refuses it the refusal is
    /// final. The timer records the highest payload version that the manifest lists for the command.
    ///
    /// Below cluster level 3, the payload version is 1 and a failed command is not retried.
    ///
    /// # Errors
    /// Refuses if the payload cannot be serialized as JSON.
    pub fn schedule<T: Serialize + ?Sized>(
        &mut self,
        key: impl AsRef<[u8]>,
        at_ms: u64,
        command: &str,
        payload: &T,
    ) -> Result<(), Refusal> {
        let timer = Timer {
            // Version 1 is the default. Omitting it keeps the row identical to that of older SDKs.
            version: self.highest_version(command).filter(|version| *version > 1),
            at_ms,
            command,
            payload,
        };
        self.host().put(TIMERS, key.as_ref(), &json::to_json(&timer)?);
        Ok(())
    }

    /// Schedules a command like [`Context::schedule`], with an explicit payload version. This also works at level 2.
    ///
    /// # Errors
    /// Refuses if the payload cannot be serialized as JSON.
    pub fn schedule_version<T: Serialize + ?Sized>(
        &mut self,
        key: impl AsRef<[u8]>,
        at_ms: u64,
        command: &str,
        version: u16,
        payload: &T,
    ) -> Result<(), Refusal> {
        let timer = Timer {
            version: Some(version),
            at_ms,
            command,
            payload,
        };
        self.host().put(TIMERS, key.as_ref(), &json::to_json(&timer)?);
        Ok(())
    }

    fn highest_version(&mut self, command: &str) -> Option<u16> {
        let (key, mut text) = ([VERSION_PREFIX, command].concat(), Vec::new());
        let is_known = self.host().get(CONFIG, key.as_bytes(), &mut text);
        is_known.then(|| std::str::from_utf8(&text).ok()?.parse().ok())?
    }

    /// Cancels the pending or failed timer with this key, if there is one.
    pub fn cancel(&mut self, key: impl AsRef<[u8]>) {
        self.host().delete(TIMERS, key.as_ref());
    }
}
