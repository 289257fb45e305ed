//! The rules of collections in a takeover.

use std::sync::Arc;

use axum::http::HeaderMap;
use client::wire::{ApplicationInfo, Code, CollectionRules, Manifest};
use machine::{Catalog, Feature};

use super::{change, collections_of, expiry, put_collection};
use crate::codes::ApiError;
use crate::http::Api;
use crate::migration::{cutover_redirect, sync_schema};

/// A collection of the source cluster whose documents are copied unchanged.
pub(crate) struct Followed {
    /// The collection's name in the source cluster.
    pub from: String,
    /// The collection's name in this cluster.
    pub to: String,
    /// The collection's rules in the source cluster.
    pub rules: CollectionRules,
}

/// Prepares the followed collections for a takeover. With `replace`, they get the source's rules.
///
/// They also get the source's former expiry rules, which identify the rule-based expiry times of rows that 0.2.0 wrote. If the source
/// still runs that module, it has not recomputed those times, so this cluster does.
pub(crate) async fn adopt_rules(
    api: &Arc<Api>,
    headers: &HeaderMap,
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
    let alter = |manifest: &mut Manifest| {
        for own in collections_of(manifest) {
            let Some(collection) = followed.iter().find(|collection| collection.to == own.name) else {
                continue;
            };
            if replace {
                put_collection(
                    manifest,
                    &own.name,
                    &sync_schema::merge_rules(&collection.rules, &own.rules),
                );
            }
            // With another rule, the takeover is refused.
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
    if change(api, headers, &alter).await?.done {
        return Ok(());
    }
    let detail = "the source's rules are still being applied to the collections. Try again later";
    Err(ApiError::new(Code::Unavailable, detail))
}

/// Fails if another cluster has taken over since the request arrived. Its change may then have been applied to either cluster.
pub(super) fn require_serving(catalog: &Catalog, headers: &HeaderMap) -> Result<(), ApiError> {
    if catalog.cluster.service.successor().is_some() && !cutover_redirect::is_local(headers) {
        let detail = "another cluster took over during this request, and may not have the change. Repeat the request";
        return Err(ApiError::new(Code::OutcomeUnknown, detail));
    }
    Ok(())
}
