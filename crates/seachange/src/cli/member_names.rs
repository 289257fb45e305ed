//! Member names for text output.

use std::collections::BTreeMap;

use client::Admin;

/// The names of the members, by node id.
#[derive(Debug, Default)]
pub struct MemberNames(pub BTreeMap<u64, String>);

impl MemberNames {
    /// Requests the names of the current members. They are only used for display, so a failure yields no names.
    pub async fn fetch(admin: &Admin) -> MemberNames {
        let members = admin.members().await.map(|list| list.members).unwrap_or_default();
        MemberNames(members.into_iter().map(|member| (member.node, member.name)).collect())
    }

    /// Returns a member's name, or `node ID` if the name is unknown.
    #[must_use]
    pub fn of(&self, node: u64) -> String {
        self.0.get(&node).cloned().unwrap_or_else(|| format!("node {node}"))
    }
}
