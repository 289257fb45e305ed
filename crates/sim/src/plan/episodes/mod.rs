//! Short plans that inject faults at the moments when a consensus protocol is most likely to fail.
//!
//! Independent random faults rarely coincide within one election timeout. An episode is a sequence of faults in which
//! each fault is triggered by an event that the previous fault causes. Nodes, durations and variants are still random.

pub(super) mod disks;

use machine::LEVEL_MAX;

use super::faults::Fault;
use super::{Plan, sizes};
use crate::fleet::Number;
use crate::script::{Action, Condition, Event, NodeSelector, Script, Statement};
use crate::world::{FileKind, MILLISECOND, Rng, SECOND};

const LEADER: NodeSelector = NodeSelector::Marked(0);

/// Faults that run alongside the episodes of some plans. None of them damages a disk.
const BACKGROUND: [Fault; 9] = [
    Fault::Slow,
    Fault::Lossy,
    Fault::Latency,
    Fault::Repeat,
    Fault::DiskSlow,
    Fault::Stall,
    Fault::CrashOnEvent,
    Fault::Maintenance,
    Fault::Trim,
];

/// Returns the script for `seed` if that seed selects a plan of episodes, and `None` otherwise.
pub fn plan(seed: u64) -> Option<Script> {
    let mut rng = Rng::new(seed, "episodes");
    if !rng.per_mille(500) {
        return None;
    }
    let has_older_copy = rng.per_mille(250);
    let nodes = if has_older_copy {
        3
    } else {
        [1, 2, 3, 3, 3, 3, 3, 4, 5, 5][rng.index(10)]
    };
    let mut episodes = Episodes {
        rng: rng.fork(),
        nodes,
        statements: Vec::new(),
    };
    if has_older_copy {
        // The episode that restores an older copy of a data directory runs first and without other faults, because only
        // a running leader can detect the copy.
        if rng.per_mille(800) {
            episodes.replace_founder_as_leader();
        }
        episodes.run(Episodes::older_copy);
    } else if rng.per_mille(300) {
        episodes.background();
    }
    for _ in 0..rng.between(1, 3) - u64::from(has_older_copy) {
        let all = [
            Episodes::failed_sync,
            Episodes::crash_after_event,
            Episodes::stalled_election,
            Episodes::late_responses,
            Episodes::late_responses,
        ];
        // All episodes but the first two need enough followers to elect a new leader, and thus at least three nodes.
        episodes.run(all[rng.index(if nodes < 3 { 2 } else { all.len() })]);
    }
    // A cluster at level 1 does not detect a node that restarts from an older copy of its data directory.
    let level = rng.between(1 + u64::from(has_older_copy), LEVEL_MAX.0.into());
    Some(Script {
        seed,
        nodes,
        level: u16::try_from(level).ok().filter(|_| rng.per_mille(300)),
        clients: rng.between(1, 4),
        rest_ms: [100, 200, 400][rng.index(3)],
        sizes: sizes(&mut rng),
        statements: episodes.statements,
        ..Script::default()
    })
}

struct Episodes {
    rng: Rng,
    nodes: Number,
    statements: Vec<Statement>,
}

impl Episodes {
    fn background(&mut self) {
        let mut plan = Plan::new(self.rng.fork(), self.nodes, 6 * SECOND);
        plan.draw(&BACKGROUND);
        for (at, action) in plan.actions {
            self.add_action(Action::After(at, Box::new(action)));
        }
    }

    /// Moves leadership away from the founder. A starting node first contacts the founder, and waits several seconds if
    /// the founder is unreachable.
    fn replace_founder_as_leader(&mut self) {
        self.add_action(Action::Lead(NodeSelector::Node(2)));
        self.await_event(Event::Election, 2000);
    }

    /// Runs an episode once the cluster is serving, and then clears its faults.
    fn run(&mut self, episode: fn(&mut Episodes)) {
        self.burst(u64::from(self.nodes), 1, 20);
        self.await_event(Event::Ack, 10_000);
        self.statements.push(Statement::Until(Condition::Leader));
        self.add_action(Action::Mark);
        episode(self);
        self.add_action(Action::Heal);
    }

    /// Makes the followers elect a new leader while the old leader's entries are still waiting to be synced to their
    /// disks.
    fn stalled_election(&mut self) {
        for who in self.some_of(self.followers()) {
            let ms = self.rng.between(900, 2500);
            self.add_action(Action::Stall(who, FileKind::Log, ms));
            if self.rng.per_mille(200) {
                let ms = self.rng.between(100, 1500);
                self.add_action(Action::Stall(who, FileKind::Vote, ms));
            }
        }
        self.burst(6, 300, 100);
        self.await_event(Event::Append, 1000);
        self.wait(1, 100);
        match self.rng.below(4) {
            0 => self.add_action(Action::Pause(LEADER)),
            1 => self.add_action(Action::PowerLoss(LEADER)),
            _ => self.each_follower(|who| Action::Cut(LEADER, who)),
        }
        self.await_event(Event::Vote, 4000);
        self.wait(0, 20);
        if self.rng.flip() {
            self.crash(self.followers());
        }
        self.wait(0, 300);
    }

    /// Delays the followers' responses until the leader has been replaced, while clients keep reading from the old
    /// leader.
    fn late_responses(&mut self) {
        let delay = self.rng.between(1000, 2200);
        self.burst(2 * u64::from(self.nodes), delay + 300, 20);
        self.wait(0, 100);
        for who in self.followers() {
            let ms = delay + self.rng.below(20);
            self.add_action(Action::Delay(who, LEADER, ms));
        }
        // Enough writes to fill the leader's pipeline, so that its log stops growing.
        for _ in 0..self.rng.between(4, 8) {
            self.burst(2 * u64::from(self.nodes), 1, 20);
            self.wait(2, 10);
        }
        self.each_follower(|who| Action::Cut(LEADER, who));
        self.wait(delay, delay + 200);
    }

    /// Makes a sync fail and restarts the process without clearing the page cache. More entries are then acknowledged.
    fn failed_sync(&mut self) {
        for _ in 0..self.rng.between(1, 3) {
            let failing = self.some_of(self.all());
            for who in &failing {
                self.add_action(Action::SyncFails(*who));
            }
            self.burst(4, 1, 4000);
            self.await_event(Event::Exit, 1000);
            self.wait(0, 20);
            for who in failing {
                self.add_actions([Action::HealDisk(who), Action::Start(who)]);
            }
            self.burst(u64::from(self.nodes), 300, 20);
            self.await_event(Event::Ack, 3000);
        }
        if self.rng.flip() {
            self.crash(self.all());
        }
    }

    /// Crashes nodes just after an event such as an acknowledgement or a vote.
    fn crash_after_event(&mut self) {
        let event = [
            Event::Ack,
            Event::AppendAck,
            Event::Append,
            Event::Vote,
            Event::Election,
        ][self.rng.index(5)];
        if matches!(event, Event::Vote | Event::Election) {
            self.crash(vec![LEADER]);
        }
        self.await_event(event, 2000);
        self.wait(0, 2);
        let nodes = if self.rng.flip() {
            vec![NodeSelector::EventNode]
        } else {
            self.all()
        };
        self.crash(nodes);
        self.wait(0, 700);
    }

    /// A node helps to replace the leader, restarts from an older copy of its directory, and can then reach only the
    /// old leader.
    fn older_copy(&mut self) {
        let first = if self.rng.flip() { 1 } else { 2 };
        let (copy, other) = (NodeSelector::Marked(first), NodeSelector::Marked(3 - first));
        // A copy can be detected only if its checkpoint names the other members.
        self.add_action(Action::Snapshot(copy));
        self.wait(100, 200);
        self.add_actions([Action::Kill(copy), Action::Copy(copy), Action::Start(copy)]);
        self.statements.push(Statement::Until(Condition::Applying(copy)));
        // Withhold entries from this node, so that its log is too short for it to win the election.
        self.add_action(Action::Withhold(LEADER, copy));
        self.burst(6, 1, 20);
        self.wait(20, 60);
        let pauses = self.rng.flip();
        for who in [copy, other] {
            self.add_actions([Action::Cut(LEADER, who), Action::Cut(who, LEADER)]);
        }
        self.burst(6, 1, 20);
        self.wait(2, 20);
        if pauses {
            self.add_action(Action::Pause(LEADER));
        }
        self.await_event(Event::Election, 3000);
        self.burst(6, 100, 20);
        for _ in 0..5 {
            self.wait(2, 30);
            self.burst(3, 1, 20);
        }
        self.wait(5, 30);
        self.add_action(Action::RestoreCopyIfDetectable(copy));
        let reconnect = [
            Action::HealLink(LEADER, copy),
            Action::HealLink(copy, LEADER),
            Action::Resume(LEADER),
        ];
        // If the node reaches both members, it starts at once, and only the term that it adopts keeps it from following
        // the old leader. Otherwise it has to wait for the old leader's response.
        if self.rng.split(0).per_mille(750) {
            self.add_actions(reconnect.clone());
        }
        self.await_event(Event::Start, 20_000);
        self.add_actions([Action::Cut(other, copy), Action::Cut(copy, other)]);
        self.add_actions(reconnect);
        self.burst(6, 1500, 20);
        self.wait(700, 1500);
    }

    /// Kills the nodes or cuts their power, and starts them again at once.
    fn crash(&mut self, nodes: Vec<NodeSelector>) {
        let crash = if self.rng.per_mille(700) {
            Action::PowerLoss
        } else {
            Action::Kill
        };
        self.add_actions(nodes.iter().copied().map(crash));
        self.add_actions(nodes.into_iter().map(Action::Start));
    }

    fn all(&self) -> Vec<NodeSelector> {
        (0..self.nodes).map(NodeSelector::Marked).collect()
    }

    fn followers(&self) -> Vec<NodeSelector> {
        (1..self.nodes).map(NodeSelector::Marked).collect()
    }

    /// Returns a random subset that is not empty.
    fn some_of(&mut self, mut nodes: Vec<NodeSelector>) -> Vec<NodeSelector> {
        self.rng.shuffle(&mut nodes);
        nodes.truncate(1 + self.rng.index(nodes.len()));
        nodes
    }

    fn each_follower(&mut self, action: impl Fn(NodeSelector) -> Action) {
        self.add_actions(self.followers().into_iter().map(action));
    }

    fn burst(&mut self, clients: u64, ms: u64, value_bytes_max: u64) {
        self.add_action(Action::Burst {
            clients,
            ms,
            value_bytes_max,
        });
    }

    fn add_action(&mut self, action: Action) {
        self.statements.push(Statement::Now(action));
    }

    fn add_actions(&mut self, actions: impl IntoIterator<Item = Action>) {
        self.statements.extend(actions.into_iter().map(Statement::Now));
    }

    fn wait(&mut self, ms_min: u64, ms_max: u64) {
        let time = self.rng.between(ms_min, ms_max) * MILLISECOND;
        self.statements.push(Statement::Wait(time));
    }

    fn await_event(&mut self, event: Event, ms_max: u64) {
        self.statements.push(Statement::Await(event, ms_max * MILLISECOND));
    }
}
