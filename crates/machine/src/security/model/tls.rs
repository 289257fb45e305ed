//! The cluster's TLS settings, and the change that modifies them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::{Digest, record};

/// The connection security settings that apply to all nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Security {
    /// Whether only TLS connections are accepted.
    pub tls_only: bool,
    /// CA certificates that are trusted in addition to those in the nodes' files, by SHA-256 fingerprint.
    pub trusted: BTreeMap<Digest, Bytes>,
    /// The fingerprints of CAs that are no longer trusted, even if the files contain them.
    pub distrusted: BTreeSet<Digest>,
}
record!(Security {
    tls_only,
    trusted,
    distrusted
});

/// The plan of a change of connection security.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanSecurity {
    /// The new settings.
    pub security: Security,
    /// Whether to finalize automatically at the switch.
    pub finalize: bool,
}
record!(PlanSecurity { security, finalize });

impl PlanSecurity {
    /// The reason for refusing a plan whose settings are already in effect. The CLI matches this text in responses from
    /// releases up to 0.3.0, and released CLIs match it too, so it must not change.
    pub const UNCHANGED: &str = "connections are secured like that already";
}

/// A change of connection security.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecurityChange {
    /// The previous settings.
    pub before: Security,
    /// The new settings.
    pub after: Security,
    /// Whether to finalize automatically at the switch.
    pub finalize: bool,
}
record!(SecurityChange {
    before,
    after,
    finalize
});

/// The text is stored in change history, so it is frozen. Show it with [`crate::translate`].
impl std::fmt::Display for SecurityChange {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let SecurityChange { before, after, .. } = self;
        let new = after.trusted.keys().filter(|known| !before.trusted.contains_key(known));
        let gone = after.distrusted.difference(&before.distrusted);
        let mut parts = Vec::new();
        match (before.tls_only, after.tls_only) {
            (false, true) => parts.push("TLS alone".to_owned()),
            (true, false) => parts.push("connections without TLS too".to_owned()),
            (true, true) | (false, false) => {}
        }
        parts.extend(new.map(|known| format!("the authority {} too", known.short())));
        parts.extend(gone.map(|gone| format!("no longer the authority {}", gone.short())));
        formatter.write_str(&parts.join(", "))
    }
}
