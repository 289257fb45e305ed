//! Recovery from the permanent loss of a quorum, based on the log of one surviving member.

use crate::change::lifecycle;
use crate::standby::{self, Promotion};
use crate::{Catalog, ChangeEventKind, Decision, Index, MembershipOptions, Recover, Recovered, Stage, TimeMs, limits};

pub(crate) fn recover(catalog: &mut Catalog, index: Index, time: TimeMs, how: Recover) -> Decision {
    if let Some((id, ..)) = catalog.members_change() {
        lifecycle::end(catalog, id, Stage::Aborted);
        catalog.record_event(id, (index, time), ChangeEventKind::Aborted);
    }
    catalog.unregister(how.dead.iter().copied());
    catalog.cluster.standby.is_switching = false;
    // The zone of a standby that becomes the voter cannot have standbys.
    let is_promoted = catalog.is_standby(how.survivor);
    let leaving = if is_promoted {
        &catalog.cluster.standby.nodes
    } else {
        &how.dead
    }
    .clone();
    standby::leave(catalog, index, &leaving);
    // Nodes may have registered in the lost entries, so skip the ids that they could have received.
    catalog.cluster.node_next.0 += limits::NODES_MAX as u64;
    let members = &mut catalog.cluster.members;
    members.attributes.retain(|node, _| !how.dead.contains(node));
    members.options = MembershipOptions::default();
    members.recoveries.push(Recovered {
        index,
        time,
        request: how,
    });
    // Positions after the survivor's last entry are reused for different writes, so every feed reader must start again.
    for feed in catalog.feeds.values_mut().flat_map(|feeds| feeds.values_mut()) {
        feed.since = index;
    }
    catalog.cluster.calls.continue_from_outdated_state();
    let own = catalog.cluster.id;
    catalog.cluster.service.mark_unresolved(own, index);
    Decision::Done { index }
}

pub(crate) fn promote_standbys(catalog: &mut Catalog, index: Index, time: TimeMs, promotion: Promotion) -> Decision {
    standby::promote(catalog, index, time, &promotion);
    // The old members are expected to rejoin as standbys, so their names remain admitted.
    let admitted = catalog.cluster.admission.names.clone();
    let decision = recover(catalog, index, time, promotion.recovery);
    catalog.cluster.admission.names = admitted;
    decision
}

impl Catalog {
    /// Returns the epoch, which starts at 1 and increases with each recovery.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.cluster.members.recoveries.len() as u64 + 1
    }
}
