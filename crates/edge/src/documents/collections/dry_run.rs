//! `POST /v1/collections/{collection}/dry-run`

use axum::extract::Request;
use axum::response::Response;
use client::wire::CollectionRules;
use machine::Feature;

use super::manifest::{check_name, put_collection, rules_of};
use super::service::{Changed, may_read};
use super::{
    APPLICATION, ChangeProblems, CollectionChanged, expiry, read_rules, render, schema, unmatched_fields,
    with_exact_numbers,
};
use crate::codes::ApiError;
use crate::documents::input;
use crate::http::extract::UrlPath;
use crate::service::{Api, RequestContext};

/// Check a change of a collection's rules
///
/// Validates the rules, validates the existing documents against the schema, and reports the removed rules and the effect on
/// expiry times. It builds no index, so it does not find duplicates. The request has no effect.
#[utoipa::path(
    post, path = "/v1/collections/{collection}/dry-run", tag = "documents", operation_id = "preview_collection",
    params(("collection" = String, Path, description = "The collection's name.", example = "books")),
    request_body(content = CollectionRules, description = "All rules of the collection.", example = json!({"versions": 10})),
    responses((status = 200, description = "The findings.", body = CollectionChanged), ChangeProblems),
)]
pub(crate) async fn run(
    api: Api,
    UrlPath(name): UrlPath<String>,
    context: RequestContext,
    request: Request,
) -> Result<Response, ApiError> {
    check_name(&name)?;
    let (rules, body) = read_rules(&api, request)
        .await?
        .ok_or_else(|| ApiError::malformed("the request has no rules"))?;
    let (rules, catalog) = (
        with_exact_numbers(&api, rules, &body).await?,
        api.initialized_catalog().await?,
    );
    let existing = rules_of(&api, &catalog, &name)?;
    let (active, mut found) = (existing.clone().unwrap_or_default(), Changed::new(None, true));
    input::check_rules(&rules, &active)?;
    let builtin = api.builtin()?;
    if let Some(manifest) = builtin.next_manifest(&catalog, &|it| put_collection(it, &name, &rules))? {
        crate::apps::service::validate_plan(&api, builtin.release(&catalog).plan(manifest)).await?;
    }
    if let Some(new) = rules.schema.as_ref().filter(|_| rules.schema != active.schema) {
        found.warnings = match catalog.active_version(APPLICATION) {
            Some(_) => schema::check(&api, &context, &name, new).await?,
            None => vec!["the schema was not checked, because the cluster has no collection yet".to_owned()],
        };
    }
    if existing.is_some() {
        if rules.expire_after_ms != active.expire_after_ms
            && catalog.has(Feature::DocumentsUpgrade)
            && may_read(&api, &context, &name)
        {
            found.expiry = Some(expiry::preview(&api, &name, rules.expire_after_ms).await?);
        }
        found
            .warnings
            .extend(unmatched_fields::check(&api, &context, &name, &rules, &active).await);
    }
    found.warnings.extend(
        rules
            .indexes
            .iter()
            .filter(|it| existing.is_some() && it.unique && !active.indexes.contains(it))
            .map(|it| {
                format!(
                    "the unique index {} was not checked for duplicates; the change is rejected if it has any",
                    it.name
                )
            }),
    );
    found.removes = removed_rules(&active, &rules);
    Ok(render(name, found))
}

/// Lists the indexes and rules that `after` lacks.
pub(super) fn removed_rules(before: &CollectionRules, after: &CollectionRules) -> Vec<String> {
    let [before, after] = [before, after].map(|rules| {
        let named = [
            rules.schema.as_ref().and(Some("schema")),
            rules.versions.filter(|it| *it > 0).and(Some("versions")),
            rules.versions_for_ms.and(Some("versions_for_ms")),
            rules.expire_after_ms.and(Some("expire_after_ms")),
        ];
        let indexes = rules.indexes.iter().map(|it| format!("index {}", it.name));
        let unique = rules
            .indexes
            .iter()
            .filter(|it| it.unique)
            .map(|it| format!("uniqueness of index {}", it.name));
        Vec::from_iter(
            indexes
                .chain(unique)
                .chain(named.into_iter().flatten().map(str::to_owned)),
        )
    });
    before.into_iter().filter(|it| !after.contains(it)).collect()
}
