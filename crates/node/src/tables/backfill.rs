//! Background processing of existing rows, in throttled batches that the leader proposes. It fills the tables and
//! indexes that an upcoming version needs, converts rows to the newest shape once a revert is no longer possible, and
//! drops unused indexes.

use std::sync::Arc;
use std::time::Duration;

use environment::Clock;
use machine::{Body, Catalog, Commands, Decision, limits, next_batch, next_drop, next_fill, next_move};
use tracing::{debug, info, warn};

use crate::background::StateWatch;
use crate::limits::{CONVERSION_PAUSE_FACTOR, CONVERSION_STEP, EXECUTOR_INTERVAL, FILL_PAUSE_FACTOR};
use crate::metrics::debug_log::{CHANGE, VariantName};

/// The next entry to propose, with its row count and throttling parameters.
struct Batch {
    body: Body,
    rows: u64,
    /// Rate limit in rows per second.
    rate: u64,
    /// Minimum pause before the next batch, as a multiple of this batch's duration.
    pause_factor: u32,
}

pub async fn run(mut watch: StateWatch, commands: Arc<dyn Commands>) {
    while watch.changed().await {
        while !watch.is_stopping() {
            let Some(next) = next(&watch.catalog()) else {
                break;
            };
            let pause = propose(&*commands, &*watch.environment.clock, next).await;
            watch.environment.sleep(pause).await;
        }
    }
}

/// Returns the next batch. Work that blocks a change has priority.
fn next(catalog: &Catalog) -> Option<Batch> {
    move_rows(catalog)
        .or_else(|| fill(catalog))
        .or_else(|| convert(catalog))
        .or_else(|| drop_index(catalog))
}

/// Returns the number of rows per batch at the given rate.
fn rows_per_batch(rate: u64) -> u64 {
    let rows = u64::try_from(u128::from(rate) * CONVERSION_STEP.as_millis() / 1000).unwrap_or(u64::MAX);
    rows.clamp(1, limits::CONVERT_ROWS_MAX as u64)
}

fn move_rows(catalog: &Catalog) -> Option<Batch> {
    catalog.moves.keys().find_map(|application| {
        let rate = catalog.moving(application)?.rate;
        let rows = rows_per_batch(rate);
        Some(Batch {
            body: Body::FillTable(next_move(catalog, application, rows)?),
            rows,
            rate,
            pause_factor: FILL_PAUSE_FACTOR,
        })
    })
}

fn fill(catalog: &Catalog) -> Option<Batch> {
    catalog.indexes.iter().find_map(|(application, indexes)| {
        let (rows, rate) = (rows_per_batch(indexes.rate), indexes.rate);
        Some(Batch {
            body: Body::FillIndex(next_fill(catalog, application, rows)?),
            rows,
            rate,
            pause_factor: FILL_PAUSE_FACTOR,
        })
    })
}

fn convert(catalog: &Catalog) -> Option<Batch> {
    catalog.conversions.iter().find_map(|(application, conversions)| {
        let rate = conversions.values().map(|conversion| conversion.rate).min()?;
        let rows = rows_per_batch(rate);
        Some(Batch {
            body: Body::ConvertRows(next_batch(catalog, application, rows)?),
            rows,
            rate,
            pause_factor: CONVERSION_PAUSE_FACTOR,
        })
    })
}

fn drop_index(catalog: &Catalog) -> Option<Batch> {
    Some(Batch {
        body: Body::DropIndex(next_drop(catalog)?),
        rows: limits::PURGE_ROWS_MAX as u64,
        rate: limits::CONVERSION_RATE_DEFAULT,
        pause_factor: CONVERSION_PAUSE_FACTOR,
    })
}

/// Proposes a batch, and returns how long to pause before the next one. The pause enforces the rate limit, and also
/// limits this work's fraction of the elapsed time. The work therefore slows down as the cluster gets busier.
async fn propose(commands: &dyn Commands, clock: &dyn Clock, batch: Batch) -> Duration {
    debug!(target: CHANGE, kind = %VariantName(&batch.body), rows = batch.rows, "proposing a batch of row processing");
    let started = clock.now();
    match commands.propose(batch.body).await {
        Ok(Decision::Refused { reason, .. }) => info!(reason, "a batch of background row processing was rejected"),
        Ok(_) => {}
        Err(error) => {
            warn!(%error, "cannot process a batch of rows; the leader will retry");
            return EXECUTOR_INTERVAL;
        }
    }
    let took = clock.now() - started;
    let due = Duration::from_micros(batch.rows.saturating_mul(1_000_000) / batch.rate.max(1));
    due.saturating_sub(took).max(took.saturating_mul(batch.pause_factor))
}
