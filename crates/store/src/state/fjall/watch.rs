//! Detects runs of tombstones during a scan. fjall silently steps over each tombstone until compaction removes it, so
//! their number is estimated from the duration of an iterator step.

use std::ops::Bound;
use std::time::{Duration, Instant};

use fjall::Keyspace;

use crate::limits::{FJALL_STEP_REMOVED, FJALL_STEP_SLOW, FJALL_STEPS_WATCHED};
use crate::state::stored::Bounds;

/// Times the first steps of a scan.
pub(super) struct Watch<'a> {
    rows: &'a Keyspace,
    /// The range that remains after the last step.
    rest: Bounds,
    reverse: bool,
    steps: usize,
}

impl<'a> Watch<'a> {
    pub(super) fn new(rows: &'a Keyspace, bounds: Bounds, reverse: bool) -> Watch<'a> {
        Watch {
            rows,
            rest: bounds,
            reverse,
            steps: 0,
        }
    }

    /// Advances `range`, and also returns the approximate number of deleted rows that were skipped.
    pub(super) fn step(&mut self, range: &mut fjall::Iter) -> fjall::Result<(u64, Option<fjall::KvPair>)> {
        self.steps += 1;
        if self.steps > FJALL_STEPS_WATCHED {
            return Ok((0, next(range, self.reverse).map(fjall::Guard::into_inner).transpose()?));
        }
        let (took, found) = timed(range, self.reverse);
        let item = found.map(fjall::Guard::into_inner).transpose()?;
        let mut passed = self.rest.clone();
        if let Some((key, _)) = &item {
            let (till, from) = (Bound::Included(key.clone()), Bound::Excluded(key.clone()));
            if self.reverse {
                (passed.0, self.rest.1) = (till, from)
            } else {
                (passed.1, self.rest.0) = (till, from)
            }
        }
        if took < FJALL_STEP_SLOW {
            return Ok((0, item));
        }
        // The step may have been slow because of disk I/O. Time it again, now that its blocks are cached.
        let (took, _) = timed(&mut self.rows.range(passed), self.reverse);
        let removed = if took < FJALL_STEP_SLOW {
            0
        } else {
            took.as_nanos() / FJALL_STEP_REMOVED.as_nanos()
        };
        Ok((removed as u64, item))
    }
}

pub(super) fn next(range: &mut fjall::Iter, reverse: bool) -> Option<fjall::Guard> {
    if reverse { range.next_back() } else { range.next() }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the simulator has another backend, and the timing affects no result"
)]
fn timed(range: &mut fjall::Iter, reverse: bool) -> (Duration, Option<fjall::Guard>) {
    let started = Instant::now();
    let found = next(range, reverse);
    (started.elapsed(), found)
}
