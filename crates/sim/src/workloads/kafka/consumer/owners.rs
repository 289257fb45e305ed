//! Checks that no two members of the group consume a partition at the same time.
//!
//! A member that was evicted does not know it yet. Two members that hold one partition are therefore a violation only if the
//! coordinator afterwards accepts a heartbeat from each of them.

use std::collections::{BTreeMap, BTreeSet};

use crate::oracles::watch::Finding;
use crate::workloads::context::ensure;
use crate::workloads::kafka::model::ONE_OWNER;

#[derive(Default)]
pub(in crate::workloads::kafka) struct Owners {
    /// The partitions that each client consumes. A member of the classic protocol has a new name in each generation.
    held: BTreeMap<String, BTreeSet<u32>>,
    overlaps: Vec<Overlap>,
}

struct Overlap {
    partition: u32,
    /// The two members, each with whether it is known to have been a member during the overlap.
    members: BTreeMap<String, bool>,
}

/// The overlaps that had begun when a heartbeat was sent.
pub(super) struct Sent(usize);

impl Owners {
    pub(super) fn hold(&mut self, member: &str, partitions: BTreeSet<u32>) {
        let before = self.held.remove(member).unwrap_or_default();
        for &partition in partitions.difference(&before) {
            let others = self.held.iter().filter(|(_, held)| held.contains(&partition));
            self.overlaps.extend(others.map(|(other, _)| Overlap {
                partition,
                members: [(other.clone(), false), (member.to_owned(), false)].into(),
            }));
        }
        if !partitions.is_empty() {
            self.held.insert(member.to_owned(), partitions);
        }
    }

    pub(super) fn send_heartbeat(&self) -> Sent {
        Sent(self.overlaps.len())
    }

    pub(super) fn accept_heartbeat(&mut self, member: &str, sent: Sent) -> Result<(), Finding> {
        self.overlaps[..sent.0].iter_mut().try_for_each(|overlap| {
            if let Some(is_confirmed) = overlap.members.get_mut(member) {
                *is_confirmed = true;
            }
            ensure(overlap.members.values().any(|confirmed| !confirmed), ONE_OWNER, || {
                format!(
                    "{:?} both consumed partition {}",
                    overlap.members.keys(),
                    overlap.partition
                )
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlap_of_two_members_is_reported() {
        let mut owners = Owners::default();
        owners.hold("a", [0, 1].into());
        let earlier = owners.send_heartbeat();
        owners.hold("b", [1].into());
        assert_eq!(owners.accept_heartbeat("a", earlier), Ok(()));
        assert_eq!(owners.accept_heartbeat("b", owners.send_heartbeat()), Ok(()));
        let finding = owners.accept_heartbeat("a", owners.send_heartbeat());
        assert_eq!(finding.unwrap_err().0, ONE_OWNER);
    }
}
