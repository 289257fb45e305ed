//! Checks that no node joins under a name that the operator has not admitted.

use std::collections::BTreeSet;

use machine::Catalog;

use super::watch::Finding;

const ONLY_ADMITTED: &str = "only admitted nodes join";

/// The operator's own record of admissions, which does not depend on the cluster's admission list.
#[derive(Debug, Default)]
pub struct Admissions {
    /// The lowest id that the cluster can assign after the acknowledged restriction.
    restricted_from: Option<u64>,
    /// The names that were members at the restriction, or whose admission was requested.
    admitted: BTreeSet<String>,
    /// Each removed member whose name has not been admitted again, with the last id that was assigned by then.
    removed: Vec<(String, u64)>,
}

impl Admissions {
    /// Records that the restriction was acknowledged, and that the cluster then had the given members.
    pub fn restrict(&mut self, members: impl Iterator<Item = (u64, String)>) {
        let (ids, names): (Vec<u64>, Vec<String>) = members.unzip();
        self.restricted_from = Some(ids.into_iter().max().unwrap_or_default() + 1);
        self.admitted.extend(names);
    }

    /// Records that the operator is about to admit a name.
    pub fn admit(&mut self, name: String) {
        self.removed.retain(|(known, _)| *known != name);
        self.admitted.insert(name);
    }

    /// Records that a member was removed without a replacement, when `last` was the last assigned id.
    pub fn remove(&mut self, name: String, last: u64) {
        self.removed.push((name, last));
    }

    /// Checks the registered nodes of one node's catalog.
    ///
    /// # Errors
    /// Reports a node that has joined without an admission.
    pub fn check(&self, catalog: &Catalog) -> Result<(), Finding> {
        let Some(first) = self.restricted_from else {
            return Ok(());
        };
        for (id, node) in catalog.cluster.nodes.iter().filter(|(id, _)| id.0 >= first) {
            let has_returned = |(name, last): &(String, u64)| *name == node.name && id.0 > *last;
            if !self.admitted.contains(&node.name) || self.removed.iter().any(has_returned) {
                return Err((ONLY_ADMITTED, format!("{} joined as node {id}", node.name)));
            }
        }
        Ok(())
    }
}
