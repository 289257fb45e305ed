//! Settings for additional Kafka listeners, and for migrations from Kafka.

use std::path::PathBuf;

use super::setting::{self, optional, settings};
use super::{Error, file, kind};

settings! {
    /// The settings of [`Kafka`] as flags.
    flags KafkaFlags;
    /// Settings for additional Kafka listeners, and for migrations from Kafka.
    config Kafka;
    settings {
        /// Further listening addresses for the Kafka protocol, as NAME=ADDRESS; requires --kafka
        kafka_listeners: List.if_unset("none") => listeners: Option<String> = optional;
        /// Addresses that the clients of those listeners are given, as NAME=ADDRESS
        advertise_kafka_listeners: List.if_unset("the listening addresses") => advertised: Option<String> = optional;
        /// Property file with the TLS and SASL settings for the source of a migration from Kafka
        kafka_source_file: File.if_unset("plaintext, without credentials") => source_file: Option<PathBuf> = optional;
    }
}
