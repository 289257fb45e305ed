//! Computes the members' targets. The assignors run in apply, so a change of their results requires a new level.

#[cfg(test)]
mod tests;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::kafka::{Assignor, ConsumerGroup, ConsumerMember, PartitionId};

/// A topic that has subscribers.
struct Topic {
    partitions: u32,
    /// The positions of the subscribed members, in ascending order.
    subscribers: Vec<usize>,
}

/// The topics by id.
type Topics = BTreeMap<u128, Topic>;
type Target = BTreeSet<PartitionId>;

impl ConsumerGroup {
    /// Starts a rebalance. It also forgets the topics that have no subscriber.
    pub(super) fn assign_targets(&mut self) {
        self.raise_epoch();
        self.assignor = self.elected_assignor();
        let before = self.members.clone();
        let mut members: Vec<_> = before.iter().collect();
        // A static member retains its position when its id changes.
        members.sort_by_key(|&(id, member)| (member.instance.is_none(), member.instance.as_ref().unwrap_or(id)));
        let mut topics = Topics::new();
        for (position, (_, member)) in members.iter().enumerate() {
            for subscribed in member.profile.subscribed().filter_map(|name| self.topics.get(name)) {
                let topic = topics.entry(subscribed.id).or_insert(Topic {
                    partitions: subscribed.partitions,
                    subscribers: Vec::new(),
                });
                topic.subscribers.push(position);
            }
        }
        self.topics.retain(|_, topic| topics.contains_key(&topic.id));
        let targets = match self.assignor {
            Assignor::Uniform => uniform::assign(&topics, members.iter().map(|(_, member)| &member.target)),
            Assignor::Range => range(&topics, members.len()),
        };
        for ((id, member), target) in members.into_iter().zip(targets) {
            if member.target != target {
                let mut member = ConsumerMember::clone(member);
                member.target = target;
                if member.is_suspended {
                    member.assigned.retain(|key, _| member.target.contains(key));
                }
                self.members.insert(id.clone(), Arc::new(member));
            }
        }
    }

    /// Returns the assignor that most members name, or the default if there is a tie.
    fn elected_assignor(&self) -> Assignor {
        let votes = |assignor| {
            let members = self.members.values();
            members
                .filter(|member| member.profile.assignor == Some(assignor))
                .count()
        };
        if votes(Assignor::Range) > votes(Assignor::Uniform) {
            Assignor::Range
        } else {
            Assignor::Uniform
        }
    }
}

/// Divides each topic into one range per subscriber. The first ranges are longer by one if there is a remainder.
fn range(topics: &Topics, members: usize) -> Vec<Target> {
    let mut targets = vec![Target::new(); members];
    for (id, topic) in topics {
        let mut partitions = 0..topic.partitions;
        for (served, member) in topic.subscribers.iter().enumerate() {
            let count = partitions.len().div_ceil(topic.subscribers.len() - served);
            targets[*member].extend(partitions.by_ref().take(count).map(|partition| (*id, partition)));
        }
    }
    targets
}
