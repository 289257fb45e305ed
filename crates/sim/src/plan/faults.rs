//! The kinds of fault. Each expands to one or more script actions, usually including one that ends the fault.

use machine::LEVEL_MAX;

use super::Plan;
use crate::fleet::Number;
use crate::script::{Action, Area, Event, NodeSelector, Port};
use crate::world::{FileKind, MILLISECOND, Nanos, Rng, SECOND};

/// A kind of fault or operator action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    Kill,
    KillLeader,
    Power,
    PowerEverywhere,
    Die,
    Stop,
    Pause,
    Slow,
    CutOneWay,
    CutBothWays,
    Isolate,
    Split,
    Flap,
    Lossy,
    Latency,
    Delay,
    Withhold,
    Hang,
    Repeat,
    DiskSlow,
    Stall,
    CrashOnEvent,
    Burst,
    DiskFull,
    SyncFails,
    Flip,
    Date,
    Upgrade,
    Broken,
    Maintenance,
    Trim,
    Join,
    Rehearse,
    Unconfirmed,
    Convert,
    Poison,
}

impl Fault {
    pub const ALL: [Fault; 32] = [
        Fault::Kill,
        Fault::KillLeader,
        Fault::Power,
        Fault::PowerEverywhere,
        Fault::Die,
        Fault::Stop,
        Fault::Pause,
        Fault::Slow,
        Fault::CutOneWay,
        Fault::CutBothWays,
        Fault::Isolate,
        Fault::Split,
        Fault::Flap,
        Fault::Lossy,
        Fault::Latency,
        Fault::Delay,
        Fault::Withhold,
        Fault::Hang,
        Fault::Repeat,
        Fault::DiskSlow,
        Fault::Stall,
        Fault::CrashOnEvent,
        Fault::Burst,
        Fault::DiskFull,
        Fault::SyncFails,
        Fault::Flip,
        Fault::Date,
        Fault::Upgrade,
        Fault::Broken,
        Fault::Maintenance,
        Fault::Trim,
        Fault::Join,
    ];

    /// Returns the faults for plans with two clusters. They exclude upgrades, new members and disk corruption.
    pub fn between_clusters() -> Vec<Fault> {
        let is_spared = |kind: &Fault| matches!(kind, Fault::Flip | Fault::Upgrade | Fault::Broken | Fault::Join);
        Fault::ALL.into_iter().filter(|kind| !is_spared(kind)).collect()
    }

    /// The kinds of fault that are drawn from a separate random number generator.
    pub const CHANGES: [Fault; 4] = [Fault::Rehearse, Fault::Unconfirmed, Fault::Convert, Fault::Poison];
}

impl Plan {
    pub fn add(&mut self, fault: Fault, at: Nanos) {
        let (one, other) = self.pair();
        let (who, end) = (NodeSelector::Node(one), at + self.fault_duration());
        match fault {
            Fault::Kill => self.between(at, Action::Kill(who), end, Action::Start(who)),
            Fault::KillLeader => {
                self.push(at, Action::Kill(NodeSelector::Leader));
                self.start_all(end);
            }
            Fault::Power => self.between(at, Action::PowerLoss(who), end, Action::Start(who)),
            Fault::PowerEverywhere => self.power_off_all(at, end),
            Fault::Die => self.push_drawn(at, |rng| Action::PowerLossDuringIo(who, rng.between(1, 120))),
            Fault::Stop => self.between(at, Action::Stop(who), end + 2 * SECOND, Action::Start(who)),
            Fault::Pause => self.between(at, Action::Pause(who), end, Action::Resume(who)),
            Fault::Slow => {
                let ms = [2, 20, 150][self.rng.index(3)];
                self.between(at, Action::Slow(who, ms), end, Action::Slow(who, 0));
            }
            Fault::CutOneWay | Fault::CutBothWays => {
                self.cut(at, end, one, other);
                if fault == Fault::CutBothWays {
                    self.cut(at, end, other, one);
                }
            }
            Fault::Isolate => self.split(at, end, &[one]),
            Fault::Split => {
                let side: Vec<Number> = (1..=self.nodes).filter(|_| self.rng.flip()).collect();
                self.split(at, end, &side);
            }
            Fault::Flap => self.flap(at, end, one, other),
            Fault::Lossy | Fault::Latency => self.disturb(fault == Fault::Lossy, at, end, one, other),
            Fault::Hang => self.push(at, Action::Hang(who, NodeSelector::Node(other))),
            Fault::Repeat => self.push_drawn(at, |rng| {
                Action::Repeat(who, [Port::Peers, Port::Clients][rng.index(2)])
            }),
            Fault::Delay | Fault::Withhold => self.hold_back(fault, at, end, one, other),
            Fault::Stall => self.push_drawn(at, |rng| stall(rng, who)),
            Fault::CrashOnEvent => self.crash_on_event(at, end),
            Fault::Burst => self.push_drawn(at, burst),
            Fault::DiskSlow => {
                let times = [10, 100, 1000, 5000][self.rng.index(4)];
                self.between(at, Action::DiskSlow(who, times), end, Action::HealDisk(who));
            }
            Fault::DiskFull => self.fill_disk(at, end, who),
            Fault::SyncFails => self.between(at, Action::SyncFails(who), end, Action::HealDisk(who)),
            Fault::Flip => self.flip(at, end),
            Fault::Date => {
                let ms = i64::try_from(self.rng.below(7_200_000)).unwrap_or(0) - 3_600_000;
                self.between(at, Action::ClockSkew(who, ms), end, Action::ClockSkew(who, 0));
            }
            Fault::Upgrade => self.upgrade(at, end),
            Fault::Broken => self.between(at, Action::Upgrade(ledger(), 3, false), end, Action::Revert(ledger())),
            Fault::Maintenance => self.push_drawn(at, |rng| [Action::Snapshot, Action::Verify][rng.index(2)](who)),
            Fault::Trim => self.push(at, Action::Trim),
            Fault::Join => self.push(at, Action::Join),
            Fault::Rehearse => self.rehearse(at, end),
            Fault::Unconfirmed => self.wait_for_confirmation(at, end),
            // Rows are converted in the background once the change is finalized.
            Fault::Convert => self.push(at, Action::Upgrade(ledger(), 2, true)),
            Fault::Poison => self.between(at, Action::Poison, end, Action::Skip),
        }
    }

    /// Schedules the action `begins` at time `at`, and the action `ends`, which undoes it, at time `end`.
    fn between(&mut self, at: Nanos, begins: Action, end: Nanos, ends: Action) {
        self.push(at, begins);
        self.push(end, ends);
    }

    fn push_drawn(&mut self, at: Nanos, draw: impl FnOnce(&mut Rng) -> Action) {
        let action = draw(&mut self.rng);
        self.push(at, action);
    }

    /// Delays or withholds messages in one direction of a link.
    fn hold_back(&mut self, fault: Fault, at: Nanos, end: Nanos, from: Number, to: Number) {
        let (from, to) = (NodeSelector::Node(from), NodeSelector::Node(to));
        let ms = [30, 300, 1500, 4000][self.rng.index(4)];
        let action = if fault == Fault::Withhold {
            Action::Withhold(from, to)
        } else if self.rng.flip() {
            Action::Delay(from, to, ms)
        } else {
            Action::DelayAcks(from, to, ms)
        };
        self.between(at, action, end, Action::HealLink(from, to));
    }

    /// Crashes the node at which a randomly chosen kind of event next occurs, either immediately or just after the
    /// node's message has arrived.
    fn crash_on_event(&mut self, at: Nanos, end: Nanos) {
        let event = Event::CONSENSUS[self.rng.index(Event::CONSENSUS.len())];
        let crash = [Action::PowerLoss, Action::Kill][self.rng.index(2)](NodeSelector::EventNode);
        let delay = self.rng.below(3) * MILLISECOND;
        let down = (end - at) / MILLISECOND * MILLISECOND;
        for (after, action) in [(delay, crash), (delay + down, Action::Start(NodeSelector::EventNode))] {
            self.push(at, Action::On(event, Box::new(Action::After(after, Box::new(action)))));
        }
    }

    /// Stops or kills a node's process, and restarts it with the newest binary.
    pub fn replace(&mut self, number: Number, at: Nanos) {
        let (who, end) = (NodeSelector::Node(number), at + self.fault_duration());
        let ends = if self.rng.flip() {
            Action::Stop(who)
        } else {
            Action::Kill(who)
        };
        self.push(at, Action::Binary(who, LEVEL_MAX.0));
        self.between(at, ends, end, Action::Start(who));
    }

    fn start_all(&mut self, at: Nanos) {
        for number in 1..=self.nodes {
            self.push(at, Action::Start(NodeSelector::Node(number)));
        }
    }

    /// Cuts the power of every machine at about the same time.
    fn power_off_all(&mut self, at: Nanos, end: Nanos) {
        for number in 1..=self.nodes {
            let off = at + self.rng.below(3) * MILLISECOND;
            let on = end.max(off) + self.rng.below(2000) * MILLISECOND;
            let who = NodeSelector::Node(number);
            self.between(off, Action::PowerLoss(who), on, Action::Start(who));
        }
    }

    /// Returns two different random nodes.
    fn pair(&mut self) -> (Number, Number) {
        let one = self.node();
        let further = Number::try_from(self.rng.below(u64::from(self.nodes) - 1)).unwrap_or(0);
        (one, 1 + (one + further) % self.nodes)
    }

    fn cut(&mut self, at: Nanos, end: Nanos, from: Number, to: Number) {
        let (from, to) = (NodeSelector::Node(from), NodeSelector::Node(to));
        self.between(at, Action::Cut(from, to), end, Action::HealLink(from, to));
    }

    /// Makes a link lossy or slow.
    fn disturb(&mut self, loses: bool, at: Nanos, end: Nanos, from: Number, to: Number) {
        let (from, to) = (NodeSelector::Node(from), NodeSelector::Node(to));
        let disturbed = if loses {
            Action::Lossy(from, to, self.rng.between(5, 300))
        } else {
            Action::Latency(from, to, [5, 50, 400][self.rng.index(3)])
        };
        self.between(at, disturbed, end, Action::HealLink(from, to));
    }

    /// Cuts all links between the nodes in `side` and the other nodes.
    fn split(&mut self, at: Nanos, end: Nanos, side: &[Number]) {
        for one in side {
            for other in (1..=self.nodes).filter(|other| !side.contains(other)) {
                self.cut(at, end, *one, other);
                self.cut(at, end, other, *one);
            }
        }
    }

    /// Cuts and restores a link repeatedly.
    fn flap(&mut self, at: Nanos, end: Nanos, from: Number, to: Number) {
        let mut begin = at;
        while begin < end {
            let restored = begin + self.rng.between(50, 900) * MILLISECOND;
            self.cut(begin, restored, from, to);
            begin = restored + self.rng.between(50, 900) * MILLISECOND;
        }
    }

    /// Optionally adds lost files, hung reads, limited bandwidth and very slow syncs.
    pub fn draw_storage_faults(&mut self) {
        for _ in 0..self.rng.below(8).saturating_sub(3) {
            let ((one, other), at) = (self.pair(), self.rng.below(self.length));
            let (who, other, end) = (
                NodeSelector::Node(one),
                NodeSelector::Node(other),
                at + self.fault_duration(),
            );
            match (
                self.rng.below(6),
                self.rng.pick(&self.victims).copied().map(NodeSelector::Node),
            ) {
                (0, _) => self.between(
                    at,
                    Action::Bandwidth(who, other, 1000),
                    end,
                    Action::HealLink(who, other),
                ),
                (1, _) => self.between(at, Action::DiskSlow(who, 20_000), end, Action::HealDisk(who)),
                (2, _) | (_, None) => self.between(at, Action::ReadsHang(who), end, Action::HealDisk(who)),
                (_, Some(victim)) => {
                    let area = if self.rng.flip() {
                        Area::Log
                    } else {
                        Area::ALL[self.rng.index(Area::ALL.len())]
                    };
                    self.between(at, Action::Kill(victim), end, Action::Start(victim));
                    self.push_drawn(at, |rng| [Action::Truncate, Action::Delete][rng.index(2)](victim, area));
                }
            }
        }
    }

    /// Flips a bit on the disk of one of the nodes that are allowed to lose durable data.
    fn flip(&mut self, at: Nanos, end: Nanos) {
        let victim = self.rng.pick(&self.victims).copied();
        let Some((victim, area)) = victim.zip(self.rng.pick(&Area::ALL).copied()) else {
            return;
        };
        let who = NodeSelector::Node(victim);
        self.push(at, Action::Flip(who, area));
        // Corrupt data is usually not read until the next start.
        if self.rng.flip() {
            self.between(at, Action::Kill(who), end, Action::Start(who));
        }
    }

    fn fill_disk(&mut self, at: Nanos, end: Nanos, who: NodeSelector) {
        let bytes = [0, 1 << 10, 1 << 20, 20 << 20][self.rng.index(4)];
        self.between(at, Action::DiskFull(who, bytes), end, Action::HealDisk(who));
    }

    fn wait_for_confirmation(&mut self, at: Nanos, end: Nanos) {
        let within = self.rng.between(1, 10);
        let next = if self.rng.flip() {
            Action::Confirm(ledger())
        } else {
            Action::Revert(ledger())
        };
        let upgrade = Action::UpgradeUnlessConfirmed(ledger(), self.version(), within);
        self.between(at, upgrade, end, next);
    }

    fn rehearse(&mut self, at: Nanos, end: Nanos) {
        let commands = self.rng.between(1, 300);
        let next = match self.rng.below(4) {
            0 => Action::Abort(ledger()),
            1 => Action::Approve(ledger()),
            2 => Action::Finalize(ledger()),
            _ => Action::Revert(ledger()),
        };
        let upgrade = Action::UpgradeOnceRehearsed(ledger(), self.version(), commands);
        self.between(at, upgrade, end, next);
    }

    /// Returns a ledger version: usually the working version 2, and otherwise version 3, which sometimes traps.
    fn version(&mut self) -> u32 {
        if self.rng.per_mille(700) { 2 } else { 3 }
    }

    fn upgrade(&mut self, at: Nanos, end: Nanos) {
        let finalize = self.rng.per_mille(250);
        let next = match self.rng.below(4) {
            0 => Action::Abort(ledger()),
            1 => Action::Finalize(ledger()),
            _ => Action::Revert(ledger()),
        };
        let version = [2, 4, 5][usize::try_from(self.rng.below(3)).unwrap_or_default()];
        self.between(at, Action::Upgrade(ledger(), version, finalize), end, next);
    }
}

fn stall(rng: &mut Rng, who: NodeSelector) -> Action {
    let any = FileKind::ALL[rng.index(FileKind::ALL.len())];
    let kind = if rng.flip() { FileKind::Log } else { any };
    let ms_max = [500, 2000, 8000][rng.index(3)];
    Action::Stall(who, kind, rng.between(100, ms_max))
}

fn burst(rng: &mut Rng) -> Action {
    Action::Burst {
        clients: rng.between(4, 36),
        ms: rng.between(1, 600),
        value_bytes_max: [20, 20, 4000][rng.index(3)],
    }
}

fn ledger() -> String {
    "ledger".to_owned()
}
