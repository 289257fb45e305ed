//! The configuration options of plain topics, under their Kafka names.

use super::Topic;
use crate::limits;

/// A topic configuration option.
#[derive(Debug, Clone, Copy)]
pub struct Config {
    pub name: &'static str,
    /// The value that applies if the option is not set.
    pub default: &'static str,
    values: Values,
}

#[derive(Debug, Clone, Copy)]
enum Values {
    /// An integer with this minimum.
    AtLeast(i64),
    OneOf(&'static [&'static str]),
}

const fn config(name: &'static str, default: &'static str, values: Values) -> Config {
    Config { name, default, values }
}

impl Config {
    /// The policy for removing old records.
    pub const POLICY: Config = config(
        "cleanup.policy",
        "delete",
        Values::OneOf(&["delete", "compact", "compact,delete", "delete,compact"]),
    );
    /// The age at which records are deleted, or -1 for no limit.
    pub const RETENTION_MS: Config = config("retention.ms", "604800000", Values::AtLeast(-1));
    /// The number of bytes that each partition retains, or -1 for no limit.
    pub const RETENTION_BYTES: Config = config("retention.bytes", "-1", Values::AtLeast(-1));
    /// The age at which a record replaces older records with the same key.
    pub const COMPACTION_LAG_MS: Config = config("min.compaction.lag.ms", "600000", Values::AtLeast(0));
    /// The time for which a tombstone is retained after it has been compacted.
    pub const TOMBSTONE_MS: Config = config("delete.retention.ms", "86400000", Values::AtLeast(0));
    /// The maximum size of a batch as sent, in bytes.
    pub const BATCH_BYTES: Config = config("max.message.bytes", "1048588", Values::AtLeast(0));
    /// Whether the producer's clock or the broker's clock provides record timestamps.
    pub const TIMESTAMP_TYPE: Config = config(
        "message.timestamp.type",
        "CreateTime",
        Values::OneOf(&["CreateTime", "LogAppendTime"]),
    );
    /// The maximum time by which a timestamp may be ahead of the node's clock.
    pub const AHEAD_MS: Config = config("message.timestamp.after.max.ms", "3600000", Values::AtLeast(0));
    /// Whether closed segments are moved to object storage.
    pub const REMOTE_STORAGE: Config = config("remote.storage.enable", "false", Values::OneOf(&["true", "false"]));
    /// The age at which an offloaded segment is deleted from local disks. -2 selects `retention.ms`.
    pub const LOCAL_RETENTION_MS: Config = config("local.retention.ms", "-2", Values::AtLeast(-2));
    /// The number of bytes of each partition that local disks retain. -2 selects `retention.bytes`.
    pub const LOCAL_RETENTION_BYTES: Config = config("local.retention.bytes", "-2", Values::AtLeast(-2));
}

/// The options that have an effect.
pub const CONFIGS: [Config; 8] = [
    Config::POLICY,
    Config::RETENTION_MS,
    Config::RETENTION_BYTES,
    Config::COMPACTION_LAG_MS,
    Config::TOMBSTONE_MS,
    Config::BATCH_BYTES,
    Config::TIMESTAMP_TYPE,
    Config::AHEAD_MS,
];

/// Options that tune Kafka's own files and replication. They have no effect, but they are stored and reported because
/// tools set them.
const WITHOUT_EFFECT: [&str; 16] = [
    "compression.type",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "index.interval.bytes",
    "max.compaction.lag.ms",
    "message.downconversion.enable",
    "message.format.version",
    "min.cleanable.dirty.ratio",
    "min.insync.replicas",
    "preallocate",
    "segment.bytes",
    "segment.index.bytes",
    "segment.jitter.ms",
    "segment.ms",
    "unclean.leader.election.enable",
];

/// Validates an option's value and returns its normalized form.
pub(super) fn checked(name: &str, value: &str) -> Result<String, String> {
    let value = value.split(',').map(str::trim).collect::<Vec<_>>().join(",");
    if value.len() > limits::NAME_BYTES_MAX || value.contains(char::is_control) {
        return Err(format!(
            "the value of {name:?} must be at most {} bytes of printable text",
            limits::NAME_BYTES_MAX
        ));
    }
    let config = CONFIGS.iter().find(|config| config.name == name);
    match config.map(|config| config.values) {
        Some(Values::AtLeast(min)) if !value.parse::<i64>().is_ok_and(|number| number >= min) => Err(format!(
            "invalid value {value:?} for {name}: expected an integer of at least {min}"
        )),
        Some(Values::OneOf(words)) if !words.contains(&value.as_str()) => {
            Err(format!("invalid value {value:?} for {name}: expected one of {words:?}"))
        }
        None if !WITHOUT_EFFECT.contains(&name) => Err(format!(
            "unknown topic config {name:?}: the supported configs are {}",
            CONFIGS.map(|config| config.name).join(", ")
        )),
        Some(_) | None => Ok(value),
    }
}

impl Topic {
    /// Returns the effective value of an option.
    #[must_use]
    pub fn text(&self, config: Config) -> &str {
        self.configs.get(config.name).map_or(config.default, String::as_str)
    }

    /// Returns the effective value of an option as a number, or `None` for -1.
    #[must_use]
    pub fn number(&self, config: Config) -> Option<u64> {
        self.text(config).parse().ok()
    }

    /// Returns whether only the newest record of each key is retained.
    #[must_use]
    pub fn is_compacted(&self) -> bool {
        self.text(Config::POLICY).contains("compact")
    }

    /// Returns a retention limit, if it is set and the cleanup policy includes `delete`.
    #[must_use]
    pub fn retention(&self, config: Config) -> Option<u64> {
        self.number(config)
            .filter(|_| self.text(Config::POLICY).contains("delete"))
    }
}
