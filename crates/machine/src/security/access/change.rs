//! Changes to roles, role assignments and tokens.

use std::collections::{BTreeMap, BTreeSet};

use crate::manifest::is_name;
use crate::security::model::change::{Rejection, check_principal};
use crate::security::model::grant;
use crate::{
    ANONYMOUS, Access, Acl, Action, Catalog, ChangeAccess, Decision, Feature, Grant, Holder, Index, Requester, Right,
    TimeMs, Token, TokenId, limits, refused,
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
        !after.still_administers(by.caller.as_ref(), revoked) && before.has_administrator()
    };
    if is_lost {
        let message = "the change would remove your own administrator access, and could leave the cluster without an \
             administrator: ask another administrator to make it";
        return refused("last_administrator", message);
    }
    let bytes = after.encoded_bytes();
    if bytes > limits::ACCESS_BYTES_MAX {
        let message = format!(
            "roles and tokens would total {bytes} bytes, which exceeds the limit of {} bytes: revoke expired tokens",
            limits::ACCESS_BYTES_MAX
        );
        return refused("access_invalid", message);
    }
    let keys = &mut catalog.cluster.scram_sha512;
    keys.extend(sha512_keys);
    revoked.inspect(|token| drop(keys.remove(token)));
    catalog.cluster.access = after;
    // From level 4 on, a takeover removes the keys of the tokens that it replaces.
    if !catalog.has(Feature::Acls) {
        catalog.prune_scram_keys();
    }
    Decision::Done { index }
}

impl Catalog {
    pub(crate) fn prune_scram_keys(&mut self) {
        let tokens = &self.cluster.access.tokens;
        self.cluster
            .scram_sha512
            .retain_keys(|token| tokens.contains_key(token));
    }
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
            ChangeAccess::RemoveAcl { from, acl } => _ = self.acls.remove_from(&from, &acl),
            ChangeAccess::Give { to, role } => self.assign(to, role)?,
            ChangeAccess::Take { from, role } => {
                if !self.assignments.remove_from(&from, &role) {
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
        let role = role.to_owned();
        for (holder, _) in self
            .assignments
            .clone()
            .iter()
            .filter(|(_, roles)| roles.contains(&role))
        {
            self.assignments.remove_from(holder, &role);
        }
        Ok(())
    }

    fn allow(&mut self, to: Holder, grant: Grant) -> Result<(), Rejection> {
        let role = to.own_role();
        self.roles.add_to(role.clone(), [grant]);
        self.assign(to, role)
    }

    fn disallow(&mut self, to: &Holder, grant: &Grant) -> Result<(), Rejection> {
        let role = to.own_role();
        let mut grants = self.roles.remove(&role).unwrap_or_default();
        grants.remove(grant);
        self.roles.insert(role.clone(), grants);
        if self.roles[&role].is_empty() {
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
        if after.encoded_bytes() > limits::ACCESS_BYTES_MAX {
            return Err(format!(
                "the ACLs, roles and tokens would exceed {} bytes",
                limits::ACCESS_BYTES_MAX
            ));
        }
        Ok(after)
    }

    fn add_acls(&mut self, acls: Vec<(Holder, Acl)>) -> Result<(), Rejection> {
        let mut added: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (to, acl) in acls {
            let (Holder::Principal { name } | Holder::Group { name }) = &to;
            check_principal(name)?;
            acl.validate().map_err(|reason| ("access_invalid", reason))?;
            added.entry(to).or_default().push(acl);
        }
        added.into_iter().for_each(|(to, acls)| self.acls.add_to(to, acls));
        let max = limits::ACCESS_BYTES_MAX / 2;
        if self.acls.encoded_bytes() > max {
            let message = format!("the ACLs would exceed the limit of {max} bytes: delete some, or use prefixes");
            return Err(("access_invalid", message));
        }
        Ok(())
    }

    fn assign(&mut self, to: Holder, role: String) -> Result<(), Rejection> {
        let (Holder::Principal { name } | Holder::Group { name }) = &to;
        check_principal(name)?;
        self.role(&role).ok_or_else(|| unknown_role(&role))?;
        self.assignments.add_to(to, [role]);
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
