//! The loop of a client that makes numbered writes, one at a time.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use environment::Environment;

use crate::cli::output;
use crate::commands::demo::tables::report::WritesReport;

/// The pause between two attempts, and between two writes.
const PAUSE: Duration = Duration::from_millis(50);
/// The time for which a write is retried.
const RETRY_MAX: Duration = Duration::from_secs(30);

/// Calls `write` with the numbers from 0 on, until `stop` is set or a write has failed for `RETRY_MAX`. `write` must be
/// idempotent.
pub async fn write_until<F: Future<Output = anyhow::Result<()>>>(
    stop: &AtomicBool,
    environment: &Environment,
    write: impl Fn(u64) -> F,
) -> WritesReport {
    let mut report = WritesReport::default();
    let mut deadline = environment.clock.now() + RETRY_MAX;
    loop {
        match write(report.acknowledged).await {
            Ok(()) => {
                report.acknowledged += 1;
                deadline = environment.clock.now() + RETRY_MAX;
                if stop.load(Ordering::Relaxed) {
                    return report;
                }
            }
            Err(error) if environment.clock.now() > deadline => {
                output::progress(format!("a write has failed: {error:#}"));
                report.failed += 1;
                return report;
            }
            Err(_) => {}
        }
        environment.sleep(PAUSE).await;
    }
}
