//! Warnings and metrics for certificates and tokens that are about to expire. docs/alerts.yml uses the same thresholds.

use std::collections::BTreeMap;

use client::wire::{HealthCode, NodeProblem};
use credentials::Certificate;
use environment::metrics::Page;
use machine::Catalog;

use crate::http::date::http_date;
use crate::service::Api;

const DAY_MS: u64 = 24 * 3600 * 1000;
/// A warning covers at most the last fifth of a lifetime. Automatic renewal usually happens when a half or a third is
/// left, so it causes no warning.
const LIFETIME_PARTS: u64 = 5;
/// The longest warning period of a node's certificate or a token.
const WARNING_MS_MAX: u64 = 14 * DAY_MS;
/// The longest warning period of a CA. Its replacement takes longer, because every node and client is affected.
const CA_WARNING_MS_MAX: u64 = 90 * DAY_MS;

/// A validity period, in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Validity {
    begins_ms: u64,
    expires_ms: u64,
}

impl Validity {
    fn of(certificate: &Certificate) -> Validity {
        Validity {
            begins_ms: certificate.begins_ms,
            expires_ms: certificate.expires_ms,
        }
    }

    fn lifetime_ms(self) -> u64 {
        self.expires_ms.saturating_sub(self.begins_ms)
    }

    fn warns_from_ms(self, warning_ms_max: u64) -> u64 {
        self.expires_ms - warning_ms_max.min(self.lifetime_ms() / LIFETIME_PARTS)
    }

    /// Describes the expiry if a warning is due. The text has no countdown, so that the members' warnings are equal.
    fn warning(self, warning_ms_max: u64, now_ms: u64) -> Option<String> {
        let verb = if now_ms < self.expires_ms { "expires" } else { "expired" };
        (now_ms > self.warns_from_ms(warning_ms_max)).then(|| format!("{verb} on {}", http_date(self.expires_ms)))
    }
}

/// Returns this node's warnings.
pub(super) fn warnings(api: &Api, catalog: &Catalog, node_name: &str) -> Vec<NodeProblem> {
    let now_ms = api.environment.clock.wall_ms();
    let presented = [
        ("certificate", api.authenticator.tls().and_then(|tls| tls.own())),
        (
            "client-facing certificate",
            api.authenticator.tls().and_then(|tls| tls.client_facing()),
        ),
    ];
    let own = presented.into_iter().filter_map(|(kind, certificate)| {
        let when = Validity::of(&certificate?).warning(WARNING_MS_MAX, now_ms)?;
        let cause = format!("the {kind} of node {node_name} {when}");
        Some(NodeProblem::new(HealthCode::CertificateExpiring, cause))
    });
    let authorities = authorities(api).into_values().filter_map(|authority| {
        let when = Validity::of(&authority).warning(CA_WARNING_MS_MAX, now_ms)?;
        let cause = format!("the CA {:?} {when}", authority.name);
        Some(NodeProblem::new(HealthCode::CaExpiring, cause))
    });
    // The principal is not named, because only administrators may list tokens.
    let token = most_urgent_token(catalog, now_ms).and_then(|token| token.warning(WARNING_MS_MAX, now_ms));
    let token = token.map(|when| NodeProblem::new(HealthCode::TokenExpiring, format!("a token {when}")));
    own.chain(authorities).chain(token).collect()
}

/// Adds the metrics of the CAs and the tokens.
pub(super) fn add_metrics(api: &Api, page: &mut Page) {
    let authorities = authorities(api);
    let mut add_authorities = |name, help, value_ms: fn(Validity) -> u64| {
        let mut samples = page.gauge(name, help);
        for (fingerprint, authority) in &authorities {
            let labels = [("name", authority.name.as_str()), ("fingerprint", fingerprint)];
            samples.of(&labels, value_ms(Validity::of(authority)) / 1000);
        }
    };
    add_authorities(
        "seachange_ca_expires_seconds",
        "Expiry time of a trusted or intermediate CA, in seconds since the Unix epoch.",
        |validity| validity.expires_ms,
    );
    add_authorities(
        "seachange_ca_lifetime_seconds",
        "Length of the validity period of a trusted or intermediate CA.",
        Validity::lifetime_ms,
    );
    let token = most_urgent_token(&api.cluster.catalog(), api.environment.clock.wall_ms());
    let mut expires = page.gauge(
        "seachange_token_expires_seconds",
        "Expiry time of the token that needs renewal first, in seconds since the Unix epoch.",
    );
    token.iter().for_each(|token| expires.is(token.expires_ms / 1000));
    let mut lifetime = page.gauge(
        "seachange_token_lifetime_seconds",
        "Length of the validity period of the token that needs renewal first.",
    );
    token.iter().for_each(|token| lifetime.is(token.lifetime_ms() / 1000));
}

/// Returns the trusted CAs, and the intermediate CAs of the node's certificate, by fingerprint. A CA can be both in the
/// node's file and in the cluster's settings.
fn authorities(api: &Api) -> BTreeMap<String, Certificate> {
    let all = api
        .authenticator
        .tls()
        .into_iter()
        .flat_map(|tls| [tls.authorities(), tls.intermediates()].concat());
    all.map(|authority| (authority.fingerprint.clone(), authority))
        .collect()
}

fn most_urgent_token(catalog: &Catalog, now_ms: u64) -> Option<Validity> {
    let tokens = catalog.cluster.access.tokens.values().map(|token| {
        let validity = Validity {
            begins_ms: token.created.0,
            expires_ms: token.expires.map_or(u64::MAX, |expires| expires.0),
        };
        (token.principal.as_str(), validity)
    });
    most_urgent(tokens, now_ms)
}

/// Returns the unexpired token whose warning begins first. Only the last token of each principal to expire counts,
/// because the others have been renewed. A token that never expires has the expiry time `u64::MAX`.
fn most_urgent<'a>(tokens: impl Iterator<Item = (&'a str, Validity)>, now_ms: u64) -> Option<Validity> {
    let mut last: BTreeMap<&str, Validity> = BTreeMap::new();
    for (principal, token) in tokens {
        let known = last.entry(principal).or_insert(token);
        if token.expires_ms > known.expires_ms {
            *known = token;
        }
    }
    let expiring = last.into_values();
    let expiring = expiring.filter(|token| now_ms < token.expires_ms && token.expires_ms < u64::MAX);
    expiring.min_by_key(|token| token.warns_from_ms(WARNING_MS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn days(begins: u64, expires: u64) -> Validity {
        Validity {
            begins_ms: begins * DAY_MS,
            expires_ms: expires.saturating_mul(DAY_MS),
        }
    }

    #[test]
    fn warning_period_is_relative_to_lifetime() {
        for (lifetime, max, first_day) in [
            (5, WARNING_MS_MAX, 4),
            (365, WARNING_MS_MAX, 351),
            (100, CA_WARNING_MS_MAX, 80),
            (3650, CA_WARNING_MS_MAX, 3560),
        ] {
            let warning = |now_ms| days(0, lifetime).warning(max, now_ms);
            assert_eq!(warning(first_day * DAY_MS), None, "{lifetime}");
            assert!(warning(first_day * DAY_MS + 1).unwrap().starts_with("expires"));
            assert!(warning(lifetime * DAY_MS).unwrap().starts_with("expired"));
        }
    }

    #[test]
    fn renewed_and_expired_tokens_are_ignored() {
        let urgent = |tokens: &[(&str, Validity)]| most_urgent(tokens.iter().copied(), 99 * DAY_MS);
        let (old, short) = (days(0, 105), days(98, 103));
        assert_eq!(urgent(&[("a", short), ("b", old)]), Some(old), "it is already due");
        assert_eq!(urgent(&[("a", old), ("a", days(90, 200))]), Some(days(90, 200)));
        assert_eq!(urgent(&[("a", days(0, u64::MAX)), ("a", old)]), None);
        assert_eq!(urgent(&[("a", days(0, 99))]), None);
    }
}
