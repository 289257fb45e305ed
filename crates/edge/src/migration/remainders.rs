//! Counts the remainders that are not part of the rows that a migration copies.

use std::collections::{BTreeMap, BTreeSet};

use client::wire::{DroppedValues, FinalizePreview, RemainderCounts, RetainedTable};
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::remainders::{Page, Purpose, Request, Summary};
use machine::{Catalog, ClusterId, Consistency, Feature, Read, ReadValue, Shape};

use crate::apps::step_preview;
use crate::codes::{self, ApiError};
use crate::service::Api;
use crate::tables::remainders::Position;

/// Returns the tables that may have values of reverted versions or displaced values in this node's state.
pub(super) async fn counts(api: &Api, catalog: &Catalog) -> Result<Vec<RemainderCounts>, ApiError> {
    let mut tables = Vec::new();
    for name in catalog.applications.keys() {
        let stores = catalog.stores(name);
        let Some(active) = catalog.active_version(name).filter(|_| !stores.is_empty()) else {
            continue;
        };
        let page = read(api, name, Request::Summary).await?;
        for table in stores.iter().map(|store| &store.table).collect::<BTreeSet<_>>() {
            let mut record = RemainderCounts::default();
            (record.application, record.table) = (name.clone(), table.clone());
            record.shape = active.manifest.table(table).map(|spec| spec.shape.0);
            record.converting = catalog.has_unconverted_remainders(name, table);
            for summary in page.stores.iter().filter(|summary| summary.table == *table) {
                let store = stores.iter().find(|store| store.id == summary.store);
                let sources = store.map(|it| catalog.sent_sources(name, it)).unwrap_or_default();
                let holder = store.and_then(|store| catalog.holder_of(name, store));
                if !sources.is_empty() || (holder.is_some() && summary.purpose == Purpose::Reverted) {
                    let mut counts = of_store(name, summary, &sources);
                    counts.shape = record.shape.filter(|_| sources.is_empty());
                    counts.held_by = holder.map(|cluster| cluster.name());
                    tables.push(counts);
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

/// Counts one page of the values that only a revert of an application's open upgrade would restore.
pub(super) async fn previous_values(
    api: &Api,
    catalog: &Catalog,
    name: &str,
    position: &Position,
) -> Result<FinalizePreview, ApiError> {
    let upgrade = catalog.switched_migration(name).map(|(.., upgrade)| upgrade);
    let mut tables = upgrade.map_or_else(BTreeMap::new, |it| step_preview::converted_tables(catalog, it));
    let (mut tables, mut page) = (tables.split_off(&position.table), FinalizePreview::default());
    let Some((id, table)) = tables.pop_first() else {
        return Ok(page);
    };
    let count = page.findings.insert(DroppedValues::default());
    (count.table, count.is_redacted) = (table.to_owned(), true);
    let last = step_preview::scan(api, name, None, position.key_in(id), step_preview::PAGE_ROWS_MAX, count).await?;
    count.is_complete = last.is_none();
    page.next_table = tables.keys().next().map(|next| Position::cursor(*next, &[]));
    page.next = last.map(|key| Position::cursor(id, &key)).or(page.next_table.clone());
    Ok(page)
}

async fn read(api: &Api, application: &str, request: Request) -> Result<Box<Page>, ApiError> {
    let application = application.to_owned();
    let read = api.read(Read::Remainders { application, request }, Consistency::Stale);
    match read.await?.value {
        ReadValue::Remainders(page) => Ok(page),
        _ => Err(codes::wrong_value()),
    }
}

/// Reports the rows of this cluster whose main part the later version of the cluster `source` has deleted.
pub(super) async fn partial_rows(api: &Api, catalog: &Catalog, source: ClusterId) -> Result<Vec<Finding>, ApiError> {
    let mut findings = Vec::new();
    for name in catalog.applications.keys() {
        let copied = catalog.stores(name).iter().filter(|it| it.copied_from == Some(source));
        for (store, table) in copied.filter_map(|store| Some((store, store.split_table()?))) {
            let mut summaries = read(api, name, Request::Summary).await?.stores.into_iter();
            let Some(summary) = summaries.find(|it| it.store == store.id && it.totals.absent > 0) else {
                continue;
            };
            let (part, count) = (&store.table, summary.totals.absent);
            let message = format!(
                "rows of table {name}.{table} that lack most of their fields, because the source has other parts of them \
                 but none in its table {part}: {count}. After the takeover, `seachange app remainders {name} {part}` lists \
                 them as absent"
            );
            let finding = Finding::new(
                Finding::PARTIAL_ROWS,
                FindingStatus::Warning,
                format!("{name}.{table}"),
                message,
            );
            findings.push(finding.with_count(count));
        }
    }
    Ok(findings)
}

fn of_store(application: &str, summary: &Summary, sources: &[(&str, Shape)]) -> RemainderCounts {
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
        let page = read(api, name, Request::RetainedTables).await?;
        for (table, reverted) in page.retained_tables {
            let mut record = RetainedTable::default();
            (record.application, record.table) = (name.clone(), table);
            record.reverted_version = reverted.map(|version| version.0);
            tables.push(record);
        }
    }
    Ok(tables)
}
