use std::time::Duration;

use crate::{Error, limits};

/// The connection options of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// The HTTP addresses (`HOST:PORT`) of one or more members. The client discovers the others.
    pub addresses: Vec<String>,
    /// The time for which a request is retried. For reads and followed streams, it is the longest tolerated
    /// interruption.
    pub deadline: Duration,
    /// The maximum number of requests in flight, from 1 to [`limits::IN_FLIGHT_MAX`]. Further requests wait.
    pub in_flight_max: usize,
    /// The client's display name.
    pub name: String,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            addresses: Vec::new(),
            deadline: limits::DEADLINE,
            in_flight_max: limits::IN_FLIGHT_MAX,
            name: "client".into(),
        }
    }
}

impl Options {
    /// Returns the default options with the given addresses.
    pub fn new<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> Self {
        Options {
            addresses: addresses.into_iter().map(Into::into).collect(),
            ..Options::default()
        }
    }

    /// Sets the client's display name.
    #[must_use]
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Sets the deadline.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Validates the options.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the addresses are missing, invalid or too many, or if `in_flight_max` is out of
    /// range.
    pub fn check(&self) -> Result<(), Error> {
        if self.addresses.is_empty() {
            return Err(Error::Invalid(
                "no cluster address was given: specify HOST:PORT of at least one member".into(),
            ));
        }
        if self.addresses.len() > limits::ADDRESSES_MAX {
            return Err(Error::Invalid(format!("more than {} addresses", limits::ADDRESSES_MAX)));
        }
        if let Some(address) = self.addresses.iter().find(|address| !is_address(address)) {
            return Err(Error::Invalid(format!(
                "{address:?} is not a valid address: use HOST:PORT, such as 127.0.0.1:7070"
            )));
        }
        if !(1..=limits::IN_FLIGHT_MAX).contains(&self.in_flight_max) {
            return Err(Error::Invalid(format!(
                "a limit of {} requests in flight is out of range: use 1 to {}",
                self.in_flight_max,
                limits::IN_FLIGHT_MAX
            )));
        }
        Ok(())
    }
}

/// Returns whether `address` has the form `HOST:PORT`.
fn is_address(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else {
        return false;
    };
    !host.is_empty() && !host.contains(['/', ' ']) && port.parse::<u16>().is_ok_and(|port| port > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_checked() {
        for valid in ["127.0.0.1:7070", "[::1]:7070", "node-1.example:80"] {
            assert!(Options::new([valid]).check().is_ok(), "{valid}");
        }
        for bad in ["", "7070", "host", ":7070", "host:0", "host:99999", "http://host:80"] {
            assert!(Options::new([bad]).check().is_err(), "{bad}");
        }
        assert!(Options::default().check().is_err());
    }

    #[test]
    fn addresses_and_requests_in_flight_are_bounded() {
        let many = |count: usize| Options::new((1..=count).map(|port| format!("127.0.0.1:{port}")));
        assert_eq!(many(limits::ADDRESSES_MAX).check(), Ok(()));
        assert!(many(limits::ADDRESSES_MAX + 1).check().is_err());
        for (in_flight_max, fits) in [
            (0, false),
            (1, true),
            (limits::IN_FLIGHT_MAX, true),
            (limits::IN_FLIGHT_MAX + 1, false),
        ] {
            let options = Options {
                in_flight_max,
                ..many(1)
            };
            assert_eq!(options.check().is_ok(), fits, "{in_flight_max}");
        }
        assert_eq!(many(1).deadline, limits::DEADLINE);
    }
}
