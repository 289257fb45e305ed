//! Counts of failed authentication attempts.

use environment::metrics::{Counter, Page};

/// The reason that an authentication attempt failed. The set is fixed, so clients cannot create new series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SignInFailure {
    /// A token that was revoked, never existed or belongs to another cluster, or a wrong SCRAM password.
    UnknownToken,
    ExpiredToken,
    /// A bearer token that is not a cluster token, and that the JWT validator rejected.
    InvalidJwt,
    /// An owner secret that is wrong, or was presented from another machine.
    InvalidOwnerSecret,
    /// Valid credentials that name an invalid principal.
    InvalidPrincipal,
    /// An unreadable `Authorization` header or SASL message, or an unsupported SASL mechanism.
    Malformed,
    TlsHandshake,
    /// A gateway or cluster that named a caller for which it may not vouch.
    UntrustedRelay,
}

const LABELS: [(SignInFailure, &str); 8] = [
    (SignInFailure::UnknownToken, "unknown_token"),
    (SignInFailure::ExpiredToken, "expired_token"),
    (SignInFailure::InvalidJwt, "invalid_jwt"),
    (SignInFailure::InvalidOwnerSecret, "invalid_owner_secret"),
    (SignInFailure::InvalidPrincipal, "invalid_principal"),
    (SignInFailure::Malformed, "malformed"),
    (SignInFailure::TlsHandshake, "tls_handshake"),
    (SignInFailure::UntrustedRelay, "untrusted_relay"),
];

/// The number of failed authentication attempts for each reason, over all client protocols.
#[derive(Debug, Default)]
pub(crate) struct SignInFailures([Counter; LABELS.len()]);

impl SignInFailures {
    pub fn count(&self, reason: SignInFailure) {
        if let Some(counter) = self.0.get(reason as usize) {
            counter.increment();
        }
    }

    pub(super) fn add_to(&self, page: &mut Page) {
        let mut failures = page.counter(
            "seachange_sign_in_failures_total",
            "Authentication attempts by clients that were rejected, by reason.",
        );
        for (reason, label) in LABELS {
            failures.of(&[("reason", label)], self.0[reason as usize].get());
        }
    }
}
