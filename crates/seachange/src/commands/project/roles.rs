//! The roles of a project.

use std::collections::{BTreeMap, BTreeSet};

use client::wire::RoleRecord;
use machine::Grant;
use machine::manifest::is_name;
use serde::Deserialize;

use super::Target;
use super::difference::Difference;

/// A list that is omitted is left alone.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Declaration {
    grants: Option<Vec<String>>,
    holders: Option<BTreeSet<String>>,
}

pub(super) async fn compare<'a>(
    declared: &'a BTreeMap<String, Declaration>,
    target: &'a Target<'a>,
) -> anyhow::Result<Vec<Difference<'a>>> {
    if declared.is_empty() {
        return Ok(Vec::new());
    }
    let existing = target.admin.roles().await?.roles;
    Ok(declared
        .iter()
        .filter_map(|(name, it)| it.compare(name, existing.iter().find(|it| it.name == *name), target))
        .collect())
}

impl Declaration {
    fn compare<'a>(
        &self,
        name: &'a str,
        current: Option<&RoleRecord>,
        target: &'a Target<'a>,
    ) -> Option<Difference<'a>> {
        let mut difference = Difference::new("role", name, current.is_some());
        let (old_grants, old_holders) = current
            .map(|it| {
                (
                    BTreeSet::from_iter(it.grants.clone()),
                    BTreeSet::from_iter(it.holders.clone()),
                )
            })
            .unwrap_or_default();
        let parsed = self.grants.as_ref().map(|all| {
            all.iter()
                .map(|it| it.parse::<Grant>().map(|it| it.to_string()))
                .collect()
        });
        let grants = match parsed {
            Some(Ok(grants)) => grants,
            Some(Err(error)) => return difference.blocked(error),
            None => old_grants.clone(),
        };
        let sets_grants = current.is_none() || grants != old_grants;
        if !is_name(name) {
            return difference.blocked("a name has 1 to 64 characters from a-z 0-9 - _, and starts with a letter");
        }
        if sets_grants && current.is_some_and(|it| it.built_in) {
            return difference.blocked("the grants of a built-in role cannot be changed");
        }
        let holders = changes(&old_holders, self.holders.as_ref().unwrap_or(&old_holders));
        for (noun, items) in [("grant", &changes(&old_grants, &grants)), ("holder", &holders)] {
            for (item, is_added) in items {
                difference.add(
                    format!("{} {noun} {item}", if *is_added { "add" } else { "remove" }),
                    !is_added,
                );
            }
        }
        difference.with_work(async move {
            // A leaving holder must never have the new grants, nor a new holder the old ones.
            for (holder, _) in holders.iter().filter(|(_, is_added)| !is_added) {
                target.admin.assign_role(name, holder, false).await?;
            }
            if sets_grants {
                target.admin.set_role(name, Vec::from_iter(grants)).await?;
            }
            for (holder, _) in holders.iter().filter(|(_, is_added)| *is_added) {
                target.admin.assign_role(name, holder, true).await?;
            }
            Ok(())
        })
    }
}

/// Returns the items that differ, each with whether it is added.
fn changes(before: &BTreeSet<String>, after: &BTreeSet<String>) -> Vec<(String, bool)> {
    before
        .symmetric_difference(after)
        .map(|it| (it.clone(), after.contains(it)))
        .collect()
}
