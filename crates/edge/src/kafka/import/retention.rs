//! The records that a migration loses to retention, in either cluster.

use client::wire::KafkaMigrationReport;
use machine::kafka::{Config, State, Topic};
use machine::{Catalog, TimeMs, Topics};

use super::partition::is_purged;

/// Lists the offsets that the source deleted before they were copied.
pub(super) fn report_skipped(catalog: &Catalog, report: &mut KafkaMigrationReport) {
    for (source_name, name) in &report.topics {
        // Kafka Streams deletes only the records that it has processed.
        let findings = if is_purged(source_name) {
            &mut report.warnings
        } else {
            &mut report.losses
        };
        let skipped = catalog.kafka_import_history.describe_skipped(name);
        findings.extend(skipped.map(|offsets| (format!("skipped:{source_name}"), offsets)));
    }
}

/// Lists the records that this cluster would delete at once, because the switch ends the suspension of retention.
///
/// Kafka deletes only whole segments, so a source can have many more records than its limits allow.
pub(super) fn report_deletions(topics: &dyn Topics, catalog: &Catalog, now: TimeMs, report: &mut KafkaMigrationReport) {
    let copies: Vec<&Topic> = report
        .topics
        .values()
        .filter_map(|name| catalog.topics.get(name))
        .collect();
    let starts = topics.retention_starts(&copies, now);
    let (_, state) = topics.state();
    for (source_name, name) in &report.topics {
        let Some(topic) = catalog.topics.get(name) else {
            continue;
        };
        let deletion = |partition| {
            let stream = topic.stream(partition);
            let records = match starts.get(&stream) {
                Some(start) => format!(
                    "offsets {} to {}",
                    topics.extent(&stream).start,
                    start.0.saturating_sub(1)
                ),
                None => compacted_deletion(&state, topic, &stream, now)?,
            };
            Some(format!("{records} of partition {partition}"))
        };
        let deletions: Vec<String> = (0..topic.partitions).filter_map(deletion).collect();
        if deletions.is_empty() {
            continue;
        }
        let [age, size] = [Config::RETENTION_MS, Config::RETENTION_BYTES].map(|config| topic.text(config));
        let loss = format!(
            "with retention.ms={age} and retention.bytes={size}, this cluster would delete {} right after the switch. To \
             retain them, raise the limit at the source",
            deletions.join(", ")
        );
        report.losses.insert(format!("retention:{source_name}"), loss);
    }
}

fn compacted_deletion(state: &State, topic: &Topic, stream: &str, now: TimeMs) -> Option<String> {
    let extent = state.extents.get(stream)?;
    let limit = extent.exceeded_limit(topic, now)?;
    Some(
        match topic
            .retention(limit)
            .filter(|_| limit.name == Config::RETENTION_BYTES.name)
        {
            Some(bytes_max) => format!(
                "the oldest keys in {} of the {} bytes",
                extent.bytes - bytes_max,
                extent.bytes
            ),
            None => "the expired keys".to_owned(),
        },
    )
}
