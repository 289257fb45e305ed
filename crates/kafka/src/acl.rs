//! Converts between the ACLs of the protocol and stored ACLs, and evaluates filters.

use machine::{ANONYMOUS, AclOperation, Holder};

use crate::messages::{Acl, AclEntry, AclResource};

/// The wildcard value for the numeric fields of a filter.
const ANY: i8 = 1;
/// Pattern types.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
/// The only supported permission type.
const ALLOW: i8 = 3;

impl Acl {
    /// Returns the protocol's form of a stored ACL.
    #[must_use]
    pub fn of(to: &Holder, acl: &machine::Acl) -> Acl {
        let principal = match to {
            Holder::Principal { name } if name == ANONYMOUS => "User:ANONYMOUS".to_owned(),
            Holder::Principal { name } => format!("User:{name}"),
            Holder::Group { name } => format!("Group:{name}"),
        };
        Acl {
            resource: AclResource {
                kind: acl.resource as i8,
                name: Some(acl.name.clone()),
                pattern: if acl.is_prefix { PREFIXED } else { LITERAL },
            },
            entry: AclEntry {
                principal: Some(principal),
                host: Some("*".to_owned()),
                operation: acl.operation as i8,
                permission: ALLOW,
            },
        }
    }

    /// Returns the ACL in the form in which it is stored.
    ///
    /// # Errors
    /// Returns the reason why it cannot be enforced.
    pub fn to_stored(&self) -> Result<(Holder, machine::Acl), String> {
        let Acl { resource, entry } = self;
        if entry.permission != ALLOW || entry.host.as_deref() != Some("*") {
            return Err("deny rules and host restrictions are not supported: use ALLOW and the host *".into());
        }
        let to = match entry.principal.as_deref().unwrap_or_default().split_once(':') {
            Some(("User", "ANONYMOUS")) => Holder::from(ANONYMOUS),
            Some(("User", name)) => Holder::Principal { name: name.to_owned() },
            Some(("Group", name)) => Holder::Group { name: name.to_owned() },
            _ => return Err("specify a principal as User:NAME, or a group as Group:NAME".into()),
        };
        if !matches!(resource.pattern, LITERAL | PREFIXED) {
            return Err("the resource pattern must be LITERAL or PREFIXED".into());
        }
        let acl = machine::Acl {
            resource: machine::AclResource::of(resource.kind).ok_or("the resource type is not supported")?,
            name: resource.name.clone().unwrap_or_default(),
            is_prefix: resource.pattern == PREFIXED,
            operation: AclOperation::of(entry.operation).ok_or("the operation is not supported")?,
        };
        acl.validate().map(|()| (to, acl))
    }

    /// Returns whether this filter selects an ACL.
    #[must_use]
    pub fn selects(&self, Acl { resource, entry }: &Acl) -> bool {
        let number = |wanted: i8, found: i8| wanted == ANY || wanted == found;
        let text = |wanted: &Option<String>, found: &Option<String>| wanted.is_none() || wanted == found;
        let name = resource.name.as_deref().unwrap_or_default();
        let is_named = match (self.resource.pattern, self.resource.name.as_deref()) {
            (MATCH, Some(wanted)) if resource.pattern == PREFIXED => wanted.starts_with(name),
            (MATCH, wanted) => name == "*" || wanted.is_none_or(|wanted| wanted == name),
            (pattern, _) => number(pattern, resource.pattern) && text(&self.resource.name, &resource.name),
        };
        is_named
            && number(self.resource.kind, resource.kind)
            && text(&self.entry.principal, &entry.principal)
            && text(&self.entry.host, &entry.host)
            && number(self.entry.operation, entry.operation)
            && number(self.entry.permission, entry.permission)
    }
}
