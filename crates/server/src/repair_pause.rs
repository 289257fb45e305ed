//! Slows down a node that finds new damage soon after each repair. Every repair loads the other members.

use std::time::Duration;

use environment::Instant;
use store::format::Repair;

/// The time for which a node must serve before its repair counts as a success.
const STABLE_AFTER: Duration = Duration::from_secs(300);
/// The number of consecutive repairs that start at once.
const PROMPT_REPAIRS: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct RepairPause {
    repairs: u32,
    serving_since: Instant,
}

impl RepairPause {
    pub fn record_start(&mut self, now: Instant) {
        self.serving_since = now;
    }

    /// Returns the pause before a restart that performs the `pending` repair, if there is one.
    pub fn before_restart(&mut self, pending: Option<&Repair>, now: Instant) -> Option<Duration> {
        if matches!(pending, None | Some(Repair::Install)) {
            return None;
        }
        let is_repeated = now < self.serving_since + STABLE_AFTER;
        self.repairs = if is_repeated { self.repairs.saturating_add(1) } else { 1 };
        let excess = self.repairs.checked_sub(PROMPT_REPAIRS + 1)?;
        Some(Duration::from_secs(2_u64.saturating_pow(excess)).min(PAUSE_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_repairs_are_delayed() {
        let (mut pause, now) = (RepairPause::default(), Instant::default());
        let rebuild = Repair::Rebuild { reason: String::new() };
        let mut seconds = |repair, now| pause.before_restart(Some(repair), now).map_or(0, |it| it.as_secs());
        let pauses = [(); 11].map(|()| seconds(&rebuild, now));
        assert_eq!(pauses, [0, 0, 0, 1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(seconds(&Repair::Install, now), 0);
        assert_eq!(seconds(&rebuild, now + STABLE_AFTER), 0);
    }
}
