//! Tests of Kafka consumer groups.

pub(super) mod consumer_protocol;

use super::Run;
use crate::kafka::*;
use crate::limits::*;
use crate::{Body, CommitConsumer, Decision, Level, Offset};

impl Run {
    fn in_group(&mut self, step: GroupStep) -> Result<u64, Code> {
        self.operate(Operation::Group {
            group: "G/1".into(),
            step,
        })
    }

    /// Formats the group's phase, its generation, and each member's assignment.
    fn group(&self) -> String {
        let group = &self.machine.kafka().groups["G/1"];
        let members = group
            .members
            .iter()
            .map(|(id, member)| format!(" {id}:{}", String::from_utf8_lossy(&member.assignment)));
        format!("{:?} {}{}", group.phase, group.generation, members.collect::<String>())
    }

    fn stable() -> Run {
        let mut run = Run::with_topic(&[]);
        let assignments = [("a".into(), "0".into()), ("b".into(), "1".into())].into();
        for step in [
            join("a", None, &["range"]),
            join("b", Some("box"), &["sticky", "range"]),
            GroupStep::Settle { generation: 0 },
            GroupStep::Assign {
                by: identity("a", 1),
                assignments,
            },
        ] {
            assert_eq!(run.in_group(step), Ok(1));
        }
        run
    }
}

fn join(id: &str, instance: Option<&str>, protocols: &[&str]) -> GroupStep {
    let protocols = protocols.iter().map(|name| (name.to_string(), "t".into())).collect();
    let member = Member {
        instance: instance.map(Into::into),
        protocols,
        ..Member::default()
    };
    GroupStep::Join {
        id: id.into(),
        is_new: true,
        protocol_type: "consumer".into(),
        member,
    }
}

fn identity(id: &str, generation: u32) -> Identity {
    Identity {
        id: id.into(),
        instance: (id == "b").then(|| "box".into()),
        generation,
    }
}

fn commit(by: Option<Identity>, topic: &str, partitions: u32) -> GroupStep {
    let one = |partition| Committed {
        topic: topic.into(),
        partition,
        offset: Some(Offset(3)),
        metadata: String::new(),
    };
    GroupStep::Commit {
        by,
        offsets: (0..partitions).map(one).collect(),
    }
}

#[test]
fn rebalance_waits_for_members_and_fences_generation() {
    let mut run = Run::stable();
    run.clean_after(GROUP_IDLE_MS_MAX);
    assert_eq!(
        run.in_group(join("c", None, &["sticky"])),
        Err(Code::INCONSISTENT_GROUP_PROTOCOL)
    );
    assert_eq!(run.group(), "Stable 1 a:0 b:1");
    assert_eq!(run.in_group(join("c", None, &["range"])), Ok(2));
    run.in_group(commit(Some(identity("a", 1)), "t", 1)).unwrap();
    run.in_group(GroupStep::Settle { generation: 0 }).unwrap();
    assert_eq!(run.group(), "Joining 1 a:0 b:1 c:");
    run.in_group(GroupStep::Settle { generation: 1 }).unwrap();
    assert_eq!(run.group(), "Assigning 2 b: c:");
    for (by, code) in [
        (Some(identity("a", 1)), Code::UNKNOWN_MEMBER_ID),
        (Some(identity("b", 1)), Code::ILLEGAL_GENERATION),
        (Some(identity("c", 2)), Code::REBALANCE_IN_PROGRESS),
        (None, Code::UNKNOWN_MEMBER_ID),
    ] {
        assert_eq!(run.in_group(commit(by, "t", 1)), Err(code));
    }
    assert_eq!(run.in_group(GroupStep::Delete), Err(Code::NON_EMPTY_GROUP));
    run.in_group(GroupStep::Evict {
        members: vec!["b".into(), "c".into()],
    })
    .unwrap();
    assert_eq!(run.group(), "Empty 3");
}

#[test]
fn static_member_rejoins_without_rebalance() {
    let mut run = Run::stable();
    assert_eq!(run.in_group(join("b2", Some("box"), &["range"])), Ok(1));
    assert_eq!(run.group(), "Stable 1 a:0 b2:1");
    assert_eq!(
        run.in_group(commit(Some(identity("b", 1)), "t", 1)),
        Err(Code::FENCED_INSTANCE_ID)
    );
}

#[test]
fn group_offsets_expire_but_earlier_consumers_remain() {
    let mut run = Run::closed();
    run.create("t", 2, &[]);
    let step = commit(None, "t", 2);
    assert_eq!(
        run.request_as(
            "eve",
            Operation::Group {
                group: "g".into(),
                step: step.clone()
            }
        ),
        Err(Code::GROUP_AUTHORIZATION_FAILED)
    );
    let before = crate::Consumer {
        offset: Offset(0),
        committed: run.machine.time(),
    };
    run.machine.consumers.put("notes.log", "G/1", before);
    run.in_group(step).unwrap();
    run.in_group(commit(None, "notes.commands.out", 1)).unwrap();
    run.in_group(commit(None, "notes.log.v1", 1)).unwrap();
    for (ms, left) in [(GROUP_IDLE_MS_MAX - 10, 4), (10, 1)] {
        run.clean_after(ms);
        assert_eq!(run.machine.consumers().named("G/1").count(), left);
    }
    assert_eq!(
        run.machine.consumers().get("notes.log", "G/1").unwrap().offset,
        Offset(3)
    );
    assert_eq!(
        [(); 2].map(|()| run.in_group(GroupStep::Delete)),
        [Ok(0), Err(Code::GROUP_ID_NOT_FOUND)]
    );
}

#[test]
fn groups_are_bounded() {
    let mut run = Run::with_topic(&[]);
    let full = Err(Code::GROUP_MAX_SIZE_REACHED);
    assert!(
        run.in_group(join("a", None, &["range"; GROUP_PROTOCOLS_MAX + 1]))
            .is_err()
    );
    assert_eq!(run.in_group(join("a", None, &[&"x".repeat(GROUP_BYTES_MAX)])), full);
    let joined = (0..).take_while(|id| run.in_group(join(&format!("{id}"), None, &["range"])).is_ok());
    assert_eq!(joined.take(2 * GROUP_MEMBERS_MAX).count(), GROUP_MEMBERS_MAX);
    run.create("wide", 5000, &[]);
    let mut taken = |step: GroupStep| {
        let in_group = |group: &usize| Operation::Group {
            group: group.to_string(),
            step: step.clone(),
        };
        (0..GROUPS_MAX)
            .take_while(|group| run.operate(in_group(group)).is_ok())
            .count()
    };
    assert_eq!(taken(commit(None, "wide", 5000)), GROUP_OFFSETS_MAX / 5000);
    assert_eq!(taken(join("a", None, &["range"])), GROUPS_MAX - 1);
    run.topic("wide", TopicStep::Delete);
    assert_eq!(run.machine.consumers().iter().count(), 0);
}

#[test]
fn offset_metadata_has_separate_limit() {
    let mut run = Run::with_topic(&[]);
    let with = |bytes| {
        let (topic, metadata) = ("t".into(), "x".repeat(bytes));
        let offsets = vec![Committed {
            topic,
            partition: 0,
            offset: Some(Offset(0)),
            metadata,
        }];
        GroupStep::Commit { by: None, offsets }
    };
    assert_eq!(
        run.in_group(with(GROUP_METADATA_BYTES_MAX)),
        Err(Code::INVALID_COMMIT_OFFSET_SIZE)
    );
    assert_eq!(run.in_group(with(GROUP_METADATA_BYTES_MAX - 100)), Ok(0));
    assert_eq!(run.in_group(join("a", None, &["range"])), Ok(1));
}

/// Builds the join of a static member that subscribes to `topics`, followed by data that differs in every start.
fn subscribe(id: &str, topics: &[String]) -> GroupStep {
    let mut bytes = [&[0, 0][..], &(topics.len() as u32).to_be_bytes()].concat();
    for topic in topics {
        bytes.extend([&(topic.len() as u16).to_be_bytes()[..], topic.as_bytes()].concat());
    }
    bytes.extend(id.bytes());
    let mut step = join(id, id.split('-').next(), &[]);
    if let GroupStep::Join { member, .. } = &mut step {
        member.protocols = ["range", "sticky"]
            .map(|name| (name.into(), bytes.clone().into()))
            .into();
    }
    step
}

#[test]
fn static_member_with_other_topics_rebalances() {
    for (level, topics, generation) in [(3, "b a", 1), (3, "a b c", 2), (2, "a b c", 1)] {
        let (mut run, list) = (Run::at(Level(level)), |it: &str| {
            Vec::from_iter(it.split(' ').map(String::from))
        });
        run.in_group(subscribe("a-1", &list("a b"))).unwrap();
        run.in_group(GroupStep::Settle { generation: 0 }).unwrap();
        let (by, assignments) = (identity("a-1", 1), Default::default());
        run.in_group(GroupStep::Assign { by, assignments }).unwrap();
        assert_eq!(run.in_group(subscribe("a-2", &list(topics))), Ok(generation));
    }
}

#[test]
fn group_can_subscribe_to_many_topics() {
    let (mut run, topics) = (
        Run::at(Level(3)),
        Vec::from_iter((0..300).map(|it| format!("{it:0249}"))),
    );
    for member in 0..20 {
        assert_eq!(run.in_group(subscribe(&member.to_string(), &topics)), Ok(1));
    }
}

#[test]
fn only_groups_with_members_count() {
    let mut run = Run::at(Level(3));
    run.create("t", 1, &[]);
    let mut failures = |numbers: std::ops::Range<usize>, step: GroupStep| {
        let operations = numbers.map(|number| Operation::Group {
            group: number.to_string(),
            step: step.clone(),
        });
        Vec::from_iter(run.operate_all(operations).into_iter().filter_map(Result::err))
    };
    let (max, join) = (ACTIVE_GROUPS_MAX, join("a", None, &["range"]));
    assert_eq!(failures(1..max, join.clone()), []);
    assert_eq!(failures(max..2 * max, commit(None, "t", 1)), []);
    assert_eq!(failures(max..max + 2, join), [Code::GROUP_MAX_SIZE_REACHED]);
}

#[test]
#[ignore = "slow"]
fn offsets_are_bounded_from_level_3() {
    for (topic, partitions, max) in [("wide", 500, TOPIC_OFFSETS_MAX), ("audit", 1, STREAM_OFFSETS_MAX)] {
        let mut run = Run::at(Level(3));
        run.create("wide", 500, &[]);
        let step = commit(None, topic, partitions);
        let commits = (0..=max / partitions as usize).map(|number| Operation::Group {
            group: number.to_string(),
            step: step.clone(),
        });
        let failures = run.operate_all(commits).into_iter().filter_map(Result::err);
        assert_eq!(Vec::from_iter(failures), [Code::INVALID_COMMIT_OFFSET_SIZE]);
    }
}

#[test]
fn deleted_offset_creates_no_group() {
    let (mut run, mut step) = (Run::at(Level(3)), commit(None, "t", 1));
    run.create("t", 1, &[]);
    if let GroupStep::Commit { offsets, .. } = &mut step {
        (offsets[0].offset, offsets[0].metadata) = (None, "ballast".into());
    }
    assert_eq!((run.in_group(step), run.machine.kafka().groups.size()), (Ok(0), 0));
}

#[test]
fn deleted_offset_drops_metadata_from_level_3() {
    for (level, retained) in [(2, 1), (3, 0)] {
        let (mut run, mut step) = (Run::at(Level(level)), commit(None, "t", 1));
        run.create("t", 1, &[]);
        run.in_group(step.clone()).unwrap();
        if let GroupStep::Commit { offsets, .. } = &mut step {
            (offsets[0].offset, offsets[0].metadata) = (None, "ballast".into());
        }
        run.in_group(step).unwrap();
        assert_eq!(run.machine.kafka().groups["G/1"].metadata.len(), retained);
    }
}

#[test]
fn group_offsets_limit_consumers_below_level_3() {
    for (level, refusal) in [(2, Some("too_many_consumers")), (3, None)] {
        let mut run = Run::with_notes_at(Level(level), &[]);
        let commits = (0..CONSUMERS_MAX).map(|number| Operation::Group {
            group: number.to_string(),
            step: commit(None, "notes.log", 1),
        });
        assert!(run.operate_all(commits).iter().all(Result::is_ok));
        let decision = run.control(Body::CommitConsumer(CommitConsumer {
            stream: "notes.log".into(),
            consumer: "named".into(),
            offset: Offset(0),
            expected: None,
            reset: false,
        }));
        let code = match decision {
            Decision::Refused { code, .. } => Some(code),
            _ => None,
        };
        assert_eq!(code, refusal);
    }
}
