//! Assigns nodes to verify their stored rows before an upgrade switches to the new version.

use machine::{Body, change};

use crate::background::{Due, Duty, LeaderView};

pub(crate) struct Verification;

impl Duty for Verification {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let catalog = view.catalog();
        let running = catalog.upgrades().filter(|(_, change, _)| !change.stage.is_final());
        let mut next = running.filter_map(|(id, ..)| change::next_verification(catalog, id, view.node, view.log_time));
        let assign = next.next()?;
        let what = format!("assigning row verification for change {}", assign.change);
        Some(Due::new(Body::AssignVerification(assign), what))
    }
}
