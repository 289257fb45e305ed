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

    /// Returns whether this ACL denies a part of what `allowed` permits.
    #[must_use]
    pub fn narrows(&self, allowed: &Acl) -> bool {
        let principals = [self, allowed].map(|it| it.entry.principal.as_deref().unwrap_or_default());
        // The members of a group are unknown.
        let may_be_anyone = |principal: &str| principal == "User:*" || !principal.starts_with("User:");
        let covers = |one: &Acl, other: &Acl| one.covers(other.resource.name.as_deref().unwrap_or_default());
        let is_implied = |denied| {
            allowed
                .to_stored()
                .is_ok_and(|(_, acl)| acl.allows(acl.resource, None, denied))
        };
        let denied = AclOperation::of(self.entry.operation).unwrap_or(AclOperation::All);
        let overlaps = self.resource.kind == allowed.resource.kind
            && (covers(self, allowed) || covers(allowed, self))
            && (denied == AclOperation::All || is_implied(denied));
        // Here, Describe on the cluster extends to every resource.
        let hides = allowed.resource.kind == machine::AclResource::Cluster as i8
            && is_implied(AclOperation::Describe)
            && matches!(
                denied,
                AclOperation::All | AclOperation::Describe | AclOperation::DescribeConfigs
            );
        self.entry.permission != ALLOW
            && (principals[0] == principals[1] || principals.into_iter().any(may_be_anyone))
            && (overlaps || hides)
    }

    /// Returns whether the ACL's pattern matches the name of a resource.
    #[must_use]
    pub fn covers(&self, name: &str) -> bool {
        let pattern = self.resource.name.as_deref().unwrap_or_default();
        if self.resource.pattern == PREFIXED {
            name.starts_with(pattern)
        } else {
            pattern == name || pattern == "*"
        }
    }

    /// Returns the filter that selects every ACL.
    #[must_use]
    pub fn any() -> Acl {
        Acl {
            resource: AclResource {
                kind: ANY,
                name: None,
                pattern: ANY,
            },
            entry: AclEntry {
                principal: None,
                host: None,
                operation: ANY,
                permission: ANY,
            },
        }
    }

    /// Returns a name that identifies the ACL in messages, such as `Allow/User:ada/Read/Topic/orders`.
    #[must_use]
    pub fn label(&self) -> String {
        let Acl { resource, entry } = self;
        let permission = if entry.permission == ALLOW { "Allow" } else { "Deny" };
        let operation = AclOperation::of(entry.operation).map_or(entry.operation.to_string(), |it| format!("{it:?}"));
        let kind = machine::AclResource::of(resource.kind).map_or(resource.kind.to_string(), |it| format!("{it:?}"));
        let [principal, name, host] =
            [&entry.principal, &resource.name, &entry.host].map(|it| it.as_deref().unwrap_or_default());
        let host = if host == "*" { String::new() } else { format!("@{host}") };
        let rest = if resource.pattern == PREFIXED { "..." } else { "" };
        format!("{permission}/{principal}{host}/{operation}/{kind}/{name}{rest}")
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

#[cfg(test)]
mod tests {
    use machine::AclOperation::{All, Describe, Read, Write};

    use super::*;

    fn allow(principal: &str, name: &str, operation: AclOperation) -> Acl {
        let acl = machine::Acl {
            resource: machine::AclResource::Topic,
            name: name.to_owned(),
            is_prefix: name.ends_with('-'),
            operation,
        };
        Acl::of(
            &Holder::Principal {
                name: principal.to_owned(),
            },
            &acl,
        )
    }

    #[test]
    fn overlapping_deny_narrows_allow() {
        for (mut denied, narrows) in [
            (allow("ada", "pay-eu-1", Read), true),
            (allow("*", "pay-", All), true),
            (allow("ada", "*", Describe), true),
            (allow("ada", "*", Write), false),
            (allow("bob", "*", All), false),
            (allow("ada", "pay", Read), false),
        ] {
            denied.entry.permission = 2;
            assert_eq!(
                denied.narrows(&allow("ada", "pay-eu-", Read)),
                narrows,
                "{}",
                denied.label()
            );
        }
    }
}
