//! The approximate mapping between ACLs and grants. Below level 4, ACLs are stored as grants in their holder's own role.

use machine::AclOperation::{
    All, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
};
use machine::AclResource::{Cluster, Group, Topic};
use machine::kafka::COMMANDS;
use machine::{Acl, AclOperation, AclResource, Grant, Holder, Pattern, Right};

/// If several operations map to one right, that right is reported as all of them.
pub(super) const RIGHTS: [(AclResource, AclOperation, Right); 9] = [
    (Topic, Read, Right::Follow),
    (Topic, Write, Right::Produce),
    (Topic, Create, Right::Create),
    (Topic, Delete, Right::Manage),
    (Topic, Alter, Right::Manage),
    (Topic, AlterConfigs, Right::Manage),
    (Group, Read, Right::Consume),
    (Cluster, Alter, Right::Administer),
    (Cluster, Describe, Right::See),
];

/// Returns the grants that include an ACL, or `None` if grants cannot express it.
pub(super) fn grants_of(to: &Holder, acl: &Acl) -> Option<Vec<Grant>> {
    let names = match acl.name.as_str() {
        _ if *to == Holder::from(Acl::EVERY_PRINCIPAL) => return None,
        name if acl.is_prefix => Pattern::read(&format!("{name}*"))?,
        name => Pattern::read(name).filter(|_| name == "*" || !name.ends_with('*'))?,
    };
    if matches!(acl.operation, Describe | DescribeConfigs | IdempotentWrite) {
        return Some(vec![Grant::all(Right::See)]);
    }
    let application = names.text().strip_suffix(COMMANDS).and_then(Pattern::read);
    let rights = RIGHTS
        .iter()
        .filter(|it| it.0 == acl.resource && [All, it.1].contains(&acl.operation));
    let grants = rights.map(|&(resource, _, right)| match (resource, right, application.clone()) {
        (_, Right::Produce, Some(of)) => Grant {
            of,
            ..Grant::all(Right::Send)
        },
        (Topic, ..) => Grant {
            of: names.clone(),
            ..Grant::all(right)
        },
        (Group, ..) => Grant {
            what: names.clone(),
            ..Grant::all(right)
        },
        _ => Grant::all(right),
    });
    Some(crate::kafka::distinct(grants.collect())).filter(|grants| !grants.is_empty())
}

/// Returns the ACLs that represent `grant`. The result is empty if ACLs cannot express the grant.
pub(super) fn acls_of(grant: &Grant) -> Vec<Acl> {
    let (of, what) = (grant.of.text(), grant.what.text());
    let (right, names) = match grant.right {
        Right::Send if what == "*" && !of.ends_with('*') => (Right::Produce, format!("{of}{COMMANDS}")),
        Right::Consume => (grant.right, what.to_owned()),
        Right::See | Right::Administer => (grant.right, Acl::CLUSTER.to_owned()),
        right => (right, of.to_owned()),
    };
    let prefix = names.strip_suffix('*').filter(|prefix| !prefix.is_empty());
    let acl = |(resource, operation, _)| Acl {
        resource,
        name: prefix.unwrap_or(&names).to_owned(),
        is_prefix: prefix.is_some(),
        operation,
    };
    RIGHTS.into_iter().filter(|it| it.2 == right).map(acl).collect()
}
