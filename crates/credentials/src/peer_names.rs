//! Determines which certificates from a trusted CA belong to nodes. An organization's CA issues many other
//! certificates, and anyone who is accepted as a node can read and modify everything.

use crate::Certificate;
use crate::certificate::{NODES_GROUP, SPIFFE_SCHEME};

/// The name patterns of node certificates, each with at most one `*` wildcard. If there are no patterns, a node
/// certificate is one in the group `nodes`. A pattern that begins with `spiffe://` is compared only with the SPIFFE ID.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PeerNames(Vec<String>);

impl PeerNames {
    /// Parses a comma-separated list of names.
    #[must_use]
    pub fn read(text: &str) -> PeerNames {
        let names = text.split(',').map(|name| name.trim().to_owned());
        PeerNames(names.filter(|name| !name.is_empty()).collect())
    }

    /// Checks that a certificate belongs to a node.
    ///
    /// # Errors
    /// Returns a human-readable reason if it does not.
    pub fn admit(&self, certificate: &Certificate) -> Result<(), String> {
        let name = &certificate.name;
        let is_named = || self.0.iter().any(|pattern| is_named_by(pattern, certificate));
        if !certificate.is_servers {
            Err(format!(
                "the certificate of {name:?} is a client certificate: a node needs one that also allows server \
                     authentication (seachange cert create-node)"
            ))
        } else if self.0.is_empty() && !certificate.is_in_nodes_group() {
            Err(format!(
                "the certificate of {name:?} is not marked as a node certificate: create one with seachange cert \
                     create-node or with the organization O={NODES_GROUP}, or list all node certificates in \
                     --peer-names"
            ))
        } else if !self.0.is_empty() && !is_named() {
            Err(format!(
                "the certificate of {name:?} has none of the names in --peer-names ({}): if it belongs to a node, add \
                 its name, or its SPIFFE ID, which must be its only URI",
                self.0.join(",")
            ))
        } else {
            Ok(())
        }
    }
}

fn is_named_by(pattern: &str, certificate: &Certificate) -> bool {
    let lowercase = pattern.to_ascii_lowercase();
    if lowercase.starts_with(SPIFFE_SCHEME) {
        let is_match =
            |id: &String| matches(pattern, id) || matches(&fold_trust_domain(pattern), &fold_trust_domain(id));
        return certificate.spiffe_id.as_ref().is_some_and(is_match);
    }
    certificate
        .names()
        .any(|name| matches(&lowercase, &name.to_ascii_lowercase()))
}

/// Converts the scheme and the trust domain of a SPIFFE ID to lower case. Only its path is case-sensitive.
fn fold_trust_domain(id: &str) -> String {
    let (domain, path) = id.split_at(id.match_indices('/').nth(2).map_or(id.len(), |(at, _)| at));
    domain.to_ascii_lowercase() + path
}

fn matches(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        Some((begins, ends)) => name.strip_prefix(begins).is_some_and(|rest| rest.ends_with(ends)),
        None => pattern == name,
    }
}
