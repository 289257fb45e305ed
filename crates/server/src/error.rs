use node::StartError;

use super::config::Address;

/// An error that prevented a node from starting. Each message gives the cause and a remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The node cannot listen on a configured address.
    #[error("cannot listen on {address} (--{flag}): {error}; is another process using the port?")]
    Listen {
        /// The flag that configures the address.
        flag: &'static str,
        /// The address that could not be bound.
        address: Address,
        /// The operating system's error.
        error: std::io::Error,
    },
    /// The configured TLS files are unusable.
    #[error("cannot set up TLS: {0}; seachange cert show FILE shows what a file contains")]
    Tls(credentials::Error),
    /// The node cannot verify tokens from the identity provider.
    #[error("cannot verify JWTs: {0}")]
    Jwt(credentials::Error),
    /// The settings of the continuous backup are unusable.
    #[error("cannot set up the backup: {0}")]
    Backup(objects::Error),
    /// The settings of tiered storage are unusable.
    #[error("cannot set up tiered storage: {0}")]
    Tiering(objects::Error),
    /// The endpoints file, or a file that it names, is unusable.
    #[error("cannot set up the endpoints (--endpoints-file): {0}")]
    Endpoints(String),
    /// The settings of the additional Kafka listeners are unusable.
    #[error("cannot set up the Kafka listeners: {0}")]
    KafkaListeners(String),
    /// The data directory's owner secret cannot be stored.
    #[error("cannot store the data directory's secret: {0}")]
    Owner(std::io::Error),
    /// The node itself failed to start.
    #[error(transparent)]
    Node(#[from] StartError),
}

impl Error {
    /// Returns the reason why the node was removed from its cluster, if that prevented the start.
    #[must_use]
    pub fn removed(&self) -> Option<&str> {
        match self {
            Error::Node(StartError::Removed(reason)) => Some(reason),
            _ => None,
        }
    }
}
