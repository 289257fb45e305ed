//! Detects that the end of the log was lost, which the checksums of the remaining frames cannot show.

use std::path::Path;

use super::positions::Tail;
use super::segment::{self, Scan};
use super::{Error, record};

/// The evidence of how much a log contained.
#[derive(Clone, Copy)]
pub(super) struct Expected {
    /// It is `None` if a released node wrote the log last, or if the file `committed` was lost.
    pub tail: Option<Tail>,
    /// The smallest allocation of a segment, which is the only bound without `tail`.
    pub length_min: u32,
}

/// A trailing segment without a valid header.
pub(super) struct Unused {
    pub sequence: u64,
    pub length: usize,
    pub is_blank: bool,
}

impl Expected {
    /// Checks that the segments after the last used one were only preallocated. `unused` is in ascending order.
    pub fn check_unused(self, directory: &Path, last_used: u64, unused: &[Unused]) -> Result<(), Error> {
        let lost = |sequence| {
            damage(
                &segment::path(directory, sequence),
                0,
                "the segment is missing or has lost its records",
            )
        };
        if let Some(tail) = self.tail.filter(|tail| tail.sequence > last_used) {
            return Err(lost(tail.sequence));
        }
        let mut previous = last_used;
        for (position, segment) in unused.iter().enumerate() {
            // A segment is completely allocated before it is written to, and before the next one is created.
            let was_allocated = !segment.is_blank || position + 1 < unused.len();
            let is_short = self.tail.is_none() && segment.length < self.length_min as usize;
            if segment.sequence.checked_sub(1) != Some(previous) {
                return Err(lost(segment.sequence.saturating_sub(1)));
            }
            if was_allocated && is_short {
                return Err(lost(segment.sequence));
            }
            previous = segment.sequence;
        }
        Ok(())
    }

    /// Checks the last used segment, whose file has `length` bytes. Returns a warning if it has lost only unused space.
    pub fn check_last(self, path: &Path, sequence: u64, length: usize, scan: &Scan) -> Result<Option<String>, Error> {
        let (end, allocated) = match self.tail {
            Some(tail) if tail.sequence == sequence => (tail.end, tail.length),
            // The first round of a segment is acknowledged only after the segment has been recorded.
            Some(_) => return Ok(None),
            None => (0, self.length_min),
        };
        let is_short = length < allocated as usize;
        let has_terminator = scan.torn.is_none() && scan.end as usize + record::HEADER_BYTES <= length;
        let truncated = format!("the file was truncated from at least {allocated} to {length} bytes");
        if is_short && !has_terminator {
            return Err(damage(path, scan.end, &truncated));
        }
        if scan.end < end {
            return Err(damage(
                path,
                scan.end,
                &format!("the records up to byte {end} were synced, but cannot be read"),
            ));
        }
        Ok(is_short.then(|| format!("{}: {truncated}, but contains all of its records", path.display())))
    }
}

fn damage(path: &Path, offset: u32, detail: &str) -> Error {
    Error::Damaged {
        file: path.to_owned(),
        offset: offset.into(),
        detail: detail.to_owned(),
    }
}
