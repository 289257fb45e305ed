//! Lists remainders, and the values that finalizing a change would discard.

use bytes::Bytes;

use super::{Contents, Page, Request, Store, Summary, Totals, Value, stores};
use crate::command::buffer::RowId;
use crate::command::write_path::WritePath;
use crate::state::system::decode;
use crate::tables::batch::{RowBatch, next_rows};
use crate::tables::model::remainders::patch::Item;
use crate::tables::model::remainders::rows::{Displaced, Group, RECORD, Remainder};
use crate::tables::model::steps::remainder::StepRemainder;
use crate::tables::model::steps::spec::Layout;
use crate::{Catalog, Misuse, StateError, StateRead, TableId, Upgrade, limits};

/// The length to which cursors are truncated, because stores limit key lengths. It exceeds the key of every record.
const CURSOR_BYTES_MAX: usize = 4 * limits::KEY_BYTES_MAX;

/// Responds to a request. An unknown store or table has no values.
pub(crate) fn serve(
    catalog: &Catalog,
    state: &dyn StateRead,
    path: &mut WritePath<'_>,
    request: &Request,
) -> Result<Page, Misuse> {
    let name = &path.buffer.tables.version.manifest.application;
    let mut stores = (catalog.stores(name).iter()).filter_map(|store| Some((store, catalog.purpose_of(name, store)?)));
    match request {
        Request::Summary => {
            let mut page = Page::default();
            for (store, purpose) in stores {
                page.stores.push(Summary {
                    store: store.id,
                    table: store.table.clone(),
                    version: (!store.is_displaced()).then_some(store.version),
                    purpose,
                    totals: Totals::load(state, store.id)?,
                });
            }
            page.stores.retain(|summary| summary.totals.records > 0);
            Ok(page)
        }
        Request::RetainedTables => {
            let mut page = Page::default();
            for (table, id) in catalog.retained_tables(name) {
                let is_moved = catalog.replaced_table(name, id).is_some();
                if !is_moved && !next_rows(state, id, &[], 1)?.rows.is_empty() {
                    page.retained_tables
                        .push((table.to_owned(), catalog.reverted_owner(name, table)));
                }
            }
            Ok(page)
        }
        Request::Values { store, after, limit } => {
            let Some((store, _)) = stores.find(|(known, _)| known.id == *store) else {
                return Ok(Page::default());
            };
            let batch = next_rows(state, store.id, cursor(after).max(&[RECORD]), *limit as u64)?;
            let mut page = page_of(&batch);
            for (key, row) in &batch.rows {
                page.values.extend(values_of(store, key, &row.document)?);
            }
            Ok(page)
        }
        Request::Dropped { table, after, limit } => {
            let upgrade = catalog.migration_or_newest(name).map(|(.., upgrade)| upgrade);
            let id = match catalog.detached_step(name, table).filter(|it| it.switched) {
                Some(_) => catalog.inactive_table(name, table),
                None => upgrade.and_then(|it| it.tables_before.get(table).copied()),
            };
            let Some(id) = id else { return Ok(Page::default()) };
            dropped(state, path, upgrade.as_slice(), (table, id), cursor(after), *limit)
        }
        Request::Finalization {
            change,
            id,
            table,
            after,
            limit,
        } => {
            let finalized = catalog.switched_changes(name).filter(|(earlier, ..)| earlier <= change);
            let upgrades = finalized.map(|(.., upgrade)| upgrade);
            let upgrades = Vec::from_iter(upgrades.filter(|it| it.tables_before.get(table) == Some(id)));
            dropped(state, path, &upgrades, (table, *id), cursor(after), *limit)
        }
    }
}

fn cursor(after: &[u8]) -> &[u8] {
    after.get(..CURSOR_BYTES_MAX).unwrap_or(after)
}

fn page_of(batch: &RowBatch) -> Page {
    Page {
        examined: batch.rows.len() as u64,
        next: batch.rows.last().filter(|_| batch.more).map(|(key, _)| key.clone()),
        ..Page::default()
    }
}

fn values_of(store: &Store, key: &Bytes, record: &[u8]) -> Result<Vec<Value>, StateError> {
    let (mut table, mut version) = (store.table.clone(), store.version);
    let (key, items, is_rewritten) = match store.contents {
        Contents::Shape { .. } => {
            let remainder: Remainder = decode(key, record)?;
            (key.slice(1..), remainder.items, remainder.is_rewritten)
        }
        Contents::Moved { .. } => {
            let group: Group = decode(key, record)?;
            (group.key, group.items, group.is_rewritten)
        }
        Contents::Fields { .. } => return Ok(Vec::new()),
        Contents::Step { .. } => {
            let remainder: StepRemainder = decode(key, record)?;
            let is_rewritten = remainder.is_rewritten;
            let value = |((table, key), Item { pointer, value })| Value {
                table,
                key,
                pointer,
                value,
                version,
                is_rewritten,
            };
            return Ok(remainder.items().into_iter().map(value).collect());
        }
        Contents::Displaced { .. } => {
            let displaced: Displaced = decode(key, record)?;
            (table, version) = (displaced.table, displaced.version);
            let key = Bytes::copy_from_slice(Displaced::row_key(key).unwrap_or_default());
            (key, vec![displaced.item], true)
        }
    };
    let values = items.into_iter().map(|Item { pointer, value }| Value {
        table: table.clone(),
        key: key.clone(),
        pointer,
        value,
        version,
        is_rewritten,
    });
    Ok(values.collect())
}

/// Lists the values of a table that finalizing `upgrades` would discard. It converts rows in both directions, because only
/// those that the new version has written have a remainder.
fn dropped(
    state: &dyn StateRead,
    path: &mut WritePath<'_>,
    upgrades: &[&Upgrade],
    (table, id): (&str, TableId),
    after: &[u8],
    limit: usize,
) -> Result<Page, Misuse> {
    let (catalog, name) = (
        path.buffer.tables.catalog,
        &path.buffer.tables.version.manifest.application,
    );
    let migration = catalog.switched_migration(name).map(|(.., upgrade)| upgrade);
    let migration = migration.filter(|migration| upgrades.contains(migration));
    let reshaped = migration.and_then(|it| stores::reshaped(catalog, it).into_iter().find(|it| it.id == id));
    let narrowed = Vec::from_iter(upgrades.iter().filter_map(|it| catalog.narrowed_schemas(it, table)));
    let has_step = (migration.is_some() || catalog.detached_step(name, table).is_some())
        && catalog.open_steps(name).any(|it| it.name_in(Layout::Old, id).is_some());
    let is_moved = migration.is_some() && catalog.replaced_table(name, id).is_some();
    if !has_step && reshaped.is_none() && narrowed.is_empty() && !is_moved {
        return Ok(Page::default());
    }
    let batch = next_rows(state, id, after, limit as u64)?;
    let mut page = page_of(&batch);

    let mut converted = Default::default();
    for (key, row) in batch.rows {
        let at = RowId::new(table, id, &key);
        let lost = match &reshaped {
            _ if has_step => path.steps().values_only_in_old_layout(id, &key, &mut converted),
            Some(reshaped) => path
                .remainders
                .dropped_values(&mut path.buffer, at, &row, reshaped.from),
            None if is_moved => path.moves().values_only_in_source(id, &key),
            None => Ok(Vec::new()),
        };
        let items = lost.and_then(|mut items| {
            for (shape, old, new) in &narrowed {
                let mut fields = path
                    .remainders
                    .dropped_fields_in(&mut path.buffer, at, &row, *shape, (old, new))?;
                fields.retain(|field| items.iter().all(|item| item.pointer != field.pointer));
                items.extend(fields);
            }
            Ok(items)
        });
        if let Err(Misuse::Failed(_)) = items {
            page.unreadable.push(key);
            continue;
        }
        let items = items?.into_iter().filter(|item| item.value.is_some());
        page.values.extend(items.map(|Item { pointer, value }| Value {
            table: table.to_owned(),
            key: key.clone(),
            pointer,
            value,
            version: upgrades.first().and_then(|it| it.from).unwrap_or_default(),
            is_rewritten: false,
        }));
    }
    Ok(page)
}
