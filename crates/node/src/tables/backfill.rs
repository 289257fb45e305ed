//! Background processing of existing rows, in throttled batches that the leader proposes. It fills the tables and
//! indexes that an upcoming version needs, converts rows to the newest shape once a revert is no longer possible, and
//! drops unused indexes.

use std::sync::Arc;
use std::time::Duration;

use machine::{Body, Catalog, Commands, Decision, limits, next_batch, next_drop, next_fill, next_move};
use tracing::{debug, info, warn};

use crate::background::StateWatch;
use crate::limits::{CONVERSION_PAUSE_FACTOR, CONVERSION_STEP, EXECUTOR_INTERVAL, FILL_INTERVAL_FACTOR};
use crate::metrics::Metrics;
use crate::metrics::debug_log::{CHANGE, VariantName};

/// The next entry to propose, with its row count and throttling parameters.
struct Batch {
    body: Body,
    rows: u64,
    /// Rate limit in rows per second.
    rate: u64,
    /// Whether a change is waiting for this work.
    is_awaited: bool,
}

/// The durations of an applied batch.
#[derive(Clone, Copy)]
struct Times {
    /// From its proposal until it was applied, which includes replication and the wait for earlier entries.
    total: Duration,
    /// Applying it on this node.
    applying: Duration,
}

/// Proposes batches until the node stops. `reads` returns the number of reads that the node has served.
pub async fn run(mut watch: StateWatch, commands: Arc<dyn Commands>, metrics: Arc<Metrics>, reads: impl Fn() -> usize) {
    let activity = |watch: &StateWatch| (watch.state.applied.get(), reads());
    while watch.changed().await {
        let mut before = activity(&watch);
        while !watch.is_stopping() {
            let Some(batch) = next(&watch.catalog()) else {
                break;
            };
            let Some(times) = propose(&*commands, &metrics, &batch).await else {
                watch.environment.sleep(EXECUTOR_INTERVAL).await;
                continue;
            };
            let after = activity(&watch);
            // The node is idle if the batch is the only entry since the last one, and there has been no read.
            let is_idle = after == (before.0.next(), before.1);
            before = after;
            let pause = batch.pause(times, is_idle);
            // Even an empty sleep lasts until the timer's next tick.
            if !pause.is_zero() {
                watch.environment.sleep(pause).await;
            }
        }
    }
}

/// Returns the next batch. Work that blocks a change has priority, and a release that passes a backfill comes first.
fn next(catalog: &Catalog) -> Option<Batch> {
    fills(catalog)
        .find(|batch| batch.is_awaited && passes_backfill(catalog, batch))
        .or_else(|| move_rows(catalog))
        .or_else(|| fills(catalog).find(|batch| batch.is_awaited))
        .or_else(|| convert(catalog))
        .or_else(|| fills(catalog).next())
        .or_else(|| drop_index(catalog))
}

fn passes_backfill(catalog: &Catalog, batch: &Batch) -> bool {
    matches!(&batch.body, Body::FillIndex(fill) if catalog.upcoming_changes(&fill.application).nth(1).is_some())
}

/// Returns the number of rows per batch at the given rate.
fn rows_per_batch(rate: u64) -> u64 {
    let rows = u64::try_from(u128::from(rate) * CONVERSION_STEP.as_millis() / 1000).unwrap_or(u64::MAX);
    rows.clamp(1, limits::CONVERT_ROWS_MAX as u64)
}

fn move_rows(catalog: &Catalog) -> Option<Batch> {
    catalog
        .moves
        .keys()
        .chain(catalog.steps.keys())
        .find_map(|application| {
            let rate = catalog
                .moving(application)
                .map(|it| it.rate)
                .or_else(|| Some(catalog.backfilled_steps(application)?.rate))?;
            let rows = rows_per_batch(rate);
            Some(Batch {
                body: Body::FillTable(next_move(catalog, application, rows)?),
                rows,
                rate,
                is_awaited: true,
            })
        })
}

fn fills(catalog: &Catalog) -> impl Iterator<Item = Batch> {
    catalog.indexes.iter().filter_map(|(application, indexes)| {
        let (rows, rate) = (rows_per_batch(indexes.rate), indexes.rate);
        let fill = next_fill(catalog, application, rows)?;
        let background = catalog.background_checks.get(application);
        let is_awaited = background.is_none_or(|checks| !checks.tables.contains_key(&fill.index));
        Some(Batch {
            body: Body::FillIndex(fill),
            rows,
            rate,
            is_awaited,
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
            is_awaited: false,
        })
    })
}

fn drop_index(catalog: &Catalog) -> Option<Batch> {
    Some(Batch {
        body: Body::DropIndex(next_drop(catalog)?),
        rows: limits::PURGE_ROWS_MAX as u64,
        rate: limits::CONVERSION_RATE_DEFAULT,
        is_awaited: false,
    })
}

/// Proposes a batch, and waits until it is applied. Returns `None` if the proposal failed.
async fn propose(commands: &dyn Commands, metrics: &Metrics, batch: &Batch) -> Option<Times> {
    debug!(target: CHANGE, kind = %VariantName(&batch.body), rows = batch.rows, "proposing a batch of row processing");
    let started = metrics.clock.now();
    let mut applying = Duration::ZERO;
    match commands.propose(batch.body.clone()).await {
        Ok(Decision::Refused { reason, .. }) => info!(reason, "a batch of background row processing was rejected"),
        Ok(Decision::Done { index }) => applying = metrics.entries.times(index).applying(),
        Ok(_) => {}
        Err(error) => {
            warn!(%error, "cannot process a batch of rows; the leader will retry");
            return None;
        }
    }
    let total = metrics.clock.now() - started;
    Some(Times { total, applying })
}

impl Batch {
    /// Returns how long to pause after this batch. The pause enforces the rate limit, and leaves time for other work.
    fn pause(&self, times: Times, is_idle: bool) -> Duration {
        let due = Duration::from_micros(self.rows.saturating_mul(1_000_000) / self.rate.max(1));
        let interval = match (self.is_awaited, is_idle) {
            (true, true) => Duration::ZERO,
            // Commands are slower until a move or an index is complete, so only the time that a batch takes from them counts.
            (true, false) => times.applying.saturating_mul(FILL_INTERVAL_FACTOR),
            (false, _) => times.total.saturating_mul(1 + CONVERSION_PAUSE_FACTOR),
        };
        due.max(interval).saturating_sub(times.total)
    }
}

#[cfg(test)]
mod tests {
    use machine::{DropIndex, TableId};

    use super::*;

    /// Returns the pause after a batch of 200 rows that took 4 ms, of which 1 ms was spent applying it.
    fn pause_ms(rate: u64, is_awaited: bool, is_idle: bool) -> u32 {
        let body = Body::DropIndex(DropIndex {
            application: "shop".to_owned(),
            index: TableId(1),
        });
        let batch = Batch {
            body,
            rows: 200,
            rate,
            is_awaited,
        };
        let times = Times {
            total: Duration::from_millis(4),
            applying: Duration::from_millis(1),
        };
        batch.pause(times, is_idle).as_millis() as u32
    }

    #[test]
    fn only_awaited_work_uses_an_idle_node_fully() {
        assert_eq!(pause_ms(1_000_000, true, true), 0);
        assert_eq!(pause_ms(1_000_000, true, false), FILL_INTERVAL_FACTOR - 4);
        assert_eq!(pause_ms(1_000_000, false, true), 4 * CONVERSION_PAUSE_FACTOR);
    }

    #[test]
    fn rate_limit_applies_on_an_idle_node() {
        assert_eq!(pause_ms(10_000, true, true), 16);
    }
}
