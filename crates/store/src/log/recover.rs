//! Crash recovery, which runs when the log is opened.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::{Disk, File};

use super::completeness::{Expected, Unused};
use super::memory::{Memory, Segment};
use super::record::{Frame, Tag};
use super::segment::{self, HEADER_BYTES, Header, Scan};
use super::writer::Current;
use super::{Error, Identity};
use crate::format;

/// The result of recovery.
pub(super) struct Recovered {
    pub memory: Memory,
    /// The segment to continue writing to.
    pub current: Option<Current>,
    /// The number of the next segment.
    pub sequence_next: u64,
    pub warnings: Vec<String>,
    /// Whether the next record may have any index, because the earlier segments were purged. If that leaves a gap,
    /// either a later frame replaces the record with a lower index, or [`check_begin`] fails.
    allows_gap: bool,
}

/// A segment that has been read into memory.
struct LoadedSegment {
    sequence: u64,
    path: PathBuf,
    file: Arc<dyn File>,
    bytes: Vec<u8>,
    header: Header,
}

/// Replays all segments in `directory` in order, and repairs the effects of a crash. A damaged log is left unchanged.
pub(super) fn recover(
    disk: &dyn Disk,
    directory: &Path,
    identity: Identity,
    cache_bytes: usize,
    expected: Expected,
) -> Result<Recovered, Error> {
    let mut warnings = Vec::new();
    let mut sequences = list(disk, directory)?;
    let unused = split_unused(disk, directory, identity, &mut sequences, &mut warnings)?;
    expected.check_unused(directory, sequences.last().copied().unwrap_or(0), &unused)?;
    let leftover = split_leftovers(directory, &mut sequences);
    let mut recovered = Recovered {
        memory: Memory::new(cache_bytes),
        current: None,
        sequence_next: sequences.last().map_or(1, |last| last + 1),
        warnings,
        allows_gap: sequences.first().is_some_and(|first| *first > 1),
    };
    let mut segments = sequences
        .into_iter()
        .map(|sequence| load(disk, directory, identity, sequence));
    let begins_late = recovered.allows_gap;
    // A segment's header records the durable length of the previous segment, so read one segment ahead.
    let mut next = segments.next().transpose()?;
    while let Some(found) = next {
        next = segments.next().transpose()?;
        let salt = segment::salt(identity, found.sequence);
        let scan = match &next {
            Some(next) => segment::scan_full(&found.bytes, salt, next.header.previous_end),
            None => segment::scan_last(&found.bytes, salt),
        };
        let scan = scan.map_err(|damage| damage.in_file(&found.path))?;
        replay(&mut recovered, &found, salt, &scan)?;
        if next.is_none() {
            let warning = expected.check_last(&found.path, found.sequence, found.bytes.len(), &scan)?;
            recovered.warnings.extend(warning);
            check_begin(directory, &recovered.memory, begins_late)?;
            recovered.current = Some(repair_tail(&found, salt, &scan, &mut recovered)?);
        }
    }
    // Newest first, so that a crash leaves no gap.
    for segment in unused.iter().rev() {
        let path = segment::path(directory, segment.sequence);
        disk.remove_file(&path).map_err(Error::disk(&path))?;
        disk.sync_dir(directory).map_err(Error::disk(directory))?;
    }
    let purged = recovered
        .memory
        .purged()
        .map(|(index, _)| recovered.memory.drop_purged(index));
    let removable: Vec<PathBuf> = leftover.into_iter().chain(purged.into_iter().flatten()).collect();
    if !removable.is_empty() {
        super::files::remove(disk, directory, &removable);
    }
    Ok(recovered)
}

pub(super) fn list(disk: &dyn Disk, directory: &Path) -> Result<Vec<u64>, Error> {
    let entries = disk.list(directory).map_err(Error::disk(directory))?;
    let misplaced = |entry: &&environment::Entry| entry.is_dir && segment::sequence_of(&entry.path).is_some();
    if let Some(entry) = entries.iter().find(misplaced) {
        let detail = "it is a directory; remove it, and restart the node";
        return Err(format::LOG_SEGMENT.unreadable(&entry.path, detail).into());
    }
    let mut sequences: Vec<u64> = entries
        .iter()
        .filter(|entry| !entry.is_dir)
        .filter_map(|entry| segment::sequence_of(&entry.path))
        .collect();
    sequences.sort_unstable();
    Ok(sequences)
}

/// Splits off the trailing segments that were preallocated but never used, or whose first write was torn.
fn split_unused(
    disk: &dyn Disk,
    directory: &Path,
    identity: Identity,
    sequences: &mut Vec<u64>,
    warnings: &mut Vec<String>,
) -> Result<Vec<Unused>, Error> {
    let mut unused = Vec::new();
    while let Some(sequence) = sequences.last().copied() {
        let path = segment::path(directory, sequence);
        // Evict the file from the page cache. If an earlier process zeroed a torn tail and its fsync failed, the cached
        // zeros hide frames that are still on the disk.
        disk.open(&path).map_err(Error::disk(&path))?.forget_copy();
        let (_, bytes) = read(disk, &path)?;
        let used = !segment::is_blank(&bytes);
        if used {
            match Header::decode(&bytes, &path, identity, sequence) {
                Ok(_) => break,
                Err(error @ format::Error::Unreadable { .. }) => {
                    if segment::durable_beyond(&bytes, segment::salt(identity, sequence), 0) {
                        return Err(error.into());
                    }
                    warnings.push(format!(
                        "{}: the first write to this log segment was torn; it contained no acknowledged data and \
                             has been removed",
                        path.display()
                    ));
                }
                Err(error) => return Err(error.into()),
            }
        }
        unused.insert(
            0,
            Unused {
                sequence,
                length: bytes.len(),
                is_blank: !used,
            },
        );
        sequences.pop();
    }
    Ok(unused)
}

/// Retains the last contiguous run of `sequences`, and returns the paths of the segments before it. Those segments were
/// purged, but their deletions reached the disk out of order.
fn split_leftovers(directory: &Path, sequences: &mut Vec<u64>) -> Vec<PathBuf> {
    let gap = (1..sequences.len())
        .rev()
        .find(|at| sequences[*at] != sequences[at - 1] + 1);
    let before = sequences.drain(..gap.unwrap_or(0));
    before.map(|sequence| segment::path(directory, sequence)).collect()
}

fn load(disk: &dyn Disk, directory: &Path, identity: Identity, sequence: u64) -> Result<LoadedSegment, Error> {
    let path = segment::path(directory, sequence);
    let (file, bytes) = read(disk, &path)?;
    let header = Header::decode(&bytes, &path, identity, sequence)?;
    Ok(LoadedSegment {
        sequence,
        path,
        file,
        bytes,
        header,
    })
}

pub(super) fn read(disk: &dyn Disk, path: &Path) -> Result<(Arc<dyn File>, Vec<u8>), Error> {
    let file: Arc<dyn File> = Arc::from(disk.open(path).map_err(Error::disk(path))?);
    let length = file.len().map_err(Error::disk(path))?;
    if u32::try_from(length).is_err() {
        let detail = format!("it has {length} bytes, which exceeds the maximum segment size");
        return Err(format::LOG_SEGMENT.unreadable(path, detail).into());
    }
    let bytes = file.read_vec_at(length as usize, 0).map_err(Error::disk(path))?;
    Ok((file, bytes))
}

fn replay(recovered: &mut Recovered, found: &LoadedSegment, salt: u32, scan: &Scan) -> Result<(), Error> {
    let memory = &mut recovered.memory;
    memory.add_segment(Segment::new(found.path.clone(), found.file.clone(), salt, scan.end));
    if let Some((index, term)) = found.header.purged {
        memory.purge(index, term);
    }
    for (offset, frame) in &scan.frames {
        let Frame { index, term, .. } = *frame;
        match frame.tag {
            Tag::Record => {
                let anywhere = std::mem::take(&mut recovered.allows_gap);
                let replayed = memory.replay(index, term, *offset, anywhere);
                replayed.map_err(|expected| Error::Damaged {
                    file: found.path.clone(),
                    offset: u64::from(*offset),
                    detail: format!("found record {index} where record {expected} was expected"),
                })?;
            }
            Tag::Truncate => memory.replay_truncation(index),
            Tag::Purge => memory.purge(index, term),
            Tag::Durable => {}
        }
    }
    Ok(())
}

/// Zeroes a torn tail, and makes the frames that were read durable.
///
/// A sync alone is not enough. After a failed fsync, Linux keeps the pages in its cache but marks them clean, so they are
/// readable although no later sync writes them. Everything after the last offset that a frame records as durable is
/// therefore written again.
fn repair_tail(found: &LoadedSegment, salt: u32, scan: &Scan, recovered: &mut Recovered) -> Result<Current, Error> {
    let end = scan.end as usize;
    let durable = scan.frames.iter().map(|(_, frame)| frame.durable).max().unwrap_or(0);
    let unconfirmed = found.bytes.get(durable as usize..end).unwrap_or_default();
    let write = |bytes: &[u8], at| found.file.write_all_at(bytes, at).map_err(Error::disk(&found.path));
    write(unconfirmed, u64::from(durable))?;
    if let Some(detail) = scan.torn {
        let last = found.bytes.iter().rposition(|byte| *byte != 0).map_or(end, |at| at + 1);
        let cut = last.saturating_sub(end);
        write(&vec![0; cut], end as u64)?;
        recovered.warnings.push(format!(
            "{}: the tail of the log was torn at byte {end} ({detail}); discarded the following {cut} bytes, \
                 which were never acknowledged",
            found.path.display()
        ));
    }
    found.file.sync_data().map_err(Error::disk(&found.path))?;
    Ok(Current {
        sequence: found.sequence,
        length: found.bytes.len() as u32,
        file: found.file.clone(),
        salt,
        end: scan.end.max(HEADER_BYTES as u32),
        durable: scan.end.max(HEADER_BYTES as u32),
    })
}

/// Checks that any records that are missing at the start of the log have been purged.
fn check_begin(directory: &Path, memory: &Memory, begins_late: bool) -> Result<(), Error> {
    let missing = |from, to| {
        Err(Error::Missing {
            directory: directory.to_owned(),
            from,
            to,
        })
    };
    let begin = memory.first_on_disk();
    match (memory.purged(), begin) {
        (Some((purged, _)), Some(begin)) if begin > purged.next() => {
            missing(purged.next(), machine::Index(begin.0 - 1))
        }
        (None, Some(begin)) if begins_late => missing(machine::Index(0), machine::Index(begin.0.saturating_sub(1))),
        (None, None) if begins_late => missing(machine::Index(0), machine::Index(0)),
        (Some(_) | None, Some(_) | None) => Ok(()),
    }
}
