//! The uniform assignor. If all members have the same subscription, their numbers of partitions differ by at most one, and
//! no assignment with that property moves fewer partitions.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};

use super::{Target, Topics};
use crate::kafka::PartitionId;

/// The maximum number of partitions that one rebalance considers moving. It bounds the time of apply if the subscriptions
/// differ. With equal subscriptions, every candidate moves.
const CANDIDATES_MAX: usize = 1_000_000;

/// Returns the new targets of the members, given their previous ones.
pub(super) fn assign<'t>(topics: &Topics, before: impl Iterator<Item = &'t Target>) -> Vec<Target> {
    let retained = before.enumerate().map(|(member, target)| {
        let partitions = target.iter().copied();
        partitions.filter(|key| may_own(topics, member, *key)).collect()
    });
    let mut targets: Vec<Target> = retained.collect();
    place_unassigned(topics, &mut targets);
    let mut candidates_left = CANDIDATES_MAX;
    // With different subscriptions, a member can become a donor for one that the pass has already dropped.
    while balance(topics, &mut targets, &mut candidates_left) {
        candidates_left = candidates_left.saturating_sub(targets.len());
    }
    targets
}

fn may_own(topics: &Topics, member: usize, (id, partition): PartitionId) -> bool {
    let topic = topics.get(&id);
    topic.is_some_and(|topic| partition < topic.partitions && topic.subscribers.binary_search(&member).is_ok())
}

/// Gives each partition without a member to the subscriber that has the fewest. Topics with few subscribers come first.
fn place_unassigned(topics: &Topics, targets: &mut [Target]) {
    let assigned: Target = targets.iter().flatten().copied().collect();
    let mut ordered: Vec<_> = topics.iter().collect();
    ordered.sort_by_key(|(_, topic)| topic.subscribers.len());
    for (id, topic) in ordered {
        let partitions = (0..topic.partitions).map(|partition| (*id, partition));
        let mut loads = BTreeSet::new();
        for partition in partitions.filter(|partition| !assigned.contains(partition)) {
            if loads.is_empty() {
                loads.extend(topic.subscribers.iter().map(|member| (targets[*member].len(), *member)));
            }
            if let Some((load, member)) = loads.pop_first() {
                targets[member].insert(partition);
                loads.insert((load + 1, member));
            }
        }
    }
}

/// Repeatedly moves a partition to the member that has the fewest, from the member with the most that can give it one.
/// A member that finds no donor is dropped from the pass. Returns whether any partition has moved.
fn balance(topics: &Topics, targets: &mut [Target], candidates_left: &mut usize) -> bool {
    let mut loads: BTreeSet<(usize, usize)> = targets.iter().map(Target::len).zip(0..).collect();
    let mut has_moved = false;
    // Each search starts after the topic of the member's previous one, which spreads every topic over the members.
    let mut last_topics = vec![0; targets.len()];
    while let Some((load, receiver)) = loads.pop_first() {
        let cursor = (last_topics[receiver], u32::MAX);
        let donors = loads.iter().rev().take_while(|(donor_load, _)| *donor_load > load + 1);
        let candidates = donors.flat_map(|&(donor_load, donor)| {
            let later = targets[donor].range((Excluded(cursor), Unbounded));
            let partitions = later.chain(targets[donor].range((Unbounded, Included(cursor))));
            partitions.map(move |partition| (donor_load, donor, *partition))
        });
        let found = candidates.take(*candidates_left).find(|(_, _, partition)| {
            *candidates_left -= 1;
            may_own(topics, receiver, *partition)
        });
        if let Some((donor_load, donor, partition)) = found {
            targets[donor].remove(&partition);
            targets[receiver].insert(partition);
            last_topics[receiver] = partition.0;
            loads.remove(&(donor_load, donor));
            loads.extend([(donor_load - 1, donor), (load + 1, receiver)]);
            has_moved = true;
        }
    }
    has_moved
}
