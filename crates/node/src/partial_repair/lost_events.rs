//! Lists the events that a node has given up. Placeholders are local to a node, so it reports them until the operator deletes the
//! former segments.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use environment::Disk;
use machine::{Machine, Offset, Problem, ProblemKind};
use store::streams::repair::{placeholders_after, read_remains};

use crate::state::lifecycle::Lifecycle;
use crate::storage::repair::DAMAGED;
use crate::tiering::LostEvents;

/// The number of ranges that a finding names.
const LISTED_MAX: usize = 5;

pub(super) fn of(stream: &str, offsets: Range<Offset>) -> LostEvents {
    LostEvents {
        stream: stream.to_owned(),
        first: offsets.start,
        end: offsets.end,
    }
}

/// Returns the events that are lost in the segments that were set aside, including trimmed ones. Blocks.
fn list(disk: &dyn Disk, data: &Path) -> io::Result<Vec<LostEvents>> {
    let mut ranges = Vec::new();
    if !disk.exists(&data.join(DAMAGED))? {
        return Ok(ranges);
    }
    for directory in disk.list(&data.join(DAMAGED))?.into_iter().filter(|entry| entry.is_dir) {
        let stream = directory.path.file_name().unwrap_or_default();
        for aside in disk.list(&directory.path)? {
            let name = aside.path.file_name().unwrap_or_default();
            let path = data.join("streams").join(stream).join(name);
            if disk.exists(&path)? {
                let found = placeholders_after(&read_remains(disk, &path)?, 0).into_iter();
                ranges.extend(found.map(|offsets| of(&stream.to_string_lossy(), offsets)));
            }
        }
    }
    Ok(LostEvents::merged(ranges))
}

/// Like [`list`], without the events that `machine` has trimmed.
pub(super) fn untrimmed(disk: &dyn Disk, data: &Path, machine: &Machine) -> io::Result<Vec<LostEvents>> {
    let mut lost = list(disk, data)?;
    for range in &mut lost {
        let start = machine.stream_starts().get(&range.stream).copied();
        range.first = range.first.max(start.unwrap_or_default());
    }
    Ok(LostEvents::merged(lost))
}

/// The events that a node lacked when it started.
pub struct LocalLosses {
    directory: PathBuf,
    ranges: Vec<LostEvents>,
}

impl LocalLosses {
    /// Blocks. A segment that cannot be read is left to the scrub.
    pub fn read(lifecycle: &Lifecycle) -> LocalLosses {
        let (disk, data) = (&**lifecycle.disk(), lifecycle.data());
        LocalLosses {
            directory: data.join(DAMAGED),
            ranges: list(disk, data).unwrap_or_default(),
        }
    }

    pub fn problem(&self, disk: &dyn Disk, name: &str) -> Option<Problem> {
        if self.ranges.is_empty() || !disk.exists(&self.directory).unwrap_or(true) {
            return None;
        }
        let mut listed = Vec::from_iter(self.ranges.iter().take(LISTED_MAX).map(ToString::to_string));
        listed.extend((self.ranges.len() > LISTED_MAX).then(|| "others".to_owned()));
        Some(ProblemKind::EventsLost.with(format!(
            "node {name} has lost {}. If another member can still read them, run `seachange rebuild` on {name}, before you rebuild \
             or add any other node. Otherwise, delete {} to accept the loss",
            listed.join(", "),
            self.directory.display()
        )))
    }
}
