//! A client writes equal values in different notations to a collection with a unique index, and keeps changing the collection's rules.
//! The changes add and remove an index over array elements.

use std::collections::BTreeSet;

use client::HttpRequest;
use client::wire::{ApplicationInfo, Code, IndexRowsParameters, RowsParameters};
use machine::Feature;
use machine::limits::RECENT_VERSIONS_RETAINED;
use serde_json::{Value, json};

use super::context::{Context, ensure, put_json};
use super::documents::keep_module_compiled;
use crate::oracles::watch::Finding;

const COLLECTION: &str = "/v1/collections/links";
const DOCUMENTS: u64 = 4;
/// Two notations of each value.
const VALUES: [[&str; 2]; 2] = [["[1,2]", "[1.0, 2]"], [r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#]];

const UNIQUE: &str = "unique indexes reject equal values";
const ARCHIVED: &str = "old versions are archived";
const ELEMENTS: &str = "element indexes match their documents";
/// The number of distinct elements in the documents' `tags`.
const TAGS: u64 = 3;

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    keep_module_compiled().map_err(|error| ("set-up", format!("{error:#}")))?;
    // If the collection is created at an earlier cluster level, its unique index may come to contain duplicates.
    let is_checked = context.has(Feature::UniqueValues).await;
    while !set_rules(context).await {
        context.pause().await;
    }
    while !context.should_stop() {
        context.pause().await;
        write(context).await;
        set_rules(context).await;
        if is_checked {
            check_unique(context).await?;
            check_archive(context).await?;
            check_elements(context).await?;
        }
    }
    Ok(())
}

/// Returns whether the rules are known to be active.
async fn set_rules(context: &Context) -> bool {
    let mut indexes = vec![json!({"name": "url", "fields": ["url"], "unique": true})];
    if context.below(4) > 0 {
        indexes.push(json!({"name": "tags", "fields": ["tags/*"]}));
    }
    let rules = json!({"indexes": indexes, "versions": 1 + context.below(100)});
    let response = context.send(&put_json(COLLECTION, &rules)).await;
    let response = response.inspect_err(|error| context.record_error(error));
    response.is_ok_and(|response| response.status == 200)
}

async fn write(context: &Context) {
    let class = context.below(VALUES.len() as u64);
    let tags: Vec<u64> = (0..context.below(TAGS + 1)).map(|_| context.below(TAGS)).collect();
    let url = context.pick(&VALUES[class as usize]);
    let body = format!(r#"{{"class":{class},"url":{url},"tags":{tags:?}}}"#);
    let request = HttpRequest::put(format!("{COLLECTION}/documents/{}", context.below(DOCUMENTS)), body);
    match context.send(&request.header("content-type", "application/json")).await {
        Err(error) if error.code() != Code::DocumentDuplicate => context.record_error(error),
        Ok(_) | Err(_) => context.complete(),
    }
}

async fn check_unique(context: &Context) -> Result<(), Finding> {
    let parameters = RowsParameters::default();
    let page = context.admin.scan_rows("documents", "links", &parameters).await;
    let rows = page
        .inspect_err(|error| context.record_error(error))
        .map(|page| page.rows);
    let mut classes = BTreeSet::new();
    for row in rows.unwrap_or_default() {
        let stored: Value = serde_json::from_slice(&row.document).map_err(|error| (UNIQUE, error.to_string()))?;
        let is_first = classes.insert(stored["document"]["class"].as_u64());
        ensure(is_first, UNIQUE, || {
            format!("another document has the value of {stored}")
        })?;
    }
    Ok(())
}

/// Checks that the index has exactly one entry for each distinct element of a document, or one if it has none.
async fn check_elements(context: &Context) -> Result<(), Finding> {
    let (all, parameters) = (RowsParameters::default(), IndexRowsParameters::default());
    let table = || context.admin.scan_rows("documents", "links", &all);
    let before = table().await;
    let entries = context
        .admin
        .scan_index("documents", ("links", "tags"), &parameters)
        .await;
    // The index may be absent, and a write whose outcome was unknown may still change the table.
    let (Ok(before), Ok(entries), Ok(after)) = (before, entries, table().await) else {
        return Ok(());
    };
    let mut expected = BTreeSet::new();
    for row in &before.rows {
        let stored: Value = serde_json::from_slice(&row.document).map_err(|error| (ELEMENTS, error.to_string()))?;
        let tags = stored["document"]["tags"].as_array().cloned().unwrap_or_default();
        let missing = tags.is_empty().then_some(None);
        expected.extend(tags.iter().map(Value::as_u64).chain(missing).map(|tag| (tag, &row.key)));
    }
    let found = || entries.rows.iter().map(|row| &row.key);
    let is_equal = found().eq(expected.iter().map(|(_, key)| *key));
    ensure(is_equal || before.rows != after.rows, ELEMENTS, || {
        format!("expected {expected:?}, found {:?}", found().collect::<Vec<_>>())
    })
}

async fn check_archive(context: &Context) -> Result<(), Finding> {
    let Ok(app) = context.admin.app("documents").await else {
        return Ok(());
    };
    let count = app.history.len();
    ensure(count <= RECENT_VERSIONS_RETAINED, ARCHIVED, || {
        format!("the catalog has {count} versions")
    })?;
    let Some(oldest) = app.history.first().filter(|switch| switch.version > 1) else {
        return Ok(());
    };
    // The previous version must exist, because the version number of an aborted change is reused.
    let path = format!("/v1/apps/documents?version={}", oldest.version - 1);
    match context.admin.http().get_json::<ApplicationInfo>(&path).await {
        Ok(old) => ensure(old.versions.len() == 1, ARCHIVED, || format!("{path}: {old:?}")),
        Err(error) => ensure(error.code() != Code::NotFound, ARCHIVED, || format!("{path}: {error}")),
    }
}
