//! Compaction and expiry. The leader proposes each step. Steps are short, so that commands can run between them.

use std::ops::Bound::{Excluded, Included, Unbounded};

use super::model::operation::Cleaning;
use super::rows::{Kind, Page, number_in, scan};
use super::{ApplyContext, State};
use crate::log::codec::Codec;
use crate::{Catalog, Decision, Index, Machine, Offset, StateError, StateRead, Stop, TimeMs, World, variants};

/// An item that is scheduled for an expiry check.
pub(super) enum Expiry {
    Producer {
        id: u64,
    },
    Group {
        name: String,
    },
    Tombstone {
        stream: String,
        offset: Offset,
    },
    /// A partition of a deleted topic.
    Stream {
        stream: String,
    },
    Transaction {
        id: String,
    },
    /// The aborted transactions of a partition whose markers are before an offset.
    Aborted {
        stream: String,
        before: Offset,
    },
    /// The next page of the producers that are older than their index.
    UnindexedProducers {
        from: bytes::Bytes,
    },
}
variants!(Expiry {
    1 Producer { id },
    2 Group { name },
    3 Tombstone { stream, offset },
    4 Stream { stream },
    5 Transaction { id },
    6 Aborted { stream, before },
    7 UnindexedProducers { from },
});

impl Expiry {
    /// The delay until the next check of an item that is still in use.
    pub const RECHECK_MS: u64 = 10 * 60 * 1000;
    /// The limit on the items that one entry checks for expiry. It is low because each item may need its own scan.
    const STEP: Page = Page {
        rows: 100,
        ..Page::STEP
    };
}

impl State {
    /// Returns the next step that is due. Partitions are served round-robin, starting after the stream `last`.
    #[must_use]
    pub fn cleaning(&self, catalog: &Catalog, now: TimeMs, last: &str) -> Option<Cleaning> {
        if self.has_abort_due(catalog, now) {
            return Some(Cleaning::AbortTransactions);
        }
        if self.expiry_next.is_some_and(|due| due <= now) {
            return Some(Cleaning::Expire);
        }
        let turns = [(Excluded(last), Unbounded), (Unbounded, Included(last))];
        let mut extents = turns.into_iter().flat_map(|range| self.extents.range::<str, _>(range));
        let (stream, extent) = extents.find(|(stream, extent)| {
            extent.needs_compaction(catalog, now, self.first_open(stream))
                || extent.needs_trim(catalog, now)
                || self.needs_backfill(catalog, stream)
        })?;
        Some(Cleaning::Compact {
            stream: stream.clone(),
            before: extent.end,
        })
    }
}

pub(super) fn expiry_next(rows: &dyn StateRead) -> Result<Option<TimeMs>, StateError> {
    let first = scan::<Expiry>(rows, &Kind::Expiry.key(&[]), &[], Page::ONE)?;
    Ok(first.first().map(|(rest, _)| TimeMs(number_in(rest))))
}

impl Machine {
    pub(crate) fn clean_topics(
        &mut self,
        index: Index,
        step: &Cleaning,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let mut entry = ApplyContext::new(self, index, world);
        match step {
            Cleaning::Compact { stream, before } => {
                entry.compact(stream, *before)?;
                entry.trim(stream, Page::STEP)?;
                entry.backfill_digest(stream)?;
            }
            Cleaning::Expire => entry.expire()?,
            Cleaning::AbortTransactions => {
                entry.machine.trail.clear();
                entry.abort_due()?;
                self.position.digest.chain(&self.trail);
            }
        }
        Ok(Decision::Done { index })
    }
}

impl ApplyContext<'_, '_> {
    /// Returns how much log time remains of a period of `span_ms` that began at `since`.
    pub(super) fn left_ms(&self, since: TimeMs, span_ms: u64) -> u64 {
        since.0.saturating_add(span_ms).saturating_sub(self.machine.time().0)
    }

    /// Schedules an expiry check after `ms` milliseconds, and returns its due time.
    pub(super) fn expire_in(&mut self, ms: u64, what: &Expiry) -> Result<TimeMs, StateError> {
        let due = TimeMs(self.machine.time().0.saturating_add(ms));
        self.put(&Kind::Expiry.key(&[&due.0.to_be_bytes(), &what.to_bytes()]), what)?;
        let next = &mut self.machine.kafka.expiry_next;
        *next = Some(next.map_or(due, |next| next.min(due)));
        Ok(due)
    }

    fn expire(&mut self) -> Result<(), StateError> {
        for (rest, what) in scan(&*self.world.txn, &Kind::Expiry.key(&[]), &[], Expiry::STEP)? {
            let due = TimeMs(number_in(&rest));
            if due > self.machine.time() {
                break;
            }
            self.delete(&Kind::Expiry.key(&[&rest]))?;
            match what {
                Expiry::Producer { id } => self.expire_producer(id)?,
                Expiry::Group { name } => self.expire_group(&name, due)?,
                Expiry::Tombstone { stream, offset } => self.expire_tombstone(stream, offset)?,
                Expiry::Transaction { id } => self.expire_transactional_id(id)?,
                Expiry::Aborted { stream, before } => self.expire_aborted(&stream, before)?,
                Expiry::Stream { stream } => self.machine.remove_stream(stream),
                Expiry::UnindexedProducers { from } => self.backfill_producers(&from)?,
            }
        }
        self.machine.kafka.expiry_next = expiry_next(&*self.world.txn)?;
        Ok(())
    }
}
