//! Operator actions on the names that are admitted to join.

use super::Run;
use crate::fleet::{FIRST, Number, name};
use crate::script::{Action, Script, Statement};

/// Returns whether the nodes need certificates, because the script restricts joining.
pub(super) fn needs_certificates(script: &Script) -> bool {
    let restricts = |statement: &Statement| {
        matches!(
            statement,
            Statement::Now(Action::RestrictJoining) | Statement::At(_, Action::RestrictJoining)
        )
    };
    script.statements.iter().any(restricts)
}

impl Run {
    pub(super) fn restrict_joining(&self) -> Option<()> {
        let (admin, admissions) = (self.operator.admin().clone(), self.admissions.clone());
        self.operate(async move {
            admin.restrict_joining(true).await?;
            let members = admin.members().await?.members.into_iter();
            admissions
                .lock()
                .restrict(members.map(|member| (member.node, member.name)));
            Ok(())
        })
    }

    pub(super) fn admit(&self, number: Number) -> Option<()> {
        self.admissions.lock().admit(name(number));
        let admin = self.operator.admin().clone();
        self.operate(async move { Ok(admin.admit_node(&name(number)).await.map(drop)?) })
    }

    /// Records that a node has exited because it was removed, unless another member has its name.
    pub(super) fn record_removal(&self, number: Number) -> Option<()> {
        let catalog = self.newest(FIRST)?.catalog();
        let is_replaced = catalog.cluster.nodes.values().any(|node| node.name == name(number));
        let last = catalog.cluster.node_next.0.saturating_sub(1);
        (!is_replaced).then(|| self.admissions.lock().remove(name(number), last))
    }
}
