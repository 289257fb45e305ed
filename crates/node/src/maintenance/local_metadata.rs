//! Maintains the local metadata, which a node needs when no other data is readable.

use store::log::Log;
use tracing::{info, warn};

use crate::background::StateWatch;
use crate::raft::Group;
use crate::storage::maintenance::Maintenance;

/// Keeps the members' addresses in the local metadata up to date. Also re-enables voting once this node has recovered
/// all entries that it had acknowledged. Blocks on disk I/O.
pub async fn run(mut watch: StateWatch, maintenance: Maintenance, group: Group, log: Log) {
    watch.report_rounds("local metadata");
    let lifecycle = maintenance.lifecycle();
    loop {
        let (committed, _) = log.read_committed().unwrap_or_default();
        if let Err(error) = maintenance.terms().update(&log, committed) {
            warn!(%error, "cannot save the history of terms");
        }
        let catalog = watch.catalog();
        let members = catalog.voters.union(&catalog.learners);
        let peers = members
            .filter(|id| **id != group.node())
            .filter_map(|id| Some((*id, catalog.cluster.nodes.get(id)?.peer_address.clone())));
        let peers: std::collections::BTreeMap<_, _> = peers.collect();
        // The catalog has no members before the first entry is applied, so keep the stored addresses until then.
        if !peers.is_empty() {
            lifecycle.save_peers(group.node(), peers);
        }
        if let Some(from) = lifecycle.votes_from()
            && log.flushed().is_some_and(|flushed| flushed >= from)
        {
            match lifecycle.update_metadata(|metadata| metadata.votes_from = None) {
                Ok(()) => {
                    info!(%from, "this node has recovered all entries that it had acknowledged, and votes again");
                    group.enable_elections();
                }
                Err(error) => warn!(error = error.to_string(), "cannot write the node's local metadata"),
            }
        }
        if !watch.changed().await {
            return;
        }
    }
}
