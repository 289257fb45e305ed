//! The configuration options of plain topics, under their Kafka names.

use super::Topic;
use crate::{Catalog, Feature, limits};

/// A topic configuration option.
#[derive(Debug, Clone, Copy)]
pub struct Config {
    pub name: &'static str,
    /// The value that applies if the option is not set.
    pub default: &'static str,
    pub values: ConfigValues,
    before_level_3: Before,
}

/// The valid values of an option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigValues {
    /// A 32-bit integer with this minimum.
    Int(i32),
    /// A 64-bit integer with this minimum.
    Long(i64),
    /// A number from 0 to 1.
    Ratio,
    Boolean,
    OneOf(&'static [&'static str]),
    Text,
}

/// The treatment of an option below level 3.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Before {
    Validated,
    /// Any value is stored.
    Stored,
    Unknown,
}

use {Before::*, ConfigValues::*};

const fn config(name: &'static str, default: &'static str, values: ConfigValues, before_level_3: Before) -> Config {
    Config {
        name,
        default,
        values,
        before_level_3,
    }
}

const UNLIMITED: &str = "9223372036854775807";

impl Config {
    /// The policy for removing old records.
    pub const POLICY: Config = config(
        "cleanup.policy",
        "delete",
        OneOf(&["delete", "compact", "compact,delete", "delete,compact"]),
        Validated,
    );
    /// The age at which records are deleted, or -1 for no limit.
    pub const RETENTION_MS: Config = config("retention.ms", "604800000", Long(-1), Validated);
    /// The number of bytes that each partition retains, or -1 for no limit.
    pub const RETENTION_BYTES: Config = config("retention.bytes", "-1", Long(-1), Validated);
    /// The age at which a record replaces older records with the same key.
    pub const COMPACTION_LAG_MS: Config = config("min.compaction.lag.ms", "600000", Long(0), Validated);
    /// An upper bound on [`Config::COMPACTION_LAG_MS`].
    pub const COMPACTION_LAG_MS_MAX: Config = config("max.compaction.lag.ms", UNLIMITED, Long(1), Stored);
    /// The time for which a tombstone is retained after it has been compacted.
    pub const TOMBSTONE_MS: Config = config("delete.retention.ms", "86400000", Long(0), Validated);
    /// The maximum size of a batch as sent, in bytes.
    pub const BATCH_BYTES: Config = config("max.message.bytes", "1048588", Long(0), Validated);
    /// Whether the producer's clock or the broker's clock provides record timestamps.
    pub const TIMESTAMP_TYPE: Config = config(
        "message.timestamp.type",
        "CreateTime",
        OneOf(&["CreateTime", "LogAppendTime"]),
        Validated,
    );
    /// The maximum time by which a timestamp may be ahead of the node's clock.
    pub const AHEAD_MS: Config = config("message.timestamp.after.max.ms", "3600000", Long(0), Validated);
    /// The maximum time by which a timestamp may be behind the node's clock.
    pub const BEHIND_MS: Config = config("message.timestamp.before.max.ms", UNLIMITED, Long(0), Unknown);
    /// An upper bound on both [`Config::AHEAD_MS`] and [`Config::BEHIND_MS`].
    pub const SKEW_MS: Config = config("message.timestamp.difference.max.ms", UNLIMITED, Long(0), Unknown);
    /// Whether closed segments are moved to object storage.
    pub const REMOTE_STORAGE: Config = config("remote.storage.enable", "false", Boolean, Unknown);
    /// Whether no further segments are moved to object storage.
    pub const REMOTE_COPY_DISABLED: Config = config("remote.log.copy.disable", "false", Boolean, Unknown);
    /// The age at which an offloaded segment is deleted from local disks. -2 selects `retention.ms`.
    pub const LOCAL_RETENTION_MS: Config = config("local.retention.ms", "-2", Long(-2), Unknown);
    /// The number of bytes of each partition that local disks retain. -2 selects `retention.bytes`.
    pub const LOCAL_RETENTION_BYTES: Config = config("local.retention.bytes", "-2", Long(-2), Unknown);

    /// Returns whether the option can be set at the cluster's level.
    #[must_use]
    pub fn is_known(&self, catalog: &Catalog) -> bool {
        self.before_level_3 != Unknown || catalog.has(Feature::TopicConfigs)
    }
}

/// All of Kafka's options.
pub const CONFIGS: &[Config] = &[
    Config::POLICY,
    Config::RETENTION_MS,
    Config::RETENTION_BYTES,
    Config::COMPACTION_LAG_MS,
    Config::COMPACTION_LAG_MS_MAX,
    Config::TOMBSTONE_MS,
    Config::BATCH_BYTES,
    Config::TIMESTAMP_TYPE,
    Config::AHEAD_MS,
    Config::BEHIND_MS,
    Config::SKEW_MS,
    Config::REMOTE_STORAGE,
    Config::REMOTE_COPY_DISABLED,
    Config::LOCAL_RETENTION_MS,
    Config::LOCAL_RETENTION_BYTES,
    // The others tune Kafka's own files and replication. They have no effect, but tools set and compare them.
    config("compression.gzip.level", "-1", Int(-1), Unknown),
    config("compression.lz4.level", "9", Int(1), Unknown),
    config("compression.type", "producer", OneOf(&CODECS), Stored),
    config("compression.zstd.level", "3", Int(-131_072), Unknown),
    config("file.delete.delay.ms", "60000", Long(0), Stored),
    config("flush.messages", UNLIMITED, Long(1), Stored),
    config("flush.ms", UNLIMITED, Long(0), Stored),
    config("follower.replication.throttled.replicas", "", Text, Unknown),
    config("index.interval.bytes", "4096", Int(0), Stored),
    config("leader.replication.throttled.replicas", "", Text, Unknown),
    config("message.downconversion.enable", "true", Boolean, Stored),
    config("message.format.version", "3.0-IV1", Text, Stored),
    config("min.cleanable.dirty.ratio", "0.5", Ratio, Stored),
    config("min.insync.replicas", "1", Int(1), Stored),
    config("preallocate", "false", Boolean, Stored),
    config("remote.log.delete.on.disable", "false", Boolean, Unknown),
    config("segment.bytes", "1073741824", Int(14), Stored),
    config("segment.index.bytes", "10485760", Int(4), Stored),
    config("segment.jitter.ms", "0", Long(0), Stored),
    config("segment.ms", "604800000", Long(1), Stored),
    config("unclean.leader.election.enable", "false", Boolean, Stored),
];

const CODECS: [&str; 6] = ["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"];

impl ConfigValues {
    /// Returns a description of the valid values if `value` is not one of them.
    fn expected(self, value: &str) -> Option<String> {
        let is_within = |min, max| value.parse::<i64>().is_ok_and(|number| (min..=max).contains(&number));
        match self {
            Int(min) if !is_within(min.into(), i32::MAX.into()) => {
                Some(format!("an integer from {min} to {}", i32::MAX))
            }
            Long(min) if !is_within(min, i64::MAX) => Some(format!("an integer of at least {min}")),
            Ratio if !value.parse::<f64>().is_ok_and(|ratio| (0.0..=1.0).contains(&ratio)) => {
                Some("a number from 0 to 1".to_owned())
            }
            Boolean if !matches!(value, "true" | "false") => Some("true or false".to_owned()),
            OneOf(words) if !words.contains(&value) => Some(format!("one of {words:?}")),
            Int(_) | Long(_) | Ratio | Boolean | OneOf(_) | Text => None,
        }
    }
}

/// Returns a description of the valid values if `value` is invalid for an option that level 2 does not validate.
pub(super) fn ignored(name: &str, value: &str) -> Option<String> {
    let config = CONFIGS
        .iter()
        .find(|config| config.name == name && config.before_level_3 == Stored)?;
    let mut value = value.trim().to_owned();
    if config.values == Boolean {
        value.make_ascii_lowercase();
    }
    config.values.expected(&value)
}

/// Validates an option's value and returns its normalized form. A value that `is_copied` from another cluster may have
/// been stored there without validation.
pub(super) fn checked(catalog: &Catalog, name: &str, value: &str, is_copied: bool) -> Result<String, String> {
    let mut value = value.split(',').map(str::trim).collect::<Vec<_>>().join(",");
    if value.len() > limits::NAME_BYTES_MAX || value.contains(char::is_control) {
        return Err(format!(
            "the value of {name:?} must be at most {} bytes of printable text",
            limits::NAME_BYTES_MAX
        ));
    }
    let Some(config) = CONFIGS.iter().find(|config| config.name == name) else {
        return Err(format!(
            "unknown topic config {name:?}: use a topic config of Apache Kafka, such as retention.ms"
        ));
    };
    if !config.is_known(catalog) {
        return Err(format!(
            "topic config {name} requires cluster level 3: see `seachange level`"
        ));
    }
    if config.before_level_3 != Validated && (is_copied || !catalog.has(Feature::TopicConfigs)) {
        return Ok(value);
    }
    if config.values == Boolean {
        value.make_ascii_lowercase();
    }
    match config.values.expected(&value) {
        Some(expected) => Err(format!("invalid value {value:?} for {name}: expected {expected}")),
        None => Ok(value),
    }
}

impl Topic {
    /// Returns the effective value of an option.
    #[must_use]
    pub fn text(&self, config: Config) -> &str {
        self.configs.get(config.name).map_or(config.default, String::as_str)
    }

    /// Returns the effective value of an option as a number, or `None` if it is negative.
    #[must_use]
    pub fn number(&self, config: Config) -> Option<u64> {
        self.text(config).parse().ok()
    }

    /// Returns whether only the newest record of each key is retained.
    #[must_use]
    pub fn is_compacted(&self) -> bool {
        self.text(Config::POLICY).contains("compact")
    }

    /// Returns whether the broker's clock provides the timestamps of records.
    #[must_use]
    pub fn uses_append_time(&self) -> bool {
        self.text(Config::TIMESTAMP_TYPE) != Config::TIMESTAMP_TYPE.default
    }

    /// Returns a retention limit, if it is set and the cleanup policy includes `delete`.
    #[must_use]
    pub fn retention(&self, config: Config) -> Option<u64> {
        self.number(config)
            .filter(|_| self.text(Config::POLICY).contains("delete"))
    }

    /// Returns whether the topic's retention depends on [`Feature::ProducedBytes`].
    #[must_use]
    pub fn limits_compacted_bytes(&self) -> bool {
        self.is_compacted() && self.retention(Config::RETENTION_BYTES).is_some()
    }

    /// Returns the age at which a record replaces older records with the same key.
    pub(super) fn compaction_lag_ms(&self, catalog: &Catalog) -> Option<u64> {
        let max = self.number(Config::COMPACTION_LAG_MS_MAX);
        let max = max.filter(|_| catalog.has(Feature::TopicConfigs));
        Some(self.number(Config::COMPACTION_LAG_MS)?.min(max.unwrap_or(u64::MAX)))
    }

    /// Checks the rules that concern several options.
    pub(super) fn check_combination(&self) -> Result<(), String> {
        if self.text(Config::REMOTE_STORAGE) != "true" {
            return Ok(());
        }
        if self.is_compacted() {
            return Err("a compacted topic cannot use remote storage: remove remote.storage.enable".to_owned());
        }
        for (local, total) in [
            (Config::LOCAL_RETENTION_MS, Config::RETENTION_MS),
            (Config::LOCAL_RETENTION_BYTES, Config::RETENTION_BYTES),
        ] {
            let exceeds = |limit| self.text(local) == "-1" || self.number(local) > Some(limit);
            if let Some(limit) = self.number(total).filter(|limit| exceeds(*limit)) {
                return Err(format!(
                    "{} must not exceed {}, which is {limit}",
                    local.name, total.name
                ));
            }
        }
        Ok(())
    }
}
