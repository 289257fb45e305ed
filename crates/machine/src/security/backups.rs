//! Tracks each node's continuous backup settings, so that changes to them are audited.

use crate::{Body, Caller, Catalog, Decision, Index, NodeId, ReportBackupConfiguration, Requester, limits, refused};

/// Stores a node's backup settings, or rejects the report.
pub(crate) fn report(catalog: &mut Catalog, index: Index, report: ReportBackupConfiguration) -> Decision {
    let ReportBackupConfiguration { node, description } = report;
    if !catalog.cluster.nodes.contains_key(&node) {
        return refused("unknown_node", format!("node {node} is not registered"));
    }
    let max = limits::BACKUP_DESCRIPTION_BYTES_MAX;
    if description.len() > max {
        let reason = format!("the description of the backup settings exceeds the limit of {max} bytes");
        return refused("node_invalid", reason);
    }
    let configurations = &mut catalog.cluster.backup_configurations;
    if description.is_empty() {
        configurations.remove(&node);
    } else {
        configurations.insert(node, description);
    }
    Decision::Done { index }
}

impl Catalog {
    /// Returns the description that a node last reported of its continuous backup settings. It is empty if continuous
    /// backup is disabled on that node.
    #[must_use]
    pub fn backup_configuration(&self, node: NodeId) -> &str {
        self.cluster.backup_configurations.get(&node).map_or("", String::as_str)
    }

    /// Returns the node to which the audit stream attributes `body`, if it reports changed backup settings.
    pub(crate) fn backup_reporter(&self, body: &Body) -> Option<Requester> {
        let Body::ReportBackupConfiguration(report) = body else {
            return None;
        };
        let node = self.cluster.nodes.get(&report.node)?;
        (report.description != self.backup_configuration(report.node)).then(|| Requester {
            caller: Some(Caller::named(format!("node {}", node.name))),
            from: node.peer_address.clone(),
        })
    }
}
