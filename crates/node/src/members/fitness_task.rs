//! Periodically measures this node's scheduling delay and log sync time.

use std::time::Duration;

use store::log::Log;

use super::fitness::{Fitness, SyncStats};
use crate::background::StateWatch;
use crate::limits::FITNESS_INTERVAL;

pub async fn run(watch: StateWatch, log: Log, fitness: Fitness) {
    let mut previous = SyncStats::default().sample(&log, Duration::ZERO);
    loop {
        let started = watch.now();
        if !watch.pause(FITNESS_INTERVAL).await {
            return;
        }
        let passed = watch.now() - started;
        let now = previous.sample(&log, passed);
        let late = passed.saturating_sub(FITNESS_INTERVAL);
        fitness.observe(late, previous, now);
        previous = now;
    }
}
