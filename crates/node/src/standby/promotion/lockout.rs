//! Finds the backup's entries after which the new voters might reject each other's connections.
//!
//! Only a quorum could undo such an entry, so a promotion must end before it.

use std::collections::{BTreeMap, BTreeSet};

use machine::log::codec::Codec;
use machine::{Body, Catalog, ChangeId, ChangeRevocation, Digest, Entry, Index, NodeId, Readiness, Step};
use store::log::Record;

use crate::raft;

pub(super) struct Lockouts {
    voters: BTreeSet<NodeId>,
    /// The keys of their certificates.
    keys: BTreeSet<Digest>,
    /// For each TLS change, the new voters that have not reported that they are ready for it.
    unready: BTreeMap<ChangeId, BTreeSet<NodeId>>,
}

impl Lockouts {
    pub fn of(catalog: &Catalog, voters: &BTreeSet<NodeId>) -> Lockouts {
        let certificates = voters
            .iter()
            .filter_map(|node| catalog.cluster.certificates.members.get(node));
        let unready = catalog.security_change().map(|(id, change, _)| {
            let is_unready = |node: &NodeId| !matches!(change.readiness.get(node), Some(Readiness::Ready { .. }));
            (id, voters.iter().copied().filter(is_unready).collect())
        });
        Lockouts {
            voters: voters.clone(),
            keys: certificates.map(|certificate| certificate.key).collect(),
            unready: unready.into_iter().collect(),
        }
    }

    /// Examines the next record of the log.
    pub fn is_caused_by(&mut self, record: &Record) -> bool {
        let entry = raft::entry_of(record).and_then(|entry| Entry::from_bytes(entry).ok());
        entry.is_some_and(|entry| self.examine(record.index, entry.body.bare()))
    }

    fn examine(&mut self, index: Index, body: &Body) -> bool {
        match body {
            Body::ChangeRevocation(ChangeRevocation::Revoke { certificate, .. }) => {
                return self.keys.contains(&certificate.key);
            }
            Body::ChangeStep(step) if step.step == Step::Switch => {
                return self.unready.get(&step.change).is_some_and(|nodes| !nodes.is_empty());
            }
            Body::PlanSecurity(_) => drop(self.unready.insert(ChangeId(index.0), self.voters.clone())),
            Body::NodeReady(report) if matches!(report.readiness, Readiness::Ready { .. }) => {
                if let Some(nodes) = self.unready.get_mut(&report.change) {
                    nodes.remove(&report.node);
                }
            }
            _ => {}
        }
        false
    }
}
