//! Schema synchronization before a takeover. It copies the tables and collection rules that the source cluster has
//! gained since the migration started.

use std::collections::BTreeMap;

use client::Admin;
use client::wire::{Code, Collection, CollectionList};
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::{Catalog, ChangeId, ClusterId, PlanTakeover, Stage};

use super::dropped::{drop_collections, droppable};
use super::migrations::plan_additional;
use crate::codes::ApiError;
use crate::documents::collections;
use crate::documents::collections::takeover::{self, Followed};
use crate::limits::REROUTE_PAUSE;
use crate::migration::remote::remote_error;
use crate::service::{Api, RequestContext};

/// The tables that a takeover adds and drops before it is planned.
#[derive(Default)]
pub(super) struct Preparation {
    /// The source's new tables, by application.
    new_tables: BTreeMap<String, Vec<String>>,
    /// The copied collections that the source has dropped.
    dropped: Vec<String>,
}

impl Preparation {
    /// Derives the preparation from a takeover's findings, and updates those that it resolves.
    pub async fn of(
        catalog: &Catalog,
        source_admin: &Admin,
        cluster: ClusterId,
        findings: &mut [Finding],
    ) -> Result<Preparation, ApiError> {
        let mut preparation = Preparation::default();
        let new = findings.iter().filter(|finding| finding.code == Finding::NEW_TABLE);
        for (application, table) in new.filter_map(|finding| finding.name.split_once('.')) {
            let tables = preparation.new_tables.entry(application.to_owned()).or_default();
            tables.push(table.to_owned());
        }
        let is_dropped =
            |finding: &Finding| finding.code == Finding::DROPPED_COLLECTION && finding.status == FindingStatus::Blocked;
        if !findings.iter().any(is_dropped) {
            return Ok(preparation);
        }
        let tables = source_admin.tables(collections::APPLICATION).await;
        let tables = tables.map_err(remote_error)?.tables;
        let tables: Vec<String> = tables.into_iter().map(|table| table.name).collect();
        let droppable = droppable(catalog, cluster, &tables);
        for finding in findings.iter_mut().filter(|finding| is_dropped(finding)) {
            let from = finding.name.split_once('.').map(|(_, from)| from);
            let plans = catalog.migrations_from(cluster).map(|(.., migration)| &migration.plan);
            let plans = plans.filter(|plan| plan.application == collections::APPLICATION);
            let table = plans
                .flat_map(|plan| &plan.tables)
                .find(|table| Some(&*table.from) == from);
            if let Some(name) = table.map(|table| table.to.clone()).filter(|to| droppable.contains(to)) {
                finding.status = FindingStatus::Change;
                finding.message = format!("the switch drops collection {name}, because the source has dropped it");
                preparation.dropped.push(name);
            }
        }
        Ok(preparation)
    }
}

/// Copies the source's new tables and the rules of its collections. Tables are added only to applications that are migrated as a
/// whole. The source keeps serving meanwhile, so the takeover compares both again after the fence.
pub(super) async fn sync(
    api: &Api,
    context: &RequestContext,
    source_admin: &Admin,
    plan: &PlanTakeover,
    preparation: Preparation,
) -> Result<(), ApiError> {
    // Keep the calls on this cluster. Before a revert it has a successor, to which it would otherwise forward its own
    // changes.
    let context = &context.for_this_cluster();
    let catalog = api.fresh_catalog().await?.1;
    for (application, tables) in preparation.new_tables {
        let parent = (catalog.migrations_from(plan.cluster))
            .find(|(.., migration)| migration.plan.whole && migration.plan.application == application)
            .map(|(id, ..)| id);
        if let Some(parent) = parent {
            let id = plan_additional(api, context, &catalog, parent, tables).await?;
            wait_for_initial_copy(api, id).await?;
        }
    }
    if !preparation.dropped.is_empty() {
        drop_collections(api, context, &preparation.dropped).await?;
    }
    sync_rules(api, context, source_admin, plan).await
}

/// Waits until a migration has finished its initial copy, or half of the request's hold time has passed.
async fn wait_for_initial_copy(api: &Api, id: ChangeId) -> Result<(), ApiError> {
    let deadline = api.environment.clock.now() + api.limits.hold_max / 2;
    loop {
        let catalog = api.cluster.catalog();
        let stage = catalog.changes.get(&id).map(|change| change.stage);
        if stage.is_some_and(|stage| stage != Stage::Preparing) {
            return Ok(());
        }
        if api.environment.clock.now() > deadline {
            let detail =
                format!("migration {id} is still copying the source cluster's new tables: retry when it has finished");
            return Err(ApiError::new(Code::ChangeRefused, detail));
        }
        api.environment.sleep(REROUTE_PAUSE).await;
    }
}

async fn sync_rules(
    api: &Api,
    context: &RequestContext,
    source_admin: &Admin,
    takeover: &PlanTakeover,
) -> Result<(), ApiError> {
    let catalog = api.fresh_catalog().await?.1;
    let excludes = |name: &str| takeover.excluded.iter().any(|excluded| excluded == name);
    let (mut is_whole, mut tables) = (false, Vec::new());
    for (id, _, migration) in catalog.migrations_from(takeover.cluster) {
        let plan = &migration.plan;
        if !plan.follow || !catalog.is_builtin_documents(&plan.application) || excludes(&plan.application) {
            continue;
        }
        is_whole |= plan.whole;
        for (position, table) in plan.tables.iter().enumerate() {
            let is_unchanged = takeover::copies_unchanged(&catalog, id, position, table);
            if is_unchanged && !excludes(&format!("{}.{}", plan.application, table.from)) {
                tables.push(table);
            }
        }
    }
    if tables.is_empty() {
        return Ok(());
    }
    let list: CollectionList = source_admin
        .http()
        .get_json("/v1/collections")
        .await
        .map_err(remote_error)?;
    if list.collections.is_empty() {
        return Ok(());
    }
    let source = source_admin.app(collections::APPLICATION).await.map_err(remote_error)?;
    let followed = |Collection { name: from, rules }| {
        let to = tables.iter().find(|table| table.from == from)?.to.clone();
        Some(Followed { from, to, rules })
    };
    let followed: Vec<Followed> = list.collections.into_iter().filter_map(followed).collect();
    // If the operator selected the tables, the operator may also have set their rules, so those are not replaced.
    let is_revert = catalog.cluster.service.successor().is_some();
    let replace = is_revert || is_whole;
    takeover::adopt_rules(api, context, &source, &followed, replace).await
}
