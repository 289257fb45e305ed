//! Descriptions of changes to collections. They are replicated state, so their wording must never change.

use std::collections::{BTreeMap, BTreeSet};

use crate::tables::model::json;
use crate::{Catalog, Contract, DOCUMENTS, DOCUMENTS_ABOUT, Feature, Manifest, TableIndex, limits};

/// The table that stores the files of all collections.
pub(crate) const CHUNKS_TABLE: &str = "pieces";
/// The table that stores the earlier versions of all documents.
pub(crate) const HISTORY_TABLE: &str = "history";
/// Tables that hold data of all collections. No per-collection grant covers them.
pub(crate) const SHARED_TABLES: [&str; 2] = [HISTORY_TABLE, CHUNKS_TABLE];
/// The maximum number of collections in one description.
const LISTED_MAX: usize = 32;

/// Describes the effect of a version of the built-in application `documents` on its collections.
pub(crate) fn collection_actions(
    catalog: &Catalog,
    manifest: &Manifest,
    contract: Option<&Contract>,
) -> Option<String> {
    let is_documents = manifest.about == DOCUMENTS_ABOUT && catalog.is_builtin_documents(&manifest.application);
    if !is_documents || !catalog.has(Feature::AuditedCollections) {
        return None;
    }
    let before = catalog
        .active_version(DOCUMENTS)
        .map(|it| collections(&it.manifest, catalog.contract_of(it)))
        .unwrap_or_default();
    let after = collections(manifest, contract);
    let is_dropped = |(rules, _): &Definition<'_>| rules.is_some_and(|it| json::member(it, "/dropped").is_some());
    let actions = before
        .keys()
        .chain(after.keys())
        .collect::<BTreeSet<_>>()
        .into_iter()
        .filter_map(|name| {
            if let Some(action) = contract.and_then(|it| it.steps.iter().find(|it| it.name == *name)?.action) {
                return Some(format!("{} the conversion of collection {name}", action.name()));
            }
            let action = match (before.get(name), after.get(name)) {
                (before, after) if before == after => return None,
                (_, Some(after)) if is_dropped(after) => "permanently drop",
                (Some(before), None) if is_dropped(before) => "finish dropping",
                (_, None) => "drop",
                (None, _) => "create",
                (Some(_), Some(_)) => "change",
            };
            Some(format!("{action} collection {name}"))
        });
    let actions = Vec::from_iter(actions.take(LISTED_MAX)).join(", ");
    Some(actions).filter(|it| !it.is_empty())
}

/// The rules and the indexes of a collection.
type Definition<'c> = (Option<&'c [u8]>, Vec<&'c TableIndex>);

fn collections<'c>(manifest: &'c Manifest, contract: Option<&'c Contract>) -> BTreeMap<&'c str, Definition<'c>> {
    // The manifest has not been validated yet.
    let names = manifest
        .tables
        .iter()
        .take(limits::MANIFEST_ITEMS_MAX)
        .map(|it| it.name.as_str());
    let definition = |name: &'c str| {
        let indexes = contract
            .into_iter()
            .flat_map(|it| &it.indexes)
            .filter(|it| it.table == name);
        (
            name,
            (
                contract.and_then(|it| json::member(it.config.as_bytes(), name)),
                indexes.collect(),
            ),
        )
    };
    names
        .filter(|name| crate::manifest::is_name(name) && !SHARED_TABLES.contains(name))
        .map(definition)
        .collect()
}
