//! Opens consecutive rehearsal windows.

use std::collections::BTreeMap;

use environment::Instant;
use machine::{Body, ChangeId, Index, OpenWindow, change};

use crate::background::{Due, Duty, LeaderView};
use crate::limits::REHEARSAL_WINDOW;

/// For each change, the currently open window and the time at which this leader first saw it.
#[derive(Default)]
pub(crate) struct Rehearsals(BTreeMap<ChangeId, (Index, Instant)>);

impl Duty for Rehearsals {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let catalog = view.catalog();
        let running = catalog.upgrades().filter(|(_, change, _)| !change.stage.is_final());
        let next = running.filter_map(|(id, ..)| change::next_window(catalog, id, view.node));
        let next: Vec<OpenWindow> = next.collect();
        self.0
            .retain(|change, _| next.iter().any(|next| next.change == *change));
        let due = next.into_iter().find(|next| self.is_due(view, next))?;
        let what = format!("opening a rehearsal window for change {}", due.change);
        Some(Due::new(Body::OpenWindow(due), what))
    }
}

impl Rehearsals {
    /// Returns whether the previous window has been open long enough for `next` to be opened.
    fn is_due(&mut self, view: &LeaderView<'_>, next: &OpenWindow) -> bool {
        let known = self.0.get(&next.change).filter(|(window, _)| *window == next.after);
        let since = known.map_or(view.now, |(_, since)| *since);
        self.0.insert(next.change, (next.after, since));
        // If this node was assigned the open window before it became leader, rehearsing here delays clients, so open
        // the next window early.
        let rehearses_here = || {
            let window = view.catalog().rehearsals.get(&next.change)?.windows.get(&next.after)?;
            Some(window.nodes.contains(&view.node) && !next.nodes.contains(&view.node))
        };
        let is_first = next.after == Index::default();
        is_first || view.now >= since + REHEARSAL_WINDOW || rehearses_here().unwrap_or(false)
    }
}
