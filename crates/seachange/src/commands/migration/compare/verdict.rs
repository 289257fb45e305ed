//! The verdict of a verified migration, which compares table digests as it follows the source.

use std::time::Duration;

use client::Admin;
use client::wire::{MigrationStatus, MigrationVerdictState};
use environment::Environment;

use super::super::POLL_INTERVAL;
use crate::cli::exit::CliError;
use crate::cli::output;

/// The time without any progress after which the command stops waiting for a verdict.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Waits until the migration has compared everything that the source has acknowledged so far. Returns its details, and
/// whether they have such a verdict: a migration has none if it reads feeds, is paused or blocked, or has ended.
pub(super) async fn wait(
    target: &Admin,
    source: &Admin,
    id: u64,
    environment: &Environment,
) -> anyhow::Result<(MigrationStatus, bool)> {
    let index = source.handover().await?.index;
    let (mut last, mut progressed) = (None, environment.clock.now());
    loop {
        let details = target.migration_status(id).await?;
        let Some(verdict) = &details.verdict else {
            return Ok((details, false));
        };
        let is_blocked = details.paused || details.tables.iter().any(|table| table.stuck.is_some());
        if details.stage.is_final() || is_blocked {
            return Ok((details, false));
        }
        if verdict.state != MigrationVerdictState::Pending && verdict.index >= Some(index) {
            return Ok((details, true));
        }
        let (now, progress) = (environment.clock.now(), Some(details.tables.clone()));
        if progress != last {
            (last, progressed) = (progress, now);
        } else if now - progressed > SILENCE_MAX {
            let cause = details.trouble.as_deref().unwrap_or("it is making no progress");
            let what = format!(
                "migration {id} has not reached source entry {index}: {}",
                output::one_line(cause)
            );
            return Err(CliError::failed(what, format!("See `seachange migrate show {id}`.")).into());
        }
        environment.sleep(POLL_INTERVAL / 4).await;
    }
}

/// Summarizes a migration whose digests match as of the source's `index`.
pub(super) fn describe(details: &MigrationStatus, index: u64) -> String {
    let rows = output::grouped(details.targets.iter().map(|target| target.rows).sum());
    let mut lines = vec![format!(
        "{rows} rows match the source, with their expiry times, as of source entry {index}."
    )];
    let mut count = |table: &str, count: u64, what: &str| {
        if count > 0 {
            let (table, count) = (output::one_line(table), output::grouped(count));
            lines.push(format!("  {table}: {count} {what}"));
        }
    };
    for source in &details.sources {
        count(&source.table, source.filtered, "filtered, and not copied");
        count(&source.table, source.skipped, "skipped, and not copied");
        count(&source.table, source.untraced, "changed, and may have outdated copies");
    }
    for target in &details.targets {
        count(&target.table, target.target_only, "only in the target cluster");
    }
    for (table, source) in details.tables.iter().zip(&details.sources) {
        if table.command.is_some() {
            count(
                &table.from,
                source.rows,
                "read for a command, whose writes are unverified",
            );
        }
    }
    lines.join("\n")
}
