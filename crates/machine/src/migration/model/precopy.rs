//! The pre-copy of a takeover, which transfers client state while the source still serves (docs/adr/0041).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::log::codec::{Codec, Error, Reader};
use crate::request_keys::model as request_keys;
use crate::tables::model::timers::BY_KEY;
use crate::{ChangeId, Index, Offset, SessionId, TimeMs, record};

/// The first byte of a cursor for client state that requests a [`Page`]. A released source responds with no rows.
pub(crate) const PAGE_REQUEST: u8 = 0xf0;
/// The first byte of a cursor that requests the client state without the pre-copied part.
pub(crate) const REST_REQUEST: u8 = 0xf1;
/// The size of the item changes that a node retains.
const RECENT_BYTES_MAX: usize = 32 << 20;
/// The number of entries for which a node records item changes after it has served a page.
const REQUESTED_ENTRIES: u32 = 100_000;

/// Returns whether a cursor for client state requests the part that is read while the source is fenced.
#[must_use]
pub fn follows_fence(cursor: &[u8]) -> bool {
    cursor.first() == Some(&REST_REQUEST)
}

/// The target's record of a pre-copy. It outlasts its takeover until the leftover rows are deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Precopy {
    pub change: ChangeId,
    pub cursor: Cursor,
    /// Whether the copied items must not run, and must be deleted unless the takeover succeeds.
    pub(crate) is_provisional: bool,
    /// Set from the activation of the copied Kafka producers until the last one has been adopted.
    pub(crate) producers: Option<ActiveProducers>,
    /// The last key that the cleanup has removed from the table of the copies.
    pub(crate) cleaned: Bytes,
}
record!(Precopy {
    change,
    cursor,
    is_provisional,
    producers,
    cleaned
});

/// The facts as of a takeover that are needed to adopt a copied Kafka producer later.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ActiveProducers {
    /// The local id and the source's id of each copied topic.
    pub topics: BTreeMap<String, (Index, Index)>,
    /// This cluster's history, or `None` if the transactional producers have been fenced.
    pub history: Option<u64>,
    pub loss: Loss,
}
record!(ActiveProducers { topics, history, loss });

/// The data that a forced takeover may lack. Any other takeover has the default value.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Loss {
    /// The end of each copied partition, by topic.
    pub ends: BTreeMap<String, Vec<Offset>>,
    /// The applications whose migration has not reached the fence.
    pub applications: BTreeSet<String>,
}
record!(Loss { ends, applications });

/// The part of the source's state that the target has.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Cursor {
    /// The applications whose timers and calls are copied.
    pub(crate) applications: BTreeSet<String>,
    /// The source's history, in which the positions and times are valid.
    pub(crate) history: Option<u64>,
    /// The position of the next item change.
    pub(crate) next: Position,
    /// The last scanned key of the items, or `None` after the scan.
    pub items: Option<Bytes>,
    /// The next session to copy, or `None` after the last one.
    pub(crate) sessions: Option<SessionId>,
    /// The source's log time at the first page of sessions. The copy of a session that was last used earlier is current.
    pub(crate) sessions_since: Option<TimeMs>,
    pub(crate) keys: request_keys::Cursor,
}
record!(Cursor {
    applications,
    history,
    next,
    items,
    sessions,
    sessions_since,
    keys
});

/// An entry of the source's log, and the number of one of its item changes.
pub(crate) type Position = (Index, u64);

impl Cursor {
    /// Returns whether only later changes remain to be copied.
    #[must_use]
    pub fn is_scanned(&self) -> bool {
        self.history.is_some() && self.items.is_none() && self.sessions.is_none() && self.keys.remaining == Some(0)
    }

    /// Returns a value that grows while the scan makes progress: the last key of the items, and then a key after all of them.
    #[must_use]
    pub fn progress(&self) -> Option<Bytes> {
        let of_keys = |remaining: u64| [&[u8::MAX], &(!remaining).to_be_bytes()[..]].concat().into();
        self.items.clone().or_else(|| self.keys.remaining.map(of_keys))
    }

    /// Returns whether the copy includes the changes of the source's entries up to `index`.
    #[must_use]
    pub fn covers(&self, index: Index) -> bool {
        self.is_scanned() && self.next.0 > index
    }

    /// Returns the key with which the source's client state yields the next [`Page`], as its only row.
    #[must_use]
    pub fn page_request(&self) -> Vec<u8> {
        [vec![PAGE_REQUEST], self.to_bytes()].concat()
    }

    /// Returns the key with which the source yields its client state after `after`, without the pre-copied part.
    #[must_use]
    pub fn rest_request(&self, after: &Bytes) -> Vec<u8> {
        [vec![REST_REQUEST], (self.clone(), after.clone()).to_bytes()].concat()
    }
}

/// A change of an item: an application's timer, its failure record, a call, a row of a Kafka producer, or a group's offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ItemChange {
    pub key: Bytes,
    /// The [`item_hash`] of the replaced row, with which the target verifies its copy.
    pub before: Option<u64>,
    pub after: Option<Bytes>,
}
record!(ItemChange { key, before, after });

impl ItemChange {
    pub fn size(&self) -> usize {
        size_of::<Self>() + self.key.len() + self.after.as_ref().map_or(0, Bytes::len)
    }
}

/// Omits a timer's due time, because the target may postpone its copy.
pub(crate) fn item_hash(key: &[u8], row: &[u8]) -> u64 {
    xxh3_64(
        row.get(
            if key.first() == Some(&BY_KEY) {
                size_of::<TimeMs>()
            } else {
                0
            }..,
        )
        .unwrap_or_default(),
    )
}

/// The next part of a pre-copy. The source reads it at one index.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Page {
    /// The changes to items that the scan has passed.
    pub(crate) changes: Vec<ItemChange>,
    /// The key after which `items` continues the scan, if it does.
    pub(crate) scan_start: Option<Bytes>,
    pub(crate) items: Vec<(Bytes, Bytes)>,
    pub(crate) sessions: Vec<(SessionId, Bytes)>,
    pub(crate) keys: Vec<request_keys::Record>,
    pub(crate) cursor: Cursor,
    /// Whether the page includes the source's latest change.
    pub is_current: bool,
}
record!(Page {
    changes,
    scan_start,
    items,
    sessions,
    keys,
    cursor,
    is_current
});

impl Codec for Box<Page> {
    fn encode(&self, out: &mut Vec<u8>) {
        Page::encode(self, out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Page::decode(reader).map(Box::new)
    }
}

/// A node's latest item changes, which it records while an application has a journal or a target requests pages. They are
/// not replicated state. If they do not reach back to a target's cursor, that target scans again.
#[derive(Debug, Default)]
pub(crate) struct RecentChanges {
    /// The position from which the changes are complete.
    pub start: Option<Position>,
    pub changes: VecDeque<(Position, ItemChange)>,
    bytes: usize,
    requested_entries: AtomicU32,
}

impl RecentChanges {
    /// Makes every target scan again, because the entry at `index` has changes that are not recorded.
    pub fn interrupt(&mut self, index: Index) {
        if self.start.is_some() {
            (self.start, self.bytes) = (Some((index.next(), 0)), 0);
            self.changes.clear();
        }
    }

    pub fn request(&self) {
        self.requested_entries.store(REQUESTED_ENTRIES, Relaxed);
    }

    #[inline]
    pub fn is_requested(&mut self) -> bool {
        *self.requested_entries.get_mut() > 0
    }

    pub fn record(&mut self, index: Index, changes: Vec<ItemChange>) {
        self.start.get_or_insert((index, 0));
        let left = self.requested_entries.get_mut();
        *left = left.saturating_sub(1);
        for (change, number) in changes.into_iter().zip(0..) {
            self.bytes += change.size();
            self.changes.push_back(((index, number), change));
        }
        while self.bytes > RECENT_BYTES_MAX
            && let Some(((index, number), change)) = self.changes.pop_front()
        {
            self.bytes -= change.size();
            self.start = self.start.max(Some((index, number + 1)));
        }
    }
}
