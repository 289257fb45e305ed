//! The rows of a checkpoint or a snapshot, as of the same or a later entry.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use environment::TaskGroup;
use host::Registry;
use machine::log::codec::Codec;
use machine::{
    Body, Catalog, Change, CheckpointMeta, Entry, Index, Machine, Row, RowSums, SYSTEM_TABLE, StateRead, Subject,
    TableId,
};
use store::EntryTxn;
use store::log::Log;
use store::state::{Frozen, RowRange, State, StateOptions, View};

use super::messages::{Page, PageRow};
use crate::limits::{APPEND_BYTES_MAX, SNAPSHOT_CHUNK_BYTES};
use crate::raft::{Committed, CommittedPayload};
use crate::replay::player::{self, Player};
use crate::storage::checkpoint::{self, MembersRow};

/// The most memory for the rows that a replay changes.
const CHANGED_BYTES_MAX: usize = 256 << 20;
const CACHE_BYTES: usize = 16 << 20;

pub type Error = Box<dyn std::error::Error + Send + Sync>;

pub struct Rows {
    base: Arc<dyn View>,
    index: Option<Index>,
    changes: BTreeMap<(TableId, Bytes), Option<Row>>,
}

impl Rows {
    pub fn of(base: Arc<dyn View>) -> Rows {
        Rows {
            index: CheckpointMeta::of(&*base).ok().flatten().map(|meta| meta.applied),
            base,
            changes: BTreeMap::new(),
        }
    }

    pub fn index(&self) -> Option<Index> {
        self.index
    }

    /// Applies the entries up to `last` in memory. Fails if one of them needs a damaged block. Blocks.
    pub fn replayed(self, registry: &Registry, log: &Log, last: Index) -> Result<Rows, Error> {
        let backend = Arc::new(Frozen::new(self.base.clone()));
        let (mut player, members) = play(backend.clone(), &*self.base, registry, log, last)?;
        player.machine.save(&mut EntryTxn::new(&mut player.state));
        let mut sums = RowSums::default();
        player.state.scan(SYSTEM_TABLE, &[], None, false, &mut |key, row| {
            sums.add(SYSTEM_TABLE, key, row);
            true
        })?;
        let node_rows = checkpoint::node_rows(&members.map(|row| row.to_bytes()).unwrap_or_default(), &sums);
        let checkpoint = player.state.freeze().ok_or("no checkpoint was started")?;
        drop(checkpoint.write_with(node_rows)?);
        let changes = backend.take_written().into_iter();
        Ok(Rows {
            base: self.base,
            index: Some(last),
            changes: changes.map(|(table, key, row)| ((table, key), row)).collect(),
        })
    }

    /// Returns the first rows of a range. A page ends before a damaged block, so that another member can continue. Blocks.
    pub fn page(&self, range: &RowRange) -> Result<Page, Error> {
        let (mut page, mut bytes) = (Vec::new(), 0);
        let mut add = |table, key: Bytes, row: Option<&Row>| {
            if let Some(Row { shape, document }) = row.cloned() {
                bytes += size_of::<PageRow>() + key.len() + document.len();
                page.push(PageRow {
                    table,
                    key,
                    shape,
                    document,
                });
            }
            bytes < SNAPSHOT_CHUNK_BYTES
        };
        let mut changes = self
            .changes
            .iter()
            .filter(|((table, key), _)| range.contains(*table, key))
            .peekable();
        let mut has_space = true;
        let read = self.base.rows_in(range, &mut |table, key, row| {
            let position = (table, Bytes::copy_from_slice(key));
            while has_space && let Some(((table, key), row)) = changes.next_if(|(it, _)| **it < position) {
                has_space = add(*table, key.clone(), row.as_ref());
            }
            let changed = changes.next_if(|(it, _)| **it == position);
            has_space = has_space && add(table, position.1, changed.map_or(Some(row), |(_, row)| row.as_ref()));
            has_space
        });
        let is_last =
            read.is_ok() && has_space && changes.all(|((table, key), row)| add(*table, key.clone(), row.as_ref()));
        match read {
            Err(error) if page.is_empty() => Err(error.into()),
            Ok(()) | Err(_) => Ok(Page {
                index: self.index,
                rows: page,
                is_last,
            }),
        }
    }
}

/// Returns a catalog with the TLS settings and the revocations of the log's end. It applies as few entries as it can, because a later
/// one may need the damaged block. Blocks.
pub fn current_security(base: &Arc<dyn View>, registry: &Registry, log: &Log) -> Result<Arc<Catalog>, Error> {
    let catalog_at = |last| {
        let (player, _) = play(Arc::new(Frozen::new(base.clone())), &**base, registry, log, last)?;
        Ok::<_, Error>(player.machine.catalog().clone())
    };
    let (machine, end) = (Machine::load(&**base)?, log.last().unwrap_or_default().0);
    let (mut next, mut last_request) = (machine.applied().next(), None);
    while next <= end {
        let records = log.read(next, end.next(), APPEND_BYTES_MAX)?;
        next = records.last().ok_or("the log has a gap")?.index.next();
        for record in records {
            let committed = Committed::read(record)?;
            if let Some(entry) = committed.machine_entry().map(Entry::from_bytes).transpose()?
                && matches!(entry.body.bare(), Body::PlanSecurity(_) | Body::ChangeRevocation(_))
            {
                last_request = Some(committed.index);
            }
        }
    }
    let catalog = last_request.map_or_else(|| Ok(machine.catalog().clone()), catalog_at)?;
    let is_open = |change: &Change| matches!(change.subject, Subject::Security(_)) && !change.stage.is_final();
    if machine.applied() < end && catalog.changes.values().any(is_open) {
        return catalog_at(end);
    }
    Ok(catalog)
}

/// Applies the entries up to `last` to a `backend` with the rows of `base`. Also returns the resulting membership.
fn play(
    backend: Arc<Frozen>,
    base: &dyn View,
    registry: &Registry,
    log: &Log,
    last: Index,
) -> Result<(Player, Option<MembersRow>), Error> {
    let end = log.last().unwrap_or_default().0;
    let mut player = Player::with_state(
        registry,
        State::open(
            backend,
            StateOptions {
                cache_bytes: CACHE_BYTES,
            },
        ),
    )?;
    let mut members = checkpoint::load_members(base)?;
    if last > end {
        return Err(format!("its log ends at entry {end}").into());
    }
    player.skip(player::skips(log, player.machine.applied(), end)?);
    while player.machine.applied() < last {
        let records = log.read(player.machine.applied().next(), last.next(), APPEND_BYTES_MAX)?;
        if records.is_empty() || TaskGroup::current().is_some_and(|tasks| tasks.is_cancelled()) {
            return Err("the replay was interrupted".into());
        }
        for record in records {
            let committed = Committed::read(record.clone())?;
            if matches!(committed.payload, CommittedPayload::Members(_)) {
                members = Some(MembersRow(record));
            }
            player.apply_committed(committed)?;
            if player.state.dirty_bytes() > CHANGED_BYTES_MAX {
                return Err("the replay changes too many rows".into());
            }
        }
    }
    Ok((player, members))
}
