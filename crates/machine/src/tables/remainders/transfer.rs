//! Transfer of remainders with the client state of a takeover.
//!
//! The target may lack the reverted module, so each remainder of a shape is anchored to its row. The groups of moves
//! have their own format (`group_transfer.rs`).

use bytes::Bytes;

use super::foreign::Declaration;
use super::group_transfer::SentGroups;
use super::{Contents, Purpose, Store, stores};
use crate::command::buffer::RowId;
use crate::command::tables::Tables;
use crate::log::codec::Codec;
use crate::migration::model::mapping::Mapping;
use crate::migration::model::replication::Replication;
use crate::state::machine::{Machine, World};
use crate::state::system::decode;
use crate::tables::batch::next_rows;
use crate::tables::model::remainders::rows::{Displaced, RECORD, Record, Remainder};
use crate::{
    Catalog, ClientStateRow, ClusterId, Conversion, Feature, RowSchema, Serving, Shape, StateError, StateRead, Stop,
    TableId, Takeover, Version, limits, record, variants,
};

/// The first byte of the keys of these rows in the client state. The application and the table follow, each terminated
/// by a zero byte. A source sends the rows only on request, and earlier releases respond with an empty page.
pub const CLIENT_STATE_PREFIX: u8 = 6;

/// The length to which cursors are truncated, because stores limit key lengths. It exceeds every key that is sent.
const CURSOR_BYTES_MAX: usize = 4 * limits::KEY_BYTES_MAX;

/// The value of a row of client state. `active` is the table's shape in the source's active version.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Sent {
    /// Precedes a table's records, even if it has none.
    Table {
        active: Shape,
        is_converting: bool,
        /// Whether stores are omitted because the receiver has their values.
        is_partial: bool,
    },
    Reverted {
        active: Shape,
        shape: Shape,
        version: Version,
        key: Bytes,
        remainder: Remainder,
    },
    Displaced {
        sent: SentDisplaced,
    },
    /// A marker of the active shape. Its fields arrive with the rows.
    Fields {
        active: Shape,
        version: Version,
        schema: RowSchema,
        superseded: Vec<RowSchema>,
    },
    /// A record of a reverted move. It is sent with the source table whose name sorts first.
    Moved {
        sent: SentGroups,
    },
    /// The table's schema in the source's active version.
    Schema {
        declared: Declaration,
    },
}
variants!(Sent {
    1 Table { active, is_converting, is_partial },
    2 Reverted { active, shape, version, key, remainder },
    3 Displaced { sent },
    4 Fields { active, version, schema, superseded },
    5 Moved { sent },
    6 Schema { declared },
});

/// A displaced value, with the row that it belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SentDisplaced {
    pub(crate) key: Bytes,
    /// The row's shape and document, if the receiver may need them to compute its own key for the row.
    pub(crate) row: Option<(Shape, Bytes)>,
    pub(crate) displaced: Displaced,
}
record!(SentDisplaced { key, row, displaced });

/// Returns the application, the table and the value if a row of client state is a displaced value.
pub(crate) fn displaced_value(row: &ClientStateRow) -> Option<(&str, &str, SentDisplaced)> {
    match parse(row)? {
        (name, table, Sent::Displaced { sent }) => Some((name, table, sent)),
        _ => None,
    }
}

/// Returns whether a reverse migration may store an application's rows under other keys.
fn may_change_keys(catalog: &Catalog, name: &str) -> bool {
    let is_own = |it: &&Replication| catalog.origins.get(&it.origin).is_some_and(|it| it.application == name);
    let mut earlier = catalog.replications.values().filter(is_own).peekable();
    catalog.records_for_revert(name)
        && (earlier.peek().is_none() || earlier.any(|it| it.mapping.key_moves().next().is_some()))
}

/// Returns the application, table and value of a row of client state.
fn parse(row: &ClientStateRow) -> Option<(&str, &str, Sent)> {
    let mut names = row.key.strip_prefix(&[CLIENT_STATE_PREFIX])?.split(|byte| *byte == 0);
    let mut name = || std::str::from_utf8(names.next()?).ok();
    Some((name()?, name()?, Sent::from_bytes(&row.value).ok()?))
}

pub(crate) fn active_table(catalog: &Catalog, name: &str, table: &str) -> Option<(TableId, Shape)> {
    let tables = Tables::of(catalog, name)?;
    Some((tables.id(table)?, tables.version.manifest.table(table)?.shape))
}

fn conversion<'c>(catalog: &'c Catalog, name: &str, table: &str) -> Option<&'c Conversion> {
    catalog.conversions.get(name)?.get(table)
}

impl Catalog {
    /// Returns the stores of a table that are sent to a cluster that takes over.
    pub fn sent_stores<'c>(&'c self, name: &'c str, table: &'c str) -> impl Iterator<Item = &'c Store> {
        self.stores(name).iter().filter(move |store| {
            let moved_from = self.sent_sources(name, store).into_iter().min();
            (active_table(self, name, table).is_some_and(|(id, _)| store.rows_of() == Some(id))
                || moved_from.is_some_and(|(first, _)| first == table))
                && ((store.is_marker() && !store.is_foreign)
                    || matches!(
                        self.purpose_of(name, store),
                        Some(Purpose::Reverted | Purpose::Displaced)
                    ))
        })
    }

    /// Returns whether a table's rows may hold values of a reverted version that are not in a store yet.
    #[must_use]
    pub fn has_unconverted_remainders(&self, name: &str, table: &str) -> bool {
        conversion(self, name, table).is_some_and(|it| it.done.is_none())
            && self
                .sent_stores(name, table)
                .any(|store| store.shape().is_some() || store.is_closed_marker())
    }

    /// Returns a table's active shape, if a takeover from `source` adopts its displaced values. The values of reverted
    /// versions also require that the source uses that shape.
    ///
    /// # Errors
    /// Returns the reason why all of the table's remainders stay behind.
    pub fn shape_for_remainders(&self, source: ClusterId, name: &str, table: &str) -> Result<Shape, &'static str> {
        let unmapped = Mapping::default();
        let is_copied = self.migrations_from(source).any(|(id, _, migration)| {
            let mapping = self.replications.get(&id).map_or(&unmapped, |it| &it.mapping);
            let mut specs = migration.plan.tables.iter().enumerate();
            (migration.plan.follow && migration.plan.application == name)
                && specs.any(|(position, it)| it.from == table && it.to == table && mapping.is_identity(it, position))
        });
        let Some((_, shape)) = active_table(self, name, table).filter(|_| is_copied) else {
            return Err("no migration copies the table unchanged");
        };
        if !self.has(Feature::Remainders) {
            Err("the target is below level 4")
        } else if self.change_with_copies(name).is_some() {
            // The indexes and moved tables of the change's other version were built without the values.
            Err("the application has an open change in the target")
        } else if conversion(self, name, table).is_some_and(|it| it.done.is_none()) {
            Err("the target is still converting the table's rows")
        } else {
            Ok(shape)
        }
    }
}

/// Accepts a key and a value for a page, or returns `false` if the page is full.
type Add<'a> = &'a mut dyn FnMut(Vec<u8>, Vec<u8>) -> bool;

/// Passes the rows after the key `after` to `add`, in key order. Returns whether `add` has rejected one.
pub(crate) fn export(catalog: &Catalog, state: &dyn StateRead, after: &[u8], add: Add<'_>) -> Result<bool, StateError> {
    if !catalog.has(Feature::Remainders) {
        return Ok(false);
    }
    let after = after.get(..CURSOR_BYTES_MAX).unwrap_or(after);
    let receiver = match &catalog.cluster.service.serving {
        Serving::Fenced { fence } => Some(fence.to),
        _ => None,
    };
    for (name, application) in &catalog.applications {
        let needs_rows = may_change_keys(catalog, name);
        let is_held = |store: &&Store| receiver.is_some() && catalog.holder_of(name, store) == receiver;
        for table in application.tables.keys() {
            let Some((id, active)) = active_table(catalog, name, table) else {
                continue;
            };
            let first = [&[CLIENT_STATE_PREFIX], name.as_bytes(), &[0], table.as_bytes(), &[0]].concat();
            let (held, stores): (Vec<_>, Vec<_>) = catalog.sent_stores(name, table).partition(is_held);
            let header = Sent::Table {
                active,
                is_converting: catalog.has_unconverted_remainders(name, table),
                is_partial: !held.is_empty(),
            };
            if first.as_slice() > after && !add(first.clone(), header.to_bytes()) {
                return Ok(true);
            }
            let second = [&first[..], &[0]].concat();
            if let Some(sent) = sent_schema(catalog, name, table, active)
                && second.as_slice() > after
                && !add(second, sent.to_bytes())
            {
                return Ok(true);
            }
            // A concurrent conversion can displace values, so the displaced ones are read last.
            let prefix = |it: &Store| [&first[..], &[it.is_displaced().into()], &it.id.0.to_be_bytes()].concat();
            let mut stores: Vec<_> = stores.into_iter().map(|it| (prefix(it), it)).collect();
            stores.sort_by(|one, other| one.0.cmp(&other.0));
            for (prefix, store) in stores {
                if let Some(marker) = sent_marker(store, active)
                    && prefix.as_slice() > after
                    && !add(prefix.clone(), marker.to_bytes())
                {
                    return Ok(true);
                }
                let start = match after.strip_prefix(prefix.as_slice()) {
                    Some(key) => key.max(&[RECORD]),
                    None if after > prefix.as_slice() => continue,
                    None => &[RECORD],
                };
                let mut add = |key: Vec<u8>, value| add([&prefix[..], &key].concat(), value);
                let show =
                    |record: &Bytes, value: &[u8]| match SentGroups::of(catalog, state, name, store, record, value)? {
                        Some(sent) => Ok(Sent::Moved { sent }),
                        None => sent_record(state, store, (id, active), needs_rows, record, value),
                    };
                if export_store(state, store, start, &show, &mut add)? {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
}

fn sent_schema(catalog: &Catalog, name: &str, table: &str, shape: Shape) -> Option<Sent> {
    let version = catalog.active_version(name)?.manifest.version;
    let schema = catalog.row_schema(name, version, table)?.clone();
    let declared = Declaration { version, shape, schema };
    Some(Sent::Schema { declared })
}

fn sent_marker(store: &Store, active: Shape) -> Option<Sent> {
    let Contents::Fields {
        shape,
        schema,
        superseded,
        is_closed: false,
        ..
    } = &store.contents
    else {
        return None;
    };
    (*shape == active).then(|| Sent::Fields {
        active,
        version: store.version,
        schema: schema.clone(),
        superseded: superseded.clone(),
    })
}

fn sent_record(
    state: &dyn StateRead,
    store: &Store,
    (table, active): (TableId, Shape),
    needs_row: bool,
    record: &Bytes,
    value: &[u8],
) -> Result<Sent, StateError> {
    let Some(shape) = store.shape() else {
        let key = Bytes::copy_from_slice(Displaced::row_key(record).unwrap_or_default());
        let displaced = decode(record, value)?;
        let row = if needs_row { state.get(table, &key)? } else { None };
        let row = row.map(|row| (row.shape, row.document));
        let sent = SentDisplaced { key, row, displaced };
        return Ok(Sent::Displaced { sent });
    };
    let (key, version) = (record.slice(1..), store.version);
    let mut remainder: Remainder = decode(record, value)?;
    if remainder.anchor.is_none() {
        remainder.anchor = state.get(table, &key)?.map(|row| (row.shape, row.document));
    }
    remainder.fingerprint = None;
    Ok(Sent::Reverted {
        active,
        shape,
        version,
        key,
        remainder,
    })
}

/// Turns the key and the value of a record into a row of client state.
type Show<'a> = &'a dyn Fn(&Bytes, &[u8]) -> Result<Sent, StateError>;

fn export_store(
    state: &dyn StateRead,
    store: &Store,
    after: &[u8],
    show: Show<'_>,
    add: Add<'_>,
) -> Result<bool, StateError> {
    let mut after = Bytes::copy_from_slice(after);
    loop {
        let batch = next_rows(state, store.id, &after, u64::MAX)?;
        for (record, row) in batch.rows {
            if !add(record.to_vec(), show(&record, &row.document)?.to_bytes()) {
                return Ok(true);
            }
            after = record;
        }
        if !batch.more {
            return Ok(false);
        }
    }
}

/// Returns the reason why a row of client state ends the takeover, if there is one.
pub(crate) fn obstacle(takeover: &Takeover, row: &ClientStateRow) -> Option<String> {
    let Some((name, table, sent)) = parse(row) else {
        return Some("cannot decode the remainders that the source sent: upgrade this cluster".to_owned());
    };
    let is_accepted = || {
        let names = [
            name.to_owned(),
            format!("{name}.{table}"),
            format!("{name}.{table}:remainders"),
        ];
        names.iter().any(|name| takeover.plan.excluded.contains(name))
    };
    // The takeover waits for conversions, but a revert can start one just before the fence.
    (matches!(
        sent,
        Sent::Table {
            is_converting: true,
            ..
        }
    ) && !is_accepted())
    .then(|| format!("the source has started to convert table {name}.{table} after a revert: start the takeover again"))
}

impl Machine {
    /// Activates a row of client state. Values that the table cannot adopt are dropped, because the operator has
    /// accepted their loss. So are those of rows that were not copied.
    pub(crate) fn adopt_remainder(
        &mut self,
        takeover: &Takeover,
        row: &ClientStateRow,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let Some((name, table, sent)) = parse(row) else {
            return Ok(());
        };
        if let Sent::Schema { declared } = &sent {
            self.protect_fields_of(takeover.plan.cluster, name, table, declared);
        }
        let is_adopted = self
            .catalog
            .shape_for_remainders(takeover.plan.cluster, name, table)
            .is_ok();
        let Some((rows_of, own)) = active_table(&self.catalog, name, table).filter(|_| is_adopted) else {
            return Ok(());
        };
        match sent {
            Sent::Table { active, is_partial, .. }
                if active == own && !is_partial && takeover.is_reverse() && takeover.has_client_state =>
            {
                self.discard_outdated_stores(takeover.plan.cluster, name, table);
                Ok(())
            }
            Sent::Reverted {
                active,
                shape,
                version,
                key,
                remainder,
            } if active == own && world.txn.get(rows_of, &key)?.is_some() => {
                self.mark_converted(name, table, own);
                let contents = Contents::Shape {
                    rows_of,
                    shape,
                    successor: None,
                };
                let store = self.open_store(name, table, version, contents);
                self.store_record(name, &store, &Remainder::key(&key), &remainder, world)
            }
            Sent::Displaced { sent } if world.txn.get(rows_of, &sent.key)?.is_some() => {
                self.adopt_displaced(name, RowId::new(table, rows_of, &sent.key), &sent.displaced, world)
            }
            Sent::Fields {
                active,
                version,
                schema,
                superseded,
            } if active == own => {
                let marker = Contents::Fields {
                    rows_of,
                    shape: own,
                    schema,
                    superseded,
                    is_closed: false,
                };
                self.open_store(name, table, version, marker);
                Ok(())
            }
            Sent::Moved { sent } => self.adopt_groups(takeover.plan.cluster, name, sent, world),
            Sent::Table { .. }
            | Sent::Schema { .. }
            | Sent::Fields { .. }
            | Sent::Reverted { .. }
            | Sent::Displaced { .. } => Ok(()),
        }
    }

    /// Stores a displaced value of the source with the local row `at`.
    pub(crate) fn adopt_displaced(
        &mut self,
        name: &str,
        at: RowId<'_>,
        displaced: &Displaced,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let store = self.open_store(
            name,
            at.table,
            Version::default(),
            Contents::Displaced { rows_of: at.id },
        );
        let key = displaced.key(at.key);
        // If the reverse migration displaces this version's values here, the source's copy of one cannot be newer.
        let is_merged = |it: &Store| it.is_foreign && !it.is_marker() && it.rows_of() == Some(at.id);
        let is_own = self.catalog.active_version(name).map(|it| it.manifest.version) == Some(displaced.version);
        if is_own && self.catalog.stores(name).iter().any(is_merged) && world.txn.get(store.id, &key)?.is_some() {
            return Ok(());
        }
        self.store_record(name, &store, &key, displaced, world)
    }

    /// Discards the values from the period in which this cluster last served. The source may have changed or purged them.
    fn discard_outdated_stores(&mut self, source: ClusterId, name: &str, table: &str) {
        let catalog = &self.catalog;
        let is_replaced = |store: &&Store| {
            let mut tables = catalog.sent_sources(name, store).into_iter();
            tables.all(|(table, _)| catalog.shape_for_remainders(source, name, table).is_ok())
        };
        let outdated = catalog.sent_stores(name, table).filter(is_replaced);
        let outdated: Vec<TableId> = outdated.map(|store| store.id).collect();
        if !outdated.is_empty() {
            stores::discard(self.catalog_mut(), name, &|store| outdated.contains(&store.id));
            stores::add_displaced_stores(self.catalog_mut(), name);
        }
    }

    /// Records a finished conversion for a table that has never needed one. The store of a shape can be purged or
    /// removed only after its table's conversion.
    pub(super) fn mark_converted(&mut self, name: &str, table: &str, shape: Shape) {
        if conversion(&self.catalog, name, table).is_none() {
            let mut finished = Conversion::begin(shape, self.position.time, None);
            finished.done = Some(self.position.time);
            let conversions = self.catalog_mut().conversions.entry(name.to_owned()).or_default();
            conversions.insert(table.to_owned(), finished);
        }
    }

    /// Returns the store with the given contents, and creates it if necessary.
    pub(crate) fn open_store(&mut self, name: &str, table: &str, version: Version, contents: Contents) -> Store {
        if let Some(known) = self
            .catalog
            .stores(name)
            .iter()
            .find(|it| it.has_same_values(&contents))
        {
            return known.clone();
        }
        let store = stores::add(self.catalog_mut(), name, table, version, contents);
        stores::add_displaced_stores(self.catalog_mut(), name);
        store
    }

    fn store_record(
        &mut self,
        name: &str,
        store: &Store,
        key: &[u8],
        record: &impl Record,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        self.write_remainders(name, world, &|path| {
            path.remainders.put_record(&mut path.buffer, store, key, Some(record))
        })
    }
}
