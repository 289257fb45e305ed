//! Host name matching for certificates.

use std::net::IpAddr;

/// Returns whether `name`, which comes from a certificate, is valid for `host`. ASCII case is ignored.
///
/// A wildcard must be the whole leftmost label, and matches exactly one label (RFC 6125, section 6.4.3). It needs at
/// least two more labels, and never matches an IP address.
#[must_use]
pub fn matches_host(name: &str, host: &str) -> bool {
    let Some(domain) = name.strip_prefix("*.") else {
        return name.eq_ignore_ascii_case(host);
    };
    let is_in_domain = |(label, rest): (&str, &str)| !label.is_empty() && rest.eq_ignore_ascii_case(domain);
    domain.contains('.') && host.parse::<IpAddr>().is_err() && host.split_once('.').is_some_and(is_in_domain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_matches_one_label() {
        for (name, host, expected) in [
            ("a.sea.example", "A.Sea.example", true),
            ("*.sea.example", "a.SEA.example", true),
            ("*.sea.example", "sea.example", false),
            ("*.sea.example", ".sea.example", false),
            ("*.sea.example", "a.b.sea.example", false),
            ("*.sea.example", "a.sea.example.org", false),
            ("a*.sea.example", "ab.sea.example", false),
            ("a.*.example", "a.sea.example", false),
            ("*.example", "sea.example", false),
            ("*", "a", false),
            ("*.0.0.1", "127.0.0.1", false),
        ] {
            assert_eq!(matches_host(name, host), expected, "{name} {host}");
        }
    }
}
