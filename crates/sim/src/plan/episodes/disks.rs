//! The plans of the disks suite. Each fault lasts until the cluster has had to deal with it, and damage is limited to a minority
//! until it is repaired.

use super::{Episodes, LEADER};
use crate::plan::sizes;
use crate::script::{Action, Area, Condition, NodeSelector, Script, Statement, Topic};
use crate::world::{FileKind, Rng, SECOND};

/// The factor that makes a sync take between three and six seconds.
const VERY_SLOW: u32 = 20_000;

pub fn plan(seed: u64) -> Script {
    let mut rng = Rng::new(seed, "disks");
    let loses_history = rng.per_mille(130);
    let nodes = if loses_history || rng.per_mille(750) { 3 } else { 5 };
    let mut episodes = Episodes {
        rng: rng.fork(),
        nodes,
        statements: Vec::new(),
    };
    if loses_history {
        episodes.undetected_loss();
    } else {
        for _ in 0..rng.between(1, 2) {
            let all = [
                Episodes::lost_files,
                Episodes::lost_files,
                Episodes::lost_files,
                Episodes::hung_disk,
                Episodes::hung_disk,
                Episodes::full_followers,
                Episodes::slow_link,
                Episodes::slow_syncs,
            ];
            episodes.run(all[rng.index(all.len())]);
            episodes.await_repairs();
        }
    }
    Script {
        seed,
        nodes,
        // The clients' oracles would report the lost commands.
        clients: if loses_history { 0 } else { rng.between(1, 3) },
        rest_ms: 400,
        sizes: sizes(&mut rng),
        statements: episodes.statements,
        ..Script::default()
    }
}

impl Episodes {
    /// A bare majority acknowledges entries and crashes. All of its followers lose a file, and start before the leader.
    fn lost_files(&mut self) {
        let mut victims = self.followers();
        self.rng.shuffle(&mut victims);
        let lagging = victims.split_off(usize::from(self.nodes / 2));
        self.add_actions(lagging.iter().copied().map(Action::Kill));
        self.burst(6, 500, 200);
        self.wait(200, 800);
        let mut intact = LEADER;
        if self.rng.per_mille(300) {
            std::mem::swap(&mut intact, &mut victims[0]);
        }
        self.add_action(Action::Kill(intact));
        for who in &victims {
            let area = if self.rng.per_mille(800) {
                Area::Log
            } else {
                Area::ALL[self.rng.index(Area::ALL.len())]
            };
            let damage = [Action::Truncate, Action::Delete][self.rng.index(2)];
            self.add_actions([Action::Kill(*who), damage(*who, area), Action::Start(*who)]);
        }
        self.add_actions(lagging.into_iter().map(Action::Start));
        self.wait(2500, 4000);
        if self.rng.per_mille(400) {
            let operations = self.rng.between(1, 150);
            self.add_actions([Action::PowerLossDuringIo(victims[0], operations), Action::Start(intact)]);
            self.wait(3000, 5000);
        }
    }

    /// The reads or syncs of the leader hang. Sometimes those of every node do, which health must report.
    fn hung_disk(&mut self) {
        let is_everywhere = self.rng.per_mille(200);
        let ms = if is_everywhere { 32_000 } else { 7000 };
        let hangs_reads = self.rng.flip();
        for who in if is_everywhere { self.all() } else { vec![LEADER] } {
            self.add_action(if hangs_reads {
                Action::ReadsHang(who)
            } else {
                Action::Stall(who, FileKind::Log, ms)
            });
        }
        if is_everywhere {
            self.wait(ms, ms);
        } else {
            self.show(Topic::Command(5 * SECOND));
            self.wait(4500, 5000);
        }
    }

    /// So many followers run out of space, with writes in flight, that no quorum has any.
    fn full_followers(&mut self) {
        self.burst(6, 2000, 4000);
        for (position, who) in self.followers().into_iter().enumerate() {
            let bytes = self.rng.between(10, 24) << 20;
            let is_down = position == 0 && self.rng.per_mille(300);
            self.add_action(if is_down {
                Action::Kill(who)
            } else {
                Action::DiskFull(who, bytes)
            });
        }
        self.wait(3500, 4500);
        self.show(Topic::FullQuorum);
    }

    /// A follower misses large entries, and must catch up over a slow link.
    fn slow_link(&mut self) {
        let who = NodeSelector::Marked(1);
        self.add_action(Action::Kill(who));
        self.burst(u64::from(self.nodes), 300, 400_000);
        self.wait(400, 600);
        for from in self.all() {
            let kilobits = self.rng.between(600, 1500);
            self.add_action(Action::Bandwidth(from, who, kilobits));
        }
        self.add_action(Action::Start(who));
        self.statements.push(Statement::Until(Condition::Applying(who)));
    }

    /// The leader fails while the syncs of some or all followers take seconds.
    fn slow_syncs(&mut self) {
        let slow = if self.rng.flip() {
            self.followers()
        } else {
            self.some_of(self.followers())
        };
        self.add_actions(slow.into_iter().map(|who| Action::DiskSlow(who, VERY_SLOW)));
        let crash = [Action::Kill, Action::PowerLoss][self.rng.index(2)];
        self.add_action(crash(LEADER));
        self.show(Topic::Command(100 * SECOND));
        self.add_action(Action::Heal);
        // Syncs that have begun still take their time.
        self.wait(6000, 6000);
    }

    /// A follower returns from an older copy while no member can detect that, and helps to elect a leader without the last
    /// committed entries. The former leader then returns with them, possibly damaged or after they have been purged.
    fn undetected_loss(&mut self) {
        let (copy, lagging) = (NodeSelector::Marked(1), NodeSelector::Marked(2));
        self.statements.push(Statement::Until(Condition::Agreement));
        self.add_actions([
            Action::Mark,
            Action::Kill(lagging),
            Action::Kill(copy),
            Action::Copy(copy),
            Action::Start(copy),
        ]);
        self.statements.push(Statement::Until(Condition::Repaired(copy)));
        for _ in 0..self.rng.between(2, 6) {
            self.show(Topic::Command(10 * SECOND));
        }
        self.add_actions([
            Action::Kill(LEADER),
            Action::Kill(copy),
            Action::RestoreCopy(copy),
            Action::OnlyCopy(LEADER),
        ]);
        self.add_actions([Action::Start(copy), Action::Start(lagging), Action::OpenSessions]);
        self.show(Topic::Command(10 * SECOND));
        if self.rng.flip() {
            self.burst(12, 3000, 4000);
            self.wait(4000, 5000);
        }
        if self.rng.per_mille(300) {
            self.add_action(Action::Remove(LEADER, Area::State));
        }
        for _ in 0..2 {
            self.add_action(Action::Start(LEADER));
            self.show(Topic::OnlyCopy);
            self.add_action(Action::Kill(LEADER));
        }
        self.add_action(Action::Rebuild(LEADER));
    }

    fn await_repairs(&mut self) {
        for who in self.all() {
            self.statements
                .extend([Condition::Applying(who), Condition::Repaired(who)].map(Statement::Until));
        }
        self.statements.push(Statement::Until(Condition::Agreement));
    }

    fn show(&mut self, topic: Topic) {
        self.statements.push(Statement::Show(topic, Vec::new()));
    }
}
