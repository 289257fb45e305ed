//! Tests of topic migrations, and of the Kafka state that a takeover transfers.

mod precopy;
mod sizes;

use bytes::Bytes;
use proptest::prelude::*;

use super::Run;
use super::kafka::keyed;
use crate::kafka::*;
use crate::limits::{CONSUMERS_MAX, PRODUCER_IDLE_MS_MAX, PURGE_ROWS_MAX, TOPIC_PAGE_BYTES, TOPIC_UPDATES_MAX};
use crate::log::codec::Codec;
use crate::migration::model::topics::{Chunk, MigrateTopics, TopicPage, TopicPageRequest};
use crate::migration::topics::TopicMigrationOptions;
use crate::{
    Body, ChangeId, ChangeStep, ClusterId, Decision, HandOver, HandoverStep, Index, Level, Offset, PlanTakeover, Step,
    StepTakeover, TakeoverStep, TimeMs, TrimStreams,
};

const COMPACT: [(&str, &str); 3] = [
    ("cleanup.policy", "compact"),
    ("min.compaction.lag.ms", "0"),
    ("delete.retention.ms", "0"),
];
const HOUR_MS: u64 = 60 * 60 * 1000;

/// Returns two clusters whose logs have different lengths, so that their topics get different ids.
fn clusters() -> (Run, Run) {
    clusters_at(Level(3))
}

fn clusters_at(level: Level) -> (Run, Run) {
    let (blue, mut green) = (Run::of(ClusterId(7), level), Run::of(ClusterId(9000), level));
    for _ in 0..100 {
        green.control(Body::Tick);
    }
    (blue, green)
}

/// Builds a batch of two records for partition 0 of `t`.
fn batch(sequenced: Option<Sequenced>) -> Operation {
    let produce = Produce {
        topic: "t".into(),
        partition: 0,
        sequenced,
        load: ProducePayload::Batch {
            count: 2,
            bytes: Bytes::new(),
        },
    };
    Operation::Produce { produce }
}

fn code(decision: Decision) -> &'static str {
    match decision {
        Decision::Refused { code, .. } => code,
        _ => "done",
    }
}

fn addresses() -> Vec<String> {
    vec!["127.0.0.1:1".to_owned()]
}

impl Run {
    /// Reads a page as a node would, assuming that every batch has two records.
    fn page_of_topics(&self, request: &TopicPageRequest) -> TopicPage {
        let (mut page, reads) = self.machine.topic_page(request, &self.rows).unwrap();
        for read in reads {
            let from = Offset(read.offsets.start.0 / 2 * 2);
            let chunk = Chunk::Batches {
                from,
                batches: vec![(2, Bytes::new()); (read.offsets.end.0 - from.0) as usize / 2],
                append_times: read.append_times,
            };
            page.chunks.insert(read.partition, chunk);
        }
        TopicPage::from_bytes(&page.to_bytes()).unwrap()
    }

    fn listing(&self) -> TopicPage {
        self.page_of_topics(&TopicPageRequest::default())
    }

    fn migrate_topics_from(&mut self, source: &mut Run, excluded: &[&str]) -> Option<ChangeId> {
        let options = TopicMigrationOptions {
            from: addresses(),
            follow: true,
            excluded: excluded.iter().map(|name| name.to_string()).collect(),
            rate: 1,
            deadline: None,
        };
        let plan = self.machine.catalog().plan_topic_migration(&source.listing(), options);
        let plan = plan.ok()?;
        source.hand_over_to(self, ChangeId(0), HandoverStep::Announce { addresses: addresses() });
        match self.control(Body::MigrateTopics(plan)) {
            Decision::Planned(change) => Some(change),
            other => panic!("{other:?}"),
        }
    }

    fn hand_over_to(&mut self, other: &Run, change: ChangeId, step: HandoverStep) -> Index {
        let to = other.machine.catalog().cluster.id;
        match self.control(Body::HandOver(HandOver { to, change, step })) {
            Decision::Done { index } => index,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the entry that the leader would propose next, and the conflict that it would report.
    fn next_topic_update(&self, source: &Run) -> (MigrateTopics, Option<String>) {
        let (catalog, own) = (self.machine.catalog(), self.listing());
        let difference = catalog.topic_difference(&own, source.page_of_topics(&catalog.topic_page_request(&own)));
        let (_, state) = catalog.topic_migration().unwrap();
        let update = MigrateTopics::Update {
            change: state.change,
            sequence: state.sequence,
            updates: difference.updates,
            expected: difference.expected,
        };
        (update, difference.conflict)
    }

    /// Applies updates until there are none. Returns their number, if the copies have reached the source's index.
    fn catch_up_with(&mut self, source: &Run) -> Option<usize> {
        for round in 0..20 {
            let (update, conflict) = self.next_topic_update(source);
            let is_idle = matches!(&update, MigrateTopics::Update { updates, .. } if updates.is_empty());
            assert_eq!(code(self.control(Body::MigrateTopics(update))), "done");
            if is_idle {
                let (migration, _) = self.machine.catalog().topic_migration().unwrap();
                return (conflict.is_none() && migration.has_reached(source.machine.applied())).then_some(round);
            }
        }
        panic!("the copy does not converge");
    }

    fn take_topics_over_from(&mut self, source: &mut Run) {
        let change = self.plan_topic_takeover(source);
        self.finish_topic_takeover(source, change);
    }

    fn plan_topic_takeover(&mut self, source: &Run) -> ChangeId {
        let plan = PlanTakeover {
            from: addresses(),
            cluster: source.machine.catalog().cluster.id,
            hold_ms: 5000,
            excluded: Vec::new(),
        };
        let Decision::Planned(change) = self.control(Body::PlanTakeover(plan)) else {
            panic!("the takeover was refused");
        };
        change
    }

    fn finish_topic_takeover(&mut self, source: &mut Run, change: ChangeId) {
        let step = |run: &mut Run, step| {
            assert_eq!(
                code(run.control(Body::StepTakeover(StepTakeover { change, step }))),
                "done"
            )
        };
        let request = HandoverStep::Fence {
            addresses: addresses(),
            hold_ms: 5000,
        };
        let fence = source.hand_over_to(self, change, request);
        self.precopy_from(source);
        step(self, TakeoverStep::Fenced { fence });
        assert_eq!(source.create("late", 1, &[]), "not_serving");
        let (mut key, mut has_more) = (Bytes::new(), true);
        while has_more {
            let request = self
                .machine
                .catalog()
                .precopied(change)
                .map_or(key.to_vec(), |it| it.rest_request(&key));
            let (rows, more) = source.machine.export_client_state(&request, &source.rows).unwrap();
            // The source sends the Kafka state only on request, after the other state.
            let is_kafka = key.first() == Some(&CLIENT_STATE_PREFIX);
            has_more = more || !is_kafka;
            key = match rows.last() {
                Some(last) if more => last.key.clone(),
                Some(_) | None => Bytes::from_static(&[CLIENT_STATE_PREFIX]),
            };
            let carry = TakeoverStep::Carry {
                time: source.machine.time(),
                predecessors: Default::default(),
                after: self.machine.catalog().takeover().unwrap().1.last.clone(),
                rows,
                all: !has_more,
            };
            step(self, carry);
        }
        assert!(self.catch_up_with(source).is_some());
        source.hand_over_to(self, change, HandoverStep::Commit { fence });
        while self.machine.catalog().takeover().is_some() {
            step(self, TakeoverStep::Open { fence, forced: false });
        }
    }

    fn stop_migration(&mut self, change: ChangeId) {
        let (step, reason) = (Step::Abort, String::new());
        assert_eq!(
            code(self.control(Body::ChangeStep(ChangeStep { change, step, reason }))),
            "done"
        );
    }

    fn stream_of(&self, topic: &str) -> String {
        self.machine.catalog().topics[topic].stream(0)
    }

    fn records_of(&self, topic: &str) -> Vec<(Offset, Option<Record>)> {
        records(&self.rows, &self.stream_of(topic), Offset(0), usize::MAX).unwrap()
    }

    fn range_of(&self, topic: &str) -> (u64, u64) {
        let partition = self.listing().topics[topic].partitions[0];
        (partition.start.0, partition.end.0)
    }

    fn trim_topic(&mut self, topic: &str, before: u64) -> &'static str {
        let before = Offset(before);
        self.topic(topic, TopicStep::Trim { partition: 0, before })
    }

    fn commit_offset(&mut self, group: &str, offset: u64) {
        let offsets = vec![Committed {
            topic: "t".into(),
            partition: 0,
            offset: Some(Offset(offset)),
            metadata: format!("at {offset}"),
        }];
        let (group, step) = (group.into(), GroupStep::Commit { by: None, offsets });
        self.operate(Operation::Group { group, step }).unwrap();
    }

    fn committed_offset(&self, group: &str) -> Option<u64> {
        let stream = self.stream_of("t");
        let offset = self.machine.consumers().get(&stream, group)?.offset.0;
        assert_eq!(
            self.machine.kafka().groups[group].metadata[&stream],
            format!("at {offset}")
        );
        Some(offset)
    }
}

#[test]
fn copy_follows_records_and_definitions() {
    let (mut blue, mut green) = clusters();
    blue.create("t", 1, &[("retention.ms", "-1")]);
    blue.create("gone", 1, &[]);
    for _ in 0..3 {
        blue.time += HOUR_MS;
        blue.operate(batch(None)).unwrap();
    }
    // The start is inside the second batch.
    blue.trim_topic("t", 3);
    green.migrate_topics_from(&mut blue, &[]).unwrap();
    assert!(green.catch_up_with(&blue).is_some());
    assert_eq!(green.range_of("t"), (3, 6));
    let first_since =
        |run: &Run| run.machine.kafka().append_times[&run.stream_of("t")].first_since(TimeMs(3 * HOUR_MS));
    assert_eq!([first_since(&blue), first_since(&green)], [Some(Offset(4)); 2]);

    let (partitions, configs) = (Some(3), [("retention.ms".into(), None)].into());
    blue.topic("t", TopicStep::Alter { partitions, configs });
    blue.operate(batch(None)).unwrap();
    blue.trim_topic("t", 8);
    blue.topic("gone", TopicStep::Delete);
    // The streams of these two would have the same names if one entry created both.
    blue.create("New", 1, &[]);
    blue.create("new", 1, &[]);
    assert!(green.catch_up_with(&blue).is_some());
    let topics = &green.machine.catalog().topics;
    assert_eq!(topics.keys().collect::<Vec<_>>(), ["New", "new", "t"]);
    assert_eq!((topics["t"].partitions, topics["t"].configs.len()), (3, 0));
    assert_eq!(green.range_of("t"), (8, 8));
    assert_ne!(green.stream_of("New"), green.stream_of("new"));

    blue.topic("t", TopicStep::Delete);
    blue.create("t", 1, &[]);
    blue.operate(batch(None)).unwrap();
    assert!(green.catch_up_with(&blue).is_some());
    assert_eq!(green.range_of("t"), (0, 2));
}

#[test]
fn target_cannot_change_a_copy() {
    let (mut blue, mut green) = clusters();
    blue.create("t", 1, &[]);
    blue.create("c", 1, &[("cleanup.policy", "compact,delete"), ("retention.ms", "1")]);
    blue.operate(batch(None)).unwrap();
    blue.operate(keyed("c", None, &["k=1", "k=2"])).unwrap();
    let change = green.migrate_topics_from(&mut blue, &[]).unwrap();
    let (first, _) = green.next_topic_update(&blue);
    green.catch_up_with(&blue).unwrap();
    assert_eq!(code(green.control(Body::MigrateTopics(first))), "no_filling");
    assert_eq!(green.operate(batch(None)), Err(Code::POLICY_VIOLATION));
    assert_eq!(green.trim_topic("t", 1), "change_running");
    let starts = [(green.stream_of("t"), Offset(1))].into();
    assert_eq!(
        code(green.control(Body::TrimStreams(TrimStreams { starts }))),
        "change_running"
    );
    green.clean_after(HOUR_MS);
    assert_eq!(green.records_of("c").len(), 2);

    green.stop_migration(change);
    green.clean_after(0);
    assert_eq!(green.records_of("c"), []);
    assert_eq!(green.operate(batch(None)), Ok(2));
}

#[test]
fn different_topic_is_never_overwritten() {
    let (mut blue, mut green) = clusters();
    blue.create("t", 1, &[]);
    blue.create("both", 1, &[]);
    green.create("both", 2, &[]);
    assert_eq!(green.migrate_topics_from(&mut blue, &[]), None);
    let change = green.migrate_topics_from(&mut blue, &["both"]).unwrap();
    assert!(green.catch_up_with(&blue).is_some());
    let (catalog, source) = (green.machine.catalog(), ClusterId(7));
    assert!(catalog.follows_topic(source, "t") && !catalog.follows_topic(source, "both"));

    green.create("later", 2, &[]);
    blue.create("later", 1, &[]);
    blue.operate(batch(None)).unwrap();
    assert_eq!(green.catch_up_with(&blue), None);
    assert_eq!(green.machine.catalog().topics["later"].partitions, 2);
    assert_eq!(green.range_of("t"), (0, 2), "the other topics are still followed");
    green.topic("later", TopicStep::Delete);
    assert!(green.catch_up_with(&blue).is_some());

    // A later migration continues an unchanged copy, but not one that a client has written to.
    green.stop_migration(change);
    blue.operate(batch(None)).unwrap();
    let change = green.migrate_topics_from(&mut blue, &["both"]).unwrap();
    assert_eq!(green.catch_up_with(&blue), Some(1));
    green.stop_migration(change);
    green.operate(batch(None)).unwrap();
    assert_eq!(green.migrate_topics_from(&mut blue, &["both"]), None);
}

#[test]
fn digest_detects_a_missed_tombstone() {
    let (mut blue, mut green) = clusters();
    blue.create("c", 1, &COMPACT);
    blue.operate(keyed("c", None, &["a=1", "b=1"])).unwrap();
    let change = green.migrate_topics_from(&mut blue, &[]).unwrap();
    green.catch_up_with(&blue).unwrap();
    blue.operate(keyed("c", None, &["a", "b=2"])).unwrap();
    blue.clean_after(HOUR_MS);
    assert_eq!(
        blue.records_of("c").len(),
        2,
        "the tombstone is retained for the reader"
    );

    green.stop_migration(change);
    blue.hand_over_to(&green, ChangeId(0), HandoverStep::Announce { addresses: Vec::new() });
    blue.clean_after(HOUR_MS);
    assert_eq!(blue.records_of("c").len(), 1);
    green.migrate_topics_from(&mut blue, &[]).unwrap();
    assert_eq!(green.catch_up_with(&blue), None);
    green.topic("c", TopicStep::Delete);
    assert!(green.catch_up_with(&blue).is_some());
    assert_eq!(green.records_of("c"), blue.records_of("c"));
}

#[test]
fn records_of_level_2_get_a_digest() {
    let (mut blue, (_, mut green)) = (Run::with_topic(&COMPACT), clusters());
    let many: Vec<String> = (0..=PURGE_ROWS_MAX).map(|key| format!("{key}=1")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    blue.operate(keyed("t", None, &many)).unwrap();
    blue.clean_after(0);
    assert!(blue.machine.kafka().digests.is_empty());
    assert_eq!(green.migrate_topics_from(&mut blue, &[]), None);
    blue.machine.catalog_mut().cluster.level = Level(3);
    green.migrate_topics_from(&mut blue, &[]).unwrap();
    // These replace one record that the first backfill step covers, and one that it does not.
    let (stream, before) = (blue.stream_of("t"), Offset(0));
    blue.control(Body::CleanTopics(Cleaning::Compact { stream, before }));
    blue.operate(keyed("t", None, &[many[0], many[PURGE_ROWS_MAX]]))
        .unwrap();
    assert_eq!(green.catch_up_with(&blue), None);
    blue.clean_after(0);
    assert!(green.catch_up_with(&blue).is_some());
}

#[test]
fn entries_are_bounded() {
    let (mut blue, mut green) = clusters();
    for number in 0..TOPIC_UPDATES_MAX {
        blue.create(&format!("t{number}"), 1, &[]);
    }
    blue.create("z", 1, &COMPACT);
    green.migrate_topics_from(&mut blue, &[]).unwrap();
    assert_eq!(green.catch_up_with(&blue), Some(2));
    let found = green.machine.catalog().partition_of(&green.stream_of("t7"));
    assert_eq!(found.unwrap().0.name, "t7");
    let large = format!("k={}", "x".repeat(TOPIC_PAGE_BYTES));
    blue.operate(keyed("z", None, &[large.as_str(); 3])).unwrap();
    assert_eq!(green.catch_up_with(&blue), Some(3));
}

#[test]
fn producers_and_groups_survive_every_switch() {
    [Level(3), Level(4)].into_iter().for_each(switch_repeatedly);
}

fn switch_repeatedly(level: Level) {
    let (mut old, mut new) = clusters_at(level);
    old.create("t", 1, &[]);
    let producer = old.operate(Operation::NewProducer).unwrap();
    let send = |run: &mut Run, first| {
        let epoch = 0;
        run.operate(batch(Some(Sequenced { producer, epoch, first })))
    };
    for round in 0..3_u32 {
        let (first, base) = (2 * round, u64::from(2 * round));
        assert_eq!(send(&mut old, first), Ok(base));
        old.commit_offset("g", base);
        old.commit_offset(&format!("only-{round}"), 0);
        if let Some(earlier) = round.checked_sub(1) {
            let (group, step) = (format!("only-{earlier}"), GroupStep::Delete);
            old.operate(Operation::Group { group, step }).unwrap();
            old.topic(&format!("only-{earlier}"), TopicStep::Delete);
        }
        old.create(&format!("only-{round}"), 1, &[]);
        new.migrate_topics_from(&mut old, &[]).unwrap();
        let (migration, _) = new.machine.catalog().topic_migration().unwrap();
        assert_eq!(migration.plan.since.is_some(), round > 0);
        new.catch_up_with(&old).unwrap();
        new.take_topics_over_from(&mut old);

        assert_eq!(send(&mut new, first), Ok(base), "a retry");
        assert_eq!(send(&mut new, first + 4), Err(Code::OUT_OF_ORDER_SEQUENCE_NUMBER));
        assert_eq!(new.range_of("t"), (0, base + 2));
        assert_eq!(new.committed_offset("g"), Some(base));
        let counts = (
            new.machine.kafka().groups.size(),
            new.machine.consumers().iter().count(),
        );
        assert_eq!((counts, new.machine.catalog().topics.len()), ((2, 2), 2));
        assert_eq!(
            new.migrate_topics_from(&mut old, &[]),
            None,
            "the old data must not come back"
        );
        new.clean_copies();
        std::mem::swap(&mut old, &mut new);
    }
    old.clean_after(2 * PRODUCER_IDLE_MS_MAX);
    assert_eq!(send(&mut old, 100), Ok(6), "the producer has expired");
}

#[test]
fn client_state_spans_several_pages() {
    let (mut blue, mut green) = clusters();
    blue.create("t", 1, &[]);
    for group in ["a", "b", "c", "d", "e"] {
        let member = Member {
            protocols: vec![("range".into(), vec![0; crate::limits::GROUP_BYTES_MAX / 3].into())],
            ..Member::default()
        };
        let step = GroupStep::Join {
            id: "member".into(),
            is_new: true,
            protocol_type: "consumer".into(),
            member,
        };
        let group = group.into();
        blue.operate(Operation::Group { group, step }).unwrap();
    }
    green.migrate_topics_from(&mut blue, &[]).unwrap();
    green.catch_up_with(&blue).unwrap();
    green.take_topics_over_from(&mut blue);
    let members = |run: &Run| Vec::from_iter(run.machine.kafka().groups.values().map(|group| group.members.clone()));
    assert!(members(&green) == members(&blue) && members(&green).len() == 5);
}

#[test]
fn consumer_protocol_members_follow_a_takeover() {
    for (level, expected) in [(5, Ok(false)), (4, Err(Code::UNKNOWN_MEMBER_ID))] {
        let (mut blue, mut green) = (clusters_at(Level(5)).0, clusters_at(Level(level)).1);
        blue.create("t", 2, &[]);
        let mut client = super::kafka_groups::consumer_protocol::Client::new("a", 2);
        client.beat(&mut blue).unwrap();
        green.migrate_topics_from(&mut blue, &[]).unwrap();
        green.catch_up_with(&blue).unwrap();
        green.take_topics_over_from(&mut blue);
        green.clean_after(0);
        assert_eq!(client.needs_entry(&green), expected);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn compacted_copy_equals_its_source(steps in proptest::collection::vec((0..7_u8, 0..4_u64), 1..40)) {
        let (mut blue, mut green) = clusters();
        let policy = [("cleanup.policy", "compact,delete"), ("retention.bytes", "12")];
        blue.create("c", 1, &[&COMPACT[..], &policy].concat());
        green.migrate_topics_from(&mut blue, &[]).unwrap();
        for (step, number) in steps {
            match step {
                0 | 1 => assert!(blue.operate(keyed("c", None, &[&format!("{number}=value")])).is_ok()),
                2 => prop_assert!(blue.operate(keyed("c", None, &[&number.to_string()])).is_ok()),
                3 => blue.clean_after(HOUR_MS),
                4 => {
                    let (start, end) = blue.range_of("c");
                    prop_assert_eq!(blue.trim_topic("c", end.min(start + number)), "done");
                }
                5 => green.clean_after(HOUR_MS),
                _ => {
                    let (update, conflict) = green.next_topic_update(&blue);
                    prop_assert_eq!(conflict, None);
                    green.control(Body::MigrateTopics(update));
                }
            }
        }
        blue.clean_after(0);
        prop_assert!(green.catch_up_with(&blue).is_some());
        prop_assert_eq!(green.records_of("c"), blue.records_of("c"));
    }
}

#[test]
fn open_transaction_continues_after_a_switch() {
    let cases = [(&[][..], None, "2."), (&["b"], Some(Code::PRODUCER_FENCED), ".")];
    for (level, (excluded, outcome, visible)) in cases.into_iter().flat_map(|it| [(3, it), (4, it)]) {
        let (mut blue, mut green) = clusters_at(Level(level));
        (blue.time, green.time) = (HOUR_MS, HOUR_MS);
        assert_eq!(
            [blue.create("a", 1, &COMPACT), blue.create("b", 1, &COMPACT)],
            ["done"; 2]
        );
        let producer = blue.init("x", None).unwrap();
        blue.write_in(producer, 0, "a", "k=1").unwrap();
        green.migrate_topics_from(&mut blue, excluded).unwrap();
        green.catch_up_with(&blue).unwrap();
        assert_eq!(green.committed("a"), "");

        blue.end(producer, false, false).unwrap();
        blue.write_in(producer, 1, "a", "k=2").unwrap();
        blue.write_in(producer, 0, "b", "k=3").unwrap();
        blue.clean_after(1);
        green.catch_up_with(&blue).unwrap();
        green.clean_after(1);
        assert_eq!([blue.committed("a"), green.committed("a")], ["."; 2]);

        green.take_topics_over_from(&mut blue);
        assert_eq!(green.end(producer, true, false).err(), outcome);
        green.clean_after(HOUR_MS);
        assert_eq!(
            green.committed("a").trim_start_matches('.'),
            visible.trim_start_matches('.')
        );
        assert!(green.machine.kafka().open_transactions.is_empty());
    }
}

#[test]
fn switch_does_not_revive_an_outdated_producer() {
    let (mut blue, mut green) = clusters();
    let producer = blue.init("x", None).unwrap();
    let mut blue = blue.recovered(1);
    blue.create("a", 1, &COMPACT);
    green.migrate_topics_from(&mut blue, &[]).unwrap();
    green.catch_up_with(&blue).unwrap();
    green.take_topics_over_from(&mut blue);
    assert_eq!(green.init("x", Some(producer)), Err(Code::PRODUCER_FENCED));
}

#[test]
fn reopening_fences_transactional_producers() {
    let (mut blue, green) = clusters();
    blue.create("a", 1, &COMPACT);
    let producer = blue.init("x", None).unwrap();
    blue.write_in(producer, 0, "a", "k=1").unwrap();
    let (addresses, hold_ms, change) = (addresses(), 5000, ChangeId(9));
    let fence = blue.hand_over_to(&green, change, HandoverStep::Fence { addresses, hold_ms });
    blue.hand_over_to(&green, change, HandoverStep::Commit { fence });
    blue.hand_over_to(&green, change, HandoverStep::Reopen);
    assert_eq!(blue.end(producer, true, false), Err(Code::PRODUCER_FENCED));
    blue.clean_after(0);
    assert!(blue.machine.kafka().open_transactions.is_empty());
}

#[test]
fn reopening_aborts_copied_transactions() {
    let (mut blue, mut green) = clusters();
    let (addresses, hold_ms, change) = (addresses(), 5000, ChangeId(9));
    let fence = blue.hand_over_to(&green, change, HandoverStep::Fence { addresses, hold_ms });
    blue.hand_over_to(&green, change, HandoverStep::Commit { fence });
    green.create("a", 1, &COMPACT);
    let producer = green.init("x", None).unwrap();
    green.write_in(producer, 0, "a", "k=1").unwrap();
    green.operate(keyed("a", None, &["other=2"])).unwrap();
    blue.migrate_topics_from(&mut green, &[]).unwrap();
    blue.catch_up_with(&green).unwrap();
    assert_eq!(blue.committed("a"), "");
    blue.hand_over_to(&green, change, HandoverStep::Reopen);
    blue.clean_after(1);
    assert_eq!(blue.committed("a"), ".2.");
}

#[test]
fn offsets_in_an_uncopied_stream_abort_their_transaction() {
    let (mut blue, mut green) = clusters();
    (blue.time, green.time) = (HOUR_MS, HOUR_MS);
    blue.create("a", 1, &COMPACT);
    let by = blue.init("x", None).unwrap();
    let committed = Committed {
        topic: "audit".into(),
        partition: 0,
        offset: Some(Offset(0)),
        metadata: String::new(),
    };
    let step = TransactionStep::CommitOffsets {
        by,
        group: "g".into(),
        member: None,
        offsets: vec![committed],
        adds: true,
    };
    blue.operate(Operation::Transaction { id: "x".into(), step }).unwrap();
    green.migrate_topics_from(&mut blue, &[]).unwrap();
    green.catch_up_with(&blue).unwrap();
    green.take_topics_over_from(&mut blue);
    assert_eq!(green.end(by, true, false), Err(Code::PRODUCER_FENCED));
}

#[test]
fn changed_copy_aborts_its_open_transactions() {
    let (mut blue, mut green) = clusters();
    blue.create("a", 1, &COMPACT);
    let producer = blue.init("x", None).unwrap();
    blue.write_in(producer, 0, "a", "k=1").unwrap();
    blue.operate(keyed("a", None, &["other=2"])).unwrap();
    let change = green.migrate_topics_from(&mut blue, &[]).unwrap();
    green.catch_up_with(&blue).unwrap();
    green.stop_migration(change);
    green.clean_after(1);
    assert_eq!(green.committed("a"), "");
    green.operate(keyed("a", None, &["own=3"])).unwrap();
    green.clean_after(1);
    assert_eq!(green.committed("a"), "23.");
}

#[test]
fn switch_keeps_every_offset_in_streams() {
    let (mut blue, mut green) = clusters();
    let commits = (0..=CONSUMERS_MAX).map(|number| {
        let committed = Committed {
            topic: "audit".into(),
            partition: 0,
            offset: Some(Offset(0)),
            metadata: String::new(),
        };
        let (group, by, offsets) = (number.to_string(), None, vec![committed]);
        let step = GroupStep::Commit { by, offsets };
        Operation::Group { group, step }
    });
    assert!(blue.operate_all(commits).iter().all(Result::is_ok));
    green.migrate_topics_from(&mut blue, &[]).unwrap();
    green.catch_up_with(&blue).unwrap();
    green.take_topics_over_from(&mut blue);
    assert_eq!(green.machine.consumers().count(), CONSUMERS_MAX + 1);
}
