//! Blob files, which hold large values. The library resolves a pointer only in the versions that it retains, so this module reads
//! the format of its `vlog` module.

use std::fs;
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use lsm_tree::blob_tree::FragmentationMap;
use lsm_tree::{BlobFile, InternalValue, ValueType};
use machine::log::codec::Reader;
use xxhash_rust::xxh3::xxh3_128;

use super::Version;
use crate::state::damage::corrupt;

/// The size of a value's header: magic (4), hash of the key and the value (16), sequence number (8) and three lengths (10).
const HEADER_BYTES: usize = 38;

pub(super) struct Blobs {
    pub file: BlobFile,
    pub stat: fs::Metadata,
    /// The size of the values whose pointers compactions have dropped.
    pub stale_bytes: u64,
    pub referenced_bytes: u64,
    /// The last level that points into the file.
    pub level: usize,
}

impl Blobs {
    /// Describes a file whose references have yet to be counted.
    pub fn new(file: &BlobFile, previous: Option<&Version>, all_stale: &FragmentationMap) -> std::io::Result<Blobs> {
        let known = previous.and_then(|previous| previous.blobs.get(&file.id()));
        let stat = known.map_or_else(|| fs::metadata(file.path()), |known| Ok(known.stat.clone()))?;
        // The fields of an entry are private.
        let mut stale = FragmentationMap::default();
        stale.extend(all_stale.get(&file.id()).map(|entry| (file.id(), *entry)));
        Ok(Blobs {
            file: file.clone(),
            stat,
            stale_bytes: stale.stale_bytes(),
            referenced_bytes: 0,
            level: 0,
        })
    }

    pub fn stale_ratio(&self) -> f32 {
        self.stale_bytes as f32 / self.stale_bytes.saturating_add(self.referenced_bytes).max(1) as f32
    }

    /// Estimates the size of the values that are not known to be stale, with their headers.
    pub fn live_bytes(&self) -> u64 {
        (self.stat.len() as f32 * (1.0 - self.stale_ratio())) as u64
    }
}

/// Returns the offset, the file and the size of the value that an entry points to.
pub(super) fn locate(entry: &InternalValue) -> Option<(u64, u64, u64)> {
    let mut fields = Reader::new(&entry.value);
    let location = (fields.varint().ok()?, fields.varint().ok()?, fields.varint().ok()?);
    (entry.key.value_type == ValueType::Indirection).then_some(location)
}

/// Reads and verifies the value that `pointer` refers to.
pub(super) fn read(version: &Version, pointer: &InternalValue) -> std::io::Result<Bytes> {
    let key = &*pointer.key.user_key;
    let (offset, id, size) = locate(pointer).ok_or_else(|| corrupt("a pointer to a large row is invalid"))?;
    let blobs = version.blobs.get(&id).filter(|blobs| size <= blobs.stat.len());
    let path = blobs
        .ok_or_else(|| corrupt(format!("the blob file {id} is missing or truncated")))?
        .file
        .path();
    let mut stored = vec![0; HEADER_BYTES + key.len() + size as usize];
    version
        .descriptors
        .blobs(id, path)?
        .read_exact_at(&mut stored, offset)?;
    let (header, body) = stored.split_at(HEADER_BYTES);
    if header[4..20] != xxh3_128(body).to_le_bytes() || !body.starts_with(key) {
        return Err(corrupt(format!("{} is corrupt at byte {offset}", path.display())));
    }
    Ok(Bytes::from(stored).slice(HEADER_BYTES + key.len()..))
}
