//! Applies consumer group operations: permissions, limits, offsets and expiry.

use std::sync::Arc;

use super::cleaning::Expiry;
use super::rows::Kind;
use super::{
    ApplyContext, Code, Committed, Group, GroupStep, Identity, KafkaError, OperationError, Phase, Source,
    group_deletion_permission, group_permission, is_partition,
};
use crate::log::codec::Codec;
use crate::{Caller, Consumer, Feature, Offset, Right, StateError, TimeMs, limits};

/// A group's new offset in each stream. `None` deletes the offset.
type OffsetUpdates = Vec<(String, Option<Offset>)>;

impl ApplyContext<'_, '_> {
    pub(super) fn step_group(
        &mut self,
        caller: Option<&Caller>,
        name: &str,
        step: GroupStep,
    ) -> Result<u64, OperationError> {
        check_name(name)?;
        // Only the coordinator submits `Evict` and `Settle`, so they need no permission.
        if !matches!(step, GroupStep::Evict { .. } | GroupStep::Settle { .. }) {
            self.require(
                caller,
                &step.required_permission(name),
                Code::GROUP_AUTHORIZATION_FAILED,
            )?;
        }
        let uses_consumer_protocol = self.machine.kafka.consumer_groups.contains_key(name);
        match step {
            GroupStep::Heartbeat { heartbeat } => self.consumer_heartbeat(name, &heartbeat),
            GroupStep::Suspend { id, instance } => {
                self.update_consumer_group(name, |group| group.suspend(id, instance))
            }
            GroupStep::Leave { id, instance } if uses_consumer_protocol => {
                self.update_consumer_group(name, |group| group.leave(id, &instance))
            }
            GroupStep::Evict { members } if uses_consumer_protocol => self.update_consumer_group(name, |group| {
                group.evict(&members);
                Ok(())
            }),
            GroupStep::Join { .. } if uses_consumer_protocol => {
                if self.machine.kafka.has_members(name) {
                    return Err(Code::INCONSISTENT_GROUP_PROTOCOL.into());
                }
                let generation = self.update_group(caller, name, step)?;
                self.replace_consumer_group(name, None)?;
                Ok(generation)
            }
            step => self.update_group(caller, name, step),
        }
    }

    /// Applies a step of the classic protocol, or one that both protocols share.
    fn update_group(&mut self, caller: Option<&Caller>, name: &str, step: GroupStep) -> Result<u64, OperationError> {
        let limits = self.machine.catalog.group_limits();
        let has_group_limits = self.machine.catalog.has(Feature::GroupLimits);
        let bytes_max = bytes_max(&step, limits.group_bytes);
        let before = self.machine.kafka.groups.get(name).cloned();
        let mut group = before.as_deref().cloned().unwrap_or_default();
        let (mut moves, mut committed) = (OffsetUpdates::new(), Vec::new());
        match step {
            GroupStep::Join { member, .. } if member.protocols.len() > limits::GROUP_PROTOCOLS_MAX => {
                return Err(Code::INCONSISTENT_GROUP_PROTOCOL.into());
            }
            GroupStep::Join {
                id,
                is_new,
                protocol_type,
                member,
            } => group.join(id, is_new, protocol_type, member, has_group_limits)?,
            GroupStep::Assign { by, assignments } => group.assign(&by, assignments)?,
            GroupStep::Leave { id, instance } => group.leave(id, &instance)?,
            GroupStep::Evict { members } => group.evict(&members),
            GroupStep::Settle { generation } => group.settle(generation),
            GroupStep::Commit { by, offsets } => {
                self.may_commit(name, &group, by.as_ref(), &offsets)?;
                moves = self.checked_moves(caller, name, &mut group, offsets.clone())?;
                committed = offsets;
            }
            GroupStep::Delete => return self.delete_group(caller, name, before.as_deref()).map(|()| 0),
            GroupStep::Heartbeat { .. } | GroupStep::Suspend { .. } => return Err(Code::UNKNOWN_MEMBER_ID.into()),
        }
        let generation = u64::from(group.generation) + u64::from(group.is_joining());
        // Empty groups are limited only by their offsets, so a group without members or offsets is not created.
        let is_void = before.is_none() && group.members.is_empty() && moves.iter().all(|(_, offset)| offset.is_none());
        if before.as_deref() != Some(&group) && !(is_void && has_group_limits) {
            self.check_size(name, before.as_deref(), &group, bytes_max)?;
            group.changed = self.machine.time();
            self.save_group(name, group, before.is_none().then_some(Expiry::RECHECK_MS))?;
        }
        self.move_consumers(name, moves);
        self.record_read_versions(name, &committed);
        self.supersede_staged_offsets(name, &committed)?;
        Ok(generation)
    }

    pub(super) fn require_group(&self, caller: Option<&Caller>, name: &str) -> Result<(), KafkaError> {
        check_name(name)?;
        self.require(caller, &group_permission(name), Code::GROUP_AUTHORIZATION_FAILED)
    }

    fn check_size(
        &self,
        name: &str,
        before: Option<&Group>,
        group: &Group,
        bytes_max: usize,
    ) -> Result<(), KafkaError> {
        let (groups, max) = (&self.machine.kafka.groups, self.machine.catalog.group_limits().groups);
        let is_one_more = if self.machine.catalog.has(Feature::GroupLimits) {
            let is_active = |group: &Group| !group.members.is_empty();
            is_active(group) && !before.is_some_and(is_active) && self.machine.kafka.has_active_groups(max)
        } else {
            before.is_none() && groups.size() >= max
        };
        let reason = if is_one_more {
            format!("the cluster has reached the limit of {max} consumer groups")
        } else if group.members.len() > limits::GROUP_MEMBERS_MAX {
            format!(
                "group {name:?} has reached the limit of {} members",
                limits::GROUP_MEMBERS_MAX
            )
        } else if group.members.to_bytes().len() > bytes_max {
            format!("the subscriptions and assignments of group {name:?} have reached the limit of {bytes_max} bytes")
        } else {
            return Ok(());
        };
        Err(Code::GROUP_MAX_SIZE_REACHED.with_reason(reason))
    }

    fn may_commit(&self, name: &str, group: &Group, by: Option<&Identity>, offsets: &[Committed]) -> Result<(), Code> {
        let state = &self.machine.kafka;
        match (by, state.consumer_groups.get(name)) {
            (Some(by), Some(group)) => group.check_commit(by, offsets),
            (Some(by), None) => {
                group.current(by)?;
                (group.phase != Phase::Assigning)
                    .then_some(())
                    .ok_or(Code::REBALANCE_IN_PROGRESS)
            }
            // For deleted offsets, the coordinator has already checked that no member subscribes to their topics.
            (None, _) if !state.has_members(name) || offsets.iter().all(|committed| committed.offset.is_none()) => {
                Ok(())
            }
            (None, _) => Err(Code::UNKNOWN_MEMBER_ID),
        }
    }

    /// Checks that a transaction may commit these offsets. The commit itself cannot fail.
    pub(super) fn check_staged_offsets(
        &self,
        caller: Option<&Caller>,
        name: &str,
        member: Option<&Identity>,
        offsets: Vec<Committed>,
    ) -> Result<(), KafkaError> {
        self.require_group(caller, name)?;
        let group = self.machine.kafka.groups.get(name);
        let mut group = group.map(|group| Group::clone(group)).unwrap_or_default();
        match (member, self.machine.kafka.consumer_groups.get(name)) {
            // Producers know only the classic protocol's error for an outdated member.
            (Some(member), Some(group)) => group.check_commit(member, &offsets).map_err(|code| match code {
                Code::STALE_MEMBER_EPOCH => Code::ILLEGAL_GENERATION,
                code => code,
            })?,
            (Some(member), None) => group.current(member).map(drop)?,
            (None, _) => {}
        }
        self.checked_moves(caller, name, &mut group, offsets).map(drop)
    }

    /// Applies the offsets of a transaction that commits. Those of deleted topics are dropped.
    pub(super) fn commit_staged_offsets(&mut self, name: &str, offsets: Vec<Committed>) -> Result<(), StateError> {
        let before = self.machine.kafka.groups.get(name).cloned();
        let mut group = before.as_deref().cloned().unwrap_or_default();
        self.record_read_versions(name, &offsets);
        let moves = self.moves(name, &mut group, offsets);
        let has_offset = moves.iter().any(|(_, offset)| offset.is_some());
        if (has_offset || before.is_some()) && before.as_deref() != Some(&group) {
            group.changed = self.machine.time();
            self.save_group(name, group, before.is_none().then_some(Expiry::RECHECK_MS))?;
        }
        self.move_consumers(name, moves);
        Ok(())
    }

    /// Validates the committed offsets, and stores their metadata in the group.
    fn checked_moves(
        &self,
        caller: Option<&Caller>,
        name: &str,
        group: &mut Group,
        offsets: Vec<Committed>,
    ) -> Result<OffsetUpdates, KafkaError> {
        let (catalog, consumers) = (&self.machine.catalog, self.machine.consumers());
        for committed in &offsets {
            let source = catalog.source(&committed.topic);
            let source = source.filter(|source| committed.partition < source.partitions());
            let permission = committed.required_permission(source.ok_or(Code::UNKNOWN_TOPIC_OR_PARTITION)?, name);
            self.require(caller, &permission, Code::TOPIC_AUTHORIZATION_FAILED)?;
        }
        let moves = self.moves(name, group, offsets);
        let is_new =
            |(stream, offset): &&(String, Option<Offset>)| offset.is_some() && consumers.get(stream, name).is_none();
        let new = moves.iter().filter(is_new);
        let (in_partitions, in_streams): (Vec<_>, Vec<_>) = new.partition(|(stream, _)| is_partition(stream));
        let limits = catalog.group_limits();
        let reason = if group.metadata.to_bytes().len() > limits::GROUP_METADATA_BYTES_MAX {
            let max = limits::GROUP_METADATA_BYTES_MAX;
            format!("the offset metadata of group {name:?} has reached the limit of {max} bytes")
        } else if !in_streams.is_empty() && consumers.count() + in_streams.len() > limits.consumers {
            format!(
                "the cluster has reached the limit of {} offsets in streams",
                limits.consumers
            )
        } else if !in_partitions.is_empty() && consumers.count_of_partitions() + in_partitions.len() > limits.offsets {
            format!(
                "the cluster has reached the limit of {} offsets in plain topics",
                limits.offsets
            )
        } else {
            return Ok(moves);
        };
        Err(Code::INVALID_COMMIT_OFFSET_SIZE.with_reason(reason))
    }

    /// Returns the updates for the offsets whose partitions exist, and stores their metadata in the group.
    fn moves(&self, name: &str, group: &mut Group, offsets: Vec<Committed>) -> OffsetUpdates {
        let consumers = self.machine.consumers();
        group.metadata.retain(|stream, _| consumers.get(stream, name).is_some());
        group.issued.retain(|stream| consumers.get(stream, name).is_some());
        let mut moves = OffsetUpdates::new();
        for committed in offsets {
            let source = self.machine.catalog.source(&committed.topic);
            let Some(stream) = source.and_then(|source| source.stream(committed.partition)) else {
                continue;
            };
            let Committed { offset, metadata, .. } = committed;
            if metadata.is_empty() || (offset.is_none() && self.machine.catalog.has(Feature::GroupLimits)) {
                group.metadata.remove(&stream)
            } else {
                group.metadata.insert(stream.clone(), metadata)
            };
            if offset.is_some() && !is_partition(&stream) && consumers.get(&stream, name).is_none() {
                group.issued.insert(stream.clone());
            }
            moves.push((stream, offset));
        }
        moves
    }

    /// Records the event version that each commit in an application's stream names.
    fn record_read_versions(&mut self, name: &str, offsets: &[Committed]) {
        let catalog = self.machine.catalog.clone();
        for committed in offsets.iter().filter(|committed| committed.offset.is_some()) {
            if let Some(Source::Stream { stream, version }) = catalog.source(&committed.topic) {
                self.machine.record_commit(stream, name, version);
            }
        }
    }

    fn move_consumers(&mut self, name: &str, moves: OffsetUpdates) {
        let committed = self.machine.time();
        for (stream, offset) in moves {
            match offset {
                Some(offset) => self
                    .machine
                    .consumers
                    .put(&stream, name, Consumer { offset, committed }),
                None if self.machine.consumers.remove(&stream, name).is_ok() => {
                    self.machine.forget_reader(&stream, name)
                }
                None => {}
            }
        }
    }

    fn delete_group(
        &mut self,
        caller: Option<&Caller>,
        name: &str,
        group: Option<&Group>,
    ) -> Result<(), OperationError> {
        let consumers = self.machine.consumers();
        let has_offsets =
            consumers.named(name).next().is_some() || self.machine.kafka.staged_offsets(name).next().is_some();
        match group {
            Some(_) if self.machine.kafka.has_members(name) => return Err(Code::NON_EMPTY_GROUP.into()),
            None if !has_offsets => return Err(Code::GROUP_ID_NOT_FOUND.into()),
            Some(_) | None => {}
        }
        for (stream, _) in consumers.named(name) {
            let plain = self.machine.catalog.partition_of(stream);
            let source = plain.map_or(Source::Stream { stream, version: None }, |(topic, _)| {
                Source::Plain(topic)
            });
            let mut permission = source.commit_permission(name);
            if permission.right == Right::Consume {
                permission.acl = group_deletion_permission(name).acl;
            }
            self.require(caller, &permission, Code::GROUP_AUTHORIZATION_FAILED)?;
        }
        self.drop_staged_offsets(Some(name), |_| true)?;
        Ok(self.forget_group(name, |_| true)?)
    }

    /// Removes the group if it has expired, and otherwise schedules the next check. Named consumers that the group did
    /// not create are retained.
    pub(super) fn expire_group(&mut self, name: &str, due: TimeMs) -> Result<(), StateError> {
        let group = self.machine.kafka.groups.get(name);
        let Some(group) = group.filter(|group| group.due == due).cloned() else {
            return Ok(());
        };
        let consumers = self.machine.consumers().named(name);
        let committed = consumers.map(|(_, consumer)| consumer.committed).max();
        let left = match committed {
            _ if self.machine.kafka.has_members(name) => Expiry::RECHECK_MS,
            Some(committed) => self.left_ms(committed.max(group.changed), limits::GROUP_IDLE_MS_MAX),
            None => 0,
        };
        match left {
            0 => self.forget_group(name, |stream| is_partition(stream) || group.issued.contains(stream)),
            left => self.save_group(name, Group::clone(&group), Some(left)),
        }
    }

    pub(super) fn save_group(
        &mut self,
        name: &str,
        mut group: Group,
        due_in_ms: Option<u64>,
    ) -> Result<(), StateError> {
        if let Some(ms) = due_in_ms {
            group.due = self.expire_in(ms, &Expiry::Group { name: name.to_owned() })?;
        }
        self.put(&Kind::Group.key(&[name.as_bytes()]), &group)?;
        self.machine.kafka.groups.insert(name.to_owned(), Arc::new(group));
        Ok(())
    }

    fn forget_group(&mut self, name: &str, with_offset_in: impl Fn(&str) -> bool) -> Result<(), StateError> {
        let consumers = self.machine.consumers().named(name);
        let streams = consumers.filter(|(stream, _)| with_offset_in(stream));
        let moves = streams.map(|(stream, _)| (stream.to_owned(), None)).collect();
        self.move_consumers(name, moves);
        self.replace_consumer_group(name, None)?;
        self.machine.kafka.groups.remove(name);
        self.delete(&Kind::Group.key(&[name.as_bytes()]))
    }
}

pub(super) fn check_name(name: &str) -> Result<(), Code> {
    let is_valid = !name.is_empty() && name.len() <= limits::TOPIC_NAME_BYTES_MAX && !name.contains(char::is_control);
    is_valid.then_some(()).ok_or(Code::INVALID_GROUP_ID)
}

/// Returns the limit on the encoded size of a group's members after `step`. The limit never prevents a rebalance from
/// completing or a member from leaving.
fn bytes_max(step: &GroupStep, group_bytes: usize) -> usize {
    match step {
        GroupStep::Join { is_new: true, .. } => group_bytes / 2,
        GroupStep::Join { .. } | GroupStep::Assign { .. } | GroupStep::Heartbeat { .. } => group_bytes,
        GroupStep::Commit { .. }
        | GroupStep::Leave { .. }
        | GroupStep::Evict { .. }
        | GroupStep::Settle { .. }
        | GroupStep::Suspend { .. }
        | GroupStep::Delete => usize::MAX,
    }
}
