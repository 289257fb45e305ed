//! The progress and the estimated size of steps.

use std::collections::{BTreeMap, BTreeSet};

use client::wire::{MoveRecord, PlanCheck, Verdict};
use machine::limits::SCAN_ROWS_MAX;
use machine::{Catalog, Consistency, Digest, Grouping, PlanApplication, Safeguards, TableStep};
use serde_json::value::RawValue;

use super::moves::in_units;
use crate::codes::ApiError;
use crate::http::cursor::Range;
use crate::limits::MOVE_COUNT_TIME_MAX;
use crate::service::{Api, Scan};

/// The approximate size of a row's records in the ledger, without its keys.
const LEDGER_BYTES: usize = 70;
/// The size of a reference to a shared row. Sharing a shorter value would save nothing.
const REFERENCE_BYTES: usize = 34;

/// Returns the progress of an application's steps, in the form of moves.
pub(crate) fn records(catalog: &Catalog, application: &str) -> Vec<MoveRecord> {
    let Some(running) = catalog.stepping(application) else {
        return Vec::new();
    };
    let names = |tables: &BTreeMap<String, Grouping>| Vec::from_iter(tables.keys().cloned()).join(", ");
    let samples = |mut status: machine::StepStatus| {
        status.omit(false, running.accepts_popular_rows);
        status.samples
    };
    let records = running.steps.iter().map(|step| MoveRecord {
        change: running.change.0,
        from: names(&step.bound.spec.from),
        to: names(&step.bound.spec.to),
        switched: running.switched,
        looked: step.scanned,
        since_ms: running.since.0,
        done_ms: running.done.map(|done| done.0),
        // As for a move, an approval covers only `failed`.
        clashes: step.status.failed,
        failed: step.status.removing,
        samples: samples(step.status.clone()),
        paused: running.paused,
        rows_per_second: running.rate,
    });
    records.collect()
}

#[derive(Default)]
struct Estimate {
    rows: usize,
    bytes: usize,
    values: BTreeSet<Digest>,
}

impl Estimate {
    /// Assumes that the step copies each value. If it `shares`, equal values of top-level fields count once.
    fn add(&mut self, key: &[u8], document: &[u8], shares: bool) {
        self.rows += 1;
        self.bytes += LEDGER_BYTES + 3 * key.len() + document.len();
        let fields = shares
            .then(|| serde_json::from_slice::<BTreeMap<String, &RawValue>>(document).ok())
            .flatten();
        for value in fields.iter().flat_map(BTreeMap::values).map(|it| it.get()) {
            if value.len() > REFERENCE_BYTES && !self.values.insert(Digest::of(value.as_bytes())) {
                self.bytes -= value.len() - REFERENCE_BYTES;
            }
        }
    }
}

/// Estimates the disk space of each step of a plan, without running its code.
pub(crate) async fn sizes(
    api: &Api,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> Result<Vec<PlanCheck>, ApiError> {
    let (catalog, name) = (api.cluster.catalog(), &plan.manifest.application);
    let exists = |table: &String| {
        catalog
            .active_version(name)
            .is_some_and(|it| it.manifest.table(table).is_some())
    };
    let mut steps: Vec<&TableStep> = machine::planned_steps(&catalog, plan, safeguards);
    steps.retain(|step| step.from.keys().all(exists));
    let (mut checks, deadline) = (Vec::new(), api.environment.clock.now() + MOVE_COUNT_TIME_MAX);
    for step in steps {
        let (mut estimate, mut bound) = (Estimate::default(), "about");
        let shares = step.to.values().any(|it| *it == Grouping::Shared);
        for table in step.from.keys() {
            let mut range = Range::default();
            loop {
                let page = api
                    .scan(Scan::new(name, table, range, SCAN_ROWS_MAX), Consistency::Stale)
                    .await?;
                page.pairs
                    .iter()
                    .for_each(|(key, document)| estimate.add(key, document, shares));
                let Some(last) = page.continues_after() else { break };
                if api.environment.clock.now() > deadline {
                    bound = "more than";
                    break;
                }
                range = Range::after(last);
            }
        }
        let (step, rows, size) = (&step.name, estimate.rows, in_units(estimate.bytes));
        let what = format!(
            "step {step} converts {bound} {rows} rows; each node needs {bound} {size} of additional disk space until the change ends"
        );
        checks.push(PlanCheck::new("steps", Verdict::Met, what));
    }
    Ok(checks)
}
