//! The rows of the table of request keys.

use std::collections::{BTreeMap, BTreeSet};

use crate::log::codec::{Codec, Error, Reader};
use crate::outcome::owner::Owner;
use crate::state::system::{ReservedTable, decode};
use crate::{ChangeId, ClusterId, Index, Reply, StateError, StateRead, TableId, TimeMs, record};

pub(super) const TABLE: TableId = ReservedTable::RequestKeys.id();
pub(super) const SUMMARY_KEY: &[u8] = &[0];
/// The key prefix of a [`Record`]. Its number follows.
pub(super) const RECORD: u8 = 1;
/// The key prefix of the list of an id's records. An id has several if an older one has expired or a newer one is a copy.
const BY_ID: u8 = 2;
/// The key prefix of the time index. A record's expiry time and number follow.
pub(super) const BY_TIME: u8 = 3;
/// The key prefix of the owner index. An application's hash, a collection's hash or zero, and a record's number follow.
const BY_OWNER: u8 = 4;
/// The key prefix of the size of one principal's keys. The principal's hash follows.
const BY_HOLDER: u8 = 5;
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
    /// `None` for a reply from before level 5. It is part of a [`StoredRecord`], but not of this type's encoding.
    pub owner: Option<Owner>,
    /// The hash of the principal, if this cluster has stored the reply at level 5. It is encoded like `owner`.
    pub holder: Option<u64>,
}

impl Codec for Record {
    fn encode(&self, out: &mut Vec<u8>) {
        self.id.encode(out);
        self.fingerprint.encode(out);
        self.expires.encode(out);
        self.reply.encode(out);
        self.copied_by.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Record {
            id: Codec::decode(reader)?,
            fingerprint: Codec::decode(reader)?,
            expires: Codec::decode(reader)?,
            reply: Codec::decode(reader)?,
            copied_by: Codec::decode(reader)?,
            owner: None,
            holder: None,
        })
    }
}

/// The row of a record, which ends with its owner and then its holder, if it has them.
pub(super) struct StoredRecord(pub Record);

impl Codec for StoredRecord {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
        if let Some(owner) = &self.0.owner {
            owner.encode(out);
            self.0.holder.iter().for_each(|holder| holder.encode(out));
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let record = Record::decode(reader)?;
        let owner = (reader.left() > 0).then(|| Owner::decode(reader)).transpose()?;
        let holder = (reader.left() > 0).then(|| u64::decode(reader)).transpose()?;
        Ok(StoredRecord(Record {
            owner,
            holder,
            ..record
        }))
    }
}

/// An application, or one of its collections.
pub type PurgeScope = (String, Option<String>);

/// The purge of the stored replies of an application or a collection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Purge {
    pub index: Index,
    /// The number of the first key that was stored after the purge.
    pub keys_before: u64,
    /// Whether all replies that name this owner have been replaced.
    pub is_complete: bool,
    /// The number of replies without an owner at the time of the purge.
    pub unowned: u64,
}
record!(Purge {
    index,
    keys_before,
    is_complete,
    unowned
});

impl Record {
    /// Returns the keys of the record's rows in the owner index.
    pub(super) fn owner_keys(&self, number: u64) -> Vec<Vec<u8>> {
        let Some(owner) = self.owner.as_ref().filter(|it| **it != Owner::PURGED) else {
            return Vec::new();
        };
        let collections = owner
            .collections
            .iter()
            .chain(owner.collections.is_empty().then_some(&0));
        let key = |it: &u64| {
            [
                &[BY_OWNER],
                &[owner.application, *it, number].map(u64::to_be_bytes).concat()[..],
            ]
            .concat()
        };
        collections.map(key).collect()
    }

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
    /// The number of records that have an owner. It is encoded only if there are any, so never below level 5.
    pub(super) owned: u64,
}

impl Codec for Summary {
    fn encode(&self, out: &mut Vec<u8>) {
        self.count.encode(out);
        self.bytes.encode(out);
        self.next_expiry.encode(out);
        self.next_number.encode(out);
        self.has_rejected.encode(out);
        self.takeovers.encode(out);
        if self.owned > 0 {
            self.owned.encode(out);
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Summary {
            count: Codec::decode(reader)?,
            bytes: Codec::decode(reader)?,
            next_expiry: Codec::decode(reader)?,
            next_number: Codec::decode(reader)?,
            has_rejected: Codec::decode(reader)?,
            takeovers: Codec::decode(reader)?,
            owned: if reader.left() > 0 { Codec::decode(reader)? } else { 0 },
        })
    }
}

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

pub(super) fn holder_key(holder: u64) -> Vec<u8> {
    [&[BY_HOLDER], &holder.to_be_bytes()[..]].concat()
}

/// Returns the prefix of the index rows of an application, or of one collection.
pub(super) fn owner_prefix(scope: &Owner) -> Vec<u8> {
    let hashes = std::iter::once(&scope.application).chain(scope.collections.first());
    std::iter::once(BY_OWNER)
        .chain(hashes.flat_map(|it| it.to_be_bytes()))
        .collect()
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

pub(super) fn held_bytes(state: &dyn StateRead, holder: u64) -> Result<u64, StateError> {
    Ok(load(state, &holder_key(holder))?.unwrap_or_default())
}

pub(super) fn load_record(state: &dyn StateRead, number: u64) -> Result<Record, StateError> {
    load(state, &record_key(number))?
        .map(|StoredRecord(record)| record)
        .ok_or_else(|| StateError::Damaged(format!("idempotency key {number} is indexed, but missing")))
}
