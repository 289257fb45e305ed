//! A table file, with its filter and its index in memory if the budget allows.
//!
//! The library can pin them only for whole levels, as chosen when the tree is opened, so a growing state would exceed any budget.

use std::fs::{self, File};
use std::ops::{Bound, RangeBounds};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use lsm_tree::table::block::decoder::ParsedItem;
use lsm_tree::table::filter::standard_bloom::StandardBloomFilterReader;
use lsm_tree::table::{Block, BlockHandle, BlockOffset, DataBlock, IndexBlock, KeyedBlockHandle};
use lsm_tree::{CompressionType, InternalValue, Result, SeqNo, Slice, Table};
use parking_lot::Mutex;

use super::version::Descriptors;
use crate::state::damage::{in_file, is_tree_damage};
use crate::state::row_range::{RowRange, successor};
use crate::state::stored::Bounds;

/// The size of the largest block that is read without the block cache. Caching a small one costs more than reading it again.
const UNCACHED_BYTES_MAX: u32 = 16 << 10;
/// The parts of a block that a scan decodes at once, each as its first entry and its length. Most scans end in the first.
const PARTS: [(usize, usize); 2] = [(0, 4), (4, usize::MAX)];

#[derive(Clone)]
pub(super) struct TableFile {
    pub table: Table,
    pub stat: Arc<fs::Metadata>,
    /// The blob files that the table points into, each with the size of those values.
    pub references: Arc<[(u64, u64)]>,
    filter: Option<Arc<Directory<Slice>>>,
    index: Option<Arc<Directory<(u32, u32)>>>,
    /// The uncached block that was read last. Repeated scans and ascending reads need it again.
    last_block: Arc<Mutex<Option<(BlockOffset, DataBlock)>>>,
}

/// A sorted list of key ranges, each with a value.
struct Directory<T> {
    /// The last key of each range, concatenated.
    keys: Vec<u8>,
    /// The start of each key, and the end of the last.
    offsets: Vec<u32>,
    values: Vec<T>,
}

impl<T> Directory<T> {
    fn new(blocks: &[KeyedBlockHandle], value: impl FnMut(&KeyedBlockHandle) -> Result<T>) -> Result<Directory<T>> {
        let mut keys = Vec::with_capacity(blocks.iter().map(|block| block.end_key().len()).sum());
        let ends = blocks.iter().map(|block| {
            keys.extend_from_slice(block.end_key());
            keys.len() as u32
        });
        let offsets = std::iter::once(0).chain(ends).collect();
        let mut values: Vec<T> = blocks.iter().map(value).collect::<Result<_>>()?;
        values.shrink_to_fit();
        Ok(Directory { keys, offsets, values })
    }

    /// Returns the value of the first range that can contain `key`, which has the key's newest entry.
    fn find(&self, key: &[u8]) -> Option<&T> {
        self.values.get(self.position(key))
    }

    fn position(&self, key: &[u8]) -> usize {
        let (mut low, mut high) = (0, self.values.len());
        while low < high {
            let middle = low.midpoint(high);
            if self.keys[self.offsets[middle] as usize..self.offsets[middle + 1] as usize] < *key {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}

impl TableFile {
    pub fn new(table: &Table) -> Result<TableFile> {
        // The list has no checksum, and the library allocates as many elements as it declares.
        if let Some(list) = table.regions.linked_blob_files {
            let count = lsm_tree::file::read_exact(&File::open(&*table.path)?, *list.offset(), 4)?;
            if *count != (list.size() / 32).to_le_bytes() {
                return Err(lsm_tree::Error::InvalidHeader("linked blob files"));
            }
        }
        let references = table.list_blob_file_references()?.unwrap_or_default();
        Ok(TableFile {
            table: table.clone(),
            stat: Arc::new(fs::metadata(&*table.path)?),
            references: references
                .iter()
                .map(|linked| (linked.blob_file_id, linked.bytes))
                .collect(),
            filter: None,
            index: None,
            last_block: Arc::default(),
        })
    }

    /// Loads the filter if it is partitioned and fits in `budget`, and otherwise releases it.
    pub fn load_filter(&mut self, descriptors: &Descriptors, budget: &mut u64) -> Result<()> {
        match self.table.regions.filter_tli {
            Some(top) if spend(budget, u64::from(self.table.filter_size()) + u64::from(top.size())) => {
                if self.filter.is_none() {
                    let file = self.open(descriptors)?;
                    let partition = |block: &KeyedBlockHandle| {
                        Ok(Block::from_file(&file, *block.as_ref(), CompressionType::None)?.data)
                    };
                    self.filter = Some(Arc::new(Directory::new(&self.blocks(&file, top)?, partition)?));
                }
            }
            Some(_) | None => self.filter = None,
        }
        Ok(())
    }

    /// Like [`TableFile::load_filter`], for the index. It is about as large in memory as on disk.
    pub fn load_index(&mut self, descriptors: &Descriptors, budget: &mut u64) -> Result<()> {
        let is_eligible = self.filter.is_some() && u32::try_from(self.stat.len()).is_ok();
        if !self
            .table
            .regions
            .index
            .is_some_and(|index| is_eligible && spend(budget, index.size().into()))
        {
            self.index = None;
        } else if self.index.is_none() {
            let (file, mut blocks) = (self.open(descriptors)?, Vec::new());
            for partition in self.blocks(&file, self.table.regions.tli)? {
                blocks.extend(self.blocks(&file, partition.into_inner())?);
            }
            self.index = Some(Arc::new(Directory::new(&blocks, |block| {
                Ok((*block.offset() as u32, block.size()))
            })?));
        }
        Ok(())
    }

    fn open(&self, descriptors: &Descriptors) -> Result<Arc<File>> {
        Ok(descriptors.table(self.table.id(), &self.table.path)?)
    }

    /// Returns the blocks that an index block lists.
    fn blocks(&self, file: &File, index: BlockHandle) -> Result<Vec<KeyedBlockHandle>> {
        let index = IndexBlock::new(Block::from_file(
            file,
            index,
            self.table.metadata.index_block_compression,
        )?);
        Ok(index.iter().map(|item| item.materialize(index.as_slice())).collect())
    }

    /// Visits the keys of each data block. `visit` gets the range that the block may cover, and no keys if the block or its part
    /// of the index is unreadable.
    pub fn survey<E: From<lsm_tree::Error>>(
        &self,
        descriptors: &Descriptors,
        visit: &mut dyn FnMut(RowRange, Option<Vec<Slice>>) -> std::result::Result<(), E>,
    ) -> std::result::Result<(), E> {
        let (file, table) = (self.open(descriptors)?, &self.table);
        let mut start = Bytes::copy_from_slice(table.metadata.key_range.min());
        let mut range_to = |block: &KeyedBlockHandle| {
            let end = successor(block.end_key());
            RowRange {
                start: std::mem::replace(&mut start, end.clone()),
                end,
            }
        };
        for top in self.blocks(&file, table.regions.tli)? {
            let blocks = match table.regions.index {
                Some(_) => readable(|| self.blocks(&file, *top.as_ref()))?,
                None => Some(vec![top.clone()]),
            };
            let Some(blocks) = blocks else {
                visit(range_to(&top), None)?;
                continue;
            };
            for block in blocks {
                let keys = readable(|| {
                    let block = Block::from_file(&file, *block.as_ref(), table.metadata.data_block_compression)?;
                    let block = DataBlock::new(block);
                    Ok(block
                        .iter()
                        .map(|item| item.materialize(block.as_slice()).key.user_key)
                        .collect())
                })?;
                visit(range_to(&block), keys)?;
            }
        }
        Ok(())
    }

    /// Reads the data block at an offset and of a size from the index.
    fn data_block(&self, descriptors: &Descriptors, (offset, size): (u32, u32)) -> Result<DataBlock> {
        let (offset, id, cache) = (
            BlockOffset(offset.into()),
            descriptors.global_id(self.table.id()),
            &self.table.cache,
        );
        let read = || {
            Block::from_file(
                &*self.open(descriptors)?,
                BlockHandle::new(offset, size),
                self.table.metadata.data_block_compression,
            )
        };
        if size <= UNCACHED_BYTES_MAX {
            if let Some((_, block)) = self.last_block.lock().as_ref().filter(|(last, _)| *last == offset) {
                return Ok(block.clone());
            }
            let block = DataBlock::new(read()?);
            *self.last_block.lock() = Some((offset, block.clone()));
            return Ok(block);
        }
        let load = || read().inspect(|block| cache.insert_block(id, offset, block.clone()));
        cache.get_block(id, offset).map_or_else(load, Ok).map(DataBlock::new)
    }

    /// Adds the sequence number that the manifest records for a file that fjall has ingested.
    fn sequenced(&self, mut entry: InternalValue) -> InternalValue {
        entry.key.seqno += self.table.global_seqno();
        entry
    }

    /// Returns all entries within `bounds`.
    pub fn range<'a>(
        &'a self,
        descriptors: &'a Descriptors,
        bounds: &'a Bounds,
    ) -> Box<dyn DoubleEndedIterator<Item = Result<InternalValue>> + 'a> {
        let (Some(index), (Bound::Included(start), Bound::Excluded(end))) = (&self.index, bounds) else {
            return Box::new(self.table.range(bounds.clone()));
        };
        let blocks = index
            .values
            .get(index.position(start)..index.values.len().min(index.position(end) + 1));
        let parts = blocks
            .unwrap_or_default()
            .iter()
            .flat_map(|location| PARTS.map(|part| (*location, part)));
        Box::new(parts.flat_map(move |(location, (first, length))| {
            match self.data_block(descriptors, location) {
                Ok(block) => {
                    let mut items = block.iter();
                    // The result only says whether the block has that exact key.
                    items.seek(start);
                    let items = items.skip(first).take(length);
                    let entries = items.map(|item| self.sequenced(item.materialize(block.as_slice())));
                    entries
                        .take_while(|entry| bounds.contains(&entry.key.user_key))
                        .map(Ok)
                        .collect()
                }
                Err(error) => vec![Err(in_file(&self.table.path, error))],
            }
        }))
    }

    /// Returns the newest entry of `key`, whose Bloom filter hash is `hash`.
    pub fn get(&self, descriptors: &Descriptors, key: &[u8], hash: u64) -> Result<Option<InternalValue>> {
        let Some(filter) = &self.filter else {
            return self.table.get(key, SeqNo::MAX, hash);
        };
        if let Some(partition) = filter.find(key)
            && !StandardBloomFilterReader::new(partition)?.contains_hash(hash)
        {
            return Ok(None);
        }
        match self.index.as_ref().and_then(|index| index.find(key)) {
            Some(location) => Ok(self
                .data_block(descriptors, *location)?
                .point_read(key, SeqNo::MAX)
                .map(|entry| self.sequenced(entry))),
            // Unlike a point read, a range does not load the filter again.
            None => {
                let next = self.table.range(Slice::from(key)..).next().transpose()?;
                Ok(next.filter(|entry| *entry.key.user_key == *key))
            }
        }
    }
}

/// Returns `None` if a block is damaged or lost.
pub(super) fn readable<T>(read: impl FnOnce() -> Result<T>) -> Result<Option<T>> {
    match catch_unwind(AssertUnwindSafe(read)) {
        Ok(Ok(value)) => Ok(Some(value)),
        Ok(Err(lsm_tree::Error::Io(error))) if environment::is_device_error(&error) => Ok(None),
        Ok(Err(error)) if !is_tree_damage(&error) => Err(error),
        Ok(Err(_)) | Err(_) => Ok(None),
    }
}

fn spend(budget: &mut u64, bytes: u64) -> bool {
    budget.checked_sub(bytes).map(|left| *budget = left).is_some()
}
