use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

/// Builds topics from their partition counts, and from one bit mask of subscribed topics per member.
fn topics(counts: &[u32], masks: &[u8]) -> Topics {
    let topics = counts.iter().zip(0..).map(|(&partitions, id)| {
        let subscribers = (0..masks.len()).filter(|member| masks[*member] >> id & 1 == 1);
        let topic = Topic {
            partitions,
            subscribers: subscribers.collect(),
        };
        (id, topic)
    });
    topics.filter(|(_, topic)| !topic.subscribers.is_empty()).collect()
}

fn uniform_after(before: &[Target], counts: &[u32], masks: &[u8]) -> Vec<Target> {
    let mut before = before.to_vec();
    before.resize(masks.len(), Target::new());
    uniform::assign(&topics(counts, masks), before.iter())
}

fn assert_complete(topics: &Topics, targets: &[Target]) {
    for (id, topic) in topics {
        for partition in 0..topic.partitions {
            let owners = (0..targets.len()).filter(|member| targets[*member].contains(&(*id, partition)));
            assert!(matches!(owners.collect::<Vec<_>>()[..], [owner] if topic.subscribers.contains(&owner)));
        }
    }
    let partitions = topics.values().map(|topic| topic.partitions as usize);
    assert_eq!(
        targets.iter().map(Target::len).sum::<usize>(),
        partitions.sum::<usize>()
    );
}

#[test]
fn range_keeps_equal_partitions_together() {
    let of = |partitions: &[u32]| {
        partitions
            .iter()
            .flat_map(|number| [(0, *number), (1, *number)])
            .collect()
    };
    let expected: [Target; 3] = [of(&[0, 1]), of(&[2, 3]), of(&[4])];
    assert_eq!(range(&topics(&[5, 5], &[3; 3]), 3), expected);
}

#[test]
fn new_member_receives_every_topic() {
    let alone = uniform_after(&[], &[4, 4], &[3]);
    let shared = uniform_after(&alone, &[4, 4], &[3, 3]);
    assert_eq!(shared[1], Target::from([(0, 0), (0, 1), (1, 0), (1, 1)]));
}

proptest! {
    #[test]
    fn any_subscriptions_are_covered_and_balanced(
        rounds in vec((vec(1..20_u32, 1..6), vec(any::<u8>(), 1..8)), 1..4),
    ) {
        let mut targets = Vec::new();
        for (counts, masks) in rounds {
            let topics = topics(&counts, &masks);
            assert_complete(&topics, &range(&topics, masks.len()));
            targets = uniform_after(&targets, &counts, &masks);
            assert_complete(&topics, &targets);
            for target in &targets {
                let mut others = target.iter().flat_map(|(id, _)| &topics[id].subscribers);
                prop_assert!(others.all(|other| targets[*other].len() + 1 >= target.len()));
            }
            prop_assert_eq!(&uniform_after(&targets, &counts, &masks), &targets);
        }
    }

    #[test]
    fn uniform_moves_the_fewest_partitions(counts in vec(1..40_u32, 1..5), members in 1..12_usize) {
        let total = counts.iter().sum::<u32>() as usize;
        let before = uniform_after(&[], &counts, &vec![u8::MAX; members]);
        let joined = uniform_after(&before, &counts, &vec![u8::MAX; members + 1]);
        prop_assert!(before.iter().zip(&joined).all(|(before, after)| after.is_subset(before)));
        prop_assert_eq!(joined[members].len(), total / (members + 1));
        let left = uniform_after(&joined[1..], &counts, &vec![u8::MAX; members]);
        prop_assert!(joined[1..].iter().zip(&left).all(|(before, after)| before.is_subset(after)));
    }
}
