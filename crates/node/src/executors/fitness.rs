//! Periodically measures this node's scheduling delay and log sync time.

use std::time::Duration;

use super::Hands;
use crate::fitness::Synced;
use crate::limits::FITNESS_INTERVAL;

pub async fn run(hands: Hands) {
    let mut then = Synced::default().look(&hands.log, Duration::ZERO);
    loop {
        let begun = hands.environment.clock.now();
        if !hands.pause(FITNESS_INTERVAL).await {
            return;
        }
        let passed = hands.environment.clock.now() - begun;
        let now = then.look(&hands.log, passed);
        let late = passed.saturating_sub(FITNESS_INTERVAL);
        hands.fitness.look(late, (then, now));
        then = now;
    }
}
