//! Counts the remainders that stay behind in a migration.

use std::collections::BTreeMap;

use client::wire::OmittedRemainders;
use machine::remainders::{Purpose, Request};
use machine::{Catalog, Consistency, Read, ReadValue};

use crate::codes::{self, ApiError};
use crate::service::Api;

/// Returns the tables that have values of reverted versions or displaced values, according to this node's state.
pub(super) async fn omitted(api: &Api, catalog: &Catalog) -> Result<Vec<OmittedRemainders>, ApiError> {
    let mut tables = Vec::new();
    for name in catalog.applications.keys() {
        if catalog.stores(name).is_empty() || catalog.active_version(name).is_none() {
            continue;
        }
        let read = Read::Remainders {
            application: name.clone(),
            request: Request::Summary,
        };
        let ReadValue::Remainders(page) = api.read(read, Consistency::Stale).await?.value else {
            return Err(codes::wrong_value());
        };
        let mut counts = BTreeMap::<String, u64>::new();
        for store in page.stores {
            if matches!(store.purpose, Purpose::Reverted | Purpose::Displaced) {
                *counts.entry(store.table).or_default() += store.totals.records;
            }
        }
        for (table, count) in counts {
            let mut record = OmittedRemainders::default();
            (record.application, record.table, record.count) = (name.clone(), table, count);
            tables.push(record);
        }
    }
    Ok(tables)
}
