//! Counts the remainders that are not part of the rows that a migration copies.

use std::collections::BTreeSet;

use client::wire::{RemainderCounts, RetainedTable};
use machine::remainders::{Purpose, Request, Summary};
use machine::{Catalog, Consistency, Feature, Read, ReadValue, Shape};

use crate::codes::{self, ApiError};
use crate::service::Api;

/// Returns the tables that may have values of reverted versions or displaced values in this node's state.
pub(super) async fn counts(api: &Api, catalog: &Catalog) -> Result<Vec<RemainderCounts>, ApiError> {
    let mut tables = Vec::new();
    for name in catalog.applications.keys() {
        let stores = catalog.stores(name);
        let Some(active) = catalog.active_version(name).filter(|_| !stores.is_empty()) else {
            continue;
        };
        let read = Read::Remainders {
            application: name.clone(),
            request: Request::Summary,
        };
        let ReadValue::Remainders(page) = api.read(read, Consistency::Stale).await?.value else {
            return Err(codes::wrong_value());
        };
        for table in stores.iter().map(|store| &store.table).collect::<BTreeSet<_>>() {
            let mut record = RemainderCounts::default();
            (record.application, record.table) = (name.clone(), table.clone());
            record.shape = active.manifest.table(table).map(|spec| spec.shape.0);
            record.converting = catalog.has_unconverted_remainders(name, table);
            for summary in page.stores.iter().filter(|summary| summary.table == *table) {
                let store = stores.iter().find(|store| store.id == summary.store);
                let sources = store.map(|it| catalog.sent_sources(name, it)).unwrap_or_default();
                if !sources.is_empty() {
                    tables.push(of_move(name, summary, &sources));
                    continue;
                }
                let sent = match summary.purpose {
                    Purpose::Reverted => &mut record.reverted,
                    Purpose::Displaced => &mut record.displaced,
                    Purpose::Active | Purpose::Previous => continue,
                };
                if catalog.sent_stores(name, table).any(|store| store.id == summary.store) {
                    *sent += summary.totals.records;
                }
                record.count += summary.totals.records;
            }
            if record.count > 0 || record.converting {
                tables.push(record);
            }
        }
    }
    Ok(tables)
}

fn of_move(application: &str, summary: &Summary, sources: &[(&str, Shape)]) -> RemainderCounts {
    let mut record = RemainderCounts::default();
    (record.application, record.table) = (application.to_owned(), summary.table.clone());
    (record.count, record.reverted) = (summary.totals.records, summary.totals.records);
    record.sources = (sources.iter().map(|(table, shape)| ((*table).to_owned(), shape.0))).collect();
    record
}

/// Returns the retained tables that have rows in this node's state.
pub(super) async fn retained_tables(api: &Api, catalog: &Catalog) -> Result<Vec<RetainedTable>, ApiError> {
    let mut tables = Vec::new();
    for name in catalog.applications.keys().filter(|_| catalog.has(Feature::Remainders)) {
        if catalog.active_version(name).is_none() || catalog.retained_tables(name).next().is_none() {
            continue;
        }
        let read = Read::Remainders {
            application: name.clone(),
            request: Request::RetainedTables,
        };
        let ReadValue::Remainders(page) = api.read(read, Consistency::Stale).await?.value else {
            return Err(codes::wrong_value());
        };
        for (table, reverted) in page.retained_tables {
            let mut record = RetainedTable::default();
            (record.application, record.table) = (name.clone(), table);
            record.reverted_version = reverted.map(|version| version.0);
            tables.push(record);
        }
    }
    Ok(tables)
}
