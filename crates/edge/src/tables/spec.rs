//! Conversion of table and index declarations to their wire form.

use std::collections::BTreeMap;

use client::wire;
use machine::manifest::TableSpec;
use machine::{Contract, TableIndex};

/// Converts a table to its wire form. Its indexes are returned separately by [`show_indexes`].
pub(crate) fn show_table(table: &TableSpec) -> wire::TableDeclaration {
    let mut shown = wire::TableDeclaration::new(&table.name, table.shape.0);
    shown.converts = table.converts.iter().map(|shape| shape.0).collect();
    shown
}

/// Returns the secondary indexes, by table name.
pub(crate) fn show_indexes(contract: Option<&Contract>) -> BTreeMap<String, Vec<wire::IndexSpec>> {
    let mut indexes = BTreeMap::<String, Vec<wire::IndexSpec>>::new();
    for index in contract.into_iter().flat_map(|contract| &contract.indexes) {
        let of_table = indexes.entry(index.table.clone()).or_default();
        of_table.push(show_index(index));
    }
    indexes
}

fn show_index(index: &TableIndex) -> wire::IndexSpec {
    // Strip the leading slash, which `indexes_of` restores when it parses a manifest.
    let field = |pointer: &String| match pointer.strip_prefix('/') {
        Some(field) if !field.starts_with('/') => field.to_owned(),
        Some(_) | None => pointer.clone(),
    };
    wire::IndexSpec {
        name: index.name.clone(),
        fields: index.fields.iter().map(field).collect(),
        unique: index.unique,
    }
}
