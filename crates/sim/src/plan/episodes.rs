//! Short plans that aim faults at the moments when a consensus protocol is most fragile.
//!
//! Independent random faults rarely coincide within one election timeout. An episode is a sequence of faults in which each
//! waits for the event that the previous one provokes. Nodes, durations and variants are still random.

use machine::LEVEL_MAX;

use super::trouble::Trouble;
use super::{Plan, sizes};
use crate::fleet::Number;
use crate::script::{Act, Condition, Event, Script, Statement, Who};
use crate::world::{Dice, FileKind, MILLISECOND, SECOND};

const LEADER: Who = Who::Marked(0);

/// Faults that run alongside the episodes of some plans. None of them damages a disk.
const BACKGROUND: [Trouble; 9] = [
    Trouble::Slow,
    Trouble::Lossy,
    Trouble::Latency,
    Trouble::Repeat,
    Trouble::DiskSlow,
    Trouble::Stall,
    Trouble::CrashOnEvent,
    Trouble::Look,
    Trouble::Trim,
];

/// Returns the script of a seed that consists of episodes, and `None` for all other seeds.
pub fn plan(seed: u64) -> Option<Script> {
    let mut dice = Dice::new(seed, "episodes");
    if !dice.per_mille(500) {
        return None;
    }
    let has_older_copy = dice.per_mille(250);
    let nodes = if has_older_copy {
        3
    } else {
        [1, 2, 3, 3, 3, 3, 3, 4, 5, 5][dice.index(10)]
    };
    let mut episodes = Episodes {
        dice: dice.fork(),
        nodes,
        statements: Vec::new(),
    };
    if has_older_copy {
        // First, and without other faults: only a running leader can detect the copy.
        if dice.per_mille(800) {
            episodes.replace_founder_as_leader();
        }
        episodes.run(Episodes::older_copy);
    } else if dice.per_mille(300) {
        episodes.background();
    }
    for _ in 0..dice.between(1, 3) - u64::from(has_older_copy) {
        let all = [
            Episodes::failed_sync,
            Episodes::crash_after_event,
            Episodes::stalled_election,
            Episodes::late_responses,
            Episodes::late_responses,
        ];
        // The others need followers that can elect a leader.
        episodes.run(all[dice.index(if nodes < 3 { 2 } else { all.len() })]);
    }
    // Level 1 does not detect older copies.
    let level = dice.between(1 + u64::from(has_older_copy), LEVEL_MAX.0.into());
    Some(Script {
        seed,
        nodes,
        level: u16::try_from(level).ok().filter(|_| dice.per_mille(300)),
        clients: dice.between(1, 4),
        rest_ms: [100, 200, 400][dice.index(3)],
        sizes: sizes(&mut dice),
        statements: episodes.statements,
        ..Script::default()
    })
}

struct Episodes {
    dice: Dice,
    nodes: Number,
    statements: Vec<Statement>,
}

impl Episodes {
    fn background(&mut self) {
        let mut plan = Plan {
            dice: self.dice.fork(),
            nodes: self.nodes,
            victims: Vec::new(),
            length: 6 * SECOND,
            acts: Vec::new(),
        };
        plan.draw(&BACKGROUND);
        for (at, act) in plan.acts {
            self.act(Act::After(at, Box::new(act)));
        }
    }

    /// Moves leadership away from the founder. A starting node first contacts the founder, and waits several seconds if
    /// the founder is unreachable.
    fn replace_founder_as_leader(&mut self) {
        self.act(Act::Lead(Who::Node(2)));
        self.await_event(Event::Election, 2000);
    }

    /// Runs an episode once the cluster is serving, and then clears its faults.
    fn run(&mut self, episode: fn(&mut Episodes)) {
        self.burst(u64::from(self.nodes), 1, 20);
        self.await_event(Event::Ack, 10_000);
        self.statements.push(Statement::Until(Condition::Leader));
        self.act(Act::Mark);
        episode(self);
        self.act(Act::Heal);
    }

    /// Followers elect a new leader while entries of the old one wait for their disks.
    fn stalled_election(&mut self) {
        for who in self.some_of(self.followers()) {
            let ms = self.dice.between(900, 2500);
            self.act(Act::Stall(who, FileKind::Log, ms));
            if self.dice.per_mille(200) {
                let ms = self.dice.between(100, 1500);
                self.act(Act::Stall(who, FileKind::Vote, ms));
            }
        }
        self.burst(6, 300, 100);
        self.await_event(Event::Append, 1000);
        self.wait(1, 100);
        match self.dice.below(4) {
            0 => self.act(Act::Pause(LEADER)),
            1 => self.act(Act::Power(LEADER)),
            _ => self.each_follower(|who| Act::Cut(LEADER, who)),
        }
        self.await_event(Event::Vote, 4000);
        self.wait(0, 20);
        if self.dice.flip() {
            self.crash(self.followers());
        }
        self.wait(0, 300);
    }

    /// The followers' responses reach a leader only after it has been replaced, while clients keep reading from it.
    fn late_responses(&mut self) {
        let delay = self.dice.between(1000, 2200);
        self.burst(2 * u64::from(self.nodes), delay + 300, 20);
        self.wait(0, 100);
        for who in self.followers() {
            let ms = delay + self.dice.below(20);
            self.act(Act::Delay(who, LEADER, ms));
        }
        // Enough writes to fill the leader's pipeline, so that its log stops growing.
        for _ in 0..self.dice.between(4, 8) {
            self.burst(2 * u64::from(self.nodes), 1, 20);
            self.wait(2, 10);
        }
        self.each_follower(|who| Act::Cut(LEADER, who));
        self.wait(delay, delay + 200);
    }

    /// A sync fails, the process restarts on the same page cache, and more entries are acknowledged.
    fn failed_sync(&mut self) {
        for _ in 0..self.dice.between(1, 3) {
            let failing = self.some_of(self.all());
            for who in &failing {
                self.act(Act::SyncFails(*who));
            }
            self.burst(4, 1, 4000);
            self.await_event(Event::Exit, 1000);
            self.wait(0, 20);
            for who in failing {
                self.acts([Act::DiskSound(who), Act::Start(who)]);
            }
            self.burst(u64::from(self.nodes), 300, 20);
            self.await_event(Event::Ack, 3000);
        }
        if self.dice.flip() {
            self.crash(self.all());
        }
    }

    /// Nodes crash just after an event such as an acknowledgement or a vote.
    fn crash_after_event(&mut self) {
        let event = [
            Event::Ack,
            Event::AppendAck,
            Event::Append,
            Event::Vote,
            Event::Election,
        ][self.dice.index(5)];
        if matches!(event, Event::Vote | Event::Election) {
            self.crash(vec![LEADER]);
        }
        self.await_event(event, 2000);
        self.wait(0, 2);
        let nodes = if self.dice.flip() { vec![Who::That] } else { self.all() };
        self.crash(nodes);
        self.wait(0, 700);
    }

    /// A node helps to replace the leader, restarts from an older copy of its directory, and can then reach only the
    /// old leader.
    fn older_copy(&mut self) {
        let first = if self.dice.flip() { 1 } else { 2 };
        let (copy, other) = (Who::Marked(first), Who::Marked(3 - first));
        // A copy can be detected only if its checkpoint names the other members.
        self.act(Act::Snapshot(copy));
        self.wait(100, 200);
        self.acts([Act::Kill(copy), Act::Copy(copy), Act::Start(copy)]);
        self.statements.push(Statement::Until(Condition::Applying(copy)));
        // With the shorter log, the node cannot win the election.
        self.act(Act::Withhold(LEADER, copy));
        self.burst(6, 1, 20);
        self.wait(20, 60);
        let pauses = self.dice.flip();
        for who in [copy, other] {
            self.acts([Act::Cut(LEADER, who), Act::Cut(who, LEADER)]);
        }
        self.burst(6, 1, 20);
        self.wait(2, 20);
        if pauses {
            self.act(Act::Pause(LEADER));
        }
        self.await_event(Event::Election, 3000);
        self.burst(6, 100, 20);
        for _ in 0..5 {
            self.wait(2, 30);
            self.burst(3, 1, 20);
        }
        self.wait(5, 30);
        self.act(Act::PutBackIfDetectable(copy));
        self.await_event(Event::Start, 20_000);
        self.acts([Act::Cut(other, copy), Act::Cut(copy, other)]);
        self.acts([Act::Mend(LEADER, copy), Act::Mend(copy, LEADER), Act::Resume(LEADER)]);
        self.burst(6, 1500, 20);
        self.wait(700, 1500);
    }

    /// Kills the nodes or cuts their power, and starts them again at once.
    fn crash(&mut self, nodes: Vec<Who>) {
        let crash = if self.dice.per_mille(700) {
            Act::Power
        } else {
            Act::Kill
        };
        self.acts(nodes.iter().copied().map(crash));
        self.acts(nodes.into_iter().map(Act::Start));
    }

    fn all(&self) -> Vec<Who> {
        (0..self.nodes).map(Who::Marked).collect()
    }

    fn followers(&self) -> Vec<Who> {
        (1..self.nodes).map(Who::Marked).collect()
    }

    /// Returns a random subset that is not empty.
    fn some_of(&mut self, mut nodes: Vec<Who>) -> Vec<Who> {
        self.dice.shuffle(&mut nodes);
        nodes.truncate(1 + self.dice.index(nodes.len()));
        nodes
    }

    fn each_follower(&mut self, act: impl Fn(Who) -> Act) {
        self.acts(self.followers().into_iter().map(act));
    }

    fn burst(&mut self, clients: u64, ms: u64, value_bytes_max: u64) {
        self.act(Act::Burst {
            clients,
            ms,
            value_bytes_max,
        });
    }

    fn act(&mut self, act: Act) {
        self.statements.push(Statement::Now(act));
    }

    fn acts(&mut self, acts: impl IntoIterator<Item = Act>) {
        self.statements.extend(acts.into_iter().map(Statement::Now));
    }

    fn wait(&mut self, ms_min: u64, ms_max: u64) {
        let time = self.dice.between(ms_min, ms_max) * MILLISECOND;
        self.statements.push(Statement::Wait(time));
    }

    fn await_event(&mut self, event: Event, ms_max: u64) {
        self.statements.push(Statement::Await(event, ms_max * MILLISECOND));
    }
}
