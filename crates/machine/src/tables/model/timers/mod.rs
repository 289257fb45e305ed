//! The rows of the timer table, and the entry that resolves failed timers.

pub(crate) mod holds;
pub(crate) mod stamp;

use bytes::Bytes;

use super::json;
use crate::manifest::is_name;
use crate::state::system::ReservedTable;
use crate::{StateError, StateRead, TableId, TimeMs, numbered, record};

/// The table name under which an application accesses its timers. It is not a valid name for an ordinary table.
pub const TIMERS: &str = "/timers";
/// The prefix that turns a table's name into the name under which an application accesses the expiry times of its rows.
pub const EXPIRY: &str = "/until/";

/// Returns the owner of a table's expiry timers. It is not a valid application name.
pub(crate) fn owner_of_rows(application: &str, table: TableId) -> String {
    format!("{application}/{}", table.0)
}

/// Returns the table and key of the row whose expiry time is stored under `by_key` in the timer table, if any.
pub(crate) fn expiring_row(by_key: &[u8]) -> Option<(TableId, &[u8])> {
    let rest = by_key.strip_prefix(&[BY_KEY])?;
    let (owner, key) = rest.split_at(rest.iter().position(|byte| *byte == 0)?);
    let (_, table) = std::str::from_utf8(owner).ok()?.split_once('/')?;
    Some((TableId(table.parse().ok()?), &key[1..]))
}

/// Returns the name of the stream that reports an application's refused and failed timers.
#[must_use]
pub(crate) fn failed_timers_of(application: &str) -> String {
    format!("{application}.timers.failed")
}

/// Holds the timers of all applications.
pub(crate) const TIMER_TABLE: TableId = ReservedTable::Timers.id();
/// The prefix of the timer rows. It is followed by the owner, a zero byte and the key.
pub(crate) const BY_KEY: u8 = 0;
/// The prefix of the time index. It is followed by the due time, the owner, a zero byte and the key.
pub(crate) const BY_TIME: u8 = 1;

/// A parsed timer document.
pub(crate) struct Timer<'t> {
    pub(crate) at: TimeMs,
    pub(crate) command: &'t str,
    pub(crate) version: u16,
    pub(crate) payload: &'t [u8],
}

impl<'t> Timer<'t> {
    /// Parses `{"at_ms":…,"command":…,"version":…,"payload":…}`. The last two fields are optional. Returns `None` if it
    /// is invalid.
    pub(crate) fn read(document: &'t [u8]) -> Option<Timer<'t>> {
        let value = |pointer| json::find(document, pointer).map(json::value);
        let number = |value: &[u8]| std::str::from_utf8(value).ok()?.parse::<u64>().ok();
        let command = value("/command")?.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
        let command = std::str::from_utf8(command).ok().filter(|name| is_name(name))?;
        let version = value("/version").map_or(Some(1), number)?;
        Some(Timer {
            at: TimeMs(number(value("/at_ms")?)?),
            command,
            version: u16::try_from(version).ok()?,
            payload: value("/payload").unwrap_or_default(),
        })
    }
}

/// Encodes a timer row: the due time, which may be later than the document's `at_ms`, followed by the document.
pub(crate) fn row_of(due: TimeMs, document: &[u8]) -> Bytes {
    [&due.0.to_be_bytes(), document].concat().into()
}

/// Decodes a timer row into its due time and its document.
pub(crate) fn parts(row: &Bytes) -> Option<(TimeMs, Bytes)> {
    let due = row.first_chunk()?;
    Some((TimeMs(u64::from_be_bytes(*due)), row.slice(due.len()..)))
}

/// Reads the due time and the document of the timer that is stored under `by_key`.
pub(crate) fn load_timer(state: &dyn StateRead, by_key: &[u8]) -> Result<Option<(TimeMs, Bytes)>, StateError> {
    Ok(state.get(TIMER_TABLE, by_key)?.and_then(|row| parts(&row.document)))
}

/// Returns the key of a timer's row.
pub(crate) fn key_of(owner: &str, key: &[u8]) -> Vec<u8> {
    [&[BY_KEY], owner.as_bytes(), &[0], key].concat()
}

/// Returns the key of a timer's entry in the time index.
pub(crate) fn due_key(at: TimeMs, owner: &str, key: &[u8]) -> Vec<u8> {
    by_time(at, &key_of(owner, key)[1..])
}

pub(crate) fn by_time(at: TimeMs, owner_and_key: &[u8]) -> Vec<u8> {
    [&[BY_TIME], &at.0.to_be_bytes()[..], owner_and_key].concat()
}

/// A timer that is due.
pub(crate) struct Due {
    pub(crate) at: TimeMs,
    pub(crate) owner: String,
    pub(crate) key: Bytes,
}

/// A key of the time index, split into its parts.
pub(crate) struct IndexKey<'k> {
    pub(crate) at: TimeMs,
    pub(crate) owner: &'k [u8],
    pub(crate) key: &'k [u8],
}

impl<'k> IndexKey<'k> {
    pub(crate) fn parse(key: &'k [u8]) -> Option<IndexKey<'k>> {
        let (at, rest) = key.strip_prefix(&[BY_TIME])?.split_first_chunk()?;
        let (owner, key) = rest.split_at(rest.iter().position(|byte| *byte == 0)?);
        Some(IndexKey {
            at: TimeMs(u64::from_be_bytes(*at)),
            owner,
            key: &key[1..],
        })
    }

    pub(crate) fn to_due(&self) -> Due {
        Due {
            at: self.at,
            owner: String::from_utf8_lossy(self.owner).into_owned(),
            key: Bytes::copy_from_slice(self.key),
        }
    }
}

/// Returns the time of the earliest pending timer.
pub(crate) fn next_due(state: &dyn StateRead) -> Result<Option<TimeMs>, StateError> {
    let mut next = None;
    state.scan(TIMER_TABLE, &[BY_TIME], None, false, &mut |key, _| {
        next = IndexKey::parse(key).map(|timer| timer.at);
        false
    })?;
    Ok(next)
}

/// Key prefix of the markers of the timers that were set during a hold. The application, a zero byte and the key follow.
const EXEMPT: u8 = 10;

/// Returns the key of the marker that lets a timer run although its application's earlier timers are held.
pub(crate) fn exemption_key(application: &str, key: &[u8]) -> Vec<u8> {
    [&[EXEMPT], application.as_bytes(), &[0], key].concat()
}

/// Key prefix of failure records. The application's name, a zero byte and the timer's key follow.
const FAILURES: u8 = 2;

/// Returns the application of a timer's row or failure record. Returns `None` for a row expiry, and for any other key.
pub(crate) fn application_in(key: &[u8]) -> Option<&str> {
    let [BY_KEY | FAILURES, rest @ ..] = key else {
        return None;
    };
    std::str::from_utf8(rest.split(|byte| *byte == 0).next()?)
        .ok()
        .filter(|it| !it.contains('/'))
}

/// Returns the key of the failure record of the timer that is stored under `by_key`.
pub(crate) fn failure_key(by_key: &[u8]) -> Vec<u8> {
    [&[FAILURES], by_key.get(1..).unwrap_or_default()].concat()
}

/// An operator's request to retry or cancel failed timers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolveTimers {
    /// The application that scheduled the timers.
    pub application: String,
    /// The action to apply to each timer.
    pub action: TimerAction,
    /// At most [`limits::TIMER_RETRY_BATCH_MAX`] keys. Keys without a failed timer are ignored.
    pub keys: Vec<Bytes>,
}
record!(ResolveTimers {
    application,
    action,
    keys
});

/// An operator's action on a failed timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimerAction {
    /// Makes the timer due now.
    Retry,
    /// Deletes the timer.
    Cancel,
    /// Lets all held timers and calls run. The request has no keys.
    ResumeHeld,
    /// Deletes a batch of the held timers and calls. The request has no keys.
    CancelHeld,
}
numbered!(TimerAction { Retry = 1, Cancel = 2, ResumeHeld = 3, CancelHeld = 4 });

impl TimerAction {
    /// Returns the name used in the audit log.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            TimerAction::Retry => "retry",
            TimerAction::Cancel => "cancel",
            TimerAction::ResumeHeld => "resume-held",
            TimerAction::CancelHeld => "cancel-held",
        }
    }
}
