use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

/// A `HOST:PORT` address. The host is an IPv4 address, an IPv6 address in brackets, or a host name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    host: Host,
    port: u16,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Host {
    Ip(IpAddr),
    Name(String),
}

/// The error returned when a string is not a valid address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid address: use HOST:PORT, such as 127.0.0.1:7070 or [::1]:7070")]
pub struct InvalidAddress(pub String);

impl Address {
    /// Returns `127.0.0.1` with the given port.
    #[doc(hidden)]
    #[must_use]
    pub fn loopback(port: u16) -> Address {
        let host = Host::Ip(Ipv4Addr::LOCALHOST.into());
        Address { host, port }
    }

    /// Returns the port. Port 0 means any free port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the same host with a different port.
    #[must_use]
    pub fn with_port(self, port: u16) -> Address {
        Address { port, ..self }
    }

    /// Returns whether this is a loopback address. Host names other than `localhost` are not, because what they resolve
    /// to can change.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        match &self.host {
            Host::Ip(ip) => ip.is_loopback(),
            Host::Name(name) => name == "localhost",
        }
    }

    /// Returns whether this is a wildcard address, such as `0.0.0.0`.
    #[must_use]
    pub fn is_unspecified(&self) -> bool {
        match &self.host {
            Host::Ip(ip) => ip.is_unspecified(),
            Host::Name(_) => false,
        }
    }
}

impl FromStr for Address {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        let invalid = || InvalidAddress(text.to_owned());
        let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
        let port = port.parse().map_err(|_| invalid())?;
        let host = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            Some(ip) => Host::Ip(IpAddr::V6(ip.parse().map_err(|_| invalid())?)),
            None => match host.parse::<Ipv4Addr>() {
                Ok(ip) => Host::Ip(ip.into()),
                Err(_) if is_host_name(host) => Host::Name(host.to_owned()),
                Err(_) => return Err(invalid()),
            },
        };
        Ok(Address { host, port })
    }
}

pub(super) fn is_host_name(text: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    // A name must contain a letter. Otherwise, a malformed IPv4 address would be accepted as a name.
    text.len() <= 253 && text.split('.').all(is_label) && text.bytes().any(|b| b.is_ascii_alphabetic())
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Host::Ip(IpAddr::V6(ip)) => write!(formatter, "[{ip}]:{}", self.port),
            Host::Ip(IpAddr::V4(ip)) => write!(formatter, "{ip}:{}", self.port),
            Host::Name(name) => write!(formatter, "{name}:{}", self.port),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_round_trip() {
        for text in ["127.0.0.1:7070", "[::1]:1", "localhost:0", "node-1.example.com:65535"] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn invalid_address_is_rejected() {
        for text in [
            "",
            ":1",
            "127.0.0.1",
            "127.0.0.1:65536",
            "::1:7070",
            "300.1.1.1:1",
            "a b:1",
            "http://a:1",
            "[::1:1",
        ] {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }
}
