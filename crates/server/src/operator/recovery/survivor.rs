use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The state of one surviving member, as `recover collect` writes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Survivor {
    /// The cluster's id, as sixteen hexadecimal digits.
    pub cluster: String,
    /// The member's id.
    pub node: u64,
    /// The member's name.
    pub name: String,
    /// The cluster's epoch as of the last applied entry.
    pub epoch: u64,
    /// The index of the last entry in the member's log.
    pub last: u64,
    /// The term of that entry.
    pub last_term: u64,
    /// The last entry that the member knows to be committed.
    pub committed: u64,
    /// The last entry that the member has applied.
    pub applied: u64,
    /// The state digest as of `applied`.
    pub digest: String,
    /// The voter sets, of which there are two during joint consensus. A quorum needs a majority of each.
    pub voters: Vec<BTreeSet<u64>>,
    /// The names of all members, by id.
    pub names: BTreeMap<u64, String>,
    /// The members that do not become voters automatically if the cluster continues from this one.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub learners: BTreeSet<u64>,
    /// Whether the member's log may lack entries that it had acknowledged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub damaged: bool,
}

impl From<node::Survivor> for Survivor {
    fn from(survivor: node::Survivor) -> Survivor {
        let names: BTreeMap<u64, String> = survivor.names.into_iter().map(|(node, name)| (node.0, name)).collect();
        let ids = |voters: BTreeSet<machine::NodeId>| voters.into_iter().map(|node| node.0).collect();
        Survivor {
            cluster: format!("{:016x}", survivor.cluster.0),
            node: survivor.node.0,
            name: names
                .get(&survivor.node.0)
                .cloned()
                .unwrap_or_else(|| format!("node {}", survivor.node)),
            epoch: survivor.epoch,
            last: survivor.last.0.0,
            last_term: survivor.last.1.0,
            committed: survivor.committed.0,
            applied: survivor.applied.0,
            digest: survivor.digest.to_string(),
            voters: survivor.voters.into_iter().map(ids).collect(),
            names,
            learners: ids(survivor.learners),
            damaged: survivor.is_damaged,
        }
    }
}
