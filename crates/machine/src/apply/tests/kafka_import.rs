//! Migrations from a Kafka cluster.

use std::collections::BTreeMap;

use super::Run;
use crate::kafka::TopicStep;
use crate::migration::model::kafka_import::{ImportAppend, ImportKafka, ImportStep, KafkaSource, TopicDefinition};
use crate::migration::model::topics::Chunk;
use crate::{Body, Decision, Feature, Level, Offset};

impl Run {
    /// Returns a cluster with an empty copy `t`, whose source started at offset 10 when it was first listed.
    fn importing_kafka(level: Level) -> Run {
        let mut run = Run::at(level);
        let source = KafkaSource {
            cluster: "source".to_owned(),
            brokers: vec!["127.0.0.1:1".to_owned()],
            ..KafkaSource::default()
        };
        run.control(Body::ImportKafka(ImportKafka::Plan {
            source,
            rate: None,
            deadline: None,
        }));
        let definition = TopicDefinition {
            source_name: "t".to_owned(),
            source_id: 0,
            partitions: 1,
            configs: BTreeMap::new(),
        };
        run.step_kafka_import(ImportStep::Define {
            topics: [("t".to_owned(), definition)].into(),
        });
        let mut topics = run.machine.catalog().running_kafka_import().unwrap().2.topics.clone();
        topics.get_mut("t").unwrap().initial_starts.push(Offset(10));
        run.step_kafka_import(ImportStep::Report {
            topics,
            problems: BTreeMap::new(),
            lag_seconds: 0,
            is_ready: false,
        });
        run
    }

    fn step_kafka_import(&mut self, step: ImportStep) {
        let (.., import) = self.machine.catalog().running_kafka_import().unwrap();
        let entry = ImportKafka::Step {
            change: import.change,
            sequence: import.sequence,
            step,
        };
        assert!(matches!(self.control(Body::ImportKafka(entry)), Decision::Done { .. }));
    }

    /// Moves the copy to the batch at `base`, within which the source starts. Returns the number of skipped offsets.
    fn skip_to_batch(&mut self, base: u64, start: u64) -> u64 {
        let chunk = Chunk::Batches {
            from: Offset(base),
            batches: Vec::new(),
            append_times: Vec::new(),
        };
        let append = ImportAppend {
            topic: "t".to_owned(),
            partition: 0,
            chunk: Some(chunk),
            start: Offset(start),
            invalidates: false,
        };
        self.step_kafka_import(ImportStep::Append { appends: vec![append] });
        let skipped = self.machine.catalog().kafka_import_history.skipped.get("t");
        skipped.map_or(0, |partitions| partitions[&0].count)
    }
}

#[test]
fn skipped_offsets_are_counted_once() {
    for (level, expected) in [(Level(4), [0; 4]), (Feature::SparseImports.level(), [0, 7, 7, 20])] {
        let mut run = Run::importing_kafka(level);
        let counts = [(8, 10), (15, 17), (15, 17), (30, 30)].map(|(base, start)| run.skip_to_batch(base, start));
        assert_eq!(counts, expected);
        run.clean_after(0);
        assert_eq!(run.topic("t", TopicStep::Delete), "done");
        assert!(run.machine.catalog().kafka_import_history.skipped.is_empty());
    }
}
