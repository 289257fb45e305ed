//! The leader epoch in Metadata responses, which depends on the client's software (ADR 28).
//!
//! No client needs the epoch for safety: served records are never truncated, and a quorum confirms the leader in each
//! response. The epoch only has to make the client accept that leader.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use environment::Instant;
use kafka::messages::ApiVersions;
use machine::{Level, Term};

/// The epoch that release 0.3.0 reports to every client. Clients ignore a lower epoch than one that they have seen.
const CONSTANT: i32 = 1 << 30;
/// The protocol's value for an unknown epoch.
const UNKNOWN: i32 = -1;
/// The Unix time at which the rising epoch equals [`CONSTANT`]: the start of 2025. The epoch overflows in 2059.
const ORIGIN_SECONDS: u64 = 1_735_689_600;
/// Below this level, a node may run release 0.2.0, whose epochs librdkafka treats as [`UNKNOWN`].
const RISING_SINCE: Level = Level(3);
/// The time after which a new leader has a higher epoch than its predecessor: a second, and a margin for clock skew.
const LEADER_AGE_MIN: Duration = Duration::from_millis(1250);

/// The request versions that librdkafka 2.4 to 2.7 send. A client that uses others is not one of those releases.
const API_VERSIONS_VERSION: i16 = 3;
/// They send version 8 if they queued the request while the node still ran release 0.2.0.
const METADATA_VERSIONS: [i16; 2] = [8, 12];
/// Software whose reported version is that of librdkafka.
const LIBRDKAFKA_NAMES: [&str; 3] = ["librdkafka", "confluent-kafka-dotnet", "confluent-kafka-go"];
/// Software that is not based on librdkafka.
const INDEPENDENT_NAMES: [&str; 4] = ["apache-kafka-java", "kafka-python", "kgo", "sarama"];

/// The kind of epoch with which a client follows every change of leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum EpochPolicy {
    /// The client accepts a new leader that has the same epoch.
    #[default]
    Constant,
    /// The client is librdkafka 2.4 to 2.7. Once it has seen an epoch, it moves only to a leader with a higher one.
    Rising,
    /// The client may wrap any release of librdkafka. A rising epoch would strand the newer ones after a rollback.
    Unknown,
}

impl EpochPolicy {
    /// Selects the policy from an ApiVersions request and its version.
    pub fn of(version: i16, software: &ApiVersions) -> EpochPolicy {
        if version != API_VERSIONS_VERSION || INDEPENDENT_NAMES.contains(&software.software_name.as_str()) {
            return EpochPolicy::Constant;
        }
        match librdkafka_release(software) {
            Some((2, 4..=7)) => EpochPolicy::Rising,
            Some((2, 3 | 8..)) => EpochPolicy::Constant,
            // Releases before 2.3 never send Metadata 12, so a client that does has reported another version.
            Some(_) | None => EpochPolicy::Unknown,
        }
    }

    /// Returns the epoch for a version of Metadata. `confirmed_at_ms` is the Unix time at which the leader was confirmed,
    /// or `None` if there is no leader.
    pub fn epoch(self, version: i16, level: Level, confirmed_at_ms: Option<u64>) -> i32 {
        match self {
            EpochPolicy::Unknown if !METADATA_VERSIONS.contains(&version) => CONSTANT,
            EpochPolicy::Constant => CONSTANT,
            // A response without a leader must not use up the epoch of the current second.
            EpochPolicy::Rising if level >= RISING_SINCE => confirmed_at_ms.and_then(rising).unwrap_or(UNKNOWN),
            EpochPolicy::Rising | EpochPolicy::Unknown => UNKNOWN,
        }
    }
}

/// One broker's time as the leader of all partitions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Leadership {
    /// This cluster's term.
    pub term: Term,
    pub broker: i32,
    pub is_in_successor: bool,
}

/// The current leadership, and the time at which this node first saw it.
#[derive(Default)]
pub(super) struct LeaderAge(Mutex<Option<(Leadership, Instant)>>);

impl LeaderAge {
    /// Records the leader, and returns the time from which its rising epoch exceeds those of all earlier leaders.
    pub fn observe(&self, leadership: Leadership, now: Instant) -> Instant {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seen.take_if(|(known, _)| *known != leadership);
        seen.get_or_insert((leadership, now)).1 + LEADER_AGE_MIN
    }
}

/// Converts a local time to the time of the majority of the voters. `skew_ms` is negative if the local clock is behind.
pub(super) fn majority_time_ms(local_ms: u64, skew_ms: i64) -> u64 {
    local_ms.saturating_add_signed(skew_ms.saturating_neg())
}

/// Returns an epoch that rises every second. Unlike a Raft term, it also rises across a restore and a cutover.
fn rising(time_ms: u64) -> Option<i32> {
    let seconds = (time_ms / 1000).checked_sub(ORIGIN_SECONDS)?;
    CONSTANT.checked_add(seconds.try_into().ok()?)
}

/// Returns the major and minor version of librdkafka. By convention, a wrapper appends it to its own version.
fn librdkafka_release(software: &ApiVersions) -> Option<(u32, u32)> {
    let version = match software.software_version.rsplit_once("rdkafka-") {
        Some((_, appended)) => appended,
        None if LIBRDKAFKA_NAMES.contains(&software.software_name.as_str()) => &software.software_version,
        None => return None,
    };
    let mut numbers = version.trim_start_matches('v').split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::EpochPolicy::{Constant, Rising, Unknown};
    use super::*;

    #[test]
    fn policy_follows_the_wrapped_release() {
        for (name, version, expected) in [
            ("librdkafka", "2.3.0", Constant),
            ("librdkafka", "2.4.0-RC2", Rising),
            ("librdkafka", "2.8.0", Constant),
            ("librdkafka", "2.40.0", Constant),
            ("librdkafka", "0f3a1c-dirty", Unknown),
            ("confluent-kafka-go", "2.5.3", Rising),
            ("confluent-kafka-python", "2.3.0-rdkafka-2.6.1", Rising),
            ("confluent-kafka-python", "2.6.1-rdkafka-2.8.0", Constant),
            ("confluent-kafka-javascript", "1.0.0-librdkafka-2.6.1", Rising),
            ("karafka", "v2.4.0-rdkafka-ruby-v0.15.0-librdkafka-v2.3.0", Constant),
            ("apache-kafka-java", "2.5.0", Constant),
            ("wrapper", "2.5.0", Unknown),
            ("", "rdkafka-", Unknown),
        ] {
            let software = ApiVersions {
                software_name: name.to_owned(),
                software_version: version.to_owned(),
            };
            assert_eq!(EpochPolicy::of(3, &software), expected, "{name} {version}");
            assert_eq!(EpochPolicy::of(4, &software), Constant);
        }
    }

    #[test]
    fn skew_is_corrected_in_both_directions() {
        assert_eq!(majority_time_ms(65_000, 5_000), 60_000);
        assert_eq!(majority_time_ms(55_000, -5_000), 60_000);
    }

    #[test]
    fn epoch_rises_only_when_safe() {
        let time = Some((ORIGIN_SECONDS + 7) * 1000);
        for (policy, version, level, time, expected) in [
            (Rising, 12, 3, time, CONSTANT + 7),
            (Rising, 12, 2, time, UNKNOWN),
            (Rising, 12, 3, None, UNKNOWN),
            (Rising, 12, 3, Some(0), UNKNOWN),
            (Rising, 12, 3, Some((ORIGIN_SECONDS + (1 << 30)) * 1000), UNKNOWN),
            (Constant, 12, 3, time, CONSTANT),
            (Unknown, 12, 3, time, UNKNOWN),
            (Rising, 8, 2, time, UNKNOWN),
            (Unknown, 8, 2, time, UNKNOWN),
            (Unknown, 9, 3, time, CONSTANT),
            (Unknown, 13, 3, time, CONSTANT),
        ] {
            let epoch = policy.epoch(version, Level(level), time);
            assert_eq!(epoch, expected, "{policy:?} {version} {level} {time:?}");
        }
    }
}
