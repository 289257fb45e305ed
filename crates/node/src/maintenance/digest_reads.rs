//! Reads the rows that the applier has replaced, and publishes the resulting digest.

use std::time::Duration;

use environment::timeout;

use crate::background::StateWatch;
use crate::state::lifecycle::Lifecycle;

/// The pause between two rounds under load, which saves a wake-up for each entry.
const PAUSE: Duration = Duration::from_millis(20);
const IDLE_ROUND: Duration = Duration::from_secs(5);

/// Blocks on disk I/O. Health reports a read that hangs.
pub async fn run(mut watch: StateWatch, lifecycle: Lifecycle) {
    watch.report_rounds("reads of replaced rows");
    let state = watch.state.clone();
    while watch.pause(PAUSE).await {
        let is_behind = state.unsettled.until(|| state.unsettled.get() > state.settled.get());
        timeout(&watch.environment, IDLE_ROUND, is_behind).await.ok();
        let summary = state.summary();
        match summary.digest.resolve() {
            Ok(digest) => state.publish_digest(summary.applied, digest),
            Err(_) if watch.is_stopping() => return,
            Err(error) => return lifecycle.state_failed(&error),
        }
    }
}
