//! The planned exchange of voters and standbys.

use std::collections::BTreeSet;

use crate::{Catalog, Index, MembershipOptions, NodeId, PlanMembers};

impl PlanMembers {
    /// Returns the plan that makes the standbys the voters, and demotes all voters.
    #[must_use]
    pub fn switchover(catalog: &Catalog, reason: &str) -> PlanMembers {
        PlanMembers {
            before: catalog.voters.clone(),
            voters: catalog.cluster.standby.nodes.clone(),
            degrade: false,
            reason: reason.to_owned(),
            options: MembershipOptions {
                demoted: catalog.voters.clone(),
                ..MembershipOptions::default()
            },
        }
    }

    /// Returns whether the plan exchanges the roles: it demotes every voter, and all future voters are standbys.
    #[must_use]
    pub fn is_switchover(&self, catalog: &Catalog) -> bool {
        let has_only_standbys =
            self.options.expected.is_empty() && self.voters.is_subset(&catalog.cluster.standby.nodes);
        !self.voters.is_empty() && has_only_standbys && self.options.demoted == catalog.voters
    }
}

/// Makes the former voters the standbys. A standby that has not become a voter is an ordinary learner from now on.
pub(crate) fn exchange_roles(catalog: &mut Catalog, index: Index, former_voters: &BTreeSet<NodeId>) {
    // The spares belong to the former voters' region, so the new leader must not promote them.
    let is_spare = |node: &&NodeId| catalog.desired_voters().is_some() && catalog.is_spare(**node);
    let zones = catalog.zones_of(former_voters.iter().chain(catalog.learners.iter().filter(is_spare)));
    let standby = &mut catalog.cluster.standby;
    standby.nodes = former_voters.clone();
    standby.counted = former_voters.clone();
    standby.counted_at = index;
    standby.zones = zones;
    standby.is_switching = false;
}
