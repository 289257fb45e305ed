//! The representation of collections in the manifest: one table each, with the rules in the configuration.

use client::wire::{AppManifest, Code, Collection, CollectionRules, IndexSpec, TableDeclaration};
use machine::Catalog;
use serde_json::json;

use super::{APPLICATION, is_internal_table, migrated, permanent_drop};
use crate::codes::ApiError;
use crate::service::Api;

/// The JSON pointer to the user's document within a row.
pub(crate) const DOCUMENT_POINTER: &str = "/document";

/// The shape of every collection's table.
pub(super) const SHAPE: u16 = 1;

pub(crate) fn unknown(name: &str) -> ApiError {
    let detail = format!("collection {name:?} does not exist: `GET /v1/collections` lists the collections");
    ApiError::new(Code::UnknownTable, detail)
}

/// Rejects an invalid or reserved collection name.
pub(crate) fn check_name(name: &str) -> Result<(), ApiError> {
    if !machine::manifest::is_name(name) {
        let detail = format!(
            "{name:?} is not a valid collection name: start with a letter, and use only a-z 0-9 - _; the request had \
             no effect"
        );
        return Err(ApiError::new(Code::UnknownTable, detail));
    }
    if is_internal_table(name) {
        Err(ApiError::new(
            Code::UnknownTable,
            format!(
                "{name:?} is reserved for an internal table: choose another collection name; the request had no \
                     effect"
            ),
        ))
    } else {
        Ok(())
    }
}

pub(super) fn has(manifest: &AppManifest, name: &str) -> bool {
    manifest.tables.iter().any(|table| table.name == name)
}

/// Returns whether the active version has a table for the collection, and is not deleting it.
pub(crate) fn exists(catalog: &Catalog, name: &str) -> bool {
    let active = catalog.active_version(APPLICATION);
    active.is_some_and(|version| version.manifest.table(name).is_some()) && !permanent_drop::is_pending(catalog, name)
}

/// Returns a collection's rules, or `None` if it does not exist.
pub(crate) fn rules_of(api: &Api, catalog: &Catalog, name: &str) -> Result<Option<CollectionRules>, ApiError> {
    let Some(mut manifest) = api.collections_manifest(catalog)? else {
        return Ok(None);
    };
    manifest.tables.retain(|table| table.name == name);
    Ok(collections_of(&manifest).pop().map(|collection| collection.rules))
}

pub(super) fn collections_of(manifest: &AppManifest) -> Vec<Collection> {
    let collections = manifest.tables.iter().filter(|table| {
        !is_internal_table(&table.name) && !manifest.config.get(&table.name).is_some_and(permanent_drop::is_marker)
    });
    let show = |table: &TableDeclaration| {
        let rules = manifest.config.get(&table.name).cloned().unwrap_or_default();
        let outside = |index: &IndexSpec| IndexSpec {
            fields: index.fields.iter().map(|field| outer_field(field)).collect(),
            ..index.clone()
        };
        Collection {
            name: table.name.clone(),
            rules: CollectionRules {
                indexes: table.indexes.iter().map(outside).collect(),
                ..serde_json::from_value(rules).unwrap_or_default()
            },
        }
    };
    collections.map(show).collect()
}

/// Converts a field path within the row to the corresponding path within the user's document.
fn outer_field(field: &str) -> String {
    let field = field.strip_prefix('/').unwrap_or(field);
    let within = DOCUMENT_POINTER.trim_start_matches('/');
    let field = field.strip_prefix(within).and_then(|field| field.strip_prefix('/'));
    field.unwrap_or_default().to_owned()
}

/// Adds a collection with these rules to the manifest, replacing any collection of the same name.
pub(super) fn put_collection(manifest: &mut AppManifest, name: &str, rules: &CollectionRules) {
    let inside = |index: &IndexSpec| IndexSpec {
        fields: index
            .fields
            .iter()
            .map(|field| format!("{DOCUMENT_POINTER}/{}", field.strip_prefix('/').unwrap_or(field)))
            .collect(),
        ..index.clone()
    };
    let mut table = TableDeclaration::new(name, SHAPE);
    table.indexes = rules.indexes.iter().map(inside).collect();
    match manifest.tables.iter_mut().find(|table| table.name == name) {
        Some(known) => *known = table,
        None => manifest.tables.push(table),
    }
    let rules = CollectionRules {
        indexes: Vec::new(),
        ..rules.clone()
    };
    if rules == CollectionRules::default() {
        drop(manifest.config.remove(name))
    } else {
        drop(manifest.config.insert(name.to_owned(), json!(rules)))
    }
}

pub(super) fn remove_collection(manifest: &mut AppManifest, name: &str) {
    manifest.tables.retain(|table| table.name != name);
    manifest.config.remove(&migrated::marker_key(name));
    manifest.config.remove(name);
}
