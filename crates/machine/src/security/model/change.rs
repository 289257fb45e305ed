//! The entry that changes tokens and roles.

use std::collections::BTreeSet;

use crate::{Acl, Digest, Grant, Holder, OWNER, Right, ScramKeys, ScramSha512Keys, TimeMs, TokenId, limits};

/// A change to the access control state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeAccess {
    /// Creates a custom role, or replaces its grants.
    SetRole {
        /// The role's name.
        role: String,
        /// The complete set of grants.
        grants: BTreeSet<Grant>,
    },
    /// Removes a custom role and its assignments.
    RemoveRole {
        /// The role's name.
        role: String,
    },
    /// Assigns a role.
    Give { to: Holder, role: String },
    /// Removes a role assignment.
    Take { from: Holder, role: String },
    /// Adds a token, and assigns roles to its principal.
    AddToken {
        /// The principal that the token authenticates.
        principal: String,
        /// The SHA-256 hash of the token.
        hash: Digest,
        /// The expiry time, if any.
        expires: Option<TimeMs>,
        /// Roles to assign to the principal, in addition to its current ones.
        roles: BTreeSet<String>,
        /// See [`Token::scram`].
        scram: ScramKeys,
    },
    /// Revokes a token.
    RevokeToken { token: TokenId },
    /// Enables or disables the enforcement of permissions.
    Require {
        /// Whether permissions are enforced. If not, anonymous clients have full access.
        credentials: bool,
    },
    /// A report by the owner of a voter's data directory that all administrator credentials are lost.
    Recover,
    /// Adds one grant to [the holder's own role](Holder::own_role).
    Allow { to: Holder, grant: Grant },
    /// Removes one grant from the holder's own role.
    Disallow { to: Holder, grant: Grant },
    /// Like [`ChangeAccess::AddToken`], but the token can also be used with SCRAM-SHA-512.
    AddTokenWithSha512 {
        principal: String,
        hash: Digest,
        expires: Option<TimeMs>,
        roles: BTreeSet<String>,
        scram: ScramKeys,
        scram_sha512: ScramSha512Keys,
    },
    /// Adds a Kafka ACL.
    AddAcl { to: Holder, acl: Acl },
    /// Removes a Kafka ACL, if it exists.
    RemoveAcl { from: Holder, acl: Acl },
}
crate::variants!(ChangeAccess {
    1 SetRole { role, grants },
    2 RemoveRole { role },
    3 Give { to, role },
    4 Take { from, role },
    5 AddToken { principal, hash, expires, roles, scram },
    6 RevokeToken { token },
    7 Require { credentials },
    8 Recover {},
    9 Allow { to, grant },
    10 Disallow { to, grant },
    11 AddTokenWithSha512 { principal, hash, expires, roles, scram, scram_sha512 },
    12 AddAcl { to, acl },
    13 RemoveAcl { from, acl },
});

impl ChangeAccess {
    /// Returns whether the entry contains a grant of `right`.
    pub(crate) fn mentions(&self, right: Right) -> bool {
        match self {
            ChangeAccess::SetRole { grants, .. } => grants.iter().any(|grant| grant.right == right),
            ChangeAccess::Allow { grant, .. } | ChangeAccess::Disallow { grant, .. } => grant.right == right,
            ChangeAccess::RemoveRole { .. }
            | ChangeAccess::Give { .. }
            | ChangeAccess::Take { .. }
            | ChangeAccess::AddToken { .. }
            | ChangeAccess::AddTokenWithSha512 { .. }
            | ChangeAccess::RevokeToken { .. }
            | ChangeAccess::Require { .. }
            | ChangeAccess::AddAcl { .. }
            | ChangeAccess::RemoveAcl { .. }
            | ChangeAccess::Recover => false,
        }
    }
}

/// A rejection: an error code and a message.
pub(crate) type Rejection = (&'static str, String);

/// Validates a principal or group name. The rules are lenient because names also come from certificates and identity
/// providers.
pub(crate) fn check_principal(name: &str) -> Result<(), Rejection> {
    let is_valid = !name.is_empty() && name.len() <= limits::PRINCIPAL_BYTES_MAX && !name.chars().any(char::is_control);
    if !is_valid || name == OWNER {
        let max = limits::PRINCIPAL_BYTES_MAX;
        let message = format!(
            "invalid principal name {name:?}: use 1 to {max} bytes without control characters; {OWNER} is \
                 reserved"
        );
        return Err(("access_invalid", message));
    }
    Ok(())
}
