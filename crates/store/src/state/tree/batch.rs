//! Writes a sorted batch as one run.
//!
//! A row in a blob file has a *companion*: an entry with its [`Footprint`], so that replacing the row does not read it. A companion
//! is valid only for the row with the same sequence number.

use std::sync::atomic::Ordering;

use environment::Disk;
use environment::real::RealDisk;
use lsm_tree::file::BLOBS_FOLDER;
use lsm_tree::{AbstractTree, AnyTree, InternalValue, SeqNo, ValueType};
use machine::log::codec::Codec;
use machine::{NODE_TABLE, Row, TableId};

use super::version::Tally;
use super::{Shared, Version};
use crate::format::STATE;
use crate::limits::FJALL_SEPARATION_BYTES;
use crate::state::key::{FullKey, TABLE_BYTES, parts};
use crate::state::stored::{FORMAT_KEY, SHAPE_BYTES, stored_row};
use crate::state::throttle::{CHECKPOINT_SLOWDOWN, Throttle};
use crate::state::writeback::Writeback;
use crate::state::{Error, Footprint, Size, Write};

/// The start of the companions' keys in the node-local table. It sorts after the names of that table's rows.
const COMPANION_PREFIX: [u8; 2] = [0xff, 0xfe];
/// The size of a batch's large rows from which they get a blob file. Blob files are not merged, so small ones would accumulate.
const BLOB_FILE_BYTES_MIN: usize = 4 << 20;

pub(super) fn companion_key(table: TableId, key: &[u8]) -> Vec<u8> {
    [
        &NODE_TABLE.0.to_be_bytes()[..],
        &COMPANION_PREFIX,
        &table.0.to_be_bytes(),
        key,
    ]
    .concat()
}

/// Returns false for the format marker and for companions.
pub(super) fn is_row_key(full_key: &[u8]) -> bool {
    let (table, key) = parts(full_key);
    full_key.len() >= TABLE_BYTES && !(table == NODE_TABLE && key.starts_with(&COMPANION_PREFIX))
}

/// Returns the entry with the format marker.
pub(super) fn marker(tally: Tally, sequence: SeqNo) -> InternalValue {
    let value = [&STATE.prefix()[..], &tally.to_bytes()].concat();
    InternalValue::from_components(FORMAT_KEY, value, sequence, ValueType::Value)
}

fn is_large(row: &Row) -> bool {
    SHAPE_BYTES + row.document.len() >= FJALL_SEPARATION_BYTES as usize
}

/// Writes `batch`, which changes the live size by `growth`. `completes_tally` declares that all rows have then been counted.
pub(super) fn write(shared: &Shared, batch: &[Write], growth: Size, completes_tally: bool) -> Result<(), Error> {
    debug_assert!(batch.is_sorted_by(|one, next| (one.0, &one.1) < (next.0, &next.1)));
    let _writing = shared.writing.lock();
    let (version, sequence) = (shared.version(), shared.sequence.next());
    let tally = version.tally();
    let tally = Tally {
        is_complete: tally.is_complete || completes_tally,
        size: tally.size + growth,
    };
    let large = batch
        .iter()
        .filter_map(|(_, _, row)| row.as_ref().filter(|row| is_large(row)));
    let separates = matches!(shared.tree, AnyTree::Blob(_))
        && large.map(|row| row.document.len()).sum::<usize>() >= BLOB_FILE_BYTES_MIN;
    let (before, after) = batch
        .split_at(batch.partition_point(|(table, key, _)| (*table, &key[..]) < (NODE_TABLE, &COMPANION_PREFIX[..])));
    let (mut writeback, mut throttle) = (
        Writeback::of_trees([shared.directory.clone()]),
        Throttle::new(CHECKPOINT_SLOWDOWN),
    );
    shared.writes.fetch_add(1, Ordering::Relaxed);
    shared.change(|| {
        let entries = std::iter::once(marker(tally, sequence))
            .chain(entries(before, sequence))
            .chain(companions(&version, batch, sequence, separates)?)
            .chain(entries(after, sequence));
        let entries = entries.map(|entry| {
            let bytes = entry.key.user_key.len() + entry.value.len();
            writeback.count(bytes)?;
            throttle.count(bytes);
            Ok(entry)
        });
        let flushed = match &shared.tree {
            AnyTree::Blob(tree) if separates => tree.flush_to_tables(entries),
            AnyTree::Blob(tree) => tree.index.flush_to_tables(entries),
            AnyTree::Standard(tree) => tree.flush_to_tables(entries),
        };
        let (tables, blobs) = flushed?.unwrap_or_default();
        if separates {
            // The library syncs a blob file, but not its name.
            RealDisk.sync_dir(&shared.directory.join(BLOBS_FOLDER))?;
        }
        shared.control.begin_commit()?;
        shared
            .tree
            .register_tables(&tables, blobs.as_deref(), None, &[], SeqNo::MAX)
    })
}

fn entries(writes: &[Write], sequence: SeqNo) -> impl Iterator<Item = InternalValue> {
    let mut stored = Vec::new();
    writes.iter().map(move |(table, key, row)| {
        let key = FullKey::new(*table, key);
        let Some(row) = row else {
            return InternalValue::new_tombstone(&*key, sequence);
        };
        stored_row(row, &mut stored);
        InternalValue::from_components(&*key, &stored[..], sequence, ValueType::Value)
    })
}

/// Returns the companions of the rows that go to a blob file, and tombstones for those of deleted rows.
fn companions(
    version: &Version,
    batch: &[Write],
    sequence: SeqNo,
    separates: bool,
) -> lsm_tree::Result<Vec<InternalValue>> {
    let mut companions = Vec::new();
    for writes in batch.chunk_by(|one, next| one.0 == next.0) {
        let may_have_companion = writes.iter().any(|(.., row)| row.is_none()) && version.has_companions(writes[0].0)?;
        for (table, key, row) in writes {
            match row {
                Some(row) if separates && is_large(row) => {
                    let footprint = Footprint::of(*table, key, row).to_bytes();
                    companions.push(InternalValue::from_components(
                        companion_key(*table, key),
                        footprint,
                        sequence,
                        ValueType::Value,
                    ));
                }
                None if may_have_companion && version.entry(&companion_key(*table, key), 0)?.is_some() => {
                    companions.push(InternalValue::new_tombstone(companion_key(*table, key), sequence));
                }
                Some(_) | None => {}
            }
        }
    }
    Ok(companions)
}
