//! Runs a pass for each round of erasure, and publishes the progress.

use std::sync::Arc;
use std::time::Duration;

use machine::erasure::Round;
use tracing::{info, warn};

use super::pass::{Files, Pass, failed};
use super::record::Record;
use super::set_aside;
use super::status::{Obstacle, Status};
use crate::limits::MAINTENANCE_INTERVAL;

/// The fraction of the erasure time for which a pass waits for a member. It has a quarter in all.
const PATIENCE_DIVISOR: u64 = 8;
/// The pause after a failure doubles up to this time, because a failed snapshot may have written as much as the disk allows.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(120);
/// The pause before the first pass. A continuous backup takes its hold on the log within half of it.
const START_DELAY: Duration = Duration::from_secs(1);

struct Eraser {
    files: Files,
    record: Record,
    pass: Option<Pass>,
}

/// Runs until the node stops. Blocks on disk I/O.
pub(crate) async fn run(files: Files, status: Arc<Status>) {
    let watch = files.watch.clone();
    watch.state.changed.until(|| watch.catalog().erasure.is_some()).await;
    let mut eraser = Eraser {
        record: Record::read(files.maintenance.lifecycle()).unwrap_or_else(|| first_record(&files)),
        files,
        pass: None,
    };
    status.publish(eraser.record.erased, Obstacle::NoRound);
    let mut delay = START_DELAY;
    while watch.pause(delay).await {
        let obstacle = eraser.step(&status).await.err().unwrap_or(Obstacle::NoRound);
        delay = match &obstacle {
            Obstacle::Failed(_) if watch.is_stopping() => return,
            Obstacle::Failed(error) => {
                warn!(error, "cannot erase deleted values; the attempt is repeated");
                (delay * 2).min(RETRY_DELAY_MAX)
            }
            _ => MAINTENANCE_INTERVAL,
        };
        status.publish(eraser.record.erased, obstacle);
    }
}

/// Returns the record of a node that has had no pass. If it has received its state, the sender reports any older values. Blocks.
fn first_record(files: &Files) -> Record {
    let lifecycle = files.maintenance.lifecycle();
    let round = files.watch.catalog().erasure.and_then(|erasure| erasure.round);
    let Some(round) = round.filter(|_| lifecycle.metadata().generation > 0) else {
        return Record::default();
    };
    let record = Record {
        erased: round.covers,
        ..Record::default()
    };
    // Without the file, each restart would postpone the finding. The first pass writes it in any case.
    record.write(lifecycle).ok();
    record
}

impl Eraser {
    async fn step(&mut self, status: &Status) -> Result<(), Obstacle> {
        let catalog = self.files.watch.catalog();
        let Some((round, erasure_ms)) = catalog
            .erasure
            .and_then(|erasure| erasure.round)
            .zip(catalog.erasure_ms())
        else {
            self.pass = None;
            return Ok(());
        };
        let lifecycle = self.files.maintenance.lifecycle().clone();
        let generation = lifecycle.metadata().generation;
        if self.needs_pass(round, generation) {
            status.publish(self.record.erased, Obstacle::Rewrite);
            let patience = Duration::from_millis(erasure_ms / PATIENCE_DIVISOR);
            self.pass = Some(Pass::begin(&self.files, round, patience).await?);
        }
        let mut record = self.record;
        let passed = match &mut self.pass {
            Some(pass) => pass.advance(&self.files).await.map(|()| pass.round.covers),
            None if record.erased == record.passed => return Ok(()),
            None => Ok(record.passed),
        };
        let left = set_aside::delete_redundant(&lifecycle).map_err(failed)?;
        (record.generation, record.passed) = (generation, passed?);
        if left.is_empty() {
            record.erased = record.passed;
        }
        if record != self.record {
            record.write(&lifecycle).map_err(failed)?;
            self.record = record;
        }
        if let Some(pass) = self.pass.take() {
            info!(round = %pass.round.index, "erased the deleted values from the log, the state and the snapshots");
        }
        left.into_iter()
            .next()
            .map_or(Ok(()), |path| Err(Obstacle::SetAside(path)))
    }

    fn needs_pass(&self, round: Round, generation: u64) -> bool {
        match &self.pass {
            Some(pass) => pass.round != round && pass.can_be_superseded(self.files.watch.now()),
            // After a restart, the node may apply an earlier round again.
            None => self.record.generation != generation || self.record.passed < round.covers,
        }
    }
}
