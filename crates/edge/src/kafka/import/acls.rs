//! Selects the source's ACLs that give no more rights here than they do there.

use std::collections::{BTreeMap, BTreeSet};

use client::wire::KafkaMigrationReport;
use kafka::messages::{Acl, DescribeAcls};
use machine::kafka::Code;
use machine::{Access, AclOperation, AclResource, Catalog, Holder};

use super::connection::accept;
use super::principals;
use super::source::Source;

/// The error of a cluster that has no authorizer, and therefore no ACLs.
const SECURITY_DISABLED: Code = Code(54);

/// Returns the ACLs to add for the topics of `report`, and adds the others to its losses.
pub(super) async fn read(
    source: &mut Source,
    catalog: &Catalog,
    is_requested: bool,
    mapping: &principals::Mapping,
    report: &mut KafkaMigrationReport,
) -> Vec<(Holder, machine::Acl)> {
    let response = source
        .call(&source.any_broker(), DescribeAcls { filter: Acl::any() })
        .await;
    let resources = response.and_then(|it| {
        if it.outcome.code == SECURITY_DISABLED {
            Ok(Vec::new())
        } else {
            accept(it.outcome.code).map(|()| it.resources)
        }
    });
    let mut all: Vec<Acl> = resources
        .iter()
        .flatten()
        .flat_map(|(resource, entries)| {
            entries.iter().map(|entry| Acl {
                resource: resource.clone(),
                entry: entry.clone(),
            })
        })
        .collect();
    if !is_requested {
        mapping.apply(&mut [], report);
        report.warnings.extend(all.first().map(|_| {
            (
                "acls".to_owned(),
                "the source has ACLs, which are copied only with --acls".to_owned(),
            )
        }));
        return Vec::new();
    }
    report.losses.extend(
        resources
            .err()
            .map(|error| ("acls".to_owned(), format!("they cannot be read: {error}"))),
    );
    mapping.apply(&mut all, report);
    // The switch deletes the copies that it does not open.
    let mut own = catalog.topic_names();
    own.retain(|name| catalog.maintained_copy(name).is_none());
    let accepted = select(&all, own, report);
    if let Err(reason) = catalog.cluster.access.with_acls(accepted.clone()) {
        report.losses.insert("acls".to_owned(), reason);
        return Vec::new();
    }
    if !accepted.is_empty() && !catalog.cluster.access.required {
        report.warnings.insert(
            "acls".to_owned(),
            "this cluster does not enforce them before `seachange access require`".to_owned(),
        );
    }
    mapping.report_subjects(&accepted, &catalog.cluster.access, report);
    report.acls = accepted.len() as u64;
    accepted
}

/// `own` has the names of this cluster's topics.
fn select(all: &[Acl], mut own: BTreeSet<String>, report: &mut KafkaMigrationReport) -> Vec<(Holder, machine::Acl)> {
    let skipped: Vec<&Acl> = all.iter().filter(|acl| acl.to_stored().is_err()).collect();
    let mut renamed = report.topics.clone();
    renamed.retain(|from, to| {
        own.remove(to);
        from != to
    });
    let mut accepted = Vec::new();
    for acl in all {
        let finding = format!("acl:{}", acl.label());
        match convert(acl, &skipped, &renamed, &own) {
            Ok((holder, acls)) => accepted.extend(acls.into_iter().map(|acl| (holder.clone(), acl))),
            Err(reason) => drop(report.losses.insert(finding, reason)),
        }
    }
    accepted
}

fn convert(
    acl: &Acl,
    skipped: &[&Acl],
    renamed: &BTreeMap<String, String>,
    own: &BTreeSet<String>,
) -> Result<(Holder, Vec<machine::Acl>), String> {
    let (holder, stored) = acl.to_stored()?;
    if let Some(deny) = skipped.iter().find(|other| other.narrows(acl)) {
        return Err(format!("it would allow too much without {}", deny.label()));
    }
    let principal = acl.entry.principal.as_deref().unwrap_or_default();
    if principal
        .strip_prefix("User:")
        .is_none_or(|name| name == machine::ANONYMOUS)
    {
        return Err("that principal has another meaning in this cluster".to_owned());
    }
    if stored.allows(AclResource::Cluster, None, AclOperation::Alter) {
        return Err("it would make the principal an administrator of this cluster".to_owned());
    }
    Access::default().with_acls(vec![(holder.clone(), stored.clone())])?;
    if stored.resource != AclResource::Topic {
        return Ok((holder, vec![stored]));
    }
    let literal = |name: &String| machine::Acl {
        name: name.clone(),
        is_prefix: false,
        ..stored.clone()
    };
    if let Some(to) = renamed.get(&stored.name).filter(|_| !stored.is_prefix) {
        return Ok((holder, vec![literal(to)]));
    }
    // Only administrators can read the audit stream, whatever the ACLs allow.
    let is_covered = |name: &&String| *name != machine::AUDIT_STREAM && acl.covers(name);
    let gained = renamed
        .iter()
        .find(|(from, to)| !acl.covers(from) && acl.covers(to))
        .map(|(_, to)| to);
    if let Some(other) = gained.or(own.iter().find(is_covered)) {
        return Err(format!(
            "it would apply to {other}, which is another topic in this cluster"
        ));
    }
    let moved = renamed
        .iter()
        .filter(|(from, to)| acl.covers(from) && !acl.covers(to))
        .map(|(_, to)| literal(to));
    Ok((holder, [stored.clone()].into_iter().chain(moved).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_principal_gains_a_topic() {
        let allow = |name: &str| {
            let acl = machine::Acl {
                resource: AclResource::Topic,
                name: name.to_owned(),
                is_prefix: name.ends_with('-'),
                operation: AclOperation::Read,
            };
            Acl::of(&Holder::Principal { name: "ada".to_owned() }, &acl)
        };
        let (mut all, mut report) = (
            ["pay-secret", "pay-", "old-a", "old-", "new-", "local-", "x"].map(allow),
            KafkaMigrationReport::default(),
        );
        all[0].entry.permission = 2;
        all[6].entry.principal = Some("User:anonymous".to_owned());
        report.topics.insert("old-a".to_owned(), "new-a".to_owned());
        let accepted = select(&all, ["local-a".to_owned()].into(), &mut report);
        assert_eq!(
            Vec::from_iter(accepted.iter().map(|(_, acl)| &acl.name)),
            ["new-a", "old-", "new-a"]
        );
        assert_eq!(report.losses.len(), 5);
    }
}
