//! Topics, producers, commands as records, and compaction.

use super::Run;
use crate::kafka::*;
use crate::limits::*;
use crate::{Body, Caller, Decision, Level, Machine, Offset, TimeMs};

impl Run {
    /// Creates a cluster with a topic `t` that has two partitions.
    pub(super) fn with_topic(configs: &[(&str, &str)]) -> Run {
        let mut run = Run::at(Level(2));
        assert_eq!(run.create("t", 2, configs), "done");
        run
    }

    pub(super) fn create(&mut self, name: &str, partitions: u32, configs: &[(&str, &str)]) -> &'static str {
        let configs = configs
            .iter()
            .map(|(name, value)| (name.to_string(), Some(value.to_string())))
            .collect();
        self.topic(name, TopicStep::Create { partitions, configs })
    }

    pub(super) fn topic(&mut self, name: &str, step: TopicStep) -> &'static str {
        match self.control(Body::ChangeTopic(ChangeTopic {
            topic: name.into(),
            step,
        })) {
            Decision::Refused { code, .. } => code,
            _ => "done",
        }
    }

    pub(super) fn request_as(&mut self, name: &str, operation: Operation) -> Result<u64, Code> {
        let caller = Some(Caller::named(name));
        match self.control(Body::Kafka(vec![Request { caller, operation }])) {
            Decision::Completed(mut replies) => replies.remove(0).map_err(|refusal| refusal.code),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn operate(&mut self, operation: Operation) -> Result<u64, Code> {
        self.request_as("bob", operation)
    }

    /// Applies the operations in one entry.
    pub(super) fn operate_all(&mut self, operations: impl IntoIterator<Item = Operation>) -> Vec<Result<u64, Code>> {
        let caller = || Some(Caller::named("bob"));
        let requests = operations.into_iter().map(|operation| Request {
            caller: caller(),
            operation,
        });
        match self.control(Body::Kafka(requests.collect())) {
            Decision::Completed(replies) => Vec::from_iter(replies.into_iter().map(|it| it.map_err(|it| it.code))),
            other => panic!("{other:?}"),
        }
    }

    /// Restarts from the saved state, advances time by `ms`, and runs the cleanup steps that the leader would propose.
    pub(super) fn clean_after(&mut self, ms: u64) {
        self.machine.save(&mut self.rows);
        let loaded = Machine::load(&self.rows).unwrap();
        assert_eq!(
            (loaded.kafka(), loaded.catalog()),
            (self.machine.kafka(), self.machine.catalog())
        );
        assert_eq!(loaded.consumers(), self.machine.consumers());
        (self.machine, self.time) = (loaded, self.time + ms);
        while let Some(step) = self
            .machine
            .kafka()
            .cleaning(self.machine.catalog(), TimeMs(self.time), "")
        {
            self.control(Body::CleanTopics(step));
        }
    }

    fn retained_offsets(&self) -> Vec<u64> {
        let stream = self.machine.catalog().topics["t"].stream(0);
        records(&self.rows, &stream, Offset(0), 1 << 20)
            .unwrap()
            .iter()
            .map(|(offset, _)| offset.0)
            .collect()
    }
}

/// Builds a produce operation with two records for `t`.
pub(super) fn batch(producer: u64, epoch: u16, first: u32) -> Operation {
    let (sequenced, load) = (
        Some(Sequenced { producer, epoch, first }),
        ProducePayload::Batch {
            count: 2,
            bytes: "".into(),
        },
    );
    Operation::Produce {
        produce: Produce {
            topic: "t".into(),
            partition: 0,
            sequenced,
            load,
        },
    }
}

/// Builds a produce operation. Each record is `key=value`, or only a key for a tombstone.
pub(super) fn keyed(topic: &str, sequenced: Option<Sequenced>, records: &[&str]) -> Operation {
    let records = records.iter().map(|record| {
        let mut parts = record.split('=').map(|part| part.to_owned().into());
        Record {
            key: parts.next(),
            value: parts.next(),
            ..Record::default()
        }
    });
    let load = ProducePayload::Records {
        records: records.collect(),
    };
    Operation::Produce {
        produce: Produce {
            topic: topic.into(),
            partition: 0,
            sequenced,
            load,
        },
    }
}

#[test]
fn producer_retries_deduplicate_and_gaps_fail() {
    let mut run = Run::with_topic(&[]);
    let (id, gap) = (
        run.operate(Operation::NewProducer).unwrap(),
        Err(Code::OUT_OF_ORDER_SEQUENCE_NUMBER),
    );
    assert_eq!(
        run.operate(batch(id, 0, 2)),
        gap,
        "the second batch arrived before the first"
    );
    let firsts = (0..=PRODUCER_BATCHES_RETAINED as u32).map(|number| number * 2);
    for first in firsts.clone().chain(firsts.skip(1)) {
        assert_eq!(run.operate(batch(id, 0, first)), Ok(first.into()));
        run.clean_after(PRODUCER_IDLE_MS_MAX / 10);
    }
    for (epoch, first) in [(0, 0), (0, 14), (1, 12)] {
        assert_eq!(run.operate(batch(id, epoch, first)), gap);
    }
    assert_eq!(run.operate(batch(id, 1, 0)), Ok(12));
    assert_eq!(run.operate(batch(id, 0, 12)), Err(Code::INVALID_PRODUCER_EPOCH));
    assert_eq!(
        run.request_as("eve", batch(id, 2, 0)),
        Err(Code::INVALID_PRODUCER_ID_MAPPING)
    );
    run.clean_after(PRODUCER_IDLE_MS_MAX);
    assert_eq!(run.machine.digest().rows, 0, "no rows should remain");
    assert_eq!(run.operate(batch(id, 1, i32::MAX as u32)), Ok(14));
    assert_eq!(run.operate(batch(id, 1, 1)), Ok(16), "sequences wrap");
}

#[test]
fn command_records_run_once_and_emit_replies() {
    let mut run = Run::closed();
    let sequenced = Some(Sequenced {
        producer: 9,
        epoch: 0,
        first: 0,
    });
    let commands = |records| keyed("notes.commands.in", sequenced, records);
    assert_eq!(
        run.operate(commands(&["put=a 0", "shout=a"])),
        Err(Code::INVALID_RECORD)
    );
    assert_eq!(
        run.request_as("eve", commands(&["put=a 0"])),
        Err(Code::TOPIC_AUTHORIZATION_FAILED)
    );
    for _ in 0..2 {
        assert_eq!(
            run.operate(commands(&["put=a 1", "refuse=a 2", "trap=a 3", "put=a 4"])),
            Ok(0)
        );
    }
    let replies = run
        .rows
        .events
        .iter()
        .filter(|(stream, _)| stream == "notes.commands.out");
    let replies: String = replies
        .map(|(_, event)| format!("{}\n", String::from_utf8_lossy(&event.value)))
        .collect();
    expect_test::expect![[r#"
        {"index":12,"command":"put","outcome":"applied"}
        {"index":12,"command":"refuse","outcome":"refused","reply_hex":"6e6f"}
        {"index":12,"command":"trap","outcome":"failed","code":"application_trapped"}
        {"index":12,"command":"put","outcome":"applied","reply":1}
    "#]]
    .assert_eq(&replies);
    run.create("t", 1, &[]);
    assert_eq!(
        run.request_as("eve", batch(1, 0, 0)),
        Err(Code::TOPIC_AUTHORIZATION_FAILED)
    );
    assert_eq!(
        run.request_as("eve", Operation::NewProducer),
        Err(Code::CLUSTER_AUTHORIZATION_FAILED)
    );
}

#[test]
fn replies_of_one_entry_are_bounded() {
    let mut run = Run::closed();
    let large = format!("put=a \"{}\"", "x".repeat((1 << 19) - 2));
    run.operate(keyed(
        "notes.commands.in",
        None,
        &vec![large.as_str(); (KAFKA_REPLIES_BYTES_MAX >> 19) + 2],
    ))
    .unwrap();
    let cut = run
        .rows
        .events
        .iter()
        .filter(|(_, event)| event.value.ends_with(br#""reply_bytes":524288}"#));
    assert_eq!(cut.count(), 1);
}

#[test]
fn compaction_retains_latest_values_and_recent_tombstones() {
    let mut run = Run::with_topic(&[
        ("cleanup.policy", "compact"),
        ("min.compaction.lag.ms", "100"),
        ("delete.retention.ms", "900"),
    ]);
    run.operate(keyed("t", None, &["a=1", "b=1", "a=2", "b", "c=1"]))
        .unwrap();
    run.clean_after(50);
    assert_eq!(run.operate(keyed("t", None, &["c"])), Ok(5));
    for (ms, retained) in [
        (0, &[0, 1, 2, 3, 4, 5][..]),
        (50, &[2, 3, 4, 5]),
        (50, &[2, 3, 5]),
        (1000, &[2, 5]),
        (1 << 40, &[2, 5]),
    ] {
        run.clean_after(ms);
        assert_eq!(run.retained_offsets(), retained);
    }
    run.operate(keyed("t", None, &["d=1"; 2 * PURGE_ROWS_MAX + 1])).unwrap();
    run.clean_after(1 << 20);
    assert_eq!(run.retained_offsets(), [2, 2006]);
    run.topic(
        "t",
        TopicStep::Trim {
            partition: 0,
            before: Offset(3),
        },
    );
    run.clean_after(0);
    assert_eq!(run.retained_offsets(), [2006]);
    run.topic("t", TopicStep::Delete);
    run.create("t", 1, &[("cleanup.policy", "compact")]);
    run.clean_after(0);
    assert_eq!(run.machine.digest().rows, 0);
    assert_eq!(run.operate(keyed("t", None, &["a=1"])), Ok(0));
}

#[test]
fn compacted_topic_supports_retention() {
    let mut run = Run::with_topic(&[
        ("cleanup.policy", "compact, delete"),
        ("retention.bytes", "4"),
        ("retention.ms", "100"),
    ]);
    run.operate(keyed("t", None, &["a=1", "b=1", "c=1"])).unwrap();
    run.clean_after(0);
    assert_eq!(run.retained_offsets(), [1, 2]);
    run.clean_after(100);
    assert!(run.retained_offsets().is_empty());
}

#[test]
fn append_times_are_stored_from_level_3() {
    for (level, expected) in [(2, None), (3, Some(Offset(2)))] {
        let mut run = Run::at(Level(level));
        run.create("t", 1, &[]);
        let stream = run.machine.catalog().topics["t"].stream(0);
        for first in [0, 2] {
            run.clean_after(60_000);
            run.operate(batch(1, 0, first)).unwrap();
        }
        let appended = run.machine.time();
        run.clean_after(0);
        let times = run.machine.kafka().append_times.get(&stream);
        assert_eq!(times.and_then(|times| times.first_since(appended)), expected);
        run.topic("t", TopicStep::Delete);
        run.clean_after(2 * PRODUCER_IDLE_MS_MAX);
        assert_eq!(run.machine.digest().rows, 0);
    }
}

#[test]
fn compacted_retention_counts_from_the_later_time() {
    for (level, retained) in [(2, &[][..]), (3, &[1])] {
        let mut run = Run::at(Level(level));
        run.create(
            "t",
            1,
            &[("cleanup.policy", "compact,delete"), ("retention.ms", "1000")],
        );
        let record = |time| Record {
            time: TimeMs(time),
            key: Some("key".into()),
            value: Some("value".into()),
            headers: Vec::new(),
        };
        let produce = Produce {
            topic: "t".into(),
            partition: 0,
            sequenced: None,
            load: ProducePayload::Records {
                records: vec![record(0), record(run.time + 5000)],
            },
        };
        run.operate(Operation::Produce { produce }).unwrap();
        for (ms, retained) in [(900, &[0, 1][..]), (200, retained), (5000, &[])] {
            run.clean_after(ms);
            assert_eq!(run.retained_offsets(), retained, "level {level}, {ms} ms later");
        }
    }
}

#[test]
fn invalid_topics_are_rejected() {
    let mut run = Run::with_topic(&[]);
    run.switched(1, 1, &[]);
    for name in ["t", "notes.log", "notes.log.v1", "audit"] {
        assert_eq!(run.create(name, 1, &[]), "topic_exists");
    }
    for name in [
        "",
        "..",
        "a/b",
        "later.commands.in",
        &"X".repeat(TOPIC_NAME_BYTES_MAX + 1),
    ] {
        assert_eq!(run.create(name, 1, &[]), "topic_invalid");
    }
    for config in [("retention.ms", "7d"), ("retention", "1"), ("cleanup.policy", "")] {
        assert_eq!(run.create("u", 1, &[config]), "topic_config_invalid");
    }
    let configs = [("cleanup.policy".into(), Some("compact".into()))].into();
    assert_eq!(
        run.topic(
            "t",
            TopicStep::Alter {
                partitions: None,
                configs
            }
        ),
        "topic_config_invalid"
    );
    for partitions in [0, PARTITIONS_MAX - 1] {
        assert_eq!(run.create("u", partitions, &[]), "topic_partitions_invalid");
    }
    assert_eq!(
        run.create(&"X".repeat(TOPIC_NAME_BYTES_MAX), PARTITIONS_MAX - 2, &[]),
        "done"
    );
}

#[test]
fn recreated_topic_accepts_reset_or_continued_sequence() {
    let mut run = Run::with_topic(&[]);
    let id = run.operate(Operation::NewProducer).unwrap();
    for firsts in [[0, 2], [0, 2], [4, 6]] {
        assert_eq!(
            run.operate(batch(id, 0, firsts[1])),
            Err(Code::OUT_OF_ORDER_SEQUENCE_NUMBER)
        );
        assert_eq!(firsts.map(|first| run.operate(batch(id, 0, first))), [Ok(0), Ok(2)]);
        let stream = run.machine.catalog().topics["t"].stream(0);
        assert_eq!(run.machine.position.streams[&stream], Offset(4));
        run.topic("t", TopicStep::Delete);
        run.create("t", 1, &[]);
    }
    run.clean_after(0);
    assert!(!run.machine.position.streams.keys().any(|stream| is_partition(stream)));
    assert!(run.machine.stream_starts().is_empty());
}

#[test]
fn batch_with_an_internal_command_is_rejected() {
    let mut run = Run::at(crate::LEVEL_MAX);
    run.make_internal(1, "trap");
    let commands = |records| keyed("notes.commands.in", None, records);
    assert_eq!(
        run.operate(commands(&["put=a 1", "trap=a 2"])),
        Err(Code::INVALID_RECORD)
    );
    assert_eq!(run.operate(commands(&["put=a 1"])), Ok(0));
}

#[test]
fn batch_limit_depends_on_the_level() {
    for (level, batch_max, entry_max) in [
        (2, KAFKA_BATCH_BYTES_MAX, ENTRY_BYTES_MAX),
        (3, LARGE_KAFKA_BATCH_BYTES_MAX, LARGE_ENTRY_BYTES_MAX),
    ] {
        let run = Run::at(Level(level));
        let catalog = run.machine.catalog();
        let is_honored = |bytes: usize| {
            let configs = [("max.message.bytes".into(), Some(bytes.to_string()))].into();
            let (topic, step) = ("t".into(), TopicStep::Create { partitions: 1, configs });
            ChangeTopic { topic, step }
                .warnings(catalog.kafka_batch_bytes_max())
                .is_empty()
        };
        assert!(is_honored(batch_max) && !is_honored(batch_max + 1));
        let limits = [Body::Kafka(Vec::new()), Body::Tick].map(|body| catalog.entry_bytes_max(&body));
        assert_eq!(limits, [entry_max, ENTRY_BYTES_MAX]);
    }
}

#[test]
fn new_configs_require_level_3() {
    for (level, expected) in [
        (2, ["topic_config_invalid", "done"]),
        (3, ["done", "topic_config_invalid"]),
    ] {
        let mut run = Run::at(Level(level));
        let unknown_before = run.create("a", 1, &[("compression.zstd.level", "3")]);
        assert_eq!(
            [unknown_before, run.create("b", 1, &[("segment.ms", "soon")])],
            expected
        );
    }
}

#[test]
fn producer_index_covers_earlier_levels() {
    let mut run = Run::with_topic(&[]);
    let list = |run: &Run, partition| {
        let partitions = std::sync::Arc::new([("t".to_owned(), partition)].into());
        let (mut query, mut counts) = (
            ProducerQuery {
                partitions,
                cursor: Vec::new(),
            },
            Vec::new(),
        );
        loop {
            let (page, next) = producers(run.machine.catalog(), &run.rows, &query).unwrap();
            counts.push(page.len());
            let Some(next) = next else { return counts };
            query.cursor = next;
        }
    };
    run.operate_all((1..1500).map(|id| batch(id, 0, 0)));
    run.machine.catalog_mut().cluster.level = Level(4);
    run.operate(batch(1500, 0, 0)).unwrap();
    assert_eq!([list(&run, 0), list(&run, 1)], [[1000, 500, 0], [0; 3]]);
    run.clean_after(0);
    assert_eq!([list(&run, 0), list(&run, 1)], [vec![1000, 500], vec![0]]);
    run.clean_after(2 * PRODUCER_IDLE_MS_MAX);
    assert_eq!(list(&run, 0), [0]);
}

#[test]
fn compaction_finds_keys_of_any_level() {
    let long = format!("{}=1", "k".repeat(32));
    for first in [2, 4] {
        let mut run = Run::with_topic(&[("cleanup.policy", "compact"), ("min.compaction.lag.ms", "0")]);
        for level in [first, 4] {
            run.machine.catalog_mut().cluster.level = Level(level);
            run.operate(keyed("t", None, &["=1", "a=1", &long[1..], &long]))
                .unwrap();
            run.clean_after(1);
        }
        assert_eq!(run.retained_offsets(), [4, 5, 6, 7]);
    }
}

#[test]
fn maximum_lag_applies_from_level_3() {
    for (level, retained) in [(2, &[0, 1][..]), (3, &[1])] {
        let mut run = Run::at(Level(level));
        let configs = [
            ("cleanup.policy", "compact"),
            ("min.compaction.lag.ms", "1000"),
            ("max.compaction.lag.ms", "100"),
        ];
        assert_eq!(run.create("t", 1, &configs), "done");
        run.operate(keyed("t", None, &["a=1", "a=2"])).unwrap();
        run.clean_after(500);
        assert_eq!(run.retained_offsets(), retained);
    }
}

#[test]
fn audit_versions_are_free_from_level_3() {
    for (level, decision) in [(2, "topic_exists"), (3, "done")] {
        assert_eq!(Run::at(Level(level)).create("audit.v1", 1, &[]), decision);
    }
}

#[test]
fn ignored_values_are_removed_from_level_3() {
    let change = |configs: &[(&str, &str)]| {
        let configs = configs
            .iter()
            .map(|(name, value)| (name.to_string(), Some(value.to_string())));
        ChangeTopic {
            topic: "t".into(),
            step: TopicStep::Create {
                partitions: 1,
                configs: configs.collect(),
            },
        }
    };
    let configs = [("retention.ms", "5"), ("max.compaction.lag.ms", "soon")];
    for (level, retained) in [(2, 2), (3, 1)] {
        let run = Run::at(Level(level));
        let cleaned = change(&configs).without_ignored_values(run.machine.catalog());
        assert_eq!(cleaned, change(&configs[..retained]));
    }
}
