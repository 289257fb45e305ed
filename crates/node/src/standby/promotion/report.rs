//! Describes the effects of a promotion.

use std::collections::BTreeMap;

use machine::{Catalog, Offset, PromotionReport, ReusedOffset};

use super::Promoter;
use super::log_view::LogView;
use super::messages::StandbyState;
use super::plan::{Plan, names};
use crate::state::applied_state::next_offsets;

impl Promoter {
    /// Describes a promotion that is not applied yet.
    pub(super) fn report(&self, view: &LogView, plan: &Plan, states: &[StandbyState]) -> PromotionReport {
        let catalog = &view.catalog;
        let absent = view.standbys().difference(&plan.voters);
        let absent = absent
            .filter(|node| view.tail.members.nodes.contains_key(node) || plan.reinstated.contains_key(node))
            .map(|node| {
                let name = catalog.node_name(*node);
                format!("{name} does not take part. It becomes a voter if it returns and can follow the new history")
            });
        let excluded = states.iter().filter_map(|state| exclusion(view, state));
        let ends = next_offsets(self.streams.ends(), &self.applied_state.kafka().1);
        PromotionReport {
            epoch: catalog.epoch() + 1,
            source: catalog.node_name(self.group.node()),
            held: view
                .unapplied
                .as_ref()
                .map_or(view.tail.last.0, |promotion| promotion.recovery.held),
            held_time: view.time,
            voters: names(catalog, &plan.voters),
            removed: names(catalog, &plan.dead),
            wait_ms: view.bound_ms,
            are_calls_paused: catalog.cluster.calls.is_used,
            lifted_deadlines: catalog.changes_with_deadlines(),
            reused_offsets: reused_offsets(catalog, &ends),
            warnings: absent.chain(excluded).collect(),
            ..PromotionReport::default()
        }
    }

    /// Replaces the estimates that depend on entries which were not applied before the promotion.
    pub(super) fn complete_report(&self, report: &mut PromotionReport) {
        let catalog = self.applied_state.catalog();
        // A concurrent promotion may have been committed in place of this node's.
        let promoted = catalog.cluster.standby.promotions.last();
        if let Some((promoted, recovered)) = promoted.zip(catalog.cluster.members.recoveries.last())
            && recovered.request.survivor != self.group.node()
        {
            report.source = catalog.node_name(recovered.request.survivor);
            report.held = recovered.request.held;
            report.held_time = promoted.time;
            report.voters = names(&catalog, &catalog.voters);
        }
        report.are_calls_paused = catalog.cluster.calls.is_paused;
        report.lifted_deadlines = self.applied_state.deadlines_before_promotion.lock().clone();
        report.reused_offsets = reused_offsets(&catalog, &self.applied_state.ends_before_promotion.lock());
    }
}

/// Returns the reason why a standby that responds cannot take part.
pub(super) fn exclusion(view: &LogView, state: &StandbyState) -> Option<String> {
    let name = view.catalog.node_name(state.node);
    Some(format!("{name} responds, but {}", state.unfit.as_ref()?))
}

/// Lists the next offset of every partition of a topic, and of every other stream.
fn reused_offsets(catalog: &Catalog, ends: &BTreeMap<String, Offset>) -> Vec<ReusedOffset> {
    let mut others = BTreeMap::from_iter(catalog.streams().map(|name| (name.to_owned(), Offset::default())));
    others.extend(ends.clone());
    let mut offsets = Vec::new();
    for topic in catalog.topics.values() {
        for partition in 0..topic.partitions {
            offsets.push(ReusedOffset {
                topic: topic.name.clone(),
                partition,
                from: others.remove(&topic.stream(partition)).unwrap_or_default(),
            });
        }
    }
    let streams = others.into_iter().filter(|(name, _)| catalog.has_stream(name));
    offsets.extend(streams.map(|(topic, from)| ReusedOffset {
        topic,
        partition: 0,
        from,
    }));
    offsets
}
