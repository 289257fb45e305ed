//! Changes of a collection's expiry rules, and their effect on existing documents.
//!
//! In addition to each collection's rules, the manifest's configuration has two kinds of member for expiry:
//!
//! - `/timers` lists timers that are set when the version becomes active. They update existing documents page by page.
//! - `/former/COLLECTION` lists earlier values of `expire_after_ms`. The module needs them to tell which expiry times
//!   of rows written by 0.2.0 came from a rule.

use client::wire::{AppManifest, Code, CollectionRules, ErrorBody};
use machine::limits::CONTRACT_BYTES_MAX;
use machine::{Catalog, Consistency, Feature, Read, TIMERS};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::builtin::parse_config;
use super::manifest::{exists, has, put_collection};
use super::service::{Changed, change, may_read, read_query, require_module};
use super::{APPLICATION, is_internal_table};
use crate::codes::ApiError;
use crate::limits::REROUTE_PAUSE;
use crate::service::{Api, RequestContext};

const EXPIRE_AFTER: &str = "expire_after_ms";
/// The maximum number of former rules that are retained per collection.
const FORMER_MAX: usize = 16;

/// The effect of a change of `expire_after_ms` on existing documents, counted before the change.
#[derive(Debug, Default, Deserialize, Serialize, utoipa::ToSchema)]
pub(crate) struct ExpiryImpact {
    /// Documents that expire earlier than before, or that did not expire before.
    shortened: u64,
    /// The shortened documents whose new expiry time has already passed.
    expired: u64,
    /// Documents that expire later than before, or no longer expire.
    extended: u64,
    /// Documents that keep their expiry time although it does not follow the rule, because they have their own `expires_at_ms`.
    left_alone: u64,
}

/// Sets a collection's rules, and recomputes the expiry times of its documents. `before` is its current `expire_after_ms`.
pub(super) async fn set_rules(
    api: &Api,
    context: &RequestContext,
    name: &str,
    rules: &CollectionRules,
    before: Option<u64>,
    confirmed: bool,
) -> Result<Changed, ApiError> {
    let catalog = api.cluster.catalog();
    let exists = exists(&catalog, name);
    let is_new_rule = before != rules.expire_after_ms;
    let put = |manifest: &mut AppManifest| put_collection(manifest, name, rules);
    if !catalog.has(Feature::DocumentsUpgrade) {
        let mut changed = change(api, context, &put).await?;
        changed.warnings.extend((exists && is_new_rule).then(|| {
            "existing documents keep their expiry times: recomputing them requires level 3 (seachange level raise)"
                .to_owned()
        }));
        return Ok(changed);
    }
    // The documents of a dropped collection cannot be counted before it is created again.
    let is_dropped = catalog.retained_table(APPLICATION, name).is_some() && !exists;
    let mut restored = None;
    if is_dropped && rules.expire_after_ms.is_some() {
        let changed = change(api, context, &put).await?;
        if !changed.done {
            return Ok(changed);
        }
        restored = changed.change;
    }
    let mut impact = None;
    if (exists || restored.is_some()) && (is_new_rule || confirmed) {
        require_module(api, context).await?;
        impact = Some(preview(api, name, rules.expire_after_ms).await?);
    }
    let shows_counts = may_read(api, context, name);
    let mut warning = None;
    match impact.as_mut().filter(|impact| impact.shortened > 0 && !confirmed) {
        Some(impact) if restored.is_some() => warning = Some(leave_unchanged(impact, shows_counts)),
        Some(impact) => return Err(unconfirmed(name, impact, shows_counts)),
        None => {}
    }
    let shortens = impact.as_ref().is_some_and(|impact| impact.shortened > 0);
    let alter = |manifest: &mut AppManifest| {
        // Documents that were written since the preview follow the new rule too, unless the previewed rule was replaced meanwhile.
        let active = rule(&manifest.config, name, EXPIRE_AFTER);
        if has(manifest, name) && (shortens || (is_new_rule && active == before)) {
            set_timer(manifest, &timer_key(name), recompute(name, rules.expire_after_ms));
        }
        put(manifest);
    };
    let changed = change(api, context, &alter).await?;
    Ok(Changed {
        change: changed.change.or(restored),
        done: changed.done && wait_for_recomputation(api, name).await?,
        expiry: impact.filter(|_| shows_counts),
        removes: Vec::new(),
        warnings: Vec::from_iter(warning),
    })
}

/// Moves the count of documents that would expire earlier from `shortened` to `left_alone`, and returns a warning about
/// those documents.
fn leave_unchanged(impact: &mut ExpiryImpact, shows_counts: bool) -> String {
    let count = std::mem::take(&mut impact.shortened);
    impact.left_alone += count;
    impact.expired = 0;
    let count = if shows_counts {
        count.to_string()
    } else {
        "some".to_owned()
    };
    format!(
        "{count} documents of the dropped collection keep their expiry times: to apply the rule to them, repeat the request with \
         ?shorten_expiry=true"
    )
}

fn unconfirmed(name: &str, impact: &ExpiryImpact, shows_counts: bool) -> ApiError {
    let effect = if shows_counts {
        format!(
            "{} documents of {name} would expire earlier, {} of them immediately ({} would expire later, and {} with their own \
             expiry time would be left alone)",
            impact.shortened, impact.expired, impact.extended, impact.left_alone
        )
    } else {
        format!(
            "documents of {name} would expire earlier, possibly immediately (counting them requires `read documents {name}`)"
        )
    };
    let detail =
        format!("the rule was not changed: {effect}. To confirm, repeat the request with ?shorten_expiry=true");
    ApiError::new(Code::ChangeRefused, detail).with_reason(ErrorBody::EXPIRY_SHORTENED)
}

pub(super) async fn preview(api: &Api, name: &str, rule: Option<u64>) -> Result<ExpiryImpact, ApiError> {
    #[derive(Deserialize)]
    struct Page {
        #[serde(flatten)]
        impact: ExpiryImpact,
        next: Option<String>,
    }
    let (mut total, mut after) = (ExpiryImpact::default(), None);
    loop {
        let payload = json!({"collection": name, EXPIRE_AFTER: rule, "now_ms": api.now().log.0, "after": after});
        let query = Read::Query {
            application: APPLICATION.to_owned(),
            query: "preview_expiry".to_owned(),
            payload: payload.to_string().into(),
        };
        let Page { impact, next } = read_query(api, query).await?;
        total.shortened += impact.shortened;
        total.expired += impact.expired;
        total.extended += impact.extended;
        total.left_alone += impact.left_alone;
        if next.is_none() {
            return Ok(total);
        }
        after = next;
    }
}

/// Waits until the collection's timer has processed its last page. Returns `false` if that takes too long.
pub(super) async fn wait_for_recomputation(api: &Api, name: &str) -> Result<bool, ApiError> {
    let deadline = api.environment.clock.now() + api.limits.hold_max;
    let read_timer = || api.get(APPLICATION, TIMERS, timer_key(name), Consistency::Linearizable);
    while read_timer().await?.1.is_some() {
        if api.environment.clock.now() > deadline {
            return Ok(false);
        }
        api.environment.sleep(REROUTE_PAUSE).await;
    }
    Ok(true)
}

/// Adds the timers and former rules that the differences between two manifests require. These timers never make a
/// document expire earlier.
pub(super) fn follow_rules(catalog: &Catalog, active: &AppManifest, next: &mut AppManifest) {
    for name in collections(active) {
        if !has(next, &name) {
            next.config.remove(&former_key(&name));
            cancel_recomputation(next, &name);
        }
    }
    for name in collections(next) {
        let [before, now] = [&active.config, &next.config].map(|config| rule(config, &name, EXPIRE_AFTER));
        let retained = catalog
            .retained_table(APPLICATION, &name)
            .filter(|_| !has(active, &name));
        if let Some(before) = before.filter(|_| before != now) {
            add_former(next, &name, before);
        }
        if (before.is_some() && before != now) || retained.is_some_and(|table| catalog.expiring.contains(&table)) {
            extend_documents(next, &name);
        }
    }
}

/// Records the expiry rules that collections had under the module of 0.2.0. That module did not recompute expiry times
/// when a rule changed, so documents may still have times from those rules.
pub(super) fn adopt_history(catalog: &Catalog, next: &mut AppManifest) {
    let mut adopted = next.clone();
    let names = collections(next);
    let contracts = catalog.contracts.get(APPLICATION).into_iter().flatten();
    let with_rules = contracts.filter(|(_, contract)| contract.config.contains(EXPIRE_AFTER));
    for config in with_rules.filter_map(|(_, contract)| parse_config(&contract.config).ok()) {
        for name in &names {
            let former = rule(&config, name, EXPIRE_AFTER);
            if let Some(former) = former.filter(|_| former != rule(&next.config, name, EXPIRE_AFTER)) {
                add_former(&mut adopted, name, former);
                extend_documents(&mut adopted, name);
            }
        }
    }
    // The upgrade must also succeed if the rules are at their size limit.
    if serde_json::to_vec(&adopted.config).is_ok_and(|config| config.len() <= CONTRACT_BYTES_MAX) {
        *next = adopted;
    }
}

fn collections(manifest: &AppManifest) -> Vec<String> {
    let names = manifest.tables.iter().map(|table| &table.name);
    names.filter(|name| !is_internal_table(name)).cloned().collect()
}

fn rule(config: &Map<String, Value>, collection: &str, name: &str) -> Option<u64> {
    config.get(collection)?.get(name)?.as_u64()
}

pub(super) fn former_key(collection: &str) -> String {
    format!("/former/{collection}")
}

fn timer_key(collection: &str) -> String {
    format!("expiry/{collection}")
}

pub(super) fn add_former(manifest: &mut AppManifest, collection: &str, rule: u64) {
    let former = manifest.config.entry(former_key(collection));
    if let Value::Array(former) = former.or_insert_with(|| json!([])) {
        former.retain(|known| *known != rule);
        former.insert(0, rule.into());
        former.truncate(FORMER_MAX);
    }
}

/// Returns the timer that recomputes a collection's expiry times. The timer makes documents expire earlier only while
/// the collection's rule equals `confirmed`.
fn recompute(collection: &str, confirmed: Option<u64>) -> Value {
    let (timer, shorten) = (timer_key(collection), confirmed.is_some());
    let payload = json!({"collection": collection, "timer": timer, "shorten": shorten, EXPIRE_AFTER: confirmed});
    json!({"at_ms": 0, "command": "recompute_expiry", "version": 1, "payload": payload})
}

pub(super) fn cancel_recomputation(manifest: &mut AppManifest, collection: &str) {
    set_timer(manifest, &timer_key(collection), Value::Null);
}

pub(super) fn extend_documents(manifest: &mut AppManifest, collection: &str) {
    set_timer(manifest, &timer_key(collection), recompute(collection, None));
}

/// Adds a timer to the manifest, unless it already has one with this key. A `null` timer cancels a pending one.
pub(super) fn set_timer(manifest: &mut AppManifest, key: &str, timer: Value) {
    if let Value::Object(timers) = manifest.config.entry(TIMERS).or_insert_with(|| json!({})) {
        timers.entry(key).or_insert(timer);
    }
}
