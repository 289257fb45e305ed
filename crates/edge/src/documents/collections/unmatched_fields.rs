//! Warnings about fields of an index that no document has, which are usually misspelled.

use client::wire::{CollectionRules, IndexSpec};
use machine::limits::SCAN_ROWS_MAX;
use machine::{Consistency, Feature};

use super::APPLICATION;
use super::manifest::DOCUMENT_POINTER;
use super::service::may_read;
use crate::http::cursor::Range;
use crate::service::{Api, RequestContext, Scan};
use crate::tables::filter::warn_if_unmatched;

/// Returns the warnings about the indexes that `rules` has added to the collection `name`.
pub(super) async fn check(
    api: &Api,
    context: &RequestContext,
    name: &str,
    rules: &CollectionRules,
    before: &CollectionRules,
) -> Vec<String> {
    // An optional field can be absent from every document, so only the request that adds an index reports it.
    let is_new = |index: &&IndexSpec| before.indexes.iter().all(|known| known.fields != index.fields);
    let indexes: Vec<IndexSpec> = rules.indexes.iter().filter(is_new).cloned().collect();
    let mut rows = Vec::new();
    if !indexes.is_empty() && may_read(api, context, name) {
        // The rules have already changed, so a failed read must not fail the request.
        let scan = Scan::new(APPLICATION, name, Range::default(), SCAN_ROWS_MAX);
        rows = api.scan(scan, Consistency::Stale).await.map_or(rows, |page| page.pairs);
    }
    let has_elements = api.cluster.catalog().has(Feature::ElementIndexes);
    let bytes = rows.iter().map(|(_, row)| row.len()).sum();
    let search = move || {
        let mut warnings = Vec::new();
        for IndexSpec { name, fields, .. } in &indexes {
            warnings.extend(
                fields
                    .iter()
                    .filter_map(|field| warn_if_unmatched(&format!("index {name}"), DOCUMENT_POINTER, field, &rows)),
            );
            if !has_elements && fields.iter().any(|field| field.split('/').any(|token| token == "*")) {
                warnings.push(format!(
                    "index {name} does not contain array elements below level 3 (seachange level raise)"
                ));
            }
        }
        warnings
    };
    api.workers.run_if_large(bytes, search).await
}
