//! Moves a member from its assignment to its target.
//!
//! A member's epoch changes only if the member receives or releases a partition. The other members of a group therefore
//! write no entry during a rebalance.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::kafka::{ConsumerGroup, ConsumerHeartbeat, ConsumerMember, PartitionId};

pub(super) enum Step {
    /// The client must release the partitions that are not in its target.
    Revoke,
    /// The client has released those partitions. It receives a new epoch, with these additional partitions.
    Grant(BTreeSet<PartitionId>),
}

impl ConsumerGroup {
    /// Returns the step that a heartbeat allows its member to take, if any.
    pub(super) fn next_step(&self, member: &ConsumerMember, heartbeat: &ConsumerHeartbeat) -> Option<Step> {
        let epoch = heartbeat.by.generation;
        let is_joining = member.epoch == 0;
        // A heartbeat of an earlier epoch may have been delayed, and then omits partitions that the client now consumes.
        let is_outdated = epoch != 0 && epoch != member.epoch;
        let is_consumed = |partition| heartbeat.owned.as_ref().is_none_or(|owned| owned.contains(partition));
        if is_outdated || (member.is_reconciled() && !is_joining) || member.revoking.keys().any(is_consumed) {
            return None;
        }
        let assigned = member.assigned.keys();
        let lost: Vec<_> = assigned.filter(|key| !member.target.contains(key)).collect();
        if lost.iter().copied().any(is_consumed) {
            return Some(Step::Revoke);
        }
        let granted = self.available_to(&heartbeat.by.id, member);
        let has_released = !lost.is_empty() || !member.revoking.is_empty();
        (is_joining || has_released || !granted.is_empty()).then_some(Step::Grant(granted))
    }

    /// Returns the partitions that a member still lacks, and that no other member owns.
    fn available_to(&self, id: &str, member: &ConsumerMember) -> BTreeSet<PartitionId> {
        let target = member.target.iter().copied();
        let mut missing: BTreeSet<_> = target.filter(|key| !member.assigned.contains_key(key)).collect();
        let others = self.members.iter().filter(|(other, _)| *other != id);
        for partition in others.flat_map(|(_, other)| other.owned()) {
            if missing.is_empty() {
                break;
            }
            missing.remove(partition);
        }
        missing
    }

    pub(super) fn reconcile(&mut self, heartbeat: &ConsumerHeartbeat) {
        let id = &heartbeat.by.id;
        let Some(member) = self.members.get(id) else {
            return;
        };
        let Some(step) = self.next_step(member, heartbeat) else {
            return;
        };
        let mut member = ConsumerMember::clone(member);
        let lost = member.assigned.extract_if(.., |key, _| !member.target.contains(key));
        member.revoking = lost.collect();
        member.epoch_min = member.epoch_min.max(heartbeat.by.generation);
        if let Step::Grant(granted) = step {
            if member.epoch == self.epoch {
                self.raise_epoch();
            }
            if member.epoch == 0 {
                member.epoch_min = self.epoch;
            }
            member.epoch = self.epoch;
            member.revoking.clear();
            member.assigned.extend(granted.into_iter().map(|key| (key, self.epoch)));
        }
        self.members.insert(id.clone(), Arc::new(member));
    }
}
