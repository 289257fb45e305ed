//! DescribeAcls, CreateAcls and DeleteAcls. Kafka ACLs map to grants. Grants created through this API are stored in the
//! principal's personal role.

use kafka::limits::ELEMENTS_MAX;
use kafka::messages::{
    Acl, AclEntry, AclResource, CreateAcls, CreateAclsResponse, DeleteAcls, DeleteAclsResponse, DescribeAcls,
    DescribeAclsResponse,
};
use machine::kafka::{Code, KafkaError};
use machine::{ANONYMOUS, Access, Action, Body, ChangeAccess, Grant, Holder, Pattern, Right};

use super::connection::Connection;

/// The wildcard value for the numeric fields of a filter.
const ANY: i8 = 1;
/// Resource types.
pub(super) const TOPIC: i8 = 2;
pub(super) const GROUP: i8 = 3;
pub(super) const CLUSTER: i8 = 4;
/// Pattern types.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
/// Operations.
const ALL: i8 = 2;
const READ: i8 = 3;
const WRITE: i8 = 4;
const CREATE: i8 = 5;
const DELETE: i8 = 6;
const ALTER: i8 = 7;
const DESCRIBE: i8 = 8;
const DESCRIBE_CONFIGS: i8 = 10;
const ALTER_CONFIGS: i8 = 11;
const IDEMPOTENT_WRITE: i8 = 12;
/// The only supported permission type.
const ALLOW: i8 = 3;

/// The mapping from (resource type, operation) to right. If several operations map to one right, that right is reported
/// as all of them.
const RIGHTS: [(i8, i8, Right); 9] = [
    (TOPIC, READ, Right::Follow),
    (TOPIC, WRITE, Right::Produce),
    (TOPIC, CREATE, Right::Create),
    (TOPIC, DELETE, Right::Manage),
    (TOPIC, ALTER, Right::Manage),
    (TOPIC, ALTER_CONFIGS, Right::Manage),
    (GROUP, READ, Right::Consume),
    (CLUSTER, ALTER, Right::Administer),
    (CLUSTER, DESCRIBE, Right::See),
];

/// A grant that a principal or group has through a role, and its representation as an ACL.
struct GrantedAcl {
    acl: Acl,
    to: Holder,
    role: String,
    grant: Grant,
}

impl Connection {
    /// Returns the operations that the client may perform on a resource, with one bit for each.
    pub(super) fn authorized_operations(&self, kind: i8, name: &str) -> i32 {
        let is_allowed = |right| {
            let action = match (kind, right, name.strip_suffix(machine::kafka::COMMANDS)) {
                (TOPIC, Right::Produce, Some(application)) => Action::with(Right::Send, application),
                (TOPIC, Right::Follow, _) => Action::to_follow(name),
                (TOPIC, ..) => Action::with(right, name),
                (GROUP, ..) => machine::kafka::group_permission(name),
                _ => Action::to(right),
            };
            self.broker.authenticator.is_still_allowed(&self.client, &action)
        };
        let granted = RIGHTS.iter().filter(|it| it.0 == kind && is_allowed(it.2));
        // Every admitted client has the right `see`.
        let implied = match kind {
            GROUP => 1 << DESCRIBE,
            _ => 1 << DESCRIBE | 1 << DESCRIBE_CONFIGS,
        };
        granted.fold(implied, |bits, (_, operation, _)| bits | 1 << operation)
    }

    async fn granted_acls(&self) -> Result<Vec<GrantedAcl>, KafkaError> {
        let catalog = self.broker.fresh_for_admin().await?;
        self.require(&Action::to(Right::Administer), Code::CLUSTER_AUTHORIZATION_FAILED)?;
        Ok(all_granted_acls(&catalog.cluster.access))
    }

    pub(super) async fn describe_acls(&self, request: DescribeAcls) -> DescribeAclsResponse {
        let existing = self.granted_acls().await;
        let found = existing
            .iter()
            .flatten()
            .filter(|existing| matches(&request.filter, &existing.acl));
        let resources = found
            .map(|existing| (existing.acl.resource.clone(), vec![existing.acl.entry.clone()]))
            .collect();
        DescribeAclsResponse {
            throttle_ms: 0,
            outcome: existing.into(),
            resources,
        }
    }

    pub(super) async fn create_acls(&self, request: CreateAcls) -> CreateAclsResponse {
        let mut response = CreateAclsResponse::default();
        for acl in &request.acls {
            response.outcomes.push(self.allow(acl).await.into());
        }
        response
    }

    async fn allow(&self, acl: &Acl) -> Result<(), KafkaError> {
        self.require(&Action::to(Right::Administer), Code::CLUSTER_AUTHORIZATION_FAILED)?;
        let (to, grants) = grants_of(acl).map_err(|reason| Code::INVALID_REQUEST.with_reason(reason))?;
        for grant in grants {
            self.control(Body::ChangeAccess(ChangeAccess::Allow { to: to.clone(), grant }))
                .await?;
        }
        Ok(())
    }

    pub(super) async fn delete_acls(&self, request: DeleteAcls) -> DeleteAclsResponse {
        let (mut existing, mut response) = (self.granted_acls().await, DeleteAclsResponse::default());
        for filter in &request.filters {
            let found = existing.as_mut().map(|existing| {
                existing
                    .extract_if(.., |existing| matches(filter, &existing.acl))
                    .collect::<Vec<_>>()
            });
            let (mut found, mut deleted) = (found.map_err(|refusal| refusal.clone()), Vec::new());
            for GrantedAcl { acl, to, role, grant } in found.as_mut().map(std::mem::take).unwrap_or_default() {
                let done = if role == to.own_role() {
                    self.control(Body::ChangeAccess(ChangeAccess::Disallow { to, grant }))
                        .await
                } else {
                    Err(Code::POLICY_VIOLATION.with_reason(format!(
                        "the grant belongs to a role; to revoke that role, run: seachange role revoke {role} {to}"
                    )))
                };
                deleted.push((done.into(), acl));
            }
            response.filters.push((found.into(), deleted));
        }
        response
    }
}

fn grants_of(Acl { resource, entry }: &Acl) -> Result<(Holder, Vec<Grant>), &'static str> {
    if entry.permission != ALLOW || entry.host.as_deref() != Some("*") {
        return Err("deny rules and host restrictions are not supported: use ALLOW and the host *");
    }
    let principal = entry.principal.as_deref().unwrap_or_default();
    let to = match principal.split_once(':') {
        Some(("User", "ANONYMOUS")) => Holder::from(ANONYMOUS),
        Some(("User", name)) if name != "*" => Holder::Principal { name: name.to_owned() },
        Some(("Group", name)) => Holder::Group { name: name.to_owned() },
        _ => return Err("specify one principal as User:NAME, or a group as Group:NAME"),
    };
    let name = resource.name.as_deref().unwrap_or_default();
    let names = match resource.pattern {
        LITERAL if name == "*" || !name.ends_with('*') => Pattern::read(name),
        PREFIXED if !name.is_empty() => Pattern::read(&format!("{name}*")),
        _ => None,
    };
    let names = names
        .ok_or("the resource pattern must be LITERAL or PREFIXED, and its name may contain only A-Z a-z 0-9 . _ -")?;
    if matches!(entry.operation, DESCRIBE | DESCRIBE_CONFIGS | IDEMPOTENT_WRITE) {
        return Ok((to, vec![Grant::all(Right::See)]));
    }
    let application = names
        .text()
        .strip_suffix(machine::kafka::COMMANDS)
        .and_then(Pattern::read);
    let rights = RIGHTS
        .iter()
        .filter(|(kind, operation, _)| *kind == resource.kind && [ALL, *operation].contains(&entry.operation));
    let grants = rights.map(|&(kind, _, right)| match (kind, right, application.clone()) {
        (_, Right::Produce, Some(of)) => Grant {
            of,
            ..Grant::all(Right::Send)
        },
        (TOPIC, ..) => Grant {
            of: names.clone(),
            ..Grant::all(right)
        },
        (GROUP, ..) => Grant {
            what: names.clone(),
            ..Grant::all(right)
        },
        _ => Grant::all(right),
    });
    let grants = super::distinct(grants.collect());
    if grants.is_empty() {
        Err("no grant corresponds to this operation on this resource type")
    } else {
        Ok((to, grants))
    }
}

fn all_granted_acls(access: &Access) -> Vec<GrantedAcl> {
    let mut granted = Vec::new();
    for (to, roles) in &access.assignments {
        for role in roles {
            for grant in access.role(role).into_iter().flatten() {
                for acl in acls_of(to, grant) {
                    if granted.len() == ELEMENTS_MAX {
                        return granted;
                    }
                    let (to, role, grant) = (to.clone(), role.clone(), grant.clone());
                    granted.push(GrantedAcl { acl, to, role, grant });
                }
            }
        }
    }
    granted
}

/// Returns the ACLs that represent `grant`. The result is empty if ACLs cannot express the grant.
fn acls_of(to: &Holder, grant: &Grant) -> Vec<Acl> {
    let (of, what) = (grant.of.text(), grant.what.text());
    let (right, names) = match grant.right {
        Right::Send if what == "*" && !of.ends_with('*') => {
            (Right::Produce, format!("{of}{}", machine::kafka::COMMANDS))
        }
        Right::Consume => (grant.right, what.to_owned()),
        Right::See | Right::Administer => (grant.right, "kafka-cluster".to_owned()),
        right => (right, of.to_owned()),
    };
    let prefix = names.strip_suffix('*').filter(|prefix| !prefix.is_empty());
    let (name, pattern) = prefix.map_or((names.as_str(), LITERAL), |prefix| (prefix, PREFIXED));
    let principal = match to {
        Holder::Principal { name } if name == ANONYMOUS => "User:ANONYMOUS".to_owned(),
        Holder::Principal { name } => format!("User:{name}"),
        Holder::Group { name } => format!("Group:{name}"),
    };
    let acls = RIGHTS
        .iter()
        .filter(|(.., known)| *known == right)
        .map(|&(kind, operation, _)| Acl {
            resource: AclResource {
                kind,
                name: Some(name.to_owned()),
                pattern,
            },
            entry: AclEntry {
                principal: Some(principal.clone()),
                host: Some("*".to_owned()),
                operation,
                permission: ALLOW,
            },
        });
    acls.collect()
}

fn matches(filter: &Acl, Acl { resource, entry }: &Acl) -> bool {
    let number = |wanted: i8, found: i8| wanted == ANY || wanted == found;
    let text = |wanted: &Option<String>, found: &Option<String>| wanted.is_none() || wanted == found;
    let name = resource.name.as_deref().unwrap_or_default();
    let is_named = match (filter.resource.pattern, filter.resource.name.as_deref()) {
        (MATCH, Some(wanted)) if resource.pattern == PREFIXED => wanted.starts_with(name),
        (MATCH, wanted) => name == "*" || wanted.is_none_or(|wanted| wanted == name),
        (pattern, _) => number(pattern, resource.pattern) && text(&filter.resource.name, &resource.name),
    };
    is_named
        && number(filter.resource.kind, resource.kind)
        && text(&filter.entry.principal, &entry.principal)
        && text(&filter.entry.host, &entry.host)
        // An ACL created with the operation ALL is stored as separate grants, which a filter for ALL must still match.
        && (filter.entry.operation == ALL || number(filter.entry.operation, entry.operation))
        && number(filter.entry.permission, entry.permission)
}
