//! Measures how long a stage has made no progress, and distinguishes a faulty node from work that is slow everywhere.

use std::time::Duration;

use machine::Index;

use crate::peer::report::Report;

/// The time without progress after which a node compares itself with the other voters.
pub(super) const COMPARE_AFTER: Duration = Duration::from_millis(2500);
/// The factor by which a node must be slower than another voter to count as faulty. Between two entries, an
/// applier can wait for several syncs in sequence, which equally slow members perform at other times.
const SLOWER_FACTOR: u32 = 8;
/// The same for checkpoints, whose durations are compared directly.
const CHECKPOINT_SLOWER_FACTOR: u32 = 3;

/// The time for which a stage has had work without advancing.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StallTimer {
    /// The position at the last observation, if the stage had work.
    position: Option<Index>,
    pub age: Duration,
}

impl StallTimer {
    /// Records the stage's position after `passed`. Returns the duration of the stall that has just ended, if there was one.
    pub fn observe(&mut self, position: Index, has_work: bool, passed: Duration) -> Option<Duration> {
        let before = std::mem::replace(&mut self.position, has_work.then_some(position));
        if has_work && before == self.position {
            self.age += passed;
            return None;
        }
        Some(std::mem::take(&mut self.age)).filter(|age| !age.is_zero())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Log,
    Apply,
    /// The applier waits for a checkpoint that has been running for this long.
    Checkpoint(Duration),
}

/// Local work that makes no progress.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stall {
    pub stage: Stage,
    /// The entry that the stage has not completed.
    pub entry: Index,
    pub age: Duration,
}

impl Stall {
    /// Returns whether the member has completed the same work in a fraction of the time.
    pub fn is_overtaken_by(&self, member: &Report) -> bool {
        let is_slower = |own: Duration, other_ms| own >= Duration::from_millis(other_ms);
        let is_checkpoint_slower = match self.stage {
            Stage::Checkpoint(running) => is_slower(running / CHECKPOINT_SLOWER_FACTOR, member.checkpoint_ms),
            Stage::Log | Stage::Apply => true,
        };
        let has_completed = member.applied.is_some_and(|(applied, _)| applied >= self.entry);
        has_completed && is_slower(self.age / SLOWER_FACTOR, member.slowest_ms) && is_checkpoint_slower
    }

    pub fn describe(&self, name: &str) -> String {
        let entry = self.entry;
        match self.stage {
            Stage::Log => format!("node {name} is stalled: a write or sync of its log has not completed"),
            Stage::Apply => format!("node {name} is stalled: it has not finished applying entry {entry}"),
            Stage::Checkpoint(_) => {
                format!("node {name} is stalled: it cannot apply entry {entry} until its checkpoint completes")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use machine::Term;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn idle_time_is_not_a_stall() {
        let mut timer = StallTimer::default();
        for (has_work, age) in [(false, 0), (false, 0), (true, 0), (true, 1), (true, 2)] {
            assert_eq!(timer.observe(Index(5), has_work, SECOND), None);
            assert_eq!(timer.age.as_secs(), age);
        }
        assert_eq!(timer.observe(Index(6), true, SECOND), Some(2 * SECOND));
    }

    #[test]
    fn only_much_faster_member_overtakes() {
        let overtakes = |stage, applied, slowest_ms| {
            let report = Report {
                applied: Some((Index(applied), Term(1))),
                slowest_ms,
                checkpoint_ms: 4000,
                ..Report::default()
            };
            Stall {
                stage,
                entry: Index(10),
                age: 6 * SECOND,
            }
            .is_overtaken_by(&report)
        };
        assert!(overtakes(Stage::Apply, 10, 0));
        assert!(!overtakes(Stage::Apply, 9, 0));
        assert!(!overtakes(Stage::Apply, 10, 1500));
        assert!(!overtakes(Stage::Checkpoint(8 * SECOND), 10, 0));
        assert!(overtakes(Stage::Checkpoint(20 * SECOND), 10, 0));
    }
}
