//! Timers whose command failed.
//!
//! A failed timer is an ordinary pending timer that is due at its next retry, plus a failure record under the same key.
//! Invariant: a failure record exists only while that pending timer does.

use bytes::Bytes;

use crate::command::timers::prepend_member;
use crate::log::codec::Codec;
use crate::state::machine::{Machine, World};
use crate::state::system::decode;
use crate::tables::model::indexes::bounds::prefix_range;
use crate::tables::model::json::{self, quoted};
use crate::tables::model::timers::{BY_KEY, TIMER_TABLE, failure_key, key_of, load_timer, parts, row_of};
use crate::{
    Cause, Failure, FailureCode, Feature, ReadValue, StateError, StateRead, Stop, TimeMs, limits, record,
    truncate_middle,
};

/// The table name under which a [`Read::Scan`](crate::Read::Scan) lists an application's failed timers.
pub const FAILED_TIMERS: &str = "/timers/failed";

/// The number of additional times that the retry delay is doubled if a timer exhausts its fuel. Each such attempt
/// delays all applications.
const FUEL_DOUBLINGS: u64 = 6;

/// The JSON member that holds the failure record, in hexadecimal, while a timer is transferred to another cluster. A
/// cluster without [`Feature::FailedTimers`] ignores this member and keeps the pending timer, whereas it would reject a
/// new kind of row.
const TRANSFERRED_MEMBER: &str = "\"/failure\":\"";

/// The code with which the SDKs refuse a payload that they cannot parse.
const MALFORMED: &str = "malformed";

/// The last failure of a timer. Nodes compare it, so it contains no message that a later release could reword.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TimerFailure {
    /// The number of failed runs since the timer was scheduled.
    pub(super) attempts: u64,
    time: TimeMs,
    code: FailureCode,
    /// The application's own panic message, or its reason for refusing a malformed payload.
    panic: Option<String>,
}
record!(TimerFailure {
    attempts,
    time,
    code,
    panic
});

impl TimerFailure {
    pub(super) fn new(previous: Option<TimerFailure>, failure: &Failure, time: TimeMs) -> TimerFailure {
        let panic = if let Failure::Structured(cause) = failure
            && let Cause::Trapped { reason: why } = &**cause
        {
            why.clone()
        } else {
            None
        };
        TimerFailure {
            attempts: previous.map_or(0, |previous| previous.attempts).saturating_add(1),
            time,
            code: failure.code(),
            panic,
        }
    }

    /// Returns the failure for a refusal with the code [`MALFORMED`], or `None` for any other refusal.
    ///
    /// It is stored as a failed upcast with a message, which a real one never has. A new failure code would be decoded
    /// by only some nodes of a cluster that takes the timer over at level 3.
    pub(super) fn malformed(previous: Option<TimerFailure>, refusal: &[u8], time: TimeMs) -> Option<TimerFailure> {
        let text = |name: &str| json::member(refusal, name).and_then(json::text);
        if text("code").as_deref() != Some(MALFORMED.as_bytes()) {
            return None;
        }
        let reason = text("reason").unwrap_or_default();
        Some(TimerFailure {
            panic: Some(truncate_middle(
                &String::from_utf8_lossy(&reason),
                limits::REASON_BYTES_MAX,
            )),
            ..TimerFailure::new(previous, &Failure::new(FailureCode::CastFailed, ""), time)
        })
    }

    /// Returns the log time of the next attempt, unless a version switch or an operator brings it forward.
    pub(super) fn retry_at(&self) -> TimeMs {
        let needs_switch = matches!(
            self.code,
            FailureCode::UnknownCommand | FailureCode::UnknownCommandVersion
        );
        let delay = if needs_switch {
            limits::TIMER_RETRY_MS_MAX
        } else {
            let head_start = if self.code == FailureCode::FuelExhausted {
                FUEL_DOUBLINGS
            } else {
                0
            };
            let doublings = self.attempts.saturating_sub(1).min(32) + head_start;
            (limits::TIMER_RETRY_MS_MIN << doublings).min(limits::TIMER_RETRY_MS_MAX)
        };
        TimeMs(self.time.0.saturating_add(delay))
    }

    fn to_json(&self, retry_at: TimeMs, timer: &[u8]) -> Bytes {
        let panic = self.panic.as_deref();
        let (code, member) = if self.code == FailureCode::CastFailed && panic.is_some() {
            (MALFORMED, "reason")
        } else {
            (self.code.name(), "panic")
        };
        let head = format!(
            "{{\"attempts\":{},\"code\":\"{code}\",{}\"failed_at_ms\":{},\"retry_at_ms\":{},\"timer\":",
            self.attempts,
            panic.map_or_else(String::new, |text| format!("\"{member}\":{},", quoted(text))),
            self.time.0,
            retry_at.0
        );
        [head.as_bytes(), timer, b"}"].concat().into()
    }
}

pub(super) fn failure_of(state: &dyn StateRead, by_key: &[u8]) -> Result<Option<TimerFailure>, StateError> {
    let key = failure_key(by_key);
    let row = state.get(TIMER_TABLE, &key)?;
    row.map(|row| decode(&key, &row.document)).transpose()
}

/// Returns up to `count` keys of an application's failed timers, from `start` on.
pub(super) fn failed_keys(
    state: &dyn StateRead,
    application: &str,
    start: &[u8],
    count: usize,
) -> Result<Vec<Bytes>, StateError> {
    let all = prefix_range(failure_key(&key_of(application, b"")));
    // Truncate the bound, because the store limits its length. No key is this long, so the result is the same.
    let start = [&all.start, &start[..start.len().min(limits::KEY_BYTES_MAX + 1)]].concat();
    let mut keys = Vec::new();
    state.scan(TIMER_TABLE, &start, Some(&all.end), false, &mut |key, _| {
        keys.push(Bytes::copy_from_slice(&key[all.start.len()..]));
        keys.len() < count
    })?;
    Ok(keys)
}

/// Returns one page of [`FAILED_TIMERS`].
pub(crate) fn list_failed(
    state: &dyn StateRead,
    application: &str,
    start: &[u8],
    limit: usize,
) -> Result<ReadValue, StateError> {
    let limit = limit.min(limits::SCAN_ROWS_MAX);
    let (mut pairs, mut bytes) = (Vec::new(), 0);
    for key in failed_keys(state, application, start, limit + 1)? {
        if pairs.len() == limit || bytes >= limits::SCAN_BYTES_MAX {
            return Ok(ReadValue::Pairs { pairs, more: true });
        }
        let by_key = key_of(application, &key);
        let timer = load_timer(state, &by_key)?;
        if let Some(((retry_at, timer), failure)) = timer.zip(failure_of(state, &by_key)?) {
            let document = failure.to_json(retry_at, &timer);
            bytes += key.len() + document.len();
            pairs.push((key, document));
        }
    }
    Ok(ReadValue::Pairs { pairs, more: false })
}

/// Returns whether an application has any failed timer.
pub(crate) fn has_failed(state: &dyn StateRead, application: &str) -> Result<bool, StateError> {
    Ok(!failed_keys(state, application, b"", 1)?.is_empty())
}

/// Returns a timer's row as it is transferred to another cluster: with its failure record, if it has one.
pub(crate) fn with_failure(state: &dyn StateRead, by_key: &[u8], row: &Bytes) -> Result<Bytes, StateError> {
    let Some((failure, (due, document))) = failure_of(state, by_key)?.zip(parts(row)) else {
        return Ok(row.clone());
    };
    let digits: String = failure.to_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
    let member = format!("{TRANSFERRED_MEMBER}{digits}\"");
    Ok(row_of(due, &prepend_member(&member, &document)))
}

/// Reverses [`with_failure`]. Returns `None` for a row without a failure record.
fn split_failure(row: &Bytes) -> Option<(TimerFailure, Bytes)> {
    let (due, document) = parts(row)?;
    let rest = document
        .strip_prefix(b"{")?
        .strip_prefix(TRANSFERRED_MEMBER.as_bytes())?;
    let (digits, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'"')?);
    let byte = |pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    let failure = TimerFailure::from_bytes(&digits.chunks(2).map(byte).collect::<Option<Vec<u8>>>()?).ok()?;
    let document = [b"{", rest.strip_prefix(b"\",")?].concat();
    Some((failure, row_of(due, &document)))
}

impl Machine {
    /// Stores a timer again after its command has failed, due at its next retry.
    pub(super) fn keep_failed(
        &mut self,
        application: &str,
        key: &[u8],
        document: &[u8],
        failure: &TimerFailure,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let by_key = key_of(application, key);
        self.store_timer(&by_key[1..], &row_of(failure.retry_at(), document), world)?;
        self.replace(&failure_key(&by_key), Some(failure.to_bytes().into()), world)?;
        self.watch_for_switch(application, world)
    }

    /// Deletes and returns the failure record of the timer that is stored under `by_key`.
    pub(super) fn take_failure(&mut self, by_key: &[u8], world: &mut World<'_>) -> Result<Option<TimerFailure>, Stop> {
        if !self.catalog.has(Feature::FailedTimers) {
            return Ok(None);
        }
        let failure = failure_of(&*world.txn, by_key)?;
        if failure.is_some() {
            self.replace(&failure_key(by_key), None, world)?;
        }
        Ok(failure)
    }

    /// Stores a timer that was transferred from another cluster, replacing any timer of the same owner and key.
    pub(crate) fn carry_timer(&mut self, owner_and_key: &[u8], row: &Bytes, world: &mut World<'_>) -> Result<(), Stop> {
        let by_key = [&[BY_KEY], owner_and_key].concat();
        self.take_failure(&by_key, world)?;
        let Some((failure, row)) = split_failure(row).filter(|_| self.catalog.has(Feature::FailedTimers)) else {
            return self.store_timer(owner_and_key, row, world);
        };
        self.store_timer(owner_and_key, &row, world)?;
        self.replace(&failure_key(&by_key), Some(failure.to_bytes().into()), world)?;
        // This cluster may run another version of the application, so retry the failed timers as after a version
        // switch.
        let owner = owner_and_key.split(|byte| *byte == 0).next().unwrap_or_default();
        self.retry_all(&String::from_utf8_lossy(owner), world)
    }
}
