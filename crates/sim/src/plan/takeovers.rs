//! Plans in which two clusters take over from each other, while faults affect both clusters and the network between
//! them.

use std::ops::RangeInclusive;

use super::Plan;
use super::faults::Fault;
use crate::fleet::Number;
use crate::script::{Action, Condition, Event, NodeSelector, Script, Statement};
use crate::world::{FileKind, MILLISECOND, Nanos, Rng, SECOND};

/// The time for which a takeover's checkpoints are stalled. It usually includes the next takeover.
const CHECKPOINT_STALL_MS: u64 = 4_000;

/// Returns the script for `seed` if that seed selects a plan with two clusters, and `None` otherwise.
pub fn plan(seed: u64) -> Option<Script> {
    let mut rng = Rng::new(seed, "two clusters");
    if !rng.per_mille(150) {
        return None;
    }
    if rng.flip() {
        return Some(repeated(seed, rng));
    }
    let (nodes, second_nodes) = [(3, 3), (3, 3), (3, 1), (1, 3), (1, 1)][rng.index(5)];
    let length = rng.between(6, 20) * SECOND;
    let mut plan = Plan::new(rng, nodes + second_nodes, length);
    plan.draw(&Fault::between_clusters());
    plan.draw_compile_times();
    plan.draw_takeovers(nodes);
    plan.draw_follower(seed);
    Some(plan.into_script(seed, nodes, second_nodes, None))
}

/// Draws takeovers in both directions, each as soon as the previous one has ended. The main faults are restarts, because with more
/// faults few takeovers complete. A takeover causes a checkpoint, so odd seeds stall the checkpoints of all but the first one. A
/// restarted node then replays earlier takeovers.
fn repeated(seed: u64, mut rng: Rng) -> Script {
    let (nodes, second_nodes) = [(1, 1), (1, 1), (3, 1), (1, 3)][rng.index(4)];
    let mut plan = Plan::new(rng, nodes + second_nodes, 0);
    plan.draw_compile_times();
    plan.push(0, Action::Migrate);
    let mut statements = Vec::new();
    for round in 0..plan.rng.between(3, 6) {
        if plan.rng.per_mille(if round < 2 { 700 } else { 150 }) {
            plan.draw_checkpoint(0, 1..=plan.nodes);
        }
        if plan.rng.per_mille(if round < 2 { 150 } else { 700 }) {
            plan.draw_restart(0, nodes);
        }
        statements.extend(plan.actions.drain(..).map(|(_, action)| Statement::Now(action)));
        statements.push(Statement::Until(Condition::Following));
        if round > 0 && seed % 2 == 1 {
            let stall = |number| Action::Stall(NodeSelector::Node(number), FileKind::State, CHECKPOINT_STALL_MS);
            statements.extend((1..=plan.nodes).map(stall).map(Statement::Now));
        }
        statements.extend([
            Statement::Now(Action::Switch([1000, 3000, 8000][plan.rng.index(3)])),
            Statement::Await(Event::Opened, 6 * SECOND),
            Statement::Wait(plan.rng.between(100, 600) * MILLISECOND),
        ]);
    }
    let mut script = Script {
        seed,
        nodes,
        second_nodes,
        clients: plan.rng.between(1, 3),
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
            let at = self.rng.below(self.length / part);
            self.push(at, Action::Migrate);
        }
        let pause_max = [3, 6, 12][self.rng.index(3)] * SECOND;
        let fault_per_mille = [0, 300, 600][self.rng.index(3)];
        let mut at = self.rng.below(self.length / 3);
        while at < self.length {
            let hold = [1000, 3000, 8000][self.rng.index(3)];
            if self.rng.per_mille(fault_per_mille) {
                self.draw_restart(at, first);
            }
            self.push(at, Action::Switch(hold));
            if self.rng.per_mille(300) {
                let nodes = self.cluster(first);
                self.draw_checkpoint(at, nodes);
            }
            at += self.rng.between(SECOND / 2, pause_max);
        }
    }

    /// Draws the time that nodes take to compile a module. The longest time exceeds the duration of an election, so a
    /// restarted node can become leader while it is still parked.
    fn draw_compile_times(&mut self) {
        let ms = [0, 800, 1500, 2500][self.rng.index(4)];
        for number in 1..=self.nodes {
            self.push(0, Action::CompileTime(NodeSelector::Node(number), ms));
        }
    }

    /// Schedules a checkpoint at a step of the next takeover. A node that restarts later replays its log from that
    /// checkpoint.
    fn draw_checkpoint(&mut self, at: Nanos, nodes: RangeInclusive<Number>) {
        // Prefer the last step, because a cluster spends most of its time in the state that follows a takeover.
        let event = if self.rng.flip() {
            Event::Opened
        } else {
            self.takeover_event()
        };
        for number in nodes {
            let snapshot = Action::Snapshot(NodeSelector::Node(number));
            self.push(at, Action::On(event, Box::new(snapshot)));
        }
    }

    /// Restarts a leader or a whole cluster at a step of the next takeover.
    pub(super) fn draw_restart(&mut self, at: Nanos, first: Number) {
        let (event, down_ms) = (self.takeover_event(), self.rng.between(1, 1000));
        let targets = match self.rng.below(4) {
            0 => vec![NodeSelector::Leader],
            1 => vec![NodeSelector::SecondLeader],
            _ => self.cluster(first).map(NodeSelector::Node).collect(),
        };
        for who in targets {
            self.push(at, Action::On(event, Box::new(Action::Restart(who, down_ms))));
        }
    }

    fn takeover_event(&mut self) -> Event {
        Event::TAKEOVER[self.rng.index(Event::TAKEOVER.len())]
    }

    /// Returns the nodes of one of the two clusters.
    fn cluster(&mut self, first: Number) -> RangeInclusive<Number> {
        if self.rng.flip() {
            1..=first
        } else {
            first + 1..=self.nodes
        }
    }
}
