//! The directory `damaged`, which keeps the former contents of the segments in which placeholders have replaced events.

use std::io;
use std::path::Path;

use environment::Disk;
use machine::Offset;
use store::streams::repair::{placeholders_after, read_remains};
use store::{durable, streams};

pub const DAMAGED: &str = "damaged";

/// Durably stores the contents of a segment. Other contents of the same segment remain, so a later file has a suffix. Blocks.
pub fn set_segment_aside(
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
pub(super) fn before_replacing(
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
    set_segment_aside(disk, data, (stream, base), &bytes)
}
