//! The counters of the Kafka port.

use std::collections::BTreeMap;
use std::time::Duration;

use environment::Instant;
use environment::metrics::{Counter, Page};
use kafka::APIS;
use machine::kafka::Code;
use parking_lot::Mutex;

/// The maximum number of topics that have their own series. The others share the label [`OTHER_TOPICS`].
const TOPIC_SERIES_MAX: usize = 1000;
const OTHER_TOPICS: &str = "(other)";
/// The time for which health reports that a request was rejected at a limit.
const LIMIT_REPORT_TIME: Duration = Duration::from_secs(10 * 60);

#[derive(Default)]
pub(crate) struct KafkaMetrics {
    requests: Mutex<BTreeMap<&'static str, u64>>,
    errors: Mutex<BTreeMap<(&'static str, Code), u64>>,
    topics: Mutex<BTreeMap<String, Traffic>>,
    pub unsupported: Counter,
    pub commits: Counter,
    pub aborts: Counter,
    /// The last rejection at a limit, with its reason.
    limit: Mutex<Option<(Instant, String)>>,
}

/// The records and bytes that a topic has accepted and served.
#[derive(Default, Clone, Copy)]
struct Traffic {
    produced: Volume,
    fetched: Volume,
}

#[derive(Default, Clone, Copy)]
pub(crate) struct Volume {
    pub records: u64,
    pub bytes: u64,
}

impl KafkaMetrics {
    pub fn count_request(&self, api: &'static str) {
        *self.requests.lock().entry(api).or_default() += 1;
    }

    pub fn count_error(&self, api: &'static str, code: Code) {
        if code != Code::NONE {
            *self.errors.lock().entry((api, code)).or_default() += 1;
        }
    }

    pub fn count_produced(&self, topic: &str, volume: Volume) {
        self.add(topic, volume, |traffic| &mut traffic.produced);
    }

    pub fn count_fetched(&self, topic: &str, volume: Volume) {
        self.add(topic, volume, |traffic| &mut traffic.fetched);
    }

    fn add(&self, topic: &str, volume: Volume, direction: fn(&mut Traffic) -> &mut Volume) {
        let mut topics = self.topics.lock();
        let is_full = topics.len() >= TOPIC_SERIES_MAX;
        let total = direction(match topics.get_mut(topic) {
            Some(traffic) => traffic,
            None if is_full => topics.entry(OTHER_TOPICS.to_owned()).or_default(),
            None => topics.entry(topic.to_owned()).or_default(),
        });
        (total.records, total.bytes) = (total.records + volume.records, total.bytes + volume.bytes);
    }

    pub fn record_limit(&self, now: Instant, reason: &str) {
        *self.limit.lock() = Some((now, reason.to_owned()));
    }

    /// Returns the reason for the last rejection at a limit, if it is recent.
    pub fn recent_limit(&self, now: Instant) -> Option<String> {
        let limit = self.limit.lock().clone();
        limit.filter(|(at, _)| now - *at < LIMIT_REPORT_TIME).map(|(_, it)| it)
    }

    pub fn write(&self, page: &mut Page) {
        let requests = self.requests.lock().clone();
        let mut series = page.counter("seachange_kafka_requests_total", "Kafka requests, by API.");
        for api in APIS.iter().filter(|api| requests.contains_key(api.name)) {
            series.of(&[("api", api.name)], requests[api.name]);
        }
        let help = "Error codes in Kafka responses, by API and code. Each failed partition counts.";
        let mut series = page.counter("seachange_kafka_errors_total", help);
        for ((api, code), count) in self.errors.lock().clone() {
            series.of(&[("api", api), ("error", code.name().unwrap_or("OTHER"))], count);
        }
        let help = "Kafka requests with an unsupported API or version.";
        page.counter("seachange_kafka_unsupported_requests_total", help)
            .is(self.unsupported.get());
        let help = "Transactions that their producers have ended through this node, by outcome.";
        let mut series = page.counter("seachange_kafka_transactions_total", help);
        series.of(&[("outcome", "committed")], self.commits.get());
        series.of(&[("outcome", "aborted")], self.aborts.get());

        let topics = self.topics.lock().clone();
        let mut by_topic = |name, help, value: fn(&Traffic) -> u64| {
            let mut series = page.counter(name, help);
            for (topic, traffic) in &topics {
                series.of(&[("topic", topic)], value(traffic));
            }
        };
        let help = "Records that were acknowledged to Kafka producers, by topic.";
        by_topic("seachange_kafka_produced_records_total", help, |it| it.produced.records);
        let help = "Size of the batches that were acknowledged to Kafka producers, by topic.";
        by_topic("seachange_kafka_produced_bytes_total", help, |it| it.produced.bytes);
        let help = "Records and transaction markers that were sent to Kafka consumers, by topic.";
        by_topic("seachange_kafka_fetched_records_total", help, |it| it.fetched.records);
        let help = "Size of the batches that were sent to Kafka consumers, by topic.";
        by_topic("seachange_kafka_fetched_bytes_total", help, |it| it.fetched.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_series_are_limited() {
        let (metrics, mut page) = (KafkaMetrics::default(), Page::default());
        for number in 0..TOPIC_SERIES_MAX + 2 {
            metrics.count_produced(&number.to_string(), Volume { records: 3, bytes: 9 });
        }
        metrics.write(&mut page);
        let expected = "seachange_kafka_produced_records_total{topic=\"(other)\"} 6";
        assert!(page.text().lines().any(|line| line == expected));
    }

    #[test]
    fn limit_is_reported_for_a_while() {
        let (metrics, start) = (KafkaMetrics::default(), Instant::default());
        metrics.record_limit(start, "too many");
        assert_eq!(metrics.recent_limit(start).as_deref(), Some("too many"));
        assert_eq!(metrics.recent_limit(start + LIMIT_REPORT_TIME), None);
    }
}
