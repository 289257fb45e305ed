//! Deferred reads of replaced rows. The digest and the live size are sums, so a replaced row can be subtracted later, on another
//! thread. The backend still has that row until the checkpoint with its replacement is written.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use super::key::parts;
use super::{Backend, Error, Footprint};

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
}

struct Queue {
    backend: Arc<dyn Backend>,
    waiting: Mutex<VecDeque<(Keys, Arc<OnceLock<Footprint>>)>>,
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
            total: Mutex::default(),
        });
        DeferredReads {
            open: Keys::default(),
            last: Correction::default(),
            queue,
        }
    }

    pub(super) fn push(&mut self, full_key: &[u8], is_digested: bool) {
        self.open.bytes.extend_from_slice(full_key);
        self.open.ends.push((self.open.bytes.len(), is_digested));
    }

    /// Returns the correction for all keys so far.
    pub(super) fn seal(&mut self) -> Correction {
        if !self.open.ends.is_empty() {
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
            let (table, key) = parts(&self.bytes[std::mem::replace(&mut start, *end)..*end]);
            let replaced = backend.footprint(table, key)?;
            total.size = total.size + replaced.size;
            if *is_digested {
                total.hash = total.hash.wrapping_add(replaced.hash);
            }
        }
        Ok(total)
    }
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
                Ok(sum) => *total = *result.get_or_init(|| sum),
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
