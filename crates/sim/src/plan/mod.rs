//! Generates a plan from a seed: a cluster, and the faults and operator actions that it undergoes.
//!
//! Each seed enables only some kinds of fault, because too many at once mask each other ("Swarm testing", Groce et al.,
//! 2012). The result is a self-contained script.

mod backups;
mod clocks;
mod combined;
mod episodes;
mod faults;
mod founding;
mod migrations;
mod recoveries;
mod reverts;
mod standbys;
mod takeovers;
mod tiering;

use machine::LEVEL_MAX;

use crate::fleet::{Number, Sizes};
use crate::script::{Action, NodeSelector, Script, Statement};
use crate::world::{MILLISECOND, Nanos, Rng, SECOND};
use faults::Fault;

/// A generator of plans. Each has its own sequence of seeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Suite {
    /// Episodes, mixed faults, takeovers and recoveries
    General,
    /// Migrations of every kind of state, compared with a model
    Migration,
    /// The general plans for one cluster, with a continuous backup to a faulty bucket
    Backup,
    /// Nodes with identical configuration that found a cluster under faults, and then lose their disks
    Founding,
    /// The general plans, with small segments that are offloaded to a faulty bucket
    Tiering,
    /// Upgrades and reverts with lossy conversions, compared with a model
    Reverts,
    /// Damaged, hung, slow and full disks, and slow links
    Disks,
    /// Upgrades and reverts with a step over groups of rows, compared with a model
    Steps,
    /// Conversions of collections, and their reverts
    Conversions,
    /// Every kind of operation, started while others are open, and checked with a witness application
    Combined,
    /// Switchovers, and promotions of standbys with faults at each of their steps
    Standby,
}

impl Suite {
    /// Returns the script for a seed.
    #[must_use]
    pub fn plan(self, seed: u64) -> Script {
        match self {
            Suite::General => plan(seed),
            Suite::Migration => migrations::plan(seed),
            Suite::Backup => backups::plan(seed),
            Suite::Founding => founding::plan(seed),
            Suite::Tiering => tiering::plan(seed),
            Suite::Reverts => reverts::plan(seed),
            Suite::Steps => Script {
                workloads: vec![crate::workloads::Workload::Steps],
                ..reverts::plan(seed)
            },
            Suite::Conversions => Script {
                workloads: vec![crate::workloads::Workload::Conversions],
                ..reverts::plan(seed)
            },
            Suite::Combined => standbys::add_to(combined::plan(seed)),
            Suite::Standby => standbys::plan(seed),
            Suite::Disks => episodes::disks::plan(seed),
        }
    }
}

/// Returns the script for a seed of the general suite.
#[must_use]
pub fn plan(seed: u64) -> Script {
    takeovers::plan(seed)
        .or_else(|| recoveries::plan(seed))
        .or_else(|| episodes::plan(seed))
        .unwrap_or_else(|| of_one_cluster(seed))
}

fn of_one_cluster(seed: u64) -> Script {
    let mut rng = Rng::new(seed, "plan");
    let nodes = if rng.per_mille(700) { 3 } else { 5 };
    let mut size = Rng::new(seed, "size");
    let nodes = if size.per_mille(250) {
        [1, 2, 4, 6, 7][size.index(5)]
    } else {
        nodes
    };
    let (victims, length) = (victims(&mut rng, nodes), length(&mut rng));
    let mut plan = Plan::new(rng, nodes, length);
    plan.victims = victims;
    plan.draw(&Fault::ALL);
    plan.with_rng(Rng::new(seed, "changes"), Plan::draw_changes);
    let level = plan.with_rng(Rng::new(seed, "levels"), Plan::draw_levels);
    if level.is_none() {
        plan.with_rng(Rng::new(seed, "members"), Plan::draw_members);
        plan.with_rng(Rng::new(seed, "recovery"), Plan::draw_recovery);
        plan.with_rng(Rng::new(seed, "newcomers"), Plan::draw_newcomers);
    }
    plan.draw_follower(seed);
    plan.with_rng(Rng::new(seed, "storage"), Plan::draw_storage_faults);
    plan.spare_disks();
    plan.into_script(seed, nodes, 0, level)
}

/// Draws the length of a run. Most runs are short, because several short runs try more combinations of faults than one
/// long run.
fn length(rng: &mut Rng) -> Nanos {
    let seconds_max = if rng.per_mille(100) { 45 } else { 12 };
    rng.between(4, seconds_max) * SECOND
}

fn sizes(rng: &mut Rng) -> Sizes {
    Sizes {
        log_segment_bytes: [16 << 10, 64 << 10, 256 << 10, 1 << 20][rng.index(4)],
        snapshot_log_bytes: [4 << 10, 32 << 10, 256 << 10][rng.index(3)],
        log_keep_entries: [0, 20, 500][rng.index(3)],
        scan_seconds: [5, 20, 600][rng.index(3)],
        // The limit is often zero, because retaining the log for replay would prevent almost all purging.
        replay_keep_bytes: [0, 0, 512 << 10, 64 << 20][rng.index(4)],
    }
}

/// Draws the nodes whose disks may lose durable data. They are fewer than half, because the cluster could not recover
/// from more.
fn victims(rng: &mut Rng, nodes: Number) -> Vec<Number> {
    let mut all: Vec<Number> = (1..=nodes).collect();
    while all.len() > usize::from(nodes - 1) / 2 {
        all.remove(rng.index(all.len()));
    }
    all
}

struct Plan {
    rng: Rng,
    nodes: Number,
    victims: Vec<Number>,
    length: Nanos,
    actions: Vec<(Nanos, Action)>,
}

impl Plan {
    fn new(rng: Rng, nodes: Number, length: Nanos) -> Plan {
        Plan {
            rng,
            nodes,
            victims: Vec::new(),
            length,
            actions: Vec::new(),
        }
    }

    fn into_script(mut self, seed: u64, nodes: Number, second_nodes: Number, level: Option<u16>) -> Script {
        self.actions.sort_by_key(|(at, _)| *at);
        let statements = self.actions.into_iter().map(|(at, action)| Statement::At(at, action));
        let mut rng = self.rng;
        let sizes = sizes(&mut rng);
        let clients = if rng.per_mille(150) {
            rng.between(12, 48)
        } else {
            rng.between(1, 5)
        };
        // The cost of a run grows with its requests, so their number is drawn, and the clients' pauses follow from it.
        let requests = if rng.per_mille(50) { 2000 } else { rng.between(80, 300) };
        let rest_ms = 2 * clients * (self.length / MILLISECOND) / requests;
        Script {
            comments: Vec::new(),
            seed,
            nodes,
            second_nodes,
            standbys: 0,
            founders: 0,
            zones: Vec::new(),
            level,
            clients,
            rest_ms,
            workloads: crate::workloads::draw(seed, second_nodes > 0),
            sizes,
            backup: false,
            tiering: false,
            statements: statements.collect(),
        }
    }

    fn draw(&mut self, kinds: &[Fault]) {
        let share = [100, 300, 300, 700][self.rng.index(4)];
        let picked = kinds.iter().copied().filter(|_| self.rng.per_mille(share));
        let picked: Vec<Fault> = picked.collect();
        // The approximate mean time between two faults.
        let gap = [100, 300, 1000, 2000][self.rng.index(4)] * MILLISECOND;
        let mut at = 0;
        while at < self.length {
            at += self.rng.between(gap / 10, 2 * gap);
            if let Some(fault) = self.rng.pick(&picked).copied() {
                self.add(fault, at);
            }
        }
    }

    /// Runs `draw` with a separate random number generator, so that it does not affect the rest of a seed's plan.
    fn with_rng<T>(&mut self, rng: Rng, draw: fn(&mut Plan) -> T) -> T {
        let outer = std::mem::replace(&mut self.rng, rng);
        let drawn = draw(self);
        self.rng = outer;
        drawn
    }

    /// Draws changes with safeguards, and an entry that crashes every node.
    fn draw_changes(&mut self) {
        if self.rng.per_mille(400) {
            let picked = Fault::CHANGES[self.rng.index(Fault::CHANGES.len())];
            let mut at = 0;
            while at < self.length {
                at += self.rng.between(SECOND, self.length / 2);
                self.add(picked, at);
            }
        }
    }

    /// Optionally adds a client that follows a table's change feed.
    fn draw_follower(&mut self, seed: u64) {
        let mut rng = Rng::new(seed, "follower");
        if rng.per_mille(300) {
            let at = rng.below(self.length);
            self.push(at, Action::Watch);
        }
    }

    /// Optionally starts the cluster with older binaries, and replaces them one by one while the operator tries to
    /// raise the level. Returns the level of the older binaries.
    fn draw_levels(&mut self) -> Option<u16> {
        let older = u16::try_from(self.rng.between(1, u64::from(LEVEL_MAX.0) - 1)).ok();
        let older = older.filter(|_| self.rng.per_mille(250));
        if older.is_some() {
            for number in 1..=self.nodes {
                let at = self.rng.below(self.length / 2);
                self.replace(number, at);
            }
            for _ in 0..self.rng.between(1, 12) {
                let at = self.rng.below(self.length);
                self.push(at, Action::Raise);
            }
        }
        older
    }

    /// Draws membership operations: wiped nodes, leadership transfers, drains, and changes of the voter set.
    fn draw_members(&mut self) {
        if self.rng.per_mille(350) {
            let mut at = 0;
            while at < self.length {
                at += self.rng.between(SECOND, self.length / 2);
                let (who, end) = (NodeSelector::Node(self.node()), at + self.fault_duration());
                match self.rng.below(5) {
                    0 => self.push(at, Action::Lead(who)),
                    1 => self.push(at, Action::Drain(who)),
                    2 => self.wipe_victim(at, end),
                    _ => self.vote(at),
                }
            }
        }
    }

    fn wipe_victim(&mut self, at: Nanos, end: Nanos) {
        let Some(victim) = self.rng.pick(&self.victims).copied() else {
            return;
        };
        let who = NodeSelector::Node(victim);
        self.push(at, Action::Kill(who));
        self.push(at + MILLISECOND, Action::Wipe(who));
        self.push(end + 2 * MILLISECOND, Action::Start(who));
    }

    /// Optionally loses half of an even-sized cluster permanently, including all nodes whose disks may have lost data.
    /// The rest hold every acknowledged entry, but need a forced recovery. The founder survives, because new nodes join
    /// through it.
    fn draw_recovery(&mut self) {
        if self.nodes.is_multiple_of(2) && self.rng.per_mille(700) && !self.victims.contains(&1) {
            let sound = (2..=self.nodes).filter(|number| !self.victims.contains(number));
            let lost: Vec<Number> = self.victims.iter().copied().chain(sound).collect();
            let lost = lost[..usize::from(self.nodes / 2)].to_vec();
            let at = self.rng.below(self.length);
            let end = at + self.fault_duration();
            self.push(at, Action::RecoverWithout(lost.clone()));
            for number in lost {
                self.push(end, Action::Start(NodeSelector::Node(number)));
            }
        }
    }

    /// Optionally plans a voter that is not running yet, and sometimes aborts that plan.
    fn draw_newcomers(&mut self) {
        if self.rng.per_mille(150) {
            let at = self.rng.below(self.length);
            self.push(at, Action::Expect);
            if self.rng.flip() {
                let later = at + self.fault_duration();
                self.push(later, Action::AbortMembershipChange);
            }
        }
    }

    /// Removes the disk faults that are scheduled after the cluster has planned to add a voter that is not running, or
    /// has been recovered without half of its nodes. Any further loss could destroy committed data.
    fn spare_disks(&mut self) {
        let is_at_its_limit = |action: &Action| matches!(action, Action::Expect | Action::RecoverWithout(_));
        let limits = self.actions.iter().filter(|(_, action)| is_at_its_limit(action));
        let from = limits.map(|(at, _)| *at).min().unwrap_or(Nanos::MAX);
        self.actions.retain(|(at, action)| {
            *at < from
                || !matches!(
                    action,
                    Action::Wipe(_) | Action::Flip(..) | Action::Truncate(..) | Action::Delete(..)
                )
        });
    }

    /// Draws a new voter set in which a majority has reliable disks. The founder stays a member, because new nodes join
    /// through it.
    fn vote(&mut self, at: Nanos) {
        let sound = (1..=self.nodes).filter(|number| !self.victims.contains(number));
        let mut voters: Vec<Number> = sound.collect();
        let victims = self.victims.clone();
        let also = victims
            .into_iter()
            .take(voters.len() - 1)
            .filter(|victim| self.rng.per_mille(600) || *victim == 1);
        voters.extend(also.collect::<Vec<_>>());
        voters.sort_unstable();
        self.push(at, Action::Vote(voters));
    }

    fn push(&mut self, at: Nanos, action: Action) {
        self.actions.push((at / MILLISECOND * MILLISECOND, action));
    }

    fn node(&mut self) -> Number {
        1 + Number::try_from(self.rng.below(self.nodes.into())).unwrap_or(0)
    }

    /// Draws the duration of a fault: mostly short, and in long runs sometimes longer than any timeout.
    fn fault_duration(&mut self) -> Nanos {
        match self.rng.below(4) {
            0 => self.rng.between(5, 300) * MILLISECOND,
            1 | 2 => self.rng.between(300, 3000) * MILLISECOND,
            _ => self.rng.between(3000, (self.length / MILLISECOND).min(25_000)) * MILLISECOND,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plan_is_deterministic_and_round_trips() {
        for seed in 1..200 {
            for suite in [
                Suite::General,
                Suite::Migration,
                Suite::Backup,
                Suite::Tiering,
                Suite::Reverts,
                Suite::Standby,
            ] {
                let script = suite.plan(seed);
                assert_eq!(script, suite.plan(seed));
                let read: Script = script.to_string().parse().expect("a script");
                assert_eq!(read, script);
            }
        }
        assert_ne!(plan(1).statements, plan(2).statements);
    }
}
