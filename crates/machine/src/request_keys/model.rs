//! The rows of the table of request keys.

use std::collections::{BTreeMap, BTreeSet};

use crate::log::codec::Codec;
use crate::state::system::{ReservedTable, decode};
use crate::{ChangeId, ClusterId, Reply, StateError, StateRead, TableId, TimeMs, record};

pub(super) const TABLE: TableId = ReservedTable::RequestKeys.id();
pub(super) const SUMMARY_KEY: &[u8] = &[0];
/// The key prefix of a [`Record`]. Its number follows.
pub(super) const RECORD: u8 = 1;
/// The key prefix of the list of an id's records. An id has several if an older one has expired or a newer one is a copy.
const BY_ID: u8 = 2;
/// The key prefix of the time index. A record's expiry time and number follow.
pub(super) const BY_TIME: u8 = 3;
/// The accounted size of a key without its reply.
const KEY_BYTES: u64 = 128;

/// The first byte of a cursor for client state that requests the number of keys. A released source responds with no rows.
pub const COUNT_REQUEST: u8 = 0xf2;
/// The name under which a cutover to a cluster below level 4 accepts the loss of the keys.
pub const LOSS_NAME: &str = "idempotency-keys";

/// The reply to the first request with a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Record {
    /// The hash of the principal's name and the key.
    pub id: u128,
    /// The hash of the request.
    pub fingerprint: u128,
    pub expires: TimeMs,
    pub reply: Reply,
    /// The takeover that copied the record. The record is ignored unless that takeover has succeeded.
    pub copied_by: Option<ChangeId>,
}
record!(Record {
    id,
    fingerprint,
    expires,
    reply,
    copied_by
});

impl Record {
    /// Returns the size that counts toward the limit.
    pub fn bytes(&self) -> u64 {
        KEY_BYTES + self.reply.outcome.to_bytes().len() as u64
    }
}

/// The totals of the table. They include the expired keys that have not been deleted yet.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Summary {
    pub count: u64,
    pub bytes: u64,
    /// No key expires before this time.
    pub next_expiry: Option<TimeMs>,
    pub(super) next_number: u64,
    /// Whether the last new key was rejected.
    pub(super) has_rejected: bool,
    /// The successful takeovers that may have copied records.
    pub(super) takeovers: BTreeSet<ChangeId>,
}
record!(Summary {
    count,
    bytes,
    next_expiry,
    next_number,
    has_rejected,
    takeovers
});

impl Summary {
    pub(crate) fn load(state: &dyn StateRead) -> Result<Summary, StateError> {
        Ok(load(state, SUMMARY_KEY)?.unwrap_or_default())
    }

    pub(super) fn is_active(&self, record: &Record, now: TimeMs) -> bool {
        now < record.expires && record.copied_by.is_none_or(|change| self.takeovers.contains(&change))
    }
}

/// The clusters whose writes an application has without their keys, each with the time at which those keys expire.
pub type Pauses = BTreeMap<ClusterId, TimeMs>;

/// The part of the source's keys that the target of a takeover has.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Cursor {
    /// The number of the source's own takeovers. Another one activates records that the cursor has passed.
    pub takeovers: u64,
    pub next_number: u64,
    /// An upper bound of the records that remain, or `None` if the last page did not reach the keys.
    pub remaining: Option<u64>,
    /// The source's log time at the last page.
    pub time: TimeMs,
    /// Whether the source rejects the unknown keys of all applications.
    pub is_paused: bool,
    /// The source's pauses, by application.
    pub pauses: BTreeMap<String, Pauses>,
}
record!(Cursor {
    takeovers,
    next_number,
    remaining,
    time,
    is_paused,
    pauses
});

pub(super) fn record_key(number: u64) -> Vec<u8> {
    [&[RECORD], &number.to_be_bytes()[..]].concat()
}

pub(super) fn id_key(id: u128) -> Vec<u8> {
    [&[BY_ID], &id.to_be_bytes()[..]].concat()
}

pub(super) fn time_key(expires: TimeMs, number: u64) -> Vec<u8> {
    [&[BY_TIME], &expires.0.to_be_bytes()[..], &number.to_be_bytes()].concat()
}

/// Returns the time in a key of the time index.
pub(super) fn time_in(key: &[u8]) -> TimeMs {
    TimeMs(number_in(key.get(..=size_of::<TimeMs>()).unwrap_or_default()))
}

/// Returns the number that ends the key of a record or of the time index.
pub(super) fn number_in(key: &[u8]) -> u64 {
    key.last_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

pub(super) fn load<T: Codec>(state: &dyn StateRead, key: &[u8]) -> Result<Option<T>, StateError> {
    state.get(TABLE, key)?.map(|row| decode(key, &row.document)).transpose()
}

pub(super) fn numbers_of(state: &dyn StateRead, id: u128) -> Result<Vec<u64>, StateError> {
    Ok(load(state, &id_key(id))?.unwrap_or_default())
}

pub(super) fn load_record(state: &dyn StateRead, number: u64) -> Result<Record, StateError> {
    load(state, &record_key(number))?
        .ok_or_else(|| StateError::Damaged(format!("idempotency key {number} is indexed, but missing")))
}
