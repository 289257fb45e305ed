//! Operations on a log that is not open, and that may be damaged.

use std::path::Path;

use bytes::Bytes;
use environment::Disk;
use machine::{Index, Term};

use super::positions::{self, Positions};
use super::record::{self, Decoded, Frame, Tag};
use super::segment::{self, Header};
use super::slots::Slots;
use super::{Error, Identity, Record, VOTE_FILE, recover};
use crate::format;

/// Returns a description of the damage if the vote file is missing or unreadable.
///
/// # Errors
/// Returns [`Error::Disk`] on an I/O error, or [`Error::Format`] if the vote belongs to another node.
pub fn lost_vote(disk: &(dyn Disk + 'static), directory: &Path, identity: Identity) -> Result<Option<String>, Error> {
    lost_slots(disk, &directory.join(VOTE_FILE), format::VOTE, identity)
}

/// Returns a description of the damage if the log has segments, but its record of their end is missing or unreadable. The loss
/// of the last entries would then look like a torn write. [`Log::open`](super::Log::open) recreates that record.
///
/// # Errors
/// As for [`lost_vote`].
pub fn lost_end(disk: &(dyn Disk + 'static), directory: &Path, identity: Identity) -> Result<Option<String>, Error> {
    if !super::exists(disk, directory)? || recover::list(disk, directory)?.is_empty() {
        return Ok(None);
    }
    let damage = lost_slots(disk, &directory.join(positions::FILE), format::COMMITTED, identity)?;
    Ok(damage.map(|damage| format!("{damage}, so the log may be incomplete")))
}

fn lost_slots(
    disk: &(dyn Disk + 'static),
    path: &Path,
    format: format::Format,
    identity: Identity,
) -> Result<Option<String>, Error> {
    if !disk.exists(path).map_err(Error::disk(path))? {
        return Ok(Some(format!("{} is missing", path.display())));
    }
    match Slots::open(disk, path, format, identity) {
        Err(error @ Error::Format(format::Error::Unreadable { .. })) => Ok(Some(error.to_string())),
        opened => opened.map(|_| None),
    }
}

/// Returns the saved commit position, if it is readable.
pub fn saved_commit(disk: &(dyn Disk + 'static), directory: &Path, identity: Identity) -> Option<(Index, Term)> {
    lost_slots(disk, &directory.join(positions::FILE), format::COMMITTED, identity)
        .ok()
        .filter(Option::is_none)?;
    Positions::open(disk, directory, identity).ok()?.committed()
}

/// Moves the log's files into the directory `aside`, which leaves an empty log. The vote stays unless `with_vote` is set.
/// If the call is repeated, it does not overwrite the files that it has already moved.
///
/// # Errors
/// Returns [`Error::Disk`] on an I/O error.
pub fn set_aside(disk: &(dyn Disk + 'static), directory: &Path, aside: &Path, with_vote: bool) -> Result<(), Error> {
    super::create_directory(disk, aside)?;
    for entry in disk.list(directory).map_err(Error::disk(directory))? {
        let path = &entry.path;
        let is_metadata = path.ends_with(positions::FILE) || path.ends_with(format::terms::TERMS_FILE);
        if !(is_metadata || segment::sequence_of(path).is_some() || with_vote && path.ends_with(VOTE_FILE)) {
            continue;
        }
        let target = aside.join(path.file_name().unwrap_or_default());
        if disk.exists(&target).map_err(Error::disk(&target))? {
            super::slots::discard(disk, path)?;
        } else {
            disk.rename(path, &target).map_err(Error::disk(path))?;
        }
    }
    disk.sync_dir(aside).map_err(Error::disk(aside))?;
    disk.sync_dir(directory).map_err(Error::disk(directory))
}

/// The part of a damaged log that continues a checkpoint without a gap.
#[derive(Debug, Default)]
pub struct Salvaged {
    /// The last readable position at or before the checkpoint.
    pub base: (Index, Term),
    /// The consecutive records after the checkpoint.
    pub records: Vec<Record>,
    /// Whether frames were skipped. They may have replaced some of `records`, so no later record can follow those.
    has_gap: bool,
}

/// Reads the records after the index `checkpoint`, up to the first damage among them. Earlier damage is skipped.
///
/// # Errors
/// Returns [`Error::Disk`] on an I/O error.
pub fn salvage(disk: &dyn Disk, directory: &Path, identity: Identity, checkpoint: Index) -> Result<Salvaged, Error> {
    let mut salvaged = Salvaged::default();
    // The previous segment, and the end of its last valid frame.
    let mut previous = (0, 0);
    for sequence in recover::list(disk, directory)? {
        let path = segment::path(directory, sequence);
        let (_, bytes) = recover::read(disk, &path)?;
        let header = Header::decode(&bytes, &path, identity, sequence).ok();
        let follows = |header: Header| previous.0 + 1 == sequence && previous.1 >= header.previous_end as usize;
        salvaged.has_gap |= !header.is_some_and(follows);
        let purged = header
            .and_then(|header| header.purged)
            .filter(|(index, _)| *index <= checkpoint);
        salvaged.base = salvaged.base.max(purged.unwrap_or_default());
        previous = (
            sequence,
            salvaged.scan(&bytes, segment::salt(identity, sequence), checkpoint),
        );
    }
    Ok(salvaged)
}

impl Salvaged {
    /// Replays every valid frame of a segment, and returns the end of the last one.
    fn scan(&mut self, bytes: &[u8], salt: u32, checkpoint: Index) -> usize {
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        let (mut at, mut end) = (segment::HEADER_BYTES, segment::HEADER_BYTES);
        while at <= used {
            let Decoded::Frame(frame) = Frame::decode(&bytes[at..], salt, at as u32) else {
                at += record::ALIGNMENT;
                continue;
            };
            self.has_gap |= at > end;
            let payload = &bytes[at + record::HEADER_BYTES..][..frame.payload_bytes as usize];
            self.replay(&frame, payload, checkpoint);
            at += record::frame_bytes(payload.len());
            end = at;
        }
        end
    }

    fn replay(&mut self, frame: &Frame, payload: &[u8], checkpoint: Index) {
        let position = usize::try_from(frame.index.0.saturating_sub(checkpoint.next().0)).unwrap_or(usize::MAX);
        if matches!(frame.tag, Tag::Record | Tag::Truncate) {
            self.records.truncate(position);
            self.has_gap &= position > 0;
        }
        match frame.tag {
            Tag::Record if frame.index <= checkpoint => self.base = (frame.index, frame.term),
            Tag::Purge if frame.index <= checkpoint => self.base = self.base.max((frame.index, frame.term)),
            Tag::Record if !self.has_gap && position == self.records.len() => {
                self.records.push(frame.with_payload(Bytes::copy_from_slice(payload)));
            }
            Tag::Record | Tag::Purge | Tag::Truncate | Tag::Durable => {}
        }
    }
}
