//! The workflows that create, change and drop collections. Each one plans changes of the `documents` application on the
//! client's behalf, and waits for them.

use client::wire::{AppManifest, Code, CollectionRules, Planned};
use machine::{Action, Catalog, ChangeId, Consistency, Feature, Level, Read, ReadValue, Right, Stage, Step};
use serde::de::DeserializeOwned;

use super::expiry::{self, ExpiryImpact};
use super::manifest::{check_name, exists, has, put_collection, remove_collection, rules_of, unknown};
use super::{APPLICATION, next_version, permanent_drop, schema, takeover, unmatched_fields};
use crate::apps;
use crate::apps::service::{Module, StepChange};
use crate::codes::{self, ApiError};
use crate::documents::input;
use crate::limits::REROUTE_PAUSE;
use crate::service::{Api, RequestContext};

/// The result of a change of a collection.
pub(super) struct Changed {
    pub change: Option<u64>,
    pub done: bool,
    pub expiry: Option<ExpiryImpact>,
    pub removes: Vec<String>,
    pub warnings: Vec<String>,
}

impl Changed {
    pub fn new(change: Option<u64>, done: bool) -> Changed {
        Changed {
            change,
            done,
            expiry: None,
            removes: Vec::new(),
            warnings: Vec::new(),
        }
    }
}

/// Creates a collection or replaces its rules. `shorten_expiry` confirms that existing documents may expire earlier.
pub(super) async fn set(
    api: &Api,
    context: &RequestContext,
    name: &str,
    rules: &CollectionRules,
    shorten_expiry: bool,
) -> Result<Changed, ApiError> {
    let active = rules_of(api, &api.fresh_catalog().await?.1, name)?.unwrap_or_default();
    input::check_rules(rules, &active)?;
    permanent_drop::require_finished(api, context, name).await?;
    let mut warnings = match &rules.schema {
        Some(schema) if rules.schema != active.schema => {
            require_module(api, context).await?;
            schema::check(api, context, name, schema).await?
        }
        // A stored schema stays valid, even if this release would reject it.
        Some(schema) => schema::warnings(api, schema).await.unwrap_or_default(),
        None => Vec::new(),
    };
    let mut changed = expiry::set_rules(api, context, name, rules, active.expire_after_ms, shorten_expiry).await?;
    warnings.extend(unmatched_fields::check(api, context, name, rules, &active).await);
    changed.warnings.extend(warnings);
    changed.removes = super::dry_run::removed_rules(&active, rules);
    Ok(changed)
}

/// Drops a collection. Its data is retained unless the drop `is_permanent`.
pub(super) async fn drop_collection(
    api: &Api,
    context: &RequestContext,
    name: &str,
    is_permanent: bool,
) -> Result<Changed, ApiError> {
    let (_, catalog) = api.fresh_catalog().await?;
    let is_repeated = is_permanent && permanent_drop::is_pending(&catalog, name);
    if !exists(&catalog, name) && !is_repeated {
        return Err(unknown(name));
    }
    if is_permanent {
        permanent_drop::run(api, context, name).await
    } else {
        change(api, context, &|manifest| remove_collection(manifest, name)).await
    }
}

/// Returns whether a collection exists, even if this node has not applied its creation yet.
pub(crate) async fn find(api: &Api, name: &str) -> Result<bool, ApiError> {
    if find_in(api, &api.cluster.catalog(), name)? {
        return Ok(true);
    }
    find_in(api, &api.fresh_catalog().await?.1, name)
}

/// Returns whether a collection exists in `catalog`. Fails if the name is invalid, or if a user has installed their own
/// `documents` application.
fn find_in(api: &Api, catalog: &Catalog, name: &str) -> Result<bool, ApiError> {
    check_name(name)?;
    if catalog.active_version(APPLICATION).is_some() {
        api.builtin()?.check_origin(catalog)?;
    }
    Ok(exists(catalog, name))
}

/// Creates a collection without rules if it does not exist.
pub(crate) async fn require(api: &Api, context: &RequestContext, name: &str) -> Result<(), ApiError> {
    require_with(api, context, name, &CollectionRules::default()).await
}

/// Creates a collection with these rules if it does not exist.
pub(crate) async fn require_with(
    api: &Api,
    context: &RequestContext,
    name: &str,
    rules: &CollectionRules,
) -> Result<(), ApiError> {
    if find_in(api, &api.cluster.catalog(), name)? {
        return Ok(());
    }
    permanent_drop::require_finished(api, context, name).await?;
    let add = |manifest: &mut AppManifest| {
        if !has(manifest, name) {
            put_collection(manifest, name, rules);
        }
    };
    if change(api, context, &add).await?.done {
        return Ok(());
    }
    let detail = format!("collection {name} is still being created, so nothing was written: retry after a delay");
    Err(ApiError::new(Code::Unavailable, detail))
}

/// Installs or upgrades the module if necessary, so that its commands and queries can be used.
pub(super) async fn require_module(api: &Api, context: &RequestContext) -> Result<(), ApiError> {
    if change(api, context, &|_| ()).await?.done {
        return Ok(());
    }
    let detail = "the documents module is still being installed: retry later; the collection was not changed";
    Err(ApiError::new(Code::Unavailable, detail))
}

/// Fails with `code` if the cluster's level does not allow `feature`, which the module of 0.2.0 lacks.
pub(crate) async fn require_current_module(api: &Api, feature: &str, code: Code) -> Result<(), ApiError> {
    let level_2 = &api.builtin()?.level_2;
    let is_current = |catalog: &Catalog| catalog.has(Feature::DocumentsUpgrade) && !level_2.is_active(catalog);
    if is_current(&api.cluster.catalog()) {
        return Ok(());
    }
    let (_, catalog) = api.fresh_catalog().await?;
    if is_current(&catalog) {
        return Ok(());
    }
    if catalog.has(Feature::DocumentsUpgrade) || catalog.cluster.level == Level(0) {
        let detail = "the documents module is still being installed, so the request had no effect: retry after a delay";
        return Err(ApiError::new(Code::Unavailable, detail));
    }
    let level = Feature::DocumentsUpgrade.level();
    let detail = format!(
        "{feature} requires cluster level {level}, so the request had no effect: raise the level first (seachange level \
         raise)"
    );
    Err(ApiError::new(code, detail))
}

/// Applies `alter` to the active manifest and plans the result, after any running change of the application has ended.
/// Installs the application if necessary. Does nothing if the manifest and module would be unchanged.
pub(super) async fn change(
    api: &Api,
    context: &RequestContext,
    alter: &(dyn Fn(&mut AppManifest) + Send + Sync),
) -> Result<Changed, ApiError> {
    let deadline = api.environment.clock.now() + api.limits.hold_max;
    loop {
        let catalog = api.initialized_catalog().await?;
        if let Some((id, ..)) = catalog.running_change(APPLICATION) {
            if blocking_documents(api, context, &catalog, id).is_some() {
                // The change is blocked by documents, and the request that planned it is no longer waiting to abort
                // it.
                abort(api, context, id).await?;
                continue;
            }
            if api.environment.clock.now() > deadline {
                let detail = format!(
                    "change {id} of the collections is still in progress, so the request had no effect: `GET \
                         /v1/changes/{id}` shows its blockers"
                );
                return Err(ApiError::new(Code::ChangeRefused, detail));
            }
            api.environment.sleep(REROUTE_PAUSE).await;
            continue;
        }
        let Some(manifest) = api.builtin()?.next_manifest(&catalog, alter)? else {
            return Ok(Changed::new(None, true));
        };
        permanent_drop::check_preserved(&catalog, &manifest)?;
        let version = manifest.version;
        let error = match plan(api, context, &catalog, manifest).await {
            Ok(change) => return wait_for_change(api, context, change).await,
            Err(error) => error,
        };
        // Retry if the plan lost a race with a concurrent change.
        let (_, now) = api.fresh_catalog().await?;
        let lost_race = now.running_change(APPLICATION).is_some() || next_version(&now) != version;
        if error.code() != Code::ChangeRefused || !lost_race {
            return Err(error);
        }
    }
}

/// Uploads the module unless it is already active, and plans the change.
pub(super) async fn plan(
    api: &Api,
    context: &RequestContext,
    catalog: &Catalog,
    manifest: AppManifest,
) -> Result<ChangeId, ApiError> {
    let release = api.builtin()?.release(catalog);
    if !release.is_active(catalog) {
        let module = Module {
            digest: release.digest,
            bytes: release.module.clone(),
        };
        let _permit = apps::service::admit_module(api).await?;
        let stored = apps::service::store_module(api, context.call(module)?).await?;
        stored.into_result().await?;
    }
    let planned = apps::service::plan(api, context.call(release.plan(manifest))?).await?;
    let Planned { change } = planned.into_result().await?;
    Ok(ChangeId(change))
}

/// Waits until a change ends or the request's hold time expires.
pub(super) async fn wait_for_change(api: &Api, context: &RequestContext, id: ChangeId) -> Result<Changed, ApiError> {
    let deadline = api.environment.clock.now() + api.limits.hold_max;
    loop {
        let catalog = api.cluster.catalog();
        takeover::require_serving(&catalog, context)?;
        let stage = catalog.changes.get(&id).map(|change| change.stage);
        let done = match stage {
            Some(Stage::Finalized) => true,
            Some(Stage::Aborted | Stage::Reverted) => {
                let detail = format!("change {id} was aborted or reverted, so the request had no effect");
                return Err(ApiError::new(Code::ChangeRefused, detail));
            }
            Some(Stage::Preparing | Stage::Ready | Stage::Switched) | None => false,
        };
        if !done && let Some((code, detail)) = blocking_documents(api, context, &catalog, id) {
            // Abort the change, which would otherwise block all other changes until the documents are fixed.
            abort(api, context, id).await?;
            let detail = format!("{detail}; the request had no effect");
            return Err(ApiError::new(code, detail));
        }
        if done || api.environment.clock.now() > deadline {
            return Ok(Changed::new(Some(id.0), done));
        }
        api.environment.sleep(REROUTE_PAUSE).await;
    }
}

async fn abort(api: &Api, context: &RequestContext, id: ChangeId) -> Result<(), ApiError> {
    let step = StepChange {
        change: id,
        step: Step::Abort,
        reason: None,
    };
    let aborted = apps::service::step(api, context.call(step)?).await?;
    aborted.into_result().await.map(drop)
}

/// Describes the documents that violate an index added by change `id`, once that index is fully built, or that
/// its conversion has failed on.
fn blocking_documents(api: &Api, context: &RequestContext, catalog: &Catalog, id: ChangeId) -> Option<(Code, String)> {
    if let Some(detail) = super::conversion::blocked_switch(api, context, catalog, id) {
        return Some((Code::DocumentInvalid, detail));
    }
    let indexes = catalog.indexes.get(APPLICATION)?.stored.values();
    let mut built = indexes.filter(|index| index.pending_change == Some(id) && index.done.is_some());
    let index = built.find(|index| index.duplicates > 0 || index.failed > 0)?;
    let (name, table) = (&index.spec.name, &index.spec.table);
    let (code, count, problem) = if index.duplicates > 0 {
        let problem = "have the same values as others in the unique index";
        (Code::DocumentDuplicate, index.duplicates, problem)
    } else {
        (Code::DocumentInvalid, index.failed, "exceed the limits of the index")
    };
    if !may_read(api, context, table) {
        let detail = format!("some documents {problem} {name} (listing them requires `read documents {table}`)");
        return Some((code, detail));
    }
    let sample = index
        .samples
        .first()
        .map_or_else(String::new, |sample| format!(" ({})", sample.message()));
    Some((code, format!("{count} documents {problem} {name}{sample}")))
}

/// Returns whether a response to the caller may include ids, values and counts of the collection's documents.
pub(super) fn may_read(api: &Api, context: &RequestContext, name: &str) -> bool {
    let permission = Action::within(Right::Read, APPLICATION, name);
    api.cluster
        .catalog()
        .allows(context.requester.caller.as_ref(), &permission)
}

/// Runs a query of the module. It checks no permission, so the caller must decide what the client may see of the reply.
pub(super) async fn read_query<T: DeserializeOwned>(api: &Api, query: Read) -> Result<T, ApiError> {
    match api.read(query, Consistency::Linearizable).await?.value {
        ReadValue::Reply(reply) => serde_json::from_slice(&reply)
            .map_err(|error| ApiError::new(Code::Internal, format!("cannot read the reply to a query: {error}"))),
        ReadValue::Refused(reason) => Err(codes::from_documents_refusal(&reason)),
        ReadValue::Document(_)
        | ReadValue::Pairs { .. }
        | ReadValue::Usage(_)
        | ReadValue::Feed { .. }
        | ReadValue::Remainders(_) => Err(codes::wrong_value()),
    }
}
