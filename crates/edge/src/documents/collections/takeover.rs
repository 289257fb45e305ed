//! The rules of collections in a takeover.

use client::wire::{AppManifest, ApplicationInfo, Code, CollectionRules, IndexSpec};
use machine::{Catalog, ChangeId, Feature, MigrationTable};

use super::expiry;
use super::manifest::{collections_of, put_collection};
use super::service::change;
use crate::codes::ApiError;
use crate::service::{Api, RequestContext};

/// A collection of the source cluster whose documents are copied unchanged.
pub(crate) struct Followed {
    /// The collection's name in the source cluster.
    pub from: String,
    /// The collection's name in this cluster.
    pub to: String,
    /// The collection's rules in the source cluster.
    pub rules: CollectionRules,
}

/// Returns whether migration `id` copies the table at `position` in its plan unchanged. Transformed documents may need
/// different rules from those at the source.
pub(crate) fn copies_unchanged(catalog: &Catalog, id: ChangeId, position: usize, table: &MigrationTable) -> bool {
    let replication = catalog.replications.get(&id);
    let is_mapped = replication.is_some_and(|it| !it.mapping.rules(position).map.is_empty());
    !is_mapped && table.program.is_empty() && table.command.is_empty()
}

/// Prepares the followed collections for a takeover. With `replace`, they get the source's rules.
///
/// They also get the source's former expiry rules, which identify the rule-based expiry times of rows that 0.2.0 wrote. If the source
/// still runs that module, it has not recomputed those times, so this cluster does.
pub(crate) async fn adopt_rules(
    api: &Api,
    context: &RequestContext,
    source: &ApplicationInfo,
    followed: &[Followed],
    replace: bool,
) -> Result<(), ApiError> {
    let can_recompute = api.cluster.catalog().has(Feature::DocumentsUpgrade);
    let mut versions = source.versions.iter();
    let active = versions.find(|version| Some(version.manifest.version) == source.in_force);
    let mut commands = active.into_iter().flat_map(|active| &active.manifest.commands);
    let is_recomputed = commands.any(|command| command.name == "recompute_expiry");
    let former_rules = |collection: &Followed| -> Vec<u64> {
        let name = &collection.from;
        if is_recomputed {
            let listed = active.and_then(|active| active.config.get(&expiry::former_key(name))?.as_array());
            return listed
                .into_iter()
                .flatten()
                .rev()
                .filter_map(serde_json::Value::as_u64)
                .collect();
        }
        let rules = source.versions.iter();
        let rules = rules.filter_map(|version| version.config.get(name)?.get("expire_after_ms")?.as_u64());
        rules
            .filter(|rule| Some(*rule) != collection.rules.expire_after_ms)
            .collect()
    };
    let alter = |manifest: &mut AppManifest| {
        for own in collections_of(manifest) {
            let Some(collection) = followed.iter().find(|collection| collection.to == own.name) else {
                continue;
            };
            if replace {
                put_collection(manifest, &own.name, &merge_rules(&collection.rules, &own.rules));
            }
            // Skip a collection whose expiry rule differs from the source's, because the takeover will be refused in
            // that case.
            if can_recompute && (replace || own.rules.expire_after_ms == collection.rules.expire_after_ms) {
                for rule in former_rules(collection) {
                    expiry::add_former(manifest, &own.name, rule);
                    if !is_recomputed {
                        expiry::extend_documents(manifest, &own.name);
                    }
                }
            }
        }
    };
    if change(api, context, &alter).await?.done {
        return Ok(());
    }
    let detail = "the source's rules are still being applied to the collections. Try again later";
    Err(ApiError::new(Code::Unavailable, detail))
}

/// Returns the serving cluster's rules for a collection, plus any non-unique indexes that only the other cluster has.
fn merge_rules(serving: &CollectionRules, other: &CollectionRules) -> CollectionRules {
    let mut both = serving.clone();
    let is_new = |index: &&IndexSpec| !index.unique && serving.indexes.iter().all(|known| known.name != index.name);
    both.indexes.extend(other.indexes.iter().filter(is_new).cloned());
    both
}

/// Fails if another cluster has taken over since the request arrived. The request's change may then have been applied
/// to either cluster.
pub(super) fn require_serving(catalog: &Catalog, context: &RequestContext) -> Result<(), ApiError> {
    if catalog.cluster.service.successor().is_some() && !context.is_local() {
        let detail = "another cluster took over during this request, and may not have the change. Repeat the request";
        return Err(ApiError::new(Code::OutcomeUnknown, detail));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merge_prefers_serving_rules_and_keeps_indexes() {
        let index = |name: &str, field: &str| IndexSpec {
            name: name.into(),
            fields: vec![field.into()],
            unique: false,
        };
        let serving = CollectionRules {
            indexes: vec![index("author", "author")],
            versions: Some(3),
            ..CollectionRules::default()
        };
        let other = CollectionRules {
            indexes: vec![index("author", "writer"), index("year", "year")],
            versions: Some(10),
            expire_after_ms: Some(5),
            ..CollectionRules::default()
        };
        let expected = CollectionRules {
            indexes: vec![index("author", "author"), index("year", "year")],
            versions: Some(3),
            ..CollectionRules::default()
        };
        assert_eq!(merge_rules(&serving, &other), expected);
    }
}
