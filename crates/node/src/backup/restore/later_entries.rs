//! The entries that matter to a restore although they may follow its target: skip decisions and revocations.

use std::collections::BTreeMap;

use machine::{Body, Catalog, ChangeAccess, ChangeAdmission, ChangeRevocation, Index, SkipEntry};

use super::Plan;
use crate::backup::error::conclusive;
use crate::backup::{Bucket, Error, History, entries};

pub(super) struct LaterEntries {
    history: History,
    /// The entries, by epoch and index. Overlapping pages contain an entry more than once.
    bodies: BTreeMap<(History, Index), Body>,
    /// The errors of the pages after the target that could not be read.
    pub unreadable: Vec<Error>,
}

impl LaterEntries {
    pub async fn read(bucket: &Bucket, plan: &Plan, ignores_digests: bool) -> Result<LaterEntries, Error> {
        let (mut bodies, mut unreadable) = (BTreeMap::new(), Vec::new());
        for (history, name) in &plan.later {
            let page = match conclusive(bucket.page(*history, *name).await)? {
                Ok(page) => page,
                Err(error) => {
                    if *history == plan.history
                        && name.last > plan.last
                        && !ignores_digests
                        && !has_final_digest(bucket, plan).await?
                    {
                        return Err(Error::Incomplete(format!(
                            "{error}. This later page may have the decision to skip a restored entry, and no digest rules that out: \
                             restore to the last entry of a page, or pass --ignore-digests"
                        )));
                    }
                    // The replay fails if it needs the page.
                    unreadable.extend((*history != plan.history || name.last > plan.last).then_some(error));
                    continue;
                }
            };
            for record in page.records.iter().filter(|record| entries::affects_earlier(record)) {
                bodies.extend(entries::control_body(record).map(|body| ((*history, record.index), body)));
            }
        }
        let history = plan.history;
        Ok(LaterEntries {
            history,
            bodies,
            unreadable,
        })
    }

    /// Returns the entries to skip, each with the index and contents of its first skip decision.
    pub fn skips(&self) -> BTreeMap<Index, (Index, SkipEntry)> {
        let mut skips = BTreeMap::new();
        for ((history, index), body) in &self.bodies {
            if let Body::SkipEntry(skip) = body
                && *history == self.history
                && skip.entry < *index
            {
                skips.entry(skip.entry).or_insert((*index, skip.clone()));
            }
        }
        skips
    }

    /// Describes the revocations after the entry `last` that concern something that `catalog` still allows.
    pub fn undone(&self, catalog: &Catalog, last: Index, keeps_tokens: bool) -> Vec<String> {
        let later = self
            .bodies
            .iter()
            .filter(|((of, index), _)| *of != self.history || *index > last);
        let describe = |((_, index), body): (&(History, Index), &Body)| {
            Some(format!("entry {index} {}", revocation(catalog, body, keeps_tokens)?))
        };
        later.filter_map(describe).collect()
    }
}

/// Returns whether the restored state is compared with a digest from production.
async fn has_final_digest(bucket: &Bucket, plan: &Plan) -> Result<bool, Error> {
    match plan.chain.iter().find(|page| page.last == plan.last) {
        Some(name) => Ok(conclusive(bucket.page(plan.history, *name).await)?.is_ok_and(|page| page.digest.is_some())),
        None => Ok(plan.last == plan.snapshot.index),
    }
}

fn revocation(catalog: &Catalog, body: &Body, keeps_tokens: bool) -> Option<String> {
    let (access, security) = (&catalog.cluster.access, &catalog.cluster.security);
    match body {
        Body::ChangeAccess(ChangeAccess::RevokeToken { token }) => {
            let principal = &access.tokens.get(token).filter(|_| keeps_tokens)?.principal;
            Some(format!("revoked the token {token} of {principal}"))
        }
        Body::ChangeAccess(ChangeAccess::RemoveRole { role }) => access
            .roles
            .contains_key(role)
            .then(|| format!("removed the role {role}")),
        Body::ChangeAccess(ChangeAccess::SetRole { role, grants }) => {
            (!access.roles.get(role)?.is_subset(grants)).then(|| format!("removed grants from the role {role}"))
        }
        Body::ChangeAccess(ChangeAccess::Take { from, role }) => {
            let roles = access.assignments.get(from)?;
            roles
                .contains(role)
                .then(|| format!("took the role {role} from {from}"))
        }
        Body::ChangeAccess(ChangeAccess::Disallow { to, grant }) => {
            let grants = access.roles.get(&to.own_role())?;
            grants.contains(grant).then(|| format!("removed a grant from {to}"))
        }
        Body::ChangeAccess(ChangeAccess::RemoveAcl { from, acl }) => access
            .acls
            .get(from)?
            .contains(acl)
            .then(|| format!("removed an ACL from {from}")),
        Body::ChangeAccess(ChangeAccess::Require { credentials: true }) => {
            (!access.required).then(|| "required credentials from all clients".to_owned())
        }
        Body::ChangeRevocation(ChangeRevocation::Revoke { certificate, .. }) => {
            let mut revoked = catalog.revoked_certificates();
            let describe = || {
                format!(
                    "revoked the certificate {} of {:?}",
                    certificate.fingerprint, certificate.name
                )
            };
            revoked.all(|it| it.certificate.key != certificate.key).then(describe)
        }
        Body::ChangeAdmission(ChangeAdmission::Restrict) => {
            (!catalog.cluster.admission.restricted).then(|| "restricted joining to admitted names".to_owned())
        }
        Body::ChangeAdmission(ChangeAdmission::Withdraw { name }) => {
            let is_admitted = catalog.cluster.admission.names.contains(name);
            is_admitted.then(|| format!("withdrew the admission of {name}"))
        }
        Body::PlanSecurity(plan) => {
            let after = &plan.security;
            let untrusted = security.trusted.keys().filter(|it| !after.trusted.contains_key(it));
            let distrusted = after.distrusted.difference(&security.distrusted).chain(untrusted);
            let mut parts: Vec<String> = distrusted.map(|it| format!("distrusted the CA {it}")).collect();
            parts.extend((after.tls_only && !security.tls_only).then(|| "required TLS".to_owned()));
            (!parts.is_empty()).then(|| parts.join(", and "))
        }
        _ => None,
    }
}
