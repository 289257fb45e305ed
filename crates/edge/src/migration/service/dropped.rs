//! Collections that the source cluster dropped while a migration was following it.

use machine::{Catalog, ClusterId};

use crate::codes::ApiError;
use crate::documents::collections::migrated;
use crate::service::{Api, RequestContext};

/// Returns the collections that a takeover from `cluster` drops. `source_tables` lists the tables that the application
/// `documents` has in that cluster.
pub(super) fn droppable(catalog: &Catalog, cluster: ClusterId, source_tables: &[String]) -> Vec<String> {
    let plans = catalog.migrations_from(cluster).map(|(id, _, one)| (id, &one.plan));
    let plans = plans.filter(|(_, plan)| plan.follow && catalog.is_builtin_documents(&plan.application));
    let obsolete = plans.flat_map(|(id, plan)| {
        let is_dropped = |position: usize| !source_tables.contains(&plan.tables[position].from);
        migrated::obsolete(catalog, id, &plan.tables, is_dropped)
    });
    obsolete.collect()
}

/// Drops the [droppable] collections in this cluster, as soon as their migration has deleted their documents.
pub(super) async fn drop_collections(api: &Api, context: &RequestContext, names: &[String]) -> Result<(), ApiError> {
    migrated::drop_when_empty(api, &context.for_this_cluster(), names).await
}
