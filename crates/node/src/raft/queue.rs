//! The queue of committed entries from Raft to the applier.
//!
//! Raft must never wait for the applier, but a parked applier may consume nothing for hours. The queue therefore holds
//! a bounded number of entries. For further entries it stores only the index range, and the applier reads them back
//! from the log.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use environment::channel::Notify;
use machine::{Index, SkipEntry, Term};
use openraft::EntryPayload;
use openraft::storage::ApplyResponder;
use parking_lot::Mutex;
use store::log::Record;

use super::codec;
use super::types::{Applied, Entry, Membership, Payload, Types, from_log_id};
use crate::limits::APPLY_QUEUE_ENTRIES_MAX;
use crate::metrics::Metrics;

/// Sends the result of one entry to its proposer. Sending consumes the responder and requires the result, so a reply
/// cannot precede apply.
pub struct Responder(Option<ApplyResponder<Types>>);

impl Responder {
    /// Returns a responder for an entry that has no local proposer.
    pub fn none() -> Responder {
        Responder(None)
    }

    /// Sends the result, if this node proposed the entry and the proposer is still waiting.
    pub fn send(self, applied: impl FnOnce() -> Applied) {
        if let Some(responder) = self.0 {
            responder.send(applied());
        }
    }
}

/// A committed entry.
pub struct Committed {
    /// Index of the entry.
    pub index: Index,
    /// Term of the entry.
    pub term: Term,
    /// The entry's payload.
    pub payload: CommittedPayload,
    /// The channel to the entry's proposer.
    pub responder: Responder,
}

/// The payload of a committed entry.
pub enum CommittedPayload {
    /// A blank Raft entry.
    Blank,
    /// An encoded state machine entry.
    Machine(bytes::Bytes),
    /// A new membership.
    Members(Membership),
}

impl Committed {
    fn of(entry: Entry, responder: Option<ApplyResponder<Types>>) -> Committed {
        let (index, term) = from_log_id(&entry.log_id);
        let payload = match entry.payload {
            EntryPayload::Blank => CommittedPayload::Blank,
            EntryPayload::Normal(Payload(bytes)) => CommittedPayload::Machine(bytes),
            EntryPayload::Membership(membership) => CommittedPayload::Members(membership),
        };
        Committed {
            index,
            term,
            payload,
            responder: Responder(responder),
        }
    }

    /// Decodes an entry that was read back from the log.
    ///
    /// # Errors
    /// Fails if the record cannot be decoded.
    pub fn read(record: Record) -> Result<Committed, machine::log::codec::Error> {
        codec::from_record(record).map(|entry| Committed::of(entry, None))
    }

    /// Returns the skip decision in this entry, if it skips an earlier entry.
    pub fn skip(&self) -> Option<SkipEntry> {
        machine::skip_in(self.machine_entry()?).filter(|skip| skip.entry < self.index)
    }

    /// Returns the encoded state machine entry, unless this is a blank or membership entry.
    pub fn machine_entry(&self) -> Option<&[u8]> {
        match &self.payload {
            CommittedPayload::Machine(payload) => Some(payload),
            CommittedPayload::Blank | CommittedPayload::Members(_) => None,
        }
    }

    fn bytes(&self) -> usize {
        self.machine_entry().map_or(0, <[u8]>::len)
    }
}

/// The next work for the applier.
pub enum Batch {
    /// Entries that were queued in memory.
    Entries(Vec<Committed>),
    /// An inclusive range of entries that must be read from the log.
    InLog(Index, Index),
}

impl Batch {
    /// Returns whether this node proposed one of the entries.
    pub fn has_proposer(&self) -> bool {
        matches!(self, Batch::Entries(entries) if entries.iter().any(|entry| entry.responder.0.is_some()))
    }
}

enum Item {
    Entry(Committed),
    InLog(Index, Index),
}

struct Waiting {
    items: VecDeque<Item>,
    bytes: usize,
    bytes_max: usize,
}

/// The queue of committed entries. Clones share the same queue.
#[derive(Clone)]
pub struct Queue(Arc<Shared>);

struct Shared {
    waiting: Mutex<Waiting>,
    /// The entries to skip, each with the index of its decision, as seen since startup. Only operators create skip
    /// decisions, so the map stays small.
    skips: Mutex<BTreeMap<Index, (Index, SkipEntry)>>,
    /// Whether `skips` is non-empty. It avoids taking the lock for every entry.
    skips_known: AtomicBool,
    arrived: Notify,
    closed: AtomicBool,
    metrics: Arc<Metrics>,
}

impl Queue {
    /// Creates an empty queue that holds at most `bytes_max` bytes of other nodes' entries in memory.
    pub fn new(metrics: Arc<Metrics>, bytes_max: usize) -> Queue {
        Queue(Arc::new(Shared {
            waiting: Mutex::new(Waiting::new(bytes_max)),
            skips: Mutex::default(),
            skips_known: AtomicBool::new(false),
            arrived: Notify::new(),
            closed: AtomicBool::new(false),
            metrics,
        }))
    }

    /// Returns the number of items queued in memory and their size in bytes.
    pub fn waiting(&self) -> (usize, usize) {
        let waiting = self.0.waiting.lock();
        (waiting.items.len(), waiting.bytes)
    }

    /// Enqueues an entry without blocking. Returns false if the applier has stopped.
    pub fn push(&self, entry: Entry, responder: Option<ApplyResponder<Types>>) -> bool {
        let committed = Committed::of(entry, responder);
        self.0.metrics.committed(committed.index);
        if let Some(skip) = committed.skip() {
            // The first decision wins. A later one has no effect.
            self.0.skips.lock().entry(skip.entry).or_insert((committed.index, skip));
            self.0.skips_known.store(true, Ordering::Release);
        }
        self.0.waiting.lock().push(committed);
        self.0.arrived.notify_one();
        !self.0.closed.load(Ordering::Acquire)
    }

    /// Returns the committed decision to skip `entry`, if one is known, together with the decision's index.
    pub fn skip_of(&self, entry: Index) -> Option<(Index, SkipEntry)> {
        if self.0.skips_known.load(Ordering::Acquire) {
            self.0.skips.lock().get(&entry).cloned()
        } else {
            None
        }
    }

    /// Returns the end of a [`Batch::InLog`] to the front of the queue.
    pub fn put_back(&self, first: Index, last: Index) {
        self.0.waiting.lock().items.push_front(Item::InLog(first, last));
    }

    /// Marks the queue as closed because the applier has stopped.
    pub fn close(&self) {
        self.0.closed.store(true, Ordering::Release);
    }

    /// Waits until an entry is available, and returns up to `count` entries in order.
    pub async fn next(&self, count: usize) -> Batch {
        loop {
            if let Some(batch) = self.0.waiting.lock().take(count) {
                return batch;
            }
            self.0.arrived.notified().await;
        }
    }
}

impl Waiting {
    fn new(bytes_max: usize) -> Waiting {
        Waiting {
            items: VecDeque::new(),
            bytes: 0,
            bytes_max,
        }
    }

    fn push(&mut self, committed: Committed) {
        let bytes = committed.bytes();
        let full = self.items.len() >= APPLY_QUEUE_ENTRIES_MAX || self.bytes + bytes > self.bytes_max;
        // Entries with a local proposer are always queued. Admission control already bounds them.
        if !full || committed.responder.0.is_some() {
            self.bytes += bytes;
            self.items.push_back(Item::Entry(committed));
            return;
        }
        match self.items.back_mut() {
            Some(Item::InLog(_, last)) if last.next() == committed.index => *last = committed.index,
            Some(Item::InLog(..) | Item::Entry(_)) | None => {
                self.items.push_back(Item::InLog(committed.index, committed.index));
            }
        }
    }

    fn take(&mut self, count: usize) -> Option<Batch> {
        if let Some(Item::InLog(first, last)) = self.items.front_mut() {
            let (from, to) = (*first, Index(first.0 + count as u64 - 1).min(*last));
            *first = to.next();
            if to == *last {
                self.items.pop_front();
            }
            return Some(Batch::InLog(from, to));
        }
        let mut entries = Vec::new();
        while entries.len() < count && matches!(self.items.front(), Some(Item::Entry(_))) {
            if let Some(Item::Entry(committed)) = self.items.pop_front() {
                self.bytes -= committed.bytes();
                entries.push(committed);
            }
        }
        (!entries.is_empty()).then_some(Batch::Entries(entries))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::APPLY_QUEUE_BYTES_MAX;

    fn blank(index: u64) -> Committed {
        Committed {
            index: Index(index),
            term: Term(1),
            payload: CommittedPayload::Blank,
            responder: Responder::none(),
        }
    }

    /// Drains the queue, and formats each batch as `1..3` for queued entries or `log 4..9` for a range in the log.
    fn drain(waiting: &mut Waiting, count: usize) -> Vec<String> {
        let mut out = Vec::new();
        while let Some(batch) = waiting.take(count) {
            out.push(match batch {
                Batch::Entries(entries) => {
                    format!("{}..{}", entries[0].index, entries[entries.len() - 1].index)
                }
                Batch::InLog(first, last) => format!("log {first}..{last}"),
            });
        }
        out
    }

    #[test]
    fn entry_limit_overflows_into_log_range() {
        let mut waiting = Waiting::new(APPLY_QUEUE_BYTES_MAX);
        let most = APPLY_QUEUE_ENTRIES_MAX as u64;
        (1..=most + 100_000).for_each(|index| waiting.push(blank(index)));
        assert_eq!(waiting.items.len(), APPLY_QUEUE_ENTRIES_MAX + 1);
        let out = drain(&mut waiting, APPLY_QUEUE_ENTRIES_MAX + 50_000);
        assert_eq!(out[0], format!("1..{most}"));
        assert_eq!(out[1], format!("log {}..{}", most + 1, most + 100_000));
    }

    #[test]
    fn byte_limit_overflows_into_log_range() {
        let entry = |index| Committed {
            payload: CommittedPayload::Machine(vec![0; 1 << 20].into()),
            ..blank(index)
        };
        let most = (APPLY_QUEUE_BYTES_MAX >> 20) as u64;
        let mut waiting = Waiting::new(APPLY_QUEUE_BYTES_MAX);
        (1..=most + 3).for_each(|index| waiting.push(entry(index)));
        assert_eq!(waiting.bytes, APPLY_QUEUE_BYTES_MAX);
        let out = drain(&mut waiting, usize::MAX >> 1);
        assert_eq!(out, [format!("1..{most}"), format!("log {}..{}", most + 1, most + 3)]);
        assert_eq!(waiting.bytes, 0);
    }

    #[test]
    fn log_range_is_split_and_ordered() {
        let mut waiting = Waiting::new(APPLY_QUEUE_BYTES_MAX);
        waiting.items.push_back(Item::InLog(Index(5), Index(12)));
        waiting.push(blank(13));
        assert_eq!(drain(&mut waiting, 4), ["log 5..8", "log 9..12", "13..13"]);
    }
}
