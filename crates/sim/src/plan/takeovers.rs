//! Plans in which two clusters take over from each other, while faults affect both clusters and the network between
//! them.

use std::ops::RangeInclusive;

use super::Plan;
use super::trouble::Trouble;
use crate::fleet::Number;
use crate::script::{Act, Condition, Event, Script, Statement, Who};
use crate::world::{Dice, MILLISECOND, Nanos, SECOND};

/// Returns the script of a seed that has two clusters, and `None` for all other seeds.
pub fn plan(seed: u64) -> Option<Script> {
    let mut dice = Dice::new(seed, "two clusters");
    if !dice.per_mille(150) {
        return None;
    }
    if dice.flip() {
        return Some(repeated(seed, dice));
    }
    let (nodes, beside) = [(3, 3), (3, 3), (3, 1), (1, 3), (1, 1)][dice.index(5)];
    let mut plan = Plan {
        nodes: nodes + beside,
        victims: Vec::new(),
        length: dice.between(6, 20) * SECOND,
        acts: Vec::new(),
        dice,
    };
    plan.draw(&Trouble::between_clusters());
    plan.draw_compile_times();
    plan.draw_takeovers(nodes);
    plan.draw_follower(seed);
    Some(plan.into_script(seed, (nodes, beside), None))
}

/// Draws takeovers in both directions, each as soon as the previous one has ended. The only faults are restarts, because with more
/// faults few takeovers complete. Checkpoints are rare, so a restarted node replays earlier takeovers.
fn repeated(seed: u64, mut dice: Dice) -> Script {
    let (nodes, beside) = [(1, 1), (1, 1), (3, 1), (1, 3)][dice.index(4)];
    let mut plan = Plan {
        nodes: nodes + beside,
        victims: Vec::new(),
        length: 0,
        acts: Vec::new(),
        dice,
    };
    plan.draw_compile_times();
    plan.push(0, Act::Migrate);
    let mut statements = Vec::new();
    for round in 0..plan.dice.between(3, 6) {
        if plan.dice.per_mille(if round < 2 { 700 } else { 150 }) {
            plan.draw_checkpoint(0, 1..=plan.nodes);
        }
        if plan.dice.per_mille(if round < 2 { 150 } else { 700 }) {
            plan.draw_restart(0, nodes);
        }
        statements.extend(plan.acts.drain(..).map(|(_, act)| Statement::Now(act)));
        statements.extend([
            Statement::Until(Condition::Following),
            Statement::Now(Act::Switch([1000, 3000, 8000][plan.dice.index(3)])),
            Statement::Await(Event::Opened, 6 * SECOND),
            Statement::Wait(plan.dice.between(100, 600) * MILLISECOND),
        ]);
    }
    let mut script = Script {
        seed,
        nodes,
        beside,
        clients: plan.dice.between(1, 3),
        statements,
        ..Script::default()
    };
    script.sizes.snapshot_log_bytes = 4 << 20;
    script
}

impl Plan {
    /// Draws migrations and takeovers. There are several migration requests, because the first may be too late for a
    /// takeover, or may fail if the other cluster does not respond.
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
            if self.dice.per_mille(300) {
                let nodes = self.cluster(first);
                self.draw_checkpoint(at, nodes);
            }
            at += self.dice.between(SECOND / 2, pause_max);
        }
    }

    /// The slowest compilation outlasts an election, so a restarted node leads while it is parked.
    fn draw_compile_times(&mut self) {
        let ms = [0, 800, 1500, 2500][self.dice.index(4)];
        for number in 1..=self.nodes {
            self.push(0, Act::CompileTime(Who::Node(number), ms));
        }
    }

    /// Takes a checkpoint at a step of the next takeover. It is the old state from which a later restart replays.
    fn draw_checkpoint(&mut self, at: Nanos, nodes: RangeInclusive<Number>) {
        // A cluster spends most of its time after a takeover, not during one.
        let event = if self.dice.flip() {
            Event::Opened
        } else {
            self.takeover_event()
        };
        for number in nodes {
            self.push(at, Act::On(event, Box::new(Act::Snapshot(Who::Node(number)))));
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
