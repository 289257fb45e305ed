//! Joining, leaving, subscriptions, and the fencing of members.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::kafka::{
    Code, Committed, ConsumerGroup, ConsumerHeartbeat, ConsumerMember, Identity, KafkaError, MemberProfile, State,
    SubscribedTopic,
};

/// The maximum size of the topic names that one heartbeat adds to the subscriptions of other members.
const SHARED_BYTES_MAX: usize = 1 << 20;

impl State {
    /// Returns whether a heartbeat changes its group, and therefore needs a log entry.
    ///
    /// # Errors
    /// Fails if apply would reject the heartbeat for a reason other than a permission or a limit.
    pub fn is_changed_by(&self, name: &str, heartbeat: &ConsumerHeartbeat) -> Result<bool, KafkaError> {
        match self.consumer_groups.get(name) {
            Some(group) => group.is_changed_by(heartbeat),
            None => self.consumer_group_for(name, heartbeat)?.is_changed_by(heartbeat),
        }
    }

    /// Returns the group to which a heartbeat applies. It is a new one unless the group already uses the consumer protocol.
    pub(super) fn consumer_group_for(
        &self,
        name: &str,
        heartbeat: &ConsumerHeartbeat,
    ) -> Result<ConsumerGroup, KafkaError> {
        if let Some(group) = self.consumer_groups.get(name) {
            return Ok(ConsumerGroup::clone(group));
        }
        if heartbeat.by.generation == 0 && self.has_members(name) {
            let reason = format!(
                "cannot join group {name:?} with group.protocol=consumer, because its members use the classic protocol: \
                 stop all of them first"
            );
            return Err(Code::GROUP_ID_NOT_FOUND.with_reason(reason));
        }
        Ok(ConsumerGroup {
            epoch: self.groups.get(name).map_or(0, |group| group.generation),
            ..ConsumerGroup::default()
        })
    }
}

impl ConsumerGroup {
    /// Returns the member with the given id.
    ///
    /// # Errors
    /// Fails if the member does not exist, or if another process has taken over its instance id.
    pub fn member(&self, id: &str, instance: &Option<String>) -> Result<&ConsumerMember, Code> {
        match self.members.get(id) {
            Some(member) if instance.is_none() || member.instance == *instance => Ok(member),
            _ if self.holder(instance).is_some() => Err(Code::FENCED_INSTANCE_ID),
            Some(_) | None => Err(Code::UNKNOWN_MEMBER_ID),
        }
    }

    fn holder(&self, instance: &Option<String>) -> Option<(&String, &Arc<ConsumerMember>)> {
        instance.as_ref()?;
        self.members.iter().find(|(_, member)| member.instance == *instance)
    }

    /// Returns the active member that has sent a heartbeat, or `None` if the sender may join.
    fn sender(&self, heartbeat: &ConsumerHeartbeat) -> Result<Option<&ConsumerMember>, KafkaError> {
        let by = &heartbeat.by;
        if by.generation == 0 {
            return match (self.members.get(&by.id), self.holder(&by.instance)) {
                (Some(member), _) if member.instance != by.instance => {
                    Err(Code::INVALID_REQUEST.with_reason("a member cannot change its group.instance.id"))
                }
                (Some(member), _) => Ok((!member.is_suspended).then_some(member)),
                (None, Some((holder, member))) if !member.is_suspended => Err(Code::UNRELEASED_INSTANCE_ID
                    .with_reason(format!(
                        "member {holder:?} still uses this group.instance.id: stop it, or wait until its session expires"
                    ))),
                (None, Some(_) | None) => Ok(None),
            };
        }
        let member = self.member(&by.id, &by.instance)?;
        // The response with the current epoch may have been lost.
        let mut reported = heartbeat.owned.iter().flatten();
        let is_retry = (member.epoch_min..member.epoch).contains(&by.generation)
            && reported.all(|partition| member.assigned.contains_key(partition));
        if member.is_suspended || (by.generation != member.epoch && !is_retry) {
            return Err(Code::FENCED_MEMBER_EPOCH.into());
        }
        Ok(Some(member))
    }

    fn is_changed_by(&self, heartbeat: &ConsumerHeartbeat) -> Result<bool, KafkaError> {
        Ok(self.sender(heartbeat)?.is_none_or(|member| {
            member.profile != heartbeat.profile
                || self.outdated_topics(heartbeat).next().is_some()
                || self.next_step(member, heartbeat).is_some()
        }))
    }

    pub(super) fn heartbeat(&mut self, heartbeat: &ConsumerHeartbeat) -> Result<(), KafkaError> {
        let (id, profile) = (&heartbeat.by.id, &heartbeat.profile);
        let is_new = self.sender(heartbeat)?.is_none() && self.admit(&heartbeat.by);
        let mut needs_targets = self.update_topics(heartbeat) || is_new;
        if let Some(member) = self.members.get_mut(id).filter(|member| member.profile != *profile) {
            needs_targets |=
                member.profile.assignor != profile.assignor || !member.profile.subscribed().eq(profile.subscribed());
            Arc::make_mut(member).profile = profile.clone();
        }
        if needs_targets {
            self.assign_targets();
        }
        self.reconcile(heartbeat);
        Ok(())
    }

    /// Adds a member with epoch 0. Returns false if it takes the place of a suspended static member.
    fn admit(&mut self, by: &Identity) -> bool {
        let holder = self.holder(&by.instance).map(|(id, _)| id.clone());
        let replaced = holder.and_then(|id| self.members.remove(&id));
        let mut member = ConsumerMember {
            instance: by.instance.clone(),
            ..ConsumerMember::default()
        };
        if let Some(replaced) = &replaced {
            member.profile = replaced.profile.clone();
            member.target = replaced.target.clone();
            self.raise_epoch();
        }
        self.members.insert(by.id.clone(), Arc::new(member));
        replaced.is_none()
    }

    /// Returns the sender's topics that have been created, deleted or extended, each with its new description.
    fn outdated_topics<'h>(
        &self,
        heartbeat: &'h ConsumerHeartbeat,
    ) -> impl Iterator<Item = (&'h String, Option<&'h SubscribedTopic>)> {
        let current = heartbeat.profile.subscribed();
        let current = current.map(|name| (name, heartbeat.topics.get(name)));
        current.filter(|(name, current)| match (self.topics.get(*name), current) {
            // A topic never loses partitions, so a lower count is from an earlier catalog.
            (Some(stored), Some(current)) => stored.id != current.id || stored.partitions < current.partitions,
            (stored, current) => stored.is_some() != current.is_some(),
        })
    }

    /// Records the sender's view of its topics, and returns whether it differs from the group's.
    fn update_topics(&mut self, heartbeat: &ConsumerHeartbeat) -> bool {
        let outdated: Vec<_> = self.outdated_topics(heartbeat).collect();
        let mut new_matches = BTreeSet::new();
        for &(name, current) in &outdated {
            let before = match current {
                Some(current) => self.topics.insert(name.clone(), *current),
                None => self.topics.remove(name),
            };
            if before.is_none() && heartbeat.profile.matched.contains(name) {
                new_matches.insert(name.clone());
            }
        }
        let bytes = new_matches.iter().map(String::len).sum::<usize>();
        if (1..=SHARED_BYTES_MAX).contains(&bytes.saturating_mul(self.members.size())) {
            self.share_matches(&heartbeat.profile, &new_matches);
        }
        !outdated.is_empty()
    }

    /// Subscribes the members with the same pattern to new topics. Otherwise, the first member to notice a topic would
    /// receive all of its partitions. A member that may not see the topic drops it in its next heartbeat.
    fn share_matches(&mut self, profile: &MemberProfile, names: &BTreeSet<String>) {
        for (id, member) in self.members.clone().iter() {
            if member.profile.pattern == profile.pattern {
                let mut member = ConsumerMember::clone(member);
                member.profile.matched.extend(names.iter().cloned());
                self.members.insert(id.clone(), Arc::new(member));
            }
        }
    }

    /// Removes a member. If `id` is empty, `instance` identifies it.
    pub(in crate::kafka) fn leave(&mut self, id: String, instance: &Option<String>) -> Result<(), Code> {
        let holder = self.holder(instance).filter(|_| id.is_empty());
        let id = holder.map_or(id, |(holder, _)| holder.clone());
        self.member(&id, instance)?;
        self.evict(&[id]);
        Ok(())
    }

    pub(in crate::kafka) fn evict(&mut self, members: &[String]) {
        if members.iter().filter_map(|id| self.members.remove(id)).count() > 0 {
            self.assign_targets();
        }
    }

    /// Records that a static member has stopped, so that another process can take its place.
    pub(in crate::kafka) fn suspend(&mut self, id: String, instance: String) -> Result<(), Code> {
        let mut member = self.member(&id, &Some(instance))?.clone();
        member.is_suspended = true;
        member.assigned.retain(|partition, _| member.target.contains(partition));
        member.revoking.clear();
        self.members.insert(id, Arc::new(member));
        Ok(())
    }

    /// Checks that a member may commit offsets. An earlier epoch suffices for the partitions that the member has owned
    /// since that epoch (KIP-1251), because a heartbeat can overtake a commit.
    pub(in crate::kafka) fn check_commit(&self, by: &Identity, offsets: &[Committed]) -> Result<(), Code> {
        let member = self.member(&by.id, &None)?;
        let has_owned = |committed: &Committed| {
            let topic = self.topics.get(&committed.topic);
            let partition = topic.map(|topic| (topic.id, committed.partition));
            let since = partition.and_then(|key| member.assigned.get(&key).or(member.revoking.get(&key)));
            since.is_some_and(|since| (*since..member.epoch).contains(&by.generation))
        };
        let is_current = !member.is_suspended && (by.generation == member.epoch || offsets.iter().all(has_owned));
        is_current.then_some(()).ok_or(Code::STALE_MEMBER_EPOCH)
    }

    pub(super) fn raise_epoch(&mut self) {
        // Clients read the epoch as a signed number.
        self.epoch = self.epoch.saturating_add(1).min(i32::MAX.cast_unsigned());
    }
}
