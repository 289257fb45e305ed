//! Applies and stores the membership of groups that use the consumer protocol (KIP-848).
//!
//! An assignor computes a target for each member. Each heartbeat then moves its member towards the target: the member first
//! releases the partitions that it loses, and receives a partition only when no other member owns it. Offsets and expiry are
//! the same as in the classic protocol.

mod assignors;
mod membership;
mod reconcile;

use std::sync::Arc;

use super::cleaning::Expiry;
use super::rows::Kind;
use super::{ApplyContext, Code, ConsumerGroup, ConsumerHeartbeat, Group, KafkaError, OperationError};
use crate::log::codec::Codec;
use crate::{Feature, SharedMap, StateError, limits};

impl ApplyContext<'_, '_> {
    /// Applies a heartbeat. A member can join a group of the classic protocol only while that group is empty.
    pub(super) fn consumer_heartbeat(
        &mut self,
        name: &str,
        heartbeat: &ConsumerHeartbeat,
    ) -> Result<u64, OperationError> {
        if !self.machine.catalog.has(Feature::ConsumerProtocol) {
            return Err(Code::UNSUPPORTED_VERSION.into());
        }
        let state = &self.machine.kafka;
        let mut group = state.consumer_group_for(name, heartbeat)?;
        let before = group.members.get(&heartbeat.by.id).cloned();
        group.heartbeat(heartbeat)?;
        if before.as_ref().is_none_or(|member| member.profile != heartbeat.profile) {
            self.check_consumer_limits(name, &group, before.is_none())?;
        }
        self.save_consumer_group(name, group)
    }

    /// Applies a change that cannot exceed a limit, such as the removal of a member.
    pub(super) fn update_consumer_group(
        &mut self,
        name: &str,
        update: impl FnOnce(&mut ConsumerGroup) -> Result<(), Code>,
    ) -> Result<u64, OperationError> {
        let group = self.machine.kafka.consumer_groups.get(name);
        let mut group = ConsumerGroup::clone(group.ok_or(Code::UNKNOWN_MEMBER_ID)?);
        update(&mut group)?;
        self.save_consumer_group(name, group)
    }

    fn check_consumer_limits(&self, name: &str, group: &ConsumerGroup, is_new: bool) -> Result<(), KafkaError> {
        let state = &self.machine.kafka;
        let limits = self.machine.catalog.group_limits();
        let bytes_max = limits.group_bytes / if is_new { 2 } else { 1 };
        let reason = if !state.has_members(name) && state.has_active_groups(limits.groups) {
            format!("the cluster has reached the limit of {} consumer groups", limits.groups)
        } else if group.members.size() > limits::GROUP_MEMBERS_MAX {
            let max = limits::GROUP_MEMBERS_MAX;
            format!("group {name:?} has reached the limit of {max} members")
        } else if group.to_bytes().len() > bytes_max {
            format!("the subscriptions and assignments of group {name:?} have reached the limit of {bytes_max} bytes")
        } else {
            return Ok(());
        };
        Err(Code::GROUP_MAX_SIZE_REACHED.with_reason(reason))
    }

    /// Stores a group, and returns its epoch.
    fn save_consumer_group(&mut self, name: &str, group: ConsumerGroup) -> Result<u64, OperationError> {
        let epoch = group.epoch;
        if self.machine.kafka.has_members(name) == group.members.is_empty() {
            // The period of expiry starts when the last member leaves, and the classic protocol continues from this epoch.
            let before = self.machine.kafka.groups.get(name).cloned();
            let shared = Group {
                generation: epoch,
                protocol_type: "consumer".to_owned(),
                changed: self.machine.time(),
                ..before.as_deref().cloned().unwrap_or_default()
            };
            self.save_group(name, shared, before.is_none().then_some(Expiry::RECHECK_MS))?;
        }
        self.replace_consumer_group(name, Some(group))?;
        Ok(epoch.into())
    }

    /// Replaces or removes a group's membership. Each member has its own row, so that only the changed ones are written.
    pub(super) fn replace_consumer_group(
        &mut self,
        name: &str,
        group: Option<ConsumerGroup>,
    ) -> Result<(), StateError> {
        let before = self.machine.kafka.consumer_groups.remove(name);
        let none = SharedMap::default();
        let old_members = before.as_ref().map_or(&none, |before| &before.members);
        let new_members = group.as_ref().map_or(&none, |group| &group.members);
        let member_key = |id: &str| Kind::ConsumerMember.key(&[name.as_bytes(), &[0], id.as_bytes()]);
        for id in old_members.keys().filter(|id| !new_members.contains_key(*id)) {
            self.delete(&member_key(id))?;
        }
        for (id, member) in new_members.iter() {
            if old_members.get(id) != Some(member) {
                self.put(&member_key(id), &**member)?;
            }
        }
        let key = Kind::ConsumerGroup.key(&[name.as_bytes()]);
        let Some(group) = group else {
            return before.map_or(Ok(()), |_| self.delete(&key));
        };
        let row = group.without_members();
        if before.is_none_or(|before| before.without_members() != row) {
            self.put(&key, &row)?;
        }
        let groups = &mut self.machine.kafka.consumer_groups;
        groups.insert(name.to_owned(), Arc::new(group));
        Ok(())
    }
}

impl ConsumerGroup {
    fn without_members(&self) -> ConsumerGroup {
        ConsumerGroup {
            members: SharedMap::default(),
            ..self.clone()
        }
    }
}
