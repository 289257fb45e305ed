//! What can be configured of a plain topic, by Kafka's names.

use super::Topic;
use crate::limits;

/// One of them.
#[derive(Debug, Clone, Copy)]
pub struct Config {
    /// Its name.
    pub name: &'static str,
    /// What counts where it is not set.
    pub default: &'static str,
    values: Values,
}

#[derive(Debug, Clone, Copy)]
enum Values {
    /// A number from that one on.
    From(i64),
    OneOf(&'static [&'static str]),
}

const fn config(name: &'static str, default: &'static str, values: Values) -> Config {
    Config { name, default, values }
}

impl Config {
    /// How old records go.
    pub const POLICY: Config = config(
        "cleanup.policy",
        "delete",
        Values::OneOf(&["delete", "compact", "compact,delete", "delete,compact"]),
    );
    /// The age at which records go; -1: none.
    pub const RETENTION_MS: Config = config("retention.ms", "604800000", Values::From(-1));
    /// Bytes that each partition keeps; -1: all.
    pub const RETENTION_BYTES: Config = config("retention.bytes", "-1", Values::From(-1));
    /// The age at which a record replaces older ones with its key.
    pub const COMPACTION_LAG_MS: Config = config("min.compaction.lag.ms", "600000", Values::From(0));
    /// For how long a tombstone stays after that.
    pub const TOMBSTONE_MS: Config = config("delete.retention.ms", "86400000", Values::From(0));
    /// Bytes of a batch as it is sent.
    pub const BATCH_BYTES: Config = config("max.message.bytes", "1048588", Values::From(0));
    /// Whose clock gives records their timestamps.
    pub const TIMESTAMP_TYPE: Config = config(
        "message.timestamp.type",
        "CreateTime",
        Values::OneOf(&["CreateTime", "LogAppendTime"]),
    );
    /// How far a timestamp may lie ahead of the node's clock.
    pub const AHEAD_MS: Config = config("message.timestamp.after.max.ms", "3600000", Values::From(0));
}

/// Those that have an effect.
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

/// These tune Kafka's files and replication. Tools set them, so they are kept and shown.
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

/// The value as it is kept, or why it cannot be one.
pub(super) fn checked(name: &str, value: &str) -> Result<String, String> {
    let value = value.split(',').map(str::trim).collect::<Vec<_>>().join(",");
    if value.len() > limits::NAME_BYTES_MAX || value.contains(char::is_control) {
        return Err(format!(
            "the value of {name:?} may have {} printable bytes",
            limits::NAME_BYTES_MAX
        ));
    }
    match CONFIGS
        .iter()
        .find(|config| config.name == name)
        .map(|config| config.values)
    {
        Some(Values::From(min)) if !value.parse::<i64>().is_ok_and(|number| number >= min) => {
            Err(format!("{name} takes a whole number from {min} on, and not {value:?}"))
        }
        Some(Values::OneOf(words)) if !words.contains(&value.as_str()) => {
            Err(format!("{name} takes one of {words:?}, and not {value:?}"))
        }
        None if !WITHOUT_EFFECT.contains(&name) => Err(format!(
            "a topic has no config {name:?}: there are {}",
            CONFIGS.map(|config| config.name).join(", ")
        )),
        Some(_) | None => Ok(value),
    }
}

impl Topic {
    /// What counts.
    #[must_use]
    pub fn text(&self, config: Config) -> &str {
        self.configs.get(config.name).map_or(config.default, String::as_str)
    }

    /// The same as a number; none for -1.
    #[must_use]
    pub fn number(&self, config: Config) -> Option<u64> {
        self.text(config).parse().ok()
    }

    /// Whether only the newest record of each key is kept.
    #[must_use]
    pub fn is_compacted(&self) -> bool {
        self.text(Config::POLICY).contains("compact")
    }

    /// A limit of retention, where the policy lets records go by it.
    #[must_use]
    pub fn retention(&self, config: Config) -> Option<u64> {
        self.number(config)
            .filter(|_| self.text(Config::POLICY).contains("delete"))
    }
}
