//! A small value in a file with two slots. The slots are written alternately, so a torn write leaves the previous value
//! intact.
//!
//! A slot has 512 bytes: the magic and format number (12), zeros (4), the cluster id (8), the node id (8), the write
//! count (8), the value (64), zero padding, and at offset 508 the CRC-32C of all preceding bytes.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::{Disk, File};
use machine::{ClusterId, NodeId};

use super::record::{u32_at, u64_at};
use super::{Error, Identity};
use crate::format::{self, Format};

const SLOT_BYTES: usize = 512;
const VALUE_AT: usize = 40;
const CHECKSUM_AT: usize = SLOT_BYTES - 4;

/// The value of a slot.
pub(super) type Value = [u8; 64];

/// An open two-slot file.
pub(super) struct Slots {
    path: PathBuf,
    file: Arc<dyn File>,
    format: Format,
    identity: Identity,
    count: u64,
}

/// The result of opening a two-slot file.
pub(super) struct Opened {
    pub slots: Slots,
    /// The newest value, or `None` if no value has been saved.
    pub value: Option<Value>,
    /// Whether one slot could not be read.
    pub torn: bool,
}

impl Slots {
    /// Opens the file, creating it if necessary.
    pub(super) fn open(
        disk: &(dyn Disk + 'static),
        path: &Path,
        format: Format,
        identity: Identity,
    ) -> Result<Opened, Error> {
        let fresh = !disk.exists(path).map_err(Error::disk(path))?;
        if fresh {
            // Initialize both slots, so that at least one slot is always valid.
            let mut bytes = slot(&format, identity, 0, &[0; 64]).to_vec();
            bytes.extend_from_slice(&slot(&format, identity, 1, &[0; 64]));
            disk.write_whole(path, &bytes).map_err(Error::disk(path))?;
        }
        let file = disk.open(path).map_err(|error| format.io_error(path, &error))?;
        let bytes = file.read_vec_at(SLOT_BYTES * 2, 0).map_err(Error::disk(path))?;
        // The file is created atomically with both slots, so no crash shortens it.
        if bytes.len() < SLOT_BYTES * 2 {
            return Err(format.unreadable(path, "it is too short").into());
        }
        let mut newest = None;
        let mut problem = None;
        for bytes in bytes.chunks(SLOT_BYTES) {
            match decode(bytes, &format, identity, path) {
                Ok((count, value)) if newest.is_none_or(|(other, _)| count > other) => newest = Some((count, value)),
                Ok(_) => {}
                Err(Fault::Torn(error)) => problem = Some(error),
                Err(Fault::Other(error)) => return Err(error.into()),
            }
        }
        let Some((count, value)) = newest else {
            return Err(problem.unwrap_or_else(|| format.unreadable(path, "it is empty")).into());
        };
        // The value may come from a cached page whose fsync failed. Only writing it again makes a sync store it.
        file.write_all_at(&slot(&format, identity, count, &value), slot_offset(count))
            .and_then(|()| file.sync_data())
            .map_err(Error::disk(path))?;
        let slots = Slots {
            path: path.to_owned(),
            file: file.into(),
            format,
            identity,
            count,
        };
        // Write counts 0 and 1 belong to the initial contents of the file.
        let value = (count > 1).then_some(value);
        Ok(Opened {
            slots,
            value,
            torn: problem.is_some(),
        })
    }

    pub(super) fn file(&self) -> Arc<dyn File> {
        self.file.clone()
    }

    /// Copies the durable `value` to the older slot, so that corruption of one slot cannot bring back an earlier value. The copy
    /// needs no sync, because it is the next slot to be overwritten.
    pub(super) fn duplicate(&self, value: &Value) -> io::Result<()> {
        let bytes = slot(&self.format, self.identity, self.count, value);
        self.file.write_all_at(&bytes, slot_offset(self.count + 1))
    }

    /// Replaces the file unless both slots contain the current `value`.
    pub(super) fn restore(&mut self, disk: &(dyn Disk + 'static), value: &Value) -> Result<(), Error> {
        let expected = slot(&self.format, self.identity, self.count, value).repeat(2);
        if disk
            .read_whole(&self.path, expected.len())
            .is_ok_and(|bytes| bytes == expected)
        {
            return Ok(());
        }
        tracing::warn!(file = %self.path.display(), "the file is damaged or missing; rewriting it from memory");
        // Open the file before the rename, so that no failure leaves later writes going to the replaced file.
        let temporary = self.path.with_extension("restored");
        let file = disk
            .write_whole(&temporary, &expected)
            .and_then(|()| disk.open(&temporary))
            .map_err(Error::disk(&temporary))?;
        disk.rename(&temporary, &self.path).map_err(Error::disk(&self.path))?;
        self.file = file.into();
        disk.sync_dir(self.path.parent().unwrap_or(&self.path))
            .map_err(Error::disk(&self.path))
    }

    /// Writes a value to the older slot.
    pub(super) fn save(&mut self, value: &Value, sync: bool) -> io::Result<()> {
        let count = self.count + 1;
        let bytes = slot(&self.format, self.identity, count, value);
        self.file.write_all_at(&bytes, slot_offset(count))?;
        if sync {
            self.file.sync_data()?;
        }
        self.count = count;
        Ok(())
    }
}

/// Deletes the file, or a directory at its path. The caller must not need its contents.
pub(super) fn discard(disk: &(dyn Disk + 'static), path: &Path) -> Result<(), Error> {
    let removed = disk.remove_file(path).or_else(|_| disk.remove_dir_all(path));
    removed.map_err(Error::disk(path))
}

fn slot_offset(count: u64) -> u64 {
    (count % 2) * SLOT_BYTES as u64
}

fn slot(format: &Format, identity: Identity, count: u64, value: &Value) -> [u8; SLOT_BYTES] {
    let mut bytes = [0; SLOT_BYTES];
    bytes[..12].copy_from_slice(&format.prefix());
    bytes[16..24].copy_from_slice(&identity.cluster.0.to_le_bytes());
    bytes[24..32].copy_from_slice(&identity.node.0.to_le_bytes());
    bytes[32..40].copy_from_slice(&count.to_le_bytes());
    bytes[VALUE_AT..VALUE_AT + 64].copy_from_slice(value);
    let checksum = crc32c::crc32c(&bytes[..CHECKSUM_AT]);
    bytes[CHECKSUM_AT..].copy_from_slice(&checksum.to_le_bytes());
    bytes
}

/// The reason why a slot has no usable value.
enum Fault {
    /// The slot may be torn, so the other slot is used.
    Torn(format::Error),
    /// The slot is intact, but has a different format or owner.
    Other(format::Error),
}

fn decode(bytes: &[u8], format: &Format, identity: Identity, file: &Path) -> Result<(u64, Value), Fault> {
    let known = format.check_header(&bytes[..SLOT_BYTES], file);
    if crc32c::crc32c(&bytes[..CHECKSUM_AT]) != u32_at(bytes, CHECKSUM_AT) {
        let problem = format.unreadable(file, "its checksum does not match");
        return Err(Fault::Torn(known.err().unwrap_or(problem)));
    }
    known.map_err(Fault::Other)?;
    let found = Identity {
        cluster: ClusterId(u64_at(bytes, 16)),
        node: NodeId(u64_at(bytes, 24)),
    };
    if found != identity {
        return Err(Fault::Other(identity.foreign(found, file)));
    }
    let mut value = [0; 64];
    value.copy_from_slice(&bytes[VALUE_AT..VALUE_AT + 64]);
    Ok((u64_at(bytes, 32), value))
}
