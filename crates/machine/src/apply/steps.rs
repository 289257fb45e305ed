//! Applies a step of a change, together with its effects on the application's streams.

use crate::formats::FormatOptions;
use crate::state::machine::{Machine, World};
use crate::{ChangeStep, Decision, Index, Step, Stop};

impl Machine {
    pub(super) fn apply_step(
        &mut self,
        index: Index,
        step: &ChangeStep,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let Some(name) = self
            .catalog
            .upgrade(step.change)
            .map(|upgrade| upgrade.application.clone())
        else {
            return self.take_step(index, step, world);
        };
        let active = |machine: &Machine| machine.catalog.applications.get(&name).and_then(|it| it.active);
        let before = active(self);
        let is_upcoming = self.catalog.upcoming_changes(&name).any(|(id, ..)| id == step.change);
        let safeguards = self
            .catalog
            .safeguards(step.change)
            .filter(|_| is_upcoming && step.step == Step::Switch);
        let options: FormatOptions = safeguards.map_or_default(|it| it.formats.clone());
        if let Err(refusal) = self.check_continuations(&options) {
            return Ok(refusal);
        }
        let decision = self.take_step(index, step, world)?;
        if active(self) != before {
            for (stream, topic) in &options.continued {
                self.continue_topic(index, stream, topic, world)?;
            }
            if step.step == Step::Switch {
                self.record_switch(&name, &options);
            } else {
                self.record_revert(&name, None);
            }
        }
        if !self.catalog.continued_topics.planned.is_empty() {
            let catalog = self.catalog.clone();
            self.catalog_mut()
                .continued_topics
                .planned
                .retain(|topic, _| catalog.planned_continuation(topic).is_some());
        }
        Ok(decision)
    }
}
