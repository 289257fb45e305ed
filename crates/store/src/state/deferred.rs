//! Deferred reads of replaced rows. The digest and the live size are sums, so a replaced row can be subtracted later, on another
//! thread. The backend still has that row until the checkpoint with its replacement is written.

use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use super::key::parts;
use super::{Backend, Error, Footprint};

/// The number of outstanding reads from which the writer reads for itself. A checkpoint waits for these reads, and the applier
/// eventually waits for the checkpoint, so an unbounded backlog would pause commands for seconds.
const BACKLOG_MAX: usize = 16 << 10;

/// The keys whose previous rows have not been read.
pub(super) struct DeferredReads {
    open: Keys,
    last: Correction,
    queue: Arc<Queue>,
}

#[derive(Default)]
struct Keys {
    /// The concatenated full keys.
    bytes: Vec<u8>,
    /// The end of each key, and whether the digest still includes its row.
    ends: Vec<(usize, bool)>,
    /// The sum of the further rows that the writer has read.
    read: Option<Footprint>,
}

struct Queue {
    backend: Arc<dyn Backend>,
    waiting: Mutex<VecDeque<(Keys, Arc<OnceLock<Footprint>>)>>,
    /// The number of sealed keys that have not been read.
    backlog: AtomicUsize,
    /// The sum of all completed reads. The lock is held during reads, so the writer of the state never takes it.
    total: Mutex<Footprint>,
}

/// The sum of all rows whose reads were deferred, from the opening of the state until some point.
#[derive(Clone)]
pub struct Correction {
    total: Arc<OnceLock<Footprint>>,
    /// A weak reference, so that a published digest does not keep the backend open.
    queue: Weak<Queue>,
}

/// The deferred reads of one checkpoint. They can be completed even after the state was dropped.
pub(super) struct CheckpointReads {
    pub since: Correction,
    pub until: Correction,
    _queue: Arc<Queue>,
}

impl DeferredReads {
    pub(super) fn new(backend: Arc<dyn Backend>) -> DeferredReads {
        let queue = Arc::new(Queue {
            backend,
            waiting: Mutex::default(),
            backlog: AtomicUsize::new(0),
            total: Mutex::default(),
        });
        DeferredReads {
            open: Keys::default(),
            last: Correction::default(),
            queue,
        }
    }

    pub(super) fn push(&mut self, full_key: &[u8], is_digested: bool) {
        // A failed read is deferred, and reported when it fails again.
        if self.queue.backlog.load(Ordering::Relaxed) >= BACKLOG_MAX
            && let Ok(sum) = add_row(
                self.open.read.unwrap_or_default(),
                full_key,
                is_digested,
                &*self.queue.backend,
            )
        {
            self.open.read = Some(sum);
            return;
        }
        self.open.bytes.extend_from_slice(full_key);
        self.open.ends.push((self.open.bytes.len(), is_digested));
    }

    /// Returns the correction for all keys so far.
    pub(super) fn seal(&mut self) -> Correction {
        if !self.open.ends.is_empty() || self.open.read.is_some() {
            self.queue.backlog.fetch_add(self.open.ends.len(), Ordering::Relaxed);
            self.last = Correction {
                total: Arc::default(),
                queue: Arc::downgrade(&self.queue),
            };
            self.queue
                .waiting
                .lock()
                .push_back((std::mem::take(&mut self.open), self.last.total.clone()));
        }
        self.last.clone()
    }

    /// Returns the reads after `since`, and advances `since` to their end.
    pub(super) fn for_checkpoint(&mut self, since: &mut Correction) -> CheckpointReads {
        let until = self.seal();
        CheckpointReads {
            since: std::mem::replace(since, until.clone()),
            until,
            _queue: self.queue.clone(),
        }
    }
}

impl Keys {
    fn add_to(&self, mut total: Footprint, backend: &dyn Backend) -> Result<Footprint, Error> {
        let mut start = 0;
        for (end, is_digested) in &self.ends {
            let full_key = &self.bytes[std::mem::replace(&mut start, *end)..*end];
            total = add_row(total, full_key, *is_digested, backend)?;
        }
        Ok(add(total, self.read.unwrap_or_default(), true))
    }
}

fn add_row(total: Footprint, full_key: &[u8], is_digested: bool, backend: &dyn Backend) -> Result<Footprint, Error> {
    let (table, key) = parts(full_key);
    Ok(add(total, backend.footprint(table, key)?, is_digested))
}

fn add(mut total: Footprint, rows: Footprint, is_digested: bool) -> Footprint {
    total.size = total.size + rows.size;
    if is_digested {
        total.hash = total.hash.wrapping_add(rows.hash);
    }
    total
}

impl Correction {
    /// Returns the sum, if its reads are complete.
    #[must_use]
    pub fn get(&self) -> Option<Footprint> {
        self.total.get().copied()
    }

    /// Performs the outstanding reads, and returns the sum. Blocks.
    ///
    /// # Errors
    /// A row cannot be read, or the state was closed. The call can be repeated.
    pub fn resolve(&self) -> Result<Footprint, Error> {
        let closed = || Error::Store {
            directory: "state".into(),
            detail: "it was closed".to_owned(),
        };
        loop {
            if let Some(total) = self.get() {
                return Ok(total);
            }
            let queue = self.queue.upgrade().ok_or_else(closed)?;
            let mut total = queue.total.lock();
            if self.get().is_some() {
                continue;
            }
            let (keys, result) = queue.waiting.lock().pop_front().ok_or_else(closed)?;
            match keys.add_to(*total, &*queue.backend) {
                Ok(sum) => {
                    *total = *result.get_or_init(|| sum);
                    queue.backlog.fetch_sub(keys.ends.len(), Ordering::Relaxed);
                }
                Err(error) => {
                    queue.waiting.lock().push_front((keys, result));
                    return Err(error);
                }
            }
        }
    }
}

impl Default for Correction {
    fn default() -> Correction {
        Correction {
            total: Arc::new(Footprint::default().into()),
            queue: Weak::new(),
        }
    }
}

impl fmt::Debug for Correction {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.get().fmt(formatter)
    }
}

#[cfg(test)]
mod tests {
    use machine::{Row, Shape, TableId};

    use super::*;
    use crate::state::MemoryBackend;
    use crate::state::key::FullKey;

    #[test]
    fn backlog_is_bounded() {
        let (backend, table) = (Arc::new(MemoryBackend::default()), TableId(16));
        let row = Row {
            shape: Shape(1),
            document: "old".into(),
        };
        backend.write(vec![(table, "key".into(), Some(row.clone()))]).unwrap();
        let (mut reads, mut expected) = (DeferredReads::new(backend), Footprint::default());
        for number in 0..2 * BACKLOG_MAX {
            reads.push(&FullKey::new(table, b"key"), number % 3 > 0);
            expected = add(expected, Footprint::of(table, b"key", &row), number % 3 > 0);
            if number % 2 == 1 {
                reads.seal();
            }
        }
        assert_eq!(reads.queue.backlog.load(Ordering::Relaxed), BACKLOG_MAX);
        assert_eq!(reads.seal().resolve().unwrap(), expected);
        assert_eq!(reads.queue.backlog.load(Ordering::Relaxed), 0);
    }
}
