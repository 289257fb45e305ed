//! Settings for additional Kafka listeners.

use super::setting::{self, optional, settings};
use super::{Error, file, kind};

settings! {
    /// The settings of [`Kafka`] as flags.
    flags KafkaFlags;
    /// Settings for additional Kafka listeners.
    config Kafka;
    settings {
        /// Further listening addresses for the Kafka protocol, as NAME=ADDRESS; requires --kafka
        kafka_listeners: List.if_unset("none") => listeners: Option<String> = optional;
        /// Addresses that the clients of those listeners are given, as NAME=ADDRESS
        advertise_kafka_listeners: List.if_unset("the listening addresses") => advertised: Option<String> = optional;
    }
}
