//! Periodically measures this node's scheduling delay and log sync time.

use std::time::Duration;

use super::fitness::SyncStats;
use crate::limits::FITNESS_INTERVAL;
use crate::tasks::TaskContext;

pub async fn run(context: TaskContext) {
    let mut previous = SyncStats::default().sample(&context.log, Duration::ZERO);
    loop {
        let begun = context.environment.clock.now();
        if !context.pause(FITNESS_INTERVAL).await {
            return;
        }
        let passed = context.environment.clock.now() - begun;
        let now = previous.sample(&context.log, passed);
        let late = passed.saturating_sub(FITNESS_INTERVAL);
        context.fitness.observe(late, (previous, now));
        previous = now;
    }
}
