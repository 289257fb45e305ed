//! The progress and the estimated size of table moves.

use std::collections::BTreeSet;

use client::wire::{MoveRecord, PlanCheck, Verdict};
use machine::limits::{CONVERSION_RATE_DEFAULT, SCAN_ROWS_MAX};
use machine::{Catalog, PlanApplication};

use crate::codes::ApiError;
use crate::http::cursor::Range;
use crate::limits::MOVE_COUNT_TIME_MAX;
use crate::service::{Api, Scan};

/// Returns the progress of an application's moves, followed by that of its steps.
pub(crate) fn records(catalog: &Catalog, application: &str) -> Vec<MoveRecord> {
    let moving = catalog.moving(application).into_iter();
    let moves = moving.flat_map(|moving| moving.moves.iter().map(move |progress| (moving, progress)));
    let records = moves.map(|(moving, progress)| MoveRecord {
        change: moving.change.0,
        from: progress.spec.from.clone(),
        to: progress.spec.to.clone(),
        switched: moving.switched,
        looked: progress.scanned,
        since_ms: progress.since.0,
        done_ms: progress.done.map(|done| done.0),
        clashes: progress.clashes,
        failed: progress.failed,
        samples: progress.samples.iter().map(machine::RowViolation::message).collect(),
        paused: moving.paused,
        rows_per_second: moving.rate,
    });
    records.chain(super::steps::records(catalog, application)).collect()
}

/// Estimates the rows, bytes and time that a plan's moves require. It scans the local tables for a limited time, and
/// reports a lower bound if that time runs out.
pub(crate) async fn size(
    api: &Api,
    plan: &PlanApplication,
    moves: &[(String, String)],
) -> Result<Option<PlanCheck>, ApiError> {
    let deadline = api.environment.clock.now() + MOVE_COUNT_TIME_MAX;
    let (mut written, mut bytes_total, mut is_complete) = (0, 0, true);
    let tables: BTreeSet<&String> = moves.iter().map(|(from, _)| from).collect();
    for table in tables {
        let times = moves.iter().filter(|(from, _)| from == table).count() as u64;
        let mut range = Range::default();
        loop {
            let scan = Scan::new(&plan.manifest.application, table, range, SCAN_ROWS_MAX);
            let page = api.scan(scan, machine::Consistency::Stale).await?;
            written += times * page.pairs.len() as u64;
            let sizes = page.pairs.iter().map(|(key, document)| key.len() + document.len());
            bytes_total += sizes.sum::<usize>();
            let Some(last) = page.continues_after() else {
                break;
            };
            if api.environment.clock.now() > deadline {
                is_complete = false;
                break;
            }
            range = Range::after(last);
        }
    }
    let until = if plan.finalize {
        "the switch"
    } else {
        "the change is finalized"
    };
    let rate = CONVERSION_RATE_DEFAULT;
    let what = format!(
        "{}{written} rows will be written to new tables, which takes {} s at {rate} rows per second; each node \
             needs about {} of additional disk space until {until}",
        if is_complete { "" } else { "more than " },
        written.div_ceil(rate),
        in_units(bytes_total),
    );
    Ok((!moves.is_empty()).then(|| PlanCheck::new("moves", Verdict::Met, what)))
}

pub(super) fn in_units(bytes: usize) -> String {
    match bytes {
        0..0x2800 => format!("{bytes} bytes"),
        0x2800..0xa0_0000 => format!("{} KiB", bytes >> 10),
        _ => format!("{} MiB", bytes >> 20),
    }
}
