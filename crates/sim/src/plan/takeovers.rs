//! Two clusters that take over from each other, while trouble comes to both and to what lies between them.

use std::ops::RangeInclusive;

use super::Plan;
use super::trouble::Trouble;
use crate::fleet::Number;
use crate::script::{Act, Event, Script, Who};
use crate::world::{Dice, Nanos, SECOND};

/// The script of a seed that has two clusters; none for all others.
pub fn plan(seed: u64) -> Option<Script> {
    let mut dice = Dice::new(seed, "two clusters");
    if !dice.per_mille(150) {
        return None;
    }
    let (nodes, beside) = [(3, 3), (3, 3), (3, 1), (1, 3), (1, 1)][dice.index(5)];
    let mut plan = Plan {
        nodes: nodes + beside,
        victims: Vec::new(),
        length: dice.between(10, 45) * SECOND,
        acts: Vec::new(),
        dice,
    };
    // With many faults few takeovers complete, so half of the plans have only those that aim at a takeover.
    if plan.dice.flip() {
        plan.draw(&Trouble::between_clusters());
    }
    plan.draw_compile_times();
    plan.draw_takeovers(nodes);
    plan.draw_follower(seed);
    Some(plan.into_script(seed, (nodes, beside), None))
}

impl Plan {
    /// The first migration may come too late for a takeover, or not come at all where the other cluster gives no answer.
    ///
    /// `first` is the size of the first cluster.
    fn draw_takeovers(&mut self, first: Number) {
        for part in [8, 3, 1] {
            let at = self.dice.below(self.length / part);
            self.push(at, Act::Migrate);
        }
        let pause_max = [3, 6, 12][self.dice.index(3)] * SECOND;
        let fault_per_mille = [0, 300, 600][self.dice.index(3)];
        let mut at = self.dice.below(self.length / 3);
        while at < self.length {
            let hold = [1000, 3000, 8000][self.dice.index(3)];
            if self.dice.per_mille(fault_per_mille) {
                self.draw_restart(at, first);
            }
            self.push(at, Act::Switch(hold));
            // A checkpoint taken now is the old state from which a later restart replays.
            if self.dice.per_mille(300) {
                let event = self.takeover_event();
                for number in self.cluster(first) {
                    self.push(at, Act::On(event, Box::new(Act::Snapshot(Who::Node(number)))));
                }
            }
            at += self.dice.between(SECOND / 2, pause_max);
        }
    }

    /// The slowest compilation outlasts an election, so a restarted node leads while it is parked.
    fn draw_compile_times(&mut self) {
        let ms = [0, 300, 1500, 3000][self.dice.index(4)];
        for number in 1..=self.nodes {
            self.push(0, Act::CompileTime(Who::Node(number), ms));
        }
    }

    /// Restarts a leader or a whole cluster at a step of the next takeover.
    fn draw_restart(&mut self, at: Nanos, first: Number) {
        let (event, down_ms) = (self.takeover_event(), self.dice.between(1, 1000));
        let targets = match self.dice.below(4) {
            0 => vec![Who::Leader],
            1 => vec![Who::LeaderBeside],
            _ => self.cluster(first).map(Who::Node).collect(),
        };
        for who in targets {
            self.push(at, Act::On(event, Box::new(Act::Restart(who, down_ms))));
        }
    }

    fn takeover_event(&mut self) -> Event {
        Event::TAKEOVER[self.dice.index(Event::TAKEOVER.len())]
    }

    /// Returns the nodes of one of the two clusters.
    fn cluster(&mut self, first: Number) -> RangeInclusive<Number> {
        if self.dice.flip() {
            1..=first
        } else {
            first + 1..=self.nodes
        }
    }
}
