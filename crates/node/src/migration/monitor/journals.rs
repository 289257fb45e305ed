//! Reports this cluster's positions in other clusters' journals, and trims its own to the positions of their readers.

use std::collections::BTreeMap;
use std::time::Duration;

use client::wire::ReportedPosition;
use environment::Instant;
use machine::{Body, Catalog, ClusterId, Decision, Offset, Serving, TrimStreams};
use tracing::debug;

use super::Monitor;
use crate::state::cluster_reports::Period;

/// Minimum interval between the entries that trim journals.
const TRIM_INTERVAL: Duration = Duration::from_secs(10);

impl Monitor {
    /// Returns the positions before which this cluster no longer needs the journals of `source`.
    pub(super) fn journal_positions(&self, source: ClusterId) -> Vec<ReportedPosition> {
        // The catalog is read second, so that it has the reverse migrations that are known to be planned.
        let reversed = *self.watch.state.cluster_reports.reversed_handover.lock();
        let catalog = self.watch.catalog();
        // A reverse migration that is still to be planned will read from the switch.
        if matches!(&catalog.cluster.service.serving, Serving::HandedOver { index, .. } if reversed != Some(*index)) {
            return Vec::new();
        }
        let mut positions = Vec::new();
        for (application, cursor) in catalog.journal_positions(source) {
            let mut position = ReportedPosition::default();
            (position.application, position.history) = (application, cursor.history);
            (position.since, position.offset) = (cursor.since.0, cursor.offset.0);
            positions.push(position);
        }
        positions
    }
}

/// The trims that this leader has proposed.
pub(super) struct Trims {
    due: Instant,
    starts: BTreeMap<String, Offset>,
}

impl Trims {
    pub(super) fn new(now: Instant) -> Trims {
        Trims {
            due: now + TRIM_INTERVAL,
            starts: BTreeMap::new(),
        }
    }

    /// Discards the changes that every reader has applied, if a trim is due.
    pub(super) async fn run(&mut self, monitor: &Monitor, catalog: &Catalog) {
        let (reports, now) = (&monitor.watch.state.cluster_reports, monitor.watch.now());
        if now < self.due || !catalog.serves() {
            return;
        }
        let starts = catalog.needed_journal_starts(|cluster, application| {
            let (_, report) = reports.report_of(cluster, Period::of(catalog), now)?;
            report.journals.get(application).copied()
        });
        if starts
            .iter()
            .all(|(stream, start)| self.starts.get(stream) == Some(start))
        {
            return;
        }
        self.due = now + TRIM_INTERVAL;
        let trim = TrimStreams { starts: starts.clone() };
        match monitor.propose(Body::TrimStreams(trim)).await {
            Ok(Decision::Done { .. }) => self.starts = starts,
            outcome => debug!(?outcome, "cannot trim the journals; retrying"),
        }
    }
}
