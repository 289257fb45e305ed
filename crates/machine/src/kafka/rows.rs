//! The table that stores the Kafka state, and the part of that state that is cached in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;

use super::ApplyContext;
use super::model::consumer_group::ConsumerGroup;
use super::model::state::State;
use super::model::transaction::Transaction;
use crate::log::codec::Codec;
use crate::state::digested_rows::replace_row;
use crate::state::system::{KAFKA_TABLE, decode};
use crate::{Row, RowHash, RowSummary, SharedMap, StateError, StateRead, TableId, limits};

/// The first byte of a key. Each variant describes the rest of the key.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// The group's name.
    Group = 1,
    /// The stream of a compacted partition.
    Extent = 2,
    /// The stream of a compacted partition, a zero byte, and an offset.
    Record = 3,
    /// The stream of a compacted partition, a zero byte, and the SHA-256 of a record's key.
    Newest = 4,
    /// The producer's id.
    Producer = 5,
    /// The producer's id, a partition, and its topic.
    Batches = 6,
    /// The due time, and the item to check for expiry.
    Expiry = 7,
    /// The stream of a plain partition that is not compacted.
    AppendTimes = 8,
    /// The stream of a compacted partition.
    Digest = 9,
    /// The transactional id.
    Transaction = 10,
    /// The transactional id of an open transaction.
    OpenTransaction = 11,
    /// The stream of a partition.
    PartitionTransactions = 12,
    /// The stream of a partition, a zero byte, and the offset of the transaction's marker.
    Aborted = 13,
    /// The stream of a compacted partition.
    TimeIndex = 14,
    /// Nothing.
    Brokers = 15,
    /// A topic, a zero byte, a partition and a producer's id. The row without them says whether this index is complete.
    ProducerIndex = 16,
    /// Replaces `Newest` from level 4 on, in a partition that has no such row. A key shorter than its SHA-256 is stored as it is.
    NewestByKey = 17,
    /// The name of a group that uses the consumer protocol. The value has no members.
    ConsumerGroup = 18,
    /// The name of such a group, a zero byte, and a member's id.
    ConsumerMember = 19,
}

impl Kind {
    pub(super) fn key(self, parts: &[&[u8]]) -> Vec<u8> {
        let mut key = Vec::with_capacity(1 + parts.iter().map(|part| part.len()).sum::<usize>());
        key.push(self as u8);
        parts.iter().for_each(|part| key.extend_from_slice(part));
        key
    }
}

/// The key of a row that is written for every record. It rarely needs an allocation.
pub(super) type Key = SmallVec<u8, 128>;

pub(super) fn key_in(stream: &str, kind: Kind, suffix: &[u8]) -> Key {
    let mut key = Key::new();
    key.push(kind as u8);
    key.extend(stream.as_bytes());
    key.push(0);
    key.extend(suffix);
    key
}

impl State {
    pub(crate) fn load(rows: &dyn StateRead) -> Result<State, StateError> {
        let open = open_transactions(rows)?;
        Ok(State {
            staging: open
                .iter()
                .flat_map(|(id, it)| State::staging_keys(id, it))
                .map(|key| (key, ()))
                .collect(),
            time_indexes: shared(by_name(rows, Kind::TimeIndex)?),
            open_transactions: shared(open),
            partition_transactions: shared(by_name(rows, Kind::PartitionTransactions)?),
            brokers: Arc::new(read(rows, &Kind::Brokers.key(&[]))?.unwrap_or_default()),
            groups: shared(by_name(rows, Kind::Group)?),
            consumer_groups: shared(consumer_groups(rows)?),
            append_times: shared(by_name(rows, Kind::AppendTimes)?),
            extents: by_name(rows, Kind::Extent)?.into_iter().collect(),
            digests: by_name(rows, Kind::Digest)?.into_iter().collect(),
            expiry_next: super::cleaning::expiry_next(rows)?,
        })
    }
}

fn consumer_groups(rows: &dyn StateRead) -> Result<BTreeMap<String, ConsumerGroup>, StateError> {
    let mut groups = by_name::<ConsumerGroup>(rows, Kind::ConsumerGroup)?;
    for (key, member) in by_name(rows, Kind::ConsumerMember)? {
        if let Some((name, id)) = key.split_once('\0')
            && let Some(group) = groups.get_mut(name)
        {
            group.members.insert(id.to_owned(), Arc::new(member));
        }
    }
    Ok(groups)
}

fn open_transactions(rows: &dyn StateRead) -> Result<BTreeMap<String, Transaction>, StateError> {
    let mut open = BTreeMap::new();
    for id in by_name::<bool>(rows, Kind::OpenTransaction)?.into_keys() {
        let transaction = read(rows, &Kind::Transaction.key(&[id.as_bytes()]))?;
        open.extend(transaction.map(|transaction| (id, transaction)));
    }
    Ok(open)
}

pub(super) fn read<T: Codec>(rows: &dyn StateRead, key: &[u8]) -> Result<Option<T>, StateError> {
    let row = rows.get(KAFKA_TABLE, key)?;
    row.map(|row| decode(key, &row.document)).transpose()
}

fn shared<K: From<String> + Ord, T>(values: BTreeMap<String, T>) -> SharedMap<K, Arc<T>> {
    values
        .into_iter()
        .map(|(name, value)| (name.into(), Arc::new(value)))
        .collect()
}

fn by_name<T: Codec>(rows: &dyn StateRead, kind: Kind) -> Result<BTreeMap<String, T>, StateError> {
    let found = scan(rows, &kind.key(&[]), &[], Page::ALL)?.into_iter();
    Ok(found
        .map(|(name, value)| (String::from_utf8_lossy(&name).into_owned(), value))
        .collect())
}

/// The limits of a scan. The scan ends with the row that reaches either limit.
#[derive(Clone, Copy)]
pub(super) struct Page {
    pub rows: usize,
    pub bytes: usize,
}

impl Page {
    pub const EMPTY: Page = Page { rows: 0, bytes: 0 };
    pub const ONE: Page = Page { rows: 1, bytes: 0 };
    pub const ALL: Page = Page {
        rows: usize::MAX,
        bytes: usize::MAX,
    };
    /// The limit on the cleanup work of one entry.
    pub const STEP: Page = Page {
        rows: limits::PURGE_ROWS_MAX,
        bytes: limits::SCAN_BYTES_MAX,
    };
}

/// Scans the rows under `prefix`, starting at the key suffix `from`. Returns each row with its key suffix.
pub(super) fn scan<T: Codec>(
    rows: &dyn StateRead,
    prefix: &[u8],
    from: &[u8],
    page: Page,
) -> Result<Vec<(Bytes, T)>, StateError> {
    scan_in(KAFKA_TABLE, rows, prefix, from, page)
}

pub(super) fn scan_in<T: Codec>(
    table: TableId,
    rows: &dyn StateRead,
    prefix: &[u8],
    from: &[u8],
    page: Page,
) -> Result<Vec<(Bytes, T)>, StateError> {
    let (mut found, mut bytes) = (Vec::new(), 0);
    rows.scan(table, &[prefix, from].concat(), None, false, &mut |key, row| {
        let Some(rest) = key.strip_prefix(prefix) else {
            return false;
        };
        bytes += row.document.len();
        found.push(decode(key, &row.document).map(|value| (Bytes::copy_from_slice(rest), value)));
        found.len() < page.rows && bytes < page.bytes
    })?;
    found.into_iter().collect()
}

/// Returns the big-endian number at the start of a key suffix.
pub(super) fn number_in(rest: &[u8]) -> u64 {
    u64::from_be_bytes(rest.first_chunk().copied().unwrap_or_default())
}

impl ApplyContext<'_, '_> {
    pub(super) fn get<T: Codec>(&self, key: &[u8]) -> Result<Option<T>, StateError> {
        read(&*self.world.txn, key)
    }

    pub(super) fn put(&mut self, key: &[u8], value: &impl Codec) -> Result<(), StateError> {
        debug_assert!(
            !matches!(self.active_copy(key), Ok(Some(_))),
            "a copy is adopted before its row is written"
        );
        let row = self.row_of(value);
        self.write(key, Some(row))
    }

    pub(super) fn row_of(&mut self, value: &impl Codec) -> Row {
        self.scratch.clear();
        value.encode(&mut self.scratch);
        // Without spare capacity, the row needs only one allocation.
        Row::system(self.scratch.clone())
    }

    pub(super) fn delete(&mut self, key: &[u8]) -> Result<(), StateError> {
        self.write(key, None)
    }

    /// Like [`ApplyContext::write`], without reading the previous row.
    pub(super) fn write_known(
        &mut self,
        key: &[u8],
        row: Option<Row>,
        before: Option<RowSummary>,
    ) -> Result<(), StateError> {
        let (digest, added) = (
            &mut self.machine.position.digest,
            row.as_ref().map(|row| RowHash::of(KAFKA_TABLE, key, row)),
        );
        let removed = self.world.txn.replace_known(KAFKA_TABLE, key, row.zip(added), before)?;
        added.into_iter().for_each(|hash| digest.add(hash));
        removed.into_iter().for_each(|hash| digest.remove(hash));
        Ok(())
    }

    pub(super) fn write(&mut self, key: &[u8], row: Option<Row>) -> Result<(), StateError> {
        replace_row(&mut self.machine.position.digest, self.world.txn, KAFKA_TABLE, key, row)
    }
}
