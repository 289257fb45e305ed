//! Changes to roles, role assignments and tokens.

use std::collections::BTreeSet;

use crate::log::codec::Codec;
use crate::manifest::is_name;
use crate::security::model::change::{Rejection, check_principal};
use crate::security::model::grant;
use crate::{
    ANONYMOUS, Access, Acl, Action, Catalog, ChangeAccess, Decision, Grant, Holder, Index, Requester, Right, TimeMs,
    Token, TokenId, limits, refused,
};

/// Applies an access change, or rejects it and leaves the state unchanged.
pub(crate) fn change(
    catalog: &mut Catalog,
    index: Index,
    time: TimeMs,
    by: &Requester,
    request: ChangeAccess,
) -> Decision {
    if request == ChangeAccess::Recover {
        return recover(catalog, index, time, by);
    }
    let before = &catalog.cluster.access;
    let mut after = before.clone();
    let revoked = match &request {
        ChangeAccess::RevokeToken { token } => Some(*token),
        _ => None,
    };
    let sha512_keys = match &request {
        ChangeAccess::AddTokenWithSha512 { hash, scram_sha512, .. } => Some((TokenId::of(hash), scram_sha512.clone())),
        _ => None,
    };
    let is_started = before.has_administrator();
    if let Err((code, reason)) = after.apply_change(request, time) {
        return refused(code, reason);
    }
    if after.evaluate(None, &Action::to(Right::Administer)).is_allowed() {
        let message = "anonymous clients cannot be administrators: grant the role to a principal";
        return refused("access_invalid", message);
    }
    let is_owner = by.caller.as_ref().is_some_and(|caller| caller.owner.is_some());
    if is_owner && after.has_administrator() {
        after.claims.clear();
        after.reclaimed = false;
    }
    let is_lost = if is_owner {
        // An owner creates the first administrator, but is not an administrator itself.
        after.required && !after.has_administrator()
    } else {
        is_started && !after.still_administers(by.caller.as_ref(), revoked)
    };
    if is_lost {
        let message = "the change would remove your own administrator access, and could leave the cluster without an \
             administrator: ask another administrator to make it";
        return refused("last_administrator", message);
    }
    let bytes = after.to_bytes().len();
    if bytes > limits::ACCESS_BYTES_MAX {
        let message = format!(
            "roles and tokens would total {bytes} bytes, which exceeds the limit of {} bytes: revoke expired tokens",
            limits::ACCESS_BYTES_MAX
        );
        return refused("access_invalid", message);
    }
    let keys = &mut catalog.cluster.scram_sha512;
    keys.extend(sha512_keys);
    keys.retain(|token, _| after.tokens.contains_key(token));
    catalog.cluster.access = after;
    Decision::Done { index }
}

/// Records an owner's recovery request. A majority is sufficient, because root access to a majority of the voters
/// already allows writing arbitrary log entries.
fn recover(catalog: &mut Catalog, index: Index, time: TimeMs, by: &Requester) -> Decision {
    let voters = &catalog.voters;
    let owned = by.caller.as_ref().and_then(|caller| caller.owner);
    let Some(node) = owned.filter(|node| voters.contains(node)) else {
        let message =
            "only the owner of a voter's data directory can recover access: run the command on a voter's machine";
        return refused("permission_denied", message);
    };
    let access = &mut catalog.cluster.access;
    access.claims.insert(node, time);
    access
        .claims
        .retain(|node, since| voters.contains(node) && time.0.saturating_sub(since.0) <= limits::CLAIM_MS_MAX);
    access.reclaimed |= access.claims.len() > voters.len() / 2;
    Decision::Done { index }
}

impl Access {
    fn apply_change(&mut self, request: ChangeAccess, time: TimeMs) -> Result<(), Rejection> {
        match request {
            ChangeAccess::SetRole { role, grants } => {
                self.require_custom_role(&role)?;
                self.roles.insert(role, grants);
            }
            ChangeAccess::RemoveRole { role } => self.remove_role(&role)?,
            ChangeAccess::Allow { to, grant } => self.allow(to, grant)?,
            ChangeAccess::Disallow { to, grant } => self.disallow(&to, &grant)?,
            ChangeAccess::AddAcl { to, acl } => self.add_acls(vec![(to, acl)])?,
            ChangeAccess::RemoveAcl { from, acl } => self.remove_acl(&from, &acl),
            ChangeAccess::Give { to, role } => self.assign(to, role)?,
            ChangeAccess::Take { from, role } => {
                let roles = self.assignments.entry(from.clone()).or_default();
                let is_gone = roles.remove(&role);
                self.assignments.retain(|_, roles| !roles.is_empty());
                if !is_gone {
                    return Err(("access_invalid", format!("{from} does not have the role {role}")));
                }
            }
            ChangeAccess::AddToken {
                principal,
                hash,
                expires,
                roles,
                scram,
            }
            | ChangeAccess::AddTokenWithSha512 {
                principal,
                hash,
                expires,
                roles,
                scram,
                ..
            } => {
                self.prepare_token_holder(&principal, roles)?;
                let made = time;
                let token = Token {
                    principal,
                    hash,
                    expires,
                    created: made,
                    scram,
                };
                self.tokens.insert(TokenId::of(&hash), token);
            }
            ChangeAccess::RevokeToken { token } => {
                if self.tokens.remove(&token).is_none() {
                    return Err(("unknown_token", format!("token {token} does not exist")));
                }
            }
            ChangeAccess::Require { credentials } => {
                if credentials && !self.has_administrator() {
                    let message =
                        "the cluster would have no administrator: create one first (seachange access bootstrap)";
                    return Err(("last_administrator", message.to_owned()));
                }
                self.required = credentials;
            }
            // `recover` handles this request.
            ChangeAccess::Recover => {}
        }
        Ok(())
    }

    /// Validates the principal of a new token, and assigns roles to it.
    fn prepare_token_holder(&mut self, principal: &str, roles: BTreeSet<String>) -> Result<(), Rejection> {
        if principal == ANONYMOUS {
            let message = format!(
                "{ANONYMOUS} represents clients without credentials, and cannot have a token: choose another principal"
            );
            return Err(("access_invalid", message));
        }
        check_principal(principal)?;
        for role in roles {
            let name = principal.to_owned();
            self.assign(Holder::Principal { name }, role)?;
        }
        Ok(())
    }

    fn remove_role(&mut self, role: &str) -> Result<(), Rejection> {
        self.require_custom_role(role)?;
        if self.roles.remove(role).is_none() {
            return Err(unknown_role(role));
        }
        self.assignments
            .values_mut()
            .for_each(|roles| roles.retain(|provided| *provided != role));
        self.assignments.retain(|_, roles| !roles.is_empty());
        Ok(())
    }

    fn allow(&mut self, to: Holder, grant: Grant) -> Result<(), Rejection> {
        let role = to.own_role();
        self.roles.entry(role.clone()).or_default().insert(grant);
        self.assign(to, role)
    }

    fn disallow(&mut self, to: &Holder, grant: &Grant) -> Result<(), Rejection> {
        let role = to.own_role();
        let grants = self.roles.entry(role.clone()).or_default();
        grants.remove(grant);
        if grants.is_empty() {
            self.remove_role(&role)
        } else {
            Ok(())
        }
    }

    /// Returns this state with further ACLs.
    ///
    /// # Errors
    /// Returns the reason why they cannot be added.
    pub fn with_acls(&self, acls: Vec<(Holder, Acl)>) -> Result<Access, String> {
        let mut after = self.clone();
        after.add_acls(acls).map_err(|(_, reason)| reason)?;
        if after.evaluate(None, &Action::to(Right::Administer)).is_allowed() {
            return Err("anonymous clients cannot be administrators".to_owned());
        }
        if after.to_bytes().len() > limits::ACCESS_BYTES_MAX {
            return Err(format!(
                "the ACLs, roles and tokens would exceed {} bytes",
                limits::ACCESS_BYTES_MAX
            ));
        }
        Ok(after)
    }

    fn add_acls(&mut self, acls: Vec<(Holder, Acl)>) -> Result<(), Rejection> {
        for (to, acl) in acls {
            let (Holder::Principal { name } | Holder::Group { name }) = &to;
            check_principal(name)?;
            acl.validate().map_err(|reason| ("access_invalid", reason))?;
            self.acls.entry(to).or_default().insert(acl);
        }
        let max = limits::ACCESS_BYTES_MAX / 2;
        if self.acls.to_bytes().len() > max {
            let message = format!("the ACLs would exceed the limit of {max} bytes: delete some, or use prefixes");
            return Err(("access_invalid", message));
        }
        Ok(())
    }

    fn remove_acl(&mut self, from: &Holder, acl: &Acl) {
        if self
            .acls
            .get_mut(from)
            .is_some_and(|acls| acls.remove(acl) && acls.is_empty())
        {
            self.acls.remove(from);
        }
    }

    fn assign(&mut self, to: Holder, role: String) -> Result<(), Rejection> {
        let (Holder::Principal { name } | Holder::Group { name }) = &to;
        check_principal(name)?;
        self.role(&role).ok_or_else(|| unknown_role(&role))?;
        self.assignments.entry(to).or_default().insert(role);
        Ok(())
    }

    fn require_custom_role(&self, role: &str) -> Result<(), Rejection> {
        if grant::built_in(role).is_some() {
            let message = format!("role {role} is built in, and cannot be changed: create a role with another name");
            return Err(("access_invalid", message));
        }
        if !is_name(role) {
            let message =
                format!("invalid role name {role:?}: use characters from a-z 0-9 - _, starting with a letter");
            return Err(("access_invalid", message));
        }
        Ok(())
    }
}

fn unknown_role(role: &str) -> Rejection {
    let message = format!("role {role:?} does not exist: `seachange role list` lists the roles");
    ("unknown_role", message)
}
