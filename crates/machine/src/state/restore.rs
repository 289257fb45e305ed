//! Creating a new cluster from the state of another cluster.

use std::collections::BTreeSet;

use super::system::CATALOG_KEY;
use crate::log::codec::Codec;
use crate::migration::model::lineage::Lineage;
use crate::{
    Catalog, ClusterId, Feature, Level, MemberCatalog, NodeId, RegisterNode, Row, SYSTEM_TABLE, Stage, StateError,
    Subject, TableId, limits,
};

/// Returns the cluster's level, if this is the row that stores the catalog.
#[must_use]
pub fn level_in(table: TableId, key: &[u8], row: &Row) -> Option<Level> {
    catalog_in(table, key, row).map(|catalog| catalog.cluster.level)
}

/// Returns the catalog, if this is the row that stores it and it can be decoded.
#[must_use]
pub fn catalog_in(table: TableId, key: &[u8], row: &Row) -> Option<Catalog> {
    let is_it = table == SYSTEM_TABLE && key == CATALOG_KEY;
    is_it.then(|| Catalog::from_bytes(&row.document).ok())?
}

/// Converts a row of the old cluster for the new cluster. Only the catalog changes, because it describes the cluster
/// and its nodes.
///
/// The new cluster has one node, whose id the old cluster never assigned. For the catalog row, that id and the
/// cluster's level are also returned. The old cluster's tokens remain valid only if `keeps_tokens` is set.
///
/// # Errors
/// Fails if the catalog cannot be decoded.
pub fn restore_row(
    table: TableId,
    key: &[u8],
    row: Row,
    cluster: ClusterId,
    keeps_tokens: bool,
    founder: &RegisterNode,
) -> Result<(Row, Option<(NodeId, Level)>), StateError> {
    if table != SYSTEM_TABLE || key != CATALOG_KEY {
        return Ok((row, None));
    }
    let catalog = Catalog::from_bytes(&row.document);
    let mut catalog =
        catalog.map_err(|error| StateError::Damaged(format!("the catalog cannot be decoded: {error}")))?;
    let node = catalog.cluster.node_next;
    let own = std::mem::replace(&mut catalog.cluster.id, cluster);
    catalog.cluster.node_next.0 += 1;
    catalog.cluster.nodes = [(node, founder.clone().into())].into();
    catalog.voters = BTreeSet::from([node]);
    catalog.learners = BTreeSet::new();
    catalog.cluster.members = MemberCatalog::default();
    catalog.cluster.standby = Default::default();
    // The desired topology describes the old cluster's machines.
    catalog.cluster.topology = Default::default();
    catalog.cluster.settings.remove(&crate::Setting::Voters);
    // Admissions and revocations remain, so that a restore does not let an excluded machine in.
    catalog.cluster.certificates.members.clear();
    catalog.cluster.backup_configurations.clear();
    catalog.cluster.calls.continue_from_outdated_state();
    if catalog.cluster.admission.restricted {
        catalog.cluster.admission.names.insert(founder.name.clone());
    }
    // The new cluster does not inherit the old cluster's predecessors. However, a cluster that took over from the old
    // one, or may have done so since the backup, may be serving.
    let before = std::mem::take(&mut catalog.cluster.service);
    catalog.cluster.service = before.restored(own);
    if catalog.has(Feature::VerifiedMigrations) {
        *catalog.lineage = restored_lineage(std::mem::take(&mut catalog.lineage), own);
    }
    catalog.pause_keys_after_restore();
    // Changes that concern the old cluster's members or its relation to other clusters do not apply to the new cluster.
    for change in catalog.changes.values_mut().filter(|change| !change.stage.is_final()) {
        change.stage = match &change.subject {
            // The new cluster inherits the TLS settings, so a security change that has already taken effect is
            // finalized.
            Subject::Security(security_change) if security_change.after == catalog.cluster.security => Stage::Finalized,
            Subject::Members(_) | Subject::Migration(_) | Subject::Takeover(_) | Subject::Security(_) => Stage::Aborted,
            Subject::Application(_) | Subject::Level(_) => change.stage,
        };
    }
    // The readers' positions refer to the old cluster's journals.
    for journal in catalog.journals.values_mut() {
        journal.readers.clear();
    }
    if !keeps_tokens && catalog.has(Feature::Access) {
        catalog.cluster.access.forget_tokens();
        catalog.prune_scram_keys();
    }
    // Without this feature, a cursor contains no history id and identifies its feed by `since` alone. Change `since` to
    // invalidate existing cursors, which may point past the end of the backup.
    if !catalog.has(Feature::UniqueIds) {
        for feed in catalog.feeds.values_mut().flat_map(|feeds| feeds.values_mut()) {
            feed.since.0 = feed.since.0.saturating_add(1);
        }
    }
    let level = catalog.cluster.level;
    let document = catalog.to_bytes().into();
    Ok((Row { document, ..row }, Some((node, level))))
}

/// Returns the lineage of a cluster that is restored from a backup of the cluster `own`. A cluster that takes over from
/// `own` after the backup recognizes the new cluster by it.
fn restored_lineage(lineage: Lineage, own: ClusterId) -> Lineage {
    let mut restored_from = lineage.restored_from;
    restored_from.push(own);
    restored_from.drain(..restored_from.len().saturating_sub(limits::SUCCESSORS_MAX));
    Lineage {
        index_offset: lineage.index_offset,
        restored_from,
        ..Lineage::default()
    }
}
