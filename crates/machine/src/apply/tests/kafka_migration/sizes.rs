//! The sizes that the retention of a compacted topic counts.

use super::*;
use crate::Feature;
use crate::migration::model::topics::TopicUpdate;

const LIMITED: [(&str, &str); 3] = [
    ("cleanup.policy", "compact,delete"),
    ("min.compaction.lag.ms", "0"),
    ("retention.bytes", "100"),
];

impl Run {
    /// Produces a batch of `batch_bytes` that has a value of 200 bytes for each key.
    fn produce_compressed(&mut self, keys: &str, batch_bytes: u64) {
        let record = |key: u8| Record {
            key: Some(vec![key].into()),
            value: Some(vec![0; 200].into()),
            ..Record::default()
        };
        let records = keys.bytes().map(record).collect();
        let produce = Produce {
            topic: "t".into(),
            partition: 0,
            sequenced: None,
            load: ProducePayload::SizedRecords { records, batch_bytes },
        };
        assert!(self.operate(Operation::Produce { produce }).is_ok());
        self.clean_after(1);
    }

    fn counted_bytes(&self) -> u64 {
        self.machine.kafka().extents[&self.stream_of("t")].bytes
    }
}

fn source_and_target() -> (Run, Run) {
    let (mut blue, green) = clusters_at(Feature::ProducedBytes.level());
    blue.create("t", 1, &LIMITED);
    blue.produce_compressed("abcd", 81);
    (blue, green)
}

#[test]
fn retention_counts_produced_bytes() {
    let (mut run, _) = source_and_target();
    assert_eq!((run.records_of("t").len(), run.counted_bytes()), (4, 81));
    run.produce_compressed("a", 30);
    assert_eq!((run.records_of("t").len(), run.counted_bytes()), (4, 91));
    run.produce_compressed("ef", 40);
    assert_eq!(run.records_of("t")[0].0, Offset(3));
    assert_eq!(run.counted_bytes(), 91);
}

#[test]
fn copy_retains_produced_bytes() {
    let (mut blue, mut green) = source_and_target();
    green.migrate_topics_from(&mut blue, &[]).unwrap();
    assert!(green.catch_up_with(&blue).is_some());
    assert_eq!(green.counted_bytes(), 81);
}

#[test]
fn copy_without_sizes_has_same_digest() {
    let (mut blue, _) = source_and_target();
    let (_, mut green) = clusters_at(Level(4));
    green.migrate_topics_from(&mut blue, &[]).unwrap();
    green.control(Body::MigrateTopics(green.next_topic_update(&blue).0));
    let (mut update, _) = green.next_topic_update(&blue);
    assert_eq!(
        Body::MigrateTopics(update.clone()).needs(),
        Some(Feature::ProducedBytes)
    );
    if let MigrateTopics::Update { updates, .. } = &mut update
        && let [TopicUpdate::Advance { chunk: Some(chunk), .. }] = &mut updates[..]
    {
        chunk.remove_sizes();
    }
    green.control(Body::MigrateTopics(update));
    assert_eq!(green.catch_up_with(&blue), Some(0));
    assert_eq!(green.counted_bytes(), 4 * 201);
}
