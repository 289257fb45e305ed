//! Proposes the due steps of changes, and advances log time when a deadline has passed.

use machine::{Body, ChangeStep, change};

use crate::background::{Due, Duty, LeaderView};
use crate::limits::ABSENT_AFTER;
use crate::members::absence_duty::Absent;

#[derive(Default)]
pub(crate) struct Changes {
    absent: Absent,
}

impl Duty for Changes {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let down = self.absent.observe(view.members, view.node, view.now, ABSENT_AFTER);
        let (catalog, time) = (view.catalog(), view.summary.time);
        // Deadlines are in log time, which advances only when an entry is written.
        let is_over = |deadline| time < deadline && deadline <= view.log_time;
        if catalog.deadline().is_some_and(is_over) {
            return Some(Due::new(Body::Tick, "advancing log time past a deadline"));
        }
        let running = catalog.upgrades().filter(|(_, change, _)| !change.stage.is_final());
        let running = running
            .map(|(id, ..)| id)
            .chain(catalog.security_change().map(|(id, ..)| id));
        running.into_iter().find_map(|id| {
            if let Some(without) = change::next_without(catalog, id, &down) {
                let names: Vec<String> = without.nodes.iter().map(|node| catalog.node_name(*node)).collect();
                let what = format!("continuing change {id} without {}", names.join(" and "));
                return Some(Due::new(Body::ProceedWithout(without), what));
            }
            let step = change::report(catalog, id, time).due?;
            let body = Body::ChangeStep(ChangeStep {
                change: id,
                step,
                reason: String::new(),
            });
            Some(Due::new(body, format!("advancing change {id}: {step:?}")))
        })
    }
}
