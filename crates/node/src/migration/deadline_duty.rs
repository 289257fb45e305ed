//! Aborts a migration that has not copied all rows by its deadline.

use machine::{Body, Change, ChangeStep, Migration, Stage, Step, TimeMs};

use crate::background::{Due, Duty, LeaderView};

pub(crate) struct Deadlines;

impl Duty for Deadlines {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let mut migrations = view.catalog().migrations();
        let (id, ..) = migrations.find(|(_, change, migration)| is_late(change, migration, view.log_time))?;
        let step = ChangeStep {
            change: id,
            step: Step::Abort,
            reason: "the rows were not copied before the deadline".to_owned(),
        };
        Some(Due::new(
            Body::ChangeStep(step),
            format!("aborting migration {id}: its deadline has passed"),
        ))
    }
}

fn is_late(change: &Change, migration: &Migration, now: TimeMs) -> bool {
    change.stage == Stage::Preparing && migration.plan.deadline.is_some_and(|deadline| deadline <= now)
}
