//! Metrics that are computed from the replicated state during a scrape: changes, consumer lag and expiry times.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use environment::metrics::Page;
use machine::{Catalog, Cluster, Consumers, Stage, StreamStatus};

use crate::service::Api;
use crate::streams::consumers::{lag, topic_partitions};

/// The maximum number of series of `seachange_consumer_lag_events`.
const LAG_SERIES_MAX: usize = 500;
/// The maximum number of series of `seachange_kafka_group_lag_records`.
const PARTITION_LAG_SERIES_MAX: usize = 10_000;
/// The approximate number of bytes that a scrape processes for each committed offset and each partition.
const ITEM_BYTES: usize = 64;
/// The kinds of change. Each is reported even if it has no changes, so that its series do not appear and disappear.
const KINDS: [&str; 6] = ["application", "level", "members", "migration", "security", "takeover"];
const STAGES: [Stage; 6] = [
    Stage::Preparing,
    Stage::Ready,
    Stage::Switched,
    Stage::Finalized,
    Stage::Aborted,
    Stage::Reverted,
];

/// Returns the metrics in the Prometheus text format. A small cluster's scrape does not wait for a worker thread.
pub(super) async fn text(api: &Api) -> String {
    let (cluster, catalog) = (api.cluster.clone(), api.cluster.catalog());
    let partitions: usize = catalog.topics.values().map(|topic| topic.partitions as usize).sum();
    let bytes = (partitions + cluster.consumers().iter().count()) * ITEM_BYTES;
    let topics = api.topics.clone();
    let render = move || {
        let mut page = page(&*cluster);
        let open = topics.map_or(0, |topics| topics.state().1.open_transactions.size());
        let help = "Open Kafka transactions in the cluster.";
        page.gauge("seachange_kafka_transactions_open", help).is(open);
        page.text()
    };
    let mut page = api.workers.run_if_large(bytes, render).await;
    let mut rest = Page::default();
    super::expiry::add_metrics(api, &mut rest);
    api.kafka_metrics.write(&mut rest);
    page.push_str(&rest.text());
    page
}

/// Computes the metrics from this node's memory, without reading the disk or taking the state lock.
fn page(cluster: &dyn Cluster) -> Page {
    // Read the consumers before the streams, so that no offset is beyond the end of its stream.
    let (consumers, catalog) = (cluster.consumers(), cluster.catalog());
    let streams = crate::streams::earlier::readable_streams(cluster, &catalog);
    let mut page = Page::default();
    add_changes(&mut page, &catalog);
    add_consumer_lag(&mut page, &catalog, &consumers, &streams);
    add_partition_lag(&mut page, &catalog, &consumers, &streams);
    page
}

/// Adds the lag of each group in each partition of a plain topic. Beyond the series limit, the groups that have not
/// committed for the longest time are omitted, because abandoned groups have the highest lag.
fn add_partition_lag(
    page: &mut Page,
    catalog: &Catalog,
    consumers: &Consumers,
    streams: &BTreeMap<String, StreamStatus>,
) {
    let partitions = topic_partitions(catalog);
    let mut offsets = Vec::from_iter(consumers.iter().filter_map(|it| Some((partitions.get(it.0)?, it))));
    offsets.sort_by_key(|(_, (.., consumer))| Reverse(consumer.committed));
    let help = "Series of the lag per partition that were omitted because of the series limit.";
    page.gauge("seachange_kafka_group_lag_omitted", help)
        .is(offsets.len().saturating_sub(PARTITION_LAG_SERIES_MAX));
    let help = "Retained offsets after the committed offset of a Kafka consumer group, by partition.";
    let mut lags = page.gauge("seachange_kafka_group_lag_records", help);
    for ((topic, partition), (stream, group, consumer)) in offsets.into_iter().take(PARTITION_LAG_SERIES_MAX) {
        let labels = [
            ("group", group),
            ("topic", *topic),
            ("partition", &partition.to_string()),
        ];
        lags.of(&labels, lag(consumer, streams.get(stream).copied().unwrap_or_default()));
    }
}

fn add_changes(page: &mut Page, catalog: &Catalog) {
    let all = KINDS.iter().flat_map(|kind| STAGES.map(|stage| ((*kind, stage), 0)));
    let mut counts: BTreeMap<(&str, Stage), u64> = all.collect();
    for change in catalog.changes.values() {
        *counts.entry((change.subject.kind(), change.stage)).or_default() += 1;
    }
    let mut changes = page.gauge(
        "seachange_changes",
        "Changes that the cluster has a record of, by kind and stage.",
    );
    for ((kind, stage), count) in counts {
        changes.of(&[("kind", kind), ("stage", stage.name())], count);
    }
}

fn add_consumer_lag(
    page: &mut Page,
    catalog: &Catalog,
    consumers: &Consumers,
    streams: &BTreeMap<String, StreamStatus>,
) {
    let partitions = topic_partitions(catalog);
    let mut sums: BTreeMap<(&str, &str, &str), u64> = BTreeMap::new();
    for (stream, name, consumer) in consumers.iter() {
        let labels = partitions
            .get(stream)
            .map_or(("stream", stream, name), |(topic, _)| ("topic", *topic, name));
        let sum = sums.entry(labels).or_default();
        *sum = sum.saturating_add(lag(consumer, streams.get(stream).copied().unwrap_or_default()));
    }
    let mut sums = Vec::from_iter(sums);
    // The sort is stable, so consumers with equal lag are selected in the same order in every scrape.
    sums.sort_by_key(|(_, sum)| Reverse(*sum));
    page.gauge(
        "seachange_consumer_lag_omitted",
        "Consumer lag series that were omitted because of the series limit.",
    )
    .is(sums.len().saturating_sub(LAG_SERIES_MAX));
    let mut lags = page.gauge(
        "seachange_consumer_lag_events",
        "Retained events after the committed offset of a consumer or Kafka consumer group.",
    );
    for ((kind, stream, consumer), sum) in sums.into_iter().take(LAG_SERIES_MAX) {
        lags.of(&[("kind", kind), ("stream", stream), ("consumer", consumer)], sum);
    }
}

#[cfg(test)]
mod tests {
    use machine::kafka::Topic;
    use machine::{Consumer, Index, Offset, TimeMs};

    use super::*;

    /// Returns the samples for consumers at the given offsets, in streams that retain the offsets from 10 to 1,000.
    fn samples(catalog: &Catalog, offsets: &[(String, String, u64)]) -> Vec<String> {
        let (mut consumers, mut streams) = (Consumers::default(), BTreeMap::new());
        for (stream, name, offset) in offsets {
            let consumer = Consumer {
                offset: Offset(*offset),
                committed: TimeMs(0),
            };
            consumers.insert(stream, name, consumer);
            let status = StreamStatus {
                start: Offset(10),
                end: Offset(1000),
                ..StreamStatus::default()
            };
            streams.insert(stream.clone(), status);
        }
        let mut page = Page::default();
        add_consumer_lag(&mut page, catalog, &consumers, &streams);
        let text = page.text();
        let samples = text
            .lines()
            .filter_map(|line| line.strip_prefix("seachange_consumer_lag_"));
        samples.map(str::to_owned).collect()
    }

    #[test]
    fn group_lag_is_summed_over_partitions() {
        let topic = Topic {
            name: "Orders".into(),
            id: Index(7),
            partitions: 2,
            ..Topic::default()
        };
        let offsets = [
            (topic.stream(0), "shipping".into(), 990),
            (topic.stream(1), "shipping".into(), 995),
            ("ledger.transfers".into(), "trimmed".into(), 0),
        ];
        let mut catalog = Catalog::default();
        catalog.topics.insert(topic.name.clone(), topic);
        assert_eq!(
            samples(&catalog, &offsets),
            [
                r#"events{kind="stream",stream="ledger.transfers",consumer="trimmed"} 990"#,
                r#"events{kind="topic",stream="Orders",consumer="shipping"} 15"#,
                "omitted 0",
            ]
        );
    }

    #[test]
    fn series_limit_omits_smallest_lag() {
        for omitted in [0, 1] {
            let lags = (1..=LAG_SERIES_MAX + omitted).map(|lag| ("a.b".into(), format!("c{lag}"), 1000 - lag as u64));
            let samples = samples(&Catalog::default(), &lags.collect::<Vec<_>>());
            assert!(samples[LAG_SERIES_MAX - 1].ends_with(&format!("}} {}", omitted + 1)));
            assert_eq!(samples[LAG_SERIES_MAX..], [format!("omitted {omitted}")]);
        }
    }
}
