//! The dry run of a membership plan, which other features share.

use client::wire::{MembersCaution, MembersOutlook, MembersStep};
use machine::{Catalog, NodeId, PlanMembers};

use crate::codes::ApiError;
use crate::service::Api;

pub(crate) async fn preview(api: &Api, plan: &PlanMembers) -> Result<MembersOutlook, ApiError> {
    let tolerance = api.cluster.fault_tolerance(Some(plan.clone())).await?;
    let mut catalog = Catalog::clone(&api.cluster.catalog());
    let refused = machine::change::check_members(&catalog, plan).or_else(|| tolerance.degrades(plan));
    // Add the expected nodes to this copy of the catalog, so that their names can be resolved.
    catalog.expect(&plan.options.expected);
    let name = |node: &NodeId| catalog.node_name(*node);
    Ok(MembersOutlook {
        steps: tolerance
            .steps
            .iter()
            .map(|step| MembersStep {
                when: step.when.name().to_owned(),
                voters: step
                    .voters
                    .iter()
                    .map(|voters| voters.iter().map(name).collect())
                    .collect(),
                may_fail: step.may_fail,
            })
            .collect(),
        cautions: tolerance
            .cautions
            .iter()
            .map(|caution| MembersCaution {
                name: caution.name().to_owned(),
                what: caution.to_string(),
            })
            .collect(),
        refused,
    })
}
