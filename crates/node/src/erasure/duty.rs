//! Proposes the steps of erasure, and reports how much of the log the standbys have.

use std::time::Duration;

use environment::Instant;
use machine::erasure::AdvanceErasure;
use machine::{Body, Index};

use crate::background::{Due, Duty, LeaderView};

/// The number of reports about the standbys per erasure time. A node's pass waits for the next one.
const REPORTS: u64 = 32;

#[derive(Default)]
pub(crate) struct Rounds {
    reported_at: Instant,
}

impl Duty for Rounds {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let catalog = view.catalog();
        let (erasure, interval) = (catalog.erasure?, Duration::from_millis(catalog.erasure_ms()? / REPORTS));
        let standbys_have = standbys_have(view).unwrap_or_default();
        let has_news = standbys_have > erasure.standbys_have && view.now >= self.reported_at + interval;
        if !has_news && view.log_time < catalog.next_erasure_step()? {
            return None;
        }
        self.reported_at = view.now;
        let body = Body::AdvanceErasure(AdvanceErasure { standbys_have });
        Some(Due::new(body, "advancing the erasure of deleted values"))
    }
}

/// Returns the highest index that a majority of the counted standbys has, if there are any.
fn standbys_have(view: &LeaderView<'_>) -> Option<Index> {
    let (catalog, members) = (view.catalog(), view.members);
    let matched = |node| members.iter().find(|member| member.node == node)?.matched;
    let ends = catalog.cluster.standby.counted.iter().filter_map(|node| matched(*node));
    ends.filter(|end| catalog.is_standby_majority(|node| matched(node) >= Some(*end)))
        .max()
}
