//! Restricts joining to admitted names.
//!
//! The member that receives a join request verifies the caller's certificate, and logs the certificate's names with the
//! request. Apply compares them with the admission list at that index.

use super::registration::register;
use crate::{Catalog, ChangeAdmission, Decision, Index, JoinNode, NodeId, RegisterNode, limits, refused};

/// Changes the admission list, or rejects the request.
pub(crate) fn change(catalog: &mut Catalog, index: Index, request: ChangeAdmission) -> Decision {
    let mut admission = catalog.cluster.admission.clone();
    match request {
        ChangeAdmission::Restrict if admission.restricted => {}
        ChangeAdmission::Restrict => {
            admission.restricted = true;
            let names = catalog.cluster.nodes.values().map(|node| node.name.clone());
            admission.names.extend(names);
        }
        ChangeAdmission::Open => admission.restricted = false,
        ChangeAdmission::Admit { name } => {
            let max = limits::ADDRESS_BYTES_MAX;
            if !(1..=max).contains(&name.len()) || name.chars().any(char::is_control) {
                let reason = format!("the node name is invalid: use 1 to {max} bytes without control characters");
                return refused("node_invalid", reason);
            }
            admission.names.insert(name);
        }
        ChangeAdmission::Withdraw { name } => {
            if !admission.names.remove(&name) {
                let reason = format!("{name:?} is not admitted: `seachange admission show` lists the admitted names");
                return refused("node_invalid", reason);
            }
        }
    }
    if admission.names.len() > limits::ADMITTED_NAMES_MAX {
        let reason = format!(
            "the cluster is limited to {} admitted names: withdraw the names that are not in use",
            limits::ADMITTED_NAMES_MAX
        );
        return refused("too_many_nodes", reason);
    }
    catalog.cluster.admission = admission;
    Decision::Done { index }
}

/// Registers a joining node, unless the admission list excludes it.
pub(crate) fn join(catalog: &mut Catalog, request: JoinNode) -> Decision {
    match catalog.join_refusal(&request.node.name, &request.certified) {
        Some(reason) => refused("node_invalid", reason),
        None => register(catalog, request.node),
    }
}

/// Applies a registration that names no certificate. If joining is restricted, it can only update a registered node.
pub(crate) fn register_uncertified(catalog: &mut Catalog, node: RegisterNode) -> Decision {
    let mut nodes = catalog.cluster.nodes.values();
    let Some(before) = nodes.find(|known| known.nonce == node.nonce) else {
        let certified = Vec::new();
        return join(catalog, JoinNode { node, certified });
    };
    let former_name = before.name.clone();
    let decision = register(catalog, node);
    // A member that is renamed would otherwise leave an admission that its removal does not withdraw.
    catalog.withdraw_if_unused(&former_name);
    decision
}

impl Catalog {
    /// Returns the reason why a node may not join under `name`, if its certificate has the names in `certified`.
    #[must_use]
    pub fn join_refusal(&self, name: &str, certified: &[String]) -> Option<String> {
        let is_certified = certified.iter().any(|known| known.eq_ignore_ascii_case(name));
        let uncertified = || {
            format!(
                "{name:?} cannot join, because joining is restricted and the node presented no certificate for that \
                 name: start it with such a certificate (seachange cert create-node), or correct its --name"
            )
        };
        self.admission_refusal(name)
            .or_else(|| (self.cluster.admission.restricted && !is_certified).then(uncertified))
    }

    /// Returns the reason why no node may join under `name`, whichever certificate it has.
    pub(super) fn admission_refusal(&self, name: &str) -> Option<String> {
        let admission = &self.cluster.admission;
        (admission.restricted && !admission.names.contains(name)).then(|| {
            format!(
                "{name:?} cannot join, because joining is restricted and that name is not admitted: ask an \
                 administrator to admit it (seachange admission admit)"
            )
        })
    }

    /// Deletes the registrations of removed members. Their admissions are withdrawn, except for a name that a
    /// replacement now has.
    pub(super) fn unregister(&mut self, removed: impl IntoIterator<Item = NodeId>) {
        for node in removed {
            if let Some(former) = self.cluster.nodes.remove(&node) {
                self.cluster.backup_configurations.remove(&node);
                self.withdraw_if_unused(&former.name);
                self.retire_certificate(node, former.name);
            }
        }
    }

    fn withdraw_if_unused(&mut self, name: &str) {
        if !self.cluster.nodes.values().any(|node| node.name == name) {
            self.cluster.admission.names.remove(name);
        }
    }
}
