//! Maintains the local metadata, which a node needs when no other data is readable.

use store::log::Log;
use tracing::{info, warn};

use crate::background::StateWatch;
use crate::raft::Group;
use crate::state::lifecycle::Lifecycle;

/// Keeps the members' addresses in the local metadata up to date. Also re-enables voting once this node has recovered
/// all entries that it had acknowledged.
pub async fn run(mut watch: StateWatch, lifecycle: Lifecycle, group: Group, log: Log) {
    loop {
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
