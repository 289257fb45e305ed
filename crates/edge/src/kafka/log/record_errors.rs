//! Identifies the records that make a batch invalid (KIP-467).

use kafka::batch::Batch;
use machine::kafka::{Code, Config, KafkaError, Topic};
use machine::{Offset, TimeMs};

/// The most records that one response names. A compressed batch can have millions.
pub(in crate::kafka) const LISTED_MAX: usize = 10_000;
const NO_KEY: &str = "a record in a compacted topic must have a key";

/// The reason why a batch is rejected, with the position and the fault of each invalid record.
#[derive(Debug)]
pub(in crate::kafka) struct Rejection {
    pub error: KafkaError,
    pub records: Vec<(i32, Option<String>)>,
}

impl From<KafkaError> for Rejection {
    fn from(error: KafkaError) -> Rejection {
        Rejection {
            error,
            records: Vec::new(),
        }
    }
}

/// A topic's limits on the timestamps of records, each with the name of its config.
pub(in crate::kafka) struct TimeLimits {
    now: TimeMs,
    ahead: (u64, &'static str),
    behind: (u64, &'static str),
}

impl TimeLimits {
    pub fn of(topic: &Topic, now: TimeMs) -> TimeLimits {
        let limit = |config: Config| (topic.number(config).unwrap_or(u64::MAX), config.name);
        let [ahead, behind] = [Config::AHEAD_MS, Config::BEHIND_MS].map(|it| limit(it).min(limit(Config::SKEW_MS)));
        TimeLimits { now, ahead, behind }
    }

    /// Returns whether every timestamp up to `latest` is valid.
    pub fn allow_all_until(&self, latest: TimeMs) -> bool {
        self.behind.0 >= self.now.0 && self.violation(latest).is_none()
    }

    fn violation(&self, time: TimeMs) -> Option<String> {
        let ((limit, name), direction) = if time > self.now {
            (self.ahead, "ahead of")
        } else {
            (self.behind, "behind")
        };
        let skew_ms = time.0.abs_diff(self.now.0);
        (skew_ms > limit)
            .then(|| format!("a timestamp is {skew_ms} ms {direction} the node's clock, but {name} is {limit}"))
    }
}

/// Checks each record's key and, if there are limits, its timestamp.
pub(in crate::kafka) fn check_records(
    batch: &Batch,
    needs_keys: bool,
    limits: Option<&TimeLimits>,
) -> Result<(), Rejection> {
    let (mut records, mut position, mut timestamp_error) = (Vec::new(), 0, None);
    batch.scan(Offset(0), |_, record| {
        if needs_keys && record.key.is_none() {
            records.push((position, Some(NO_KEY.to_owned())));
        } else if let Some(reason) = limits.and_then(|limits| limits.violation(record.time)) {
            timestamp_error.get_or_insert_with(|| Code::INVALID_TIMESTAMP.with_reason(&reason));
            records.push((position, Some(reason)));
        }
        position += 1;
        records.len() < LISTED_MAX
    })?;
    if records.is_empty() {
        return Ok(());
    }
    Err(Rejection {
        error: timestamp_error.unwrap_or_else(|| Code::INVALID_RECORD.with_reason(NO_KEY)),
        records,
    })
}
