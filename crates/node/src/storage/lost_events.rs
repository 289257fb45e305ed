//! The directory `damaged`, which keeps the former contents of the segments in which placeholders have replaced events.
//!
//! Placeholders are local to a node, so the node reports them until the operator deletes that directory.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use environment::Disk;
use machine::{Offset, Problem, ProblemKind};
use store::streams::repair::{placeholders_after, read_remains};
use store::{durable, streams};

use crate::tiering::LostEvents;

const DAMAGED: &str = "damaged";
/// The number of ranges that a finding names.
const LISTED_MAX: usize = 5;

pub fn of(stream: &str, offsets: Range<Offset>) -> LostEvents {
    LostEvents {
        stream: stream.to_owned(),
        first: offsets.start,
        end: offsets.end,
    }
}

/// Durably stores the contents of a segment. Other contents of the same segment remain, so a later file has a suffix. Blocks.
pub fn set_aside(
    disk: &(dyn Disk + 'static),
    data: &Path,
    (stream, base): (&str, Offset),
    bytes: &[u8],
) -> io::Result<()> {
    let first = streams::segment_path(&data.join(DAMAGED), stream, base);
    let (mut path, mut number) = (first.clone(), 1);
    while disk.exists(&path)? && read_remains(disk, &path)? != bytes {
        number += 1;
        path = first.with_added_extension(number.to_string());
    }
    disk.create_dir_all(&data.join(DAMAGED).join(stream))?;
    disk.write_whole(&path, bytes)?;
    durable::sync_tree(disk, &data.join(DAMAGED))?;
    disk.sync_dir(data)
}

/// Sets the node's own segment aside if the `received` one has other placeholders, because it may be the only copy of those
/// events. Blocks.
pub fn before_replacing(
    disk: &(dyn Disk + 'static),
    data: &Path,
    (stream, base): (&str, Offset),
    received: &Path,
) -> io::Result<()> {
    let own = streams::segment_path(&data.join("streams"), stream, base);
    if !disk.exists(&own)? {
        return Ok(());
    }
    let lost = placeholders_after(&read_remains(disk, received)?, 0);
    if lost.is_empty() {
        return Ok(());
    }
    let bytes = read_remains(disk, &own)?;
    if placeholders_after(&bytes, 0) == lost {
        return Ok(());
    }
    set_aside(disk, data, (stream, base), &bytes)
}

/// Returns the events that are lost in the segments that were set aside, including trimmed ones. Blocks.
pub fn list(disk: &dyn Disk, data: &Path) -> io::Result<Vec<LostEvents>> {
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

/// The events that a node lacked when it started.
pub struct Reported {
    directory: PathBuf,
    ranges: Vec<LostEvents>,
}

impl Reported {
    /// Blocks. A segment that cannot be read is left to the scrub.
    pub fn read(disk: &dyn Disk, data: &Path) -> Reported {
        Reported {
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
