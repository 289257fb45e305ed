//! The URL of a service outside the cluster.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

use crate::network::is_loopback;

/// An `http` or `https` URL without user information or a fragment.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExternalUrl {
    /// Whether the scheme is `https`.
    pub is_https: bool,
    /// The host and optional port, as written. It is the value of the `Host` header.
    pub authority: String,
    /// `HOST:PORT`, with the scheme's default port if the URL has none.
    pub address: String,
    /// The path and query. It begins with a slash.
    pub target: String,
}

impl ExternalUrl {
    /// Returns whether the host is `localhost` or a loopback address.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        is_loopback(&self.address)
    }
}

impl FromStr for ExternalUrl {
    /// The reason. It does not quote the URL, which could contain a password.
    type Err = &'static str;

    fn from_str(text: &str) -> Result<ExternalUrl, &'static str> {
        let (is_https, rest) = match text.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (true, rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (false, rest),
            Some(_) | None => return Err("it must begin with https:// or http://"),
        };
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !authority.ends_with(']') => (host, port.parse().unwrap_or(0)),
            Some(_) | None => (authority, if is_https { 443_u16 } else { 80 }),
        };
        if !is_host(host) || port == 0 {
            return Err("the scheme must be followed by HOST or HOST:PORT, without a user name or password");
        }
        if !target.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#') {
            return Err("its path must be percent-encoded, and must not have a fragment");
        }
        Ok(ExternalUrl {
            is_https,
            authority: authority.to_owned(),
            address: format!("{host}:{port}"),
            target: format!("/{}", target.strip_prefix('/').unwrap_or(target)),
        })
    }
}

fn is_host(host: &str) -> bool {
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => {
            !host.is_empty()
                && host
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        }
    }
}

impl fmt::Display for ExternalUrl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_https { "https" } else { "http" };
        write!(formatter, "{scheme}://{}{}", self.authority, self.target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_split_and_validated() {
        for (text, address, target, is_loopback) in [
            ("https://id.example", "id.example:443", "/", false),
            (
                "https://id.example:8443/keys?p=a:b",
                "id.example:8443",
                "/keys?p=a:b",
                false,
            ),
            ("http://[::1]?a", "[::1]:80", "/?a", true),
            ("HTTP://localhost:1/", "localhost:1", "/", true),
            ("http://127.0.0.1.example/", "127.0.0.1.example:80", "/", false),
        ] {
            let url: ExternalUrl = text.parse().unwrap();
            assert_eq!(
                (&*url.address, &*url.target, url.is_loopback()),
                (address, target, is_loopback)
            );
        }
        for text in [
            "id.example",
            "ftp://id.example",
            "https://",
            "https://id.example:",
            "https://id.example:65536",
            "http://localhost:1@id.example/",
            "http://::1/",
            "https://id.example/a b",
            "https://id.example/#a",
        ] {
            assert!(text.parse::<ExternalUrl>().is_err(), "{text}");
        }
    }
}
