//! The leader works on the rows that are there, batch after batch, and never so fast that it shows: it fills the tables and indexes that a
//! version to come needs, brings rows into the newest shape once there is no way back, and deletes indexes that nobody needs.

use std::time::Duration;

use machine::{Body, Catalog, Decision, Index, limits, next_batch, next_drop, next_fill, next_move};
use tracing::{info, warn};

use super::Hands;
use crate::limits::{CONVERSION_SHARE, CONVERSION_STEP, EXECUTOR_INTERVAL, FILLING_SHARE};

/// The next entry, and how many rows it is for.
struct Batch {
    body: Body,
    rows: u64,
    /// Rows a second.
    rate: u64,
    /// The time until the next, in times of what this one takes.
    share: u32,
}

pub async fn run(hands: Hands) {
    let mut seen = Index::default();
    while hands.news(&mut seen).await {
        while !hands.published.changed.is_closed() {
            let Some(next) = next(&hands.published.catalog()) else {
                break;
            };
            let pause = propose(&hands, next).await;
            hands.environment.sleep(pause).await;
        }
    }
}

/// What somebody waits for comes first.
fn next(catalog: &Catalog) -> Option<Batch> {
    move_rows(catalog)
        .or_else(|| fill(catalog))
        .or_else(|| convert(catalog))
        .or_else(|| drop_index(catalog))
}

/// As many rows as the pace allows in one step.
fn in_step(rate: u64) -> u64 {
    let rows = u64::try_from(u128::from(rate) * CONVERSION_STEP.as_millis() / 1000).unwrap_or(u64::MAX);
    rows.clamp(1, limits::CONVERT_ROWS_MAX as u64)
}

fn move_rows(catalog: &Catalog) -> Option<Batch> {
    catalog.moves.keys().find_map(|application| {
        let rate = catalog.moving(application)?.rate;
        let rows = in_step(rate);
        Some(Batch {
            body: Body::FillTable(next_move(catalog, application, rows)?),
            rows,
            rate,
            share: FILLING_SHARE,
        })
    })
}

fn fill(catalog: &Catalog) -> Option<Batch> {
    catalog.indexes.iter().find_map(|(application, indexes)| {
        let (rows, rate) = (in_step(indexes.rate), indexes.rate);
        Some(Batch {
            body: Body::FillIndex(next_fill(catalog, application, rows)?),
            rows,
            rate,
            share: FILLING_SHARE,
        })
    })
}

fn convert(catalog: &Catalog) -> Option<Batch> {
    catalog.conversions.iter().find_map(|(application, conversions)| {
        let rate = conversions.values().map(|conversion| conversion.rate).min()?;
        let rows = in_step(rate);
        Some(Batch {
            body: Body::ConvertRows(next_batch(catalog, application, rows)?),
            rows,
            rate,
            share: CONVERSION_SHARE,
        })
    })
}

fn drop_index(catalog: &Catalog) -> Option<Batch> {
    Some(Batch {
        body: Body::DropIndex(next_drop(catalog)?),
        rows: limits::PURGE_ROWS_MAX as u64,
        rate: limits::CONVERSION_RATE_DEFAULT,
        share: CONVERSION_SHARE,
    })
}

/// Proposes a batch; says how long to wait before the next. That is what is left of its time by the pace, and at least so long
/// that this work takes its share of the time and no more: the more there is to do beside it, the slower it gets.
async fn propose(hands: &Hands, batch: Batch) -> Duration {
    let Batch {
        body,
        rows,
        rate,
        share,
    } = batch;
    let clock = &hands.environment.clock;
    let begun = clock.now();
    match hands.cluster.propose(body).await {
        Ok(Decision::Refused { reason, .. }) => info!(reason, "a batch of rows was not worked on after all"),
        Ok(_) => {}
        Err(error) => {
            warn!(%error, "could not work on a batch of rows; whoever leads goes on");
            return EXECUTOR_INTERVAL;
        }
    }
    let took = clock.now() - begun;
    let due = Duration::from_micros(rows.saturating_mul(1_000_000) / rate.max(1));
    due.saturating_sub(took).max(took.saturating_mul(share))
}
