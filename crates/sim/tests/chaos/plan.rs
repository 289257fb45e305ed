//! The fault plan. It is generated from the seed before the run starts, so it does not depend on how the processes
//! behave.

use std::fmt;
use std::time::Duration;

use sim::world::Rng;

/// The number of nodes in the cluster.
pub const NODES: usize = 3;
const LONGER: Duration = Duration::from_secs(4);

/// The direction of the peer traffic that a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// Connections that other nodes open to the node, including its responses on them.
    Inbound,
    /// Connections that the node opens to other nodes.
    Outbound,
    Both,
}

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL, followed by a restart.
    Kill,
    /// SIGKILL for all nodes at once, so that only on-disk state survives.
    KillAll,
    /// SIGTERM, followed by a restart. The node must exit successfully.
    Terminate,
    /// SIGSTOP, and SIGCONT afterwards.
    Pause,
    /// Closes the node's peer connections and refuses new ones.
    Cut(Direction),
    /// Stalls the node's peer traffic, but leaves the connections open.
    Stall(Direction),
    /// Resets the node's peer connections once. New connections work immediately.
    Reset,
    /// Stalls the node's client traffic, and then resets those connections.
    StallClients,
    /// Fills the node's disk until the free space is below its reserve.
    FillDisk,
    /// Fills the node's disk completely.
    FillDiskCompletely,
    /// Kills the node and fills its disk completely, so that it must restart on a full disk.
    FillDiskAndKill,
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Fault::Kill => "SIGKILL",
            Fault::KillAll => "SIGKILL for all",
            Fault::Terminate => "SIGTERM",
            Fault::Pause => "SIGSTOP",
            Fault::Cut(Direction::Both) => "cut off from its peers",
            Fault::Cut(Direction::Inbound) => "inbound peer connections cut",
            Fault::Cut(Direction::Outbound) => "outbound peer connections cut",
            Fault::Stall(Direction::Both) => "peer traffic stalled",
            Fault::Stall(Direction::Inbound) => "inbound peer traffic stalled",
            Fault::Stall(Direction::Outbound) => "outbound peer traffic stalled",
            Fault::Reset => "connections with its peers reset",
            Fault::StallClients => "client traffic stalled",
            Fault::FillDisk => "disk almost full",
            Fault::FillDiskCompletely => "disk full",
            Fault::FillDiskAndKill => "disk full, SIGKILL, started on the full disk",
        })
    }
}

impl Fault {
    /// All kinds of faults. A plan uses each of them once before it repeats any.
    pub const ALL: [Fault; 15] = [
        Fault::Kill,
        Fault::KillAll,
        Fault::Terminate,
        Fault::Pause,
        Fault::Cut(Direction::Both),
        Fault::Cut(Direction::Inbound),
        Fault::Cut(Direction::Outbound),
        Fault::Stall(Direction::Both),
        Fault::Stall(Direction::Inbound),
        Fault::Stall(Direction::Outbound),
        Fault::Reset,
        Fault::StallClients,
        Fault::FillDisk,
        Fault::FillDiskCompletely,
        Fault::FillDiskAndKill,
    ];

    pub fn fills_the_disk(self) -> bool {
        match self {
            Fault::FillDisk | Fault::FillDiskCompletely | Fault::FillDiskAndKill => true,
            Fault::Kill
            | Fault::KillAll
            | Fault::Terminate
            | Fault::Pause
            | Fault::Cut(_)
            | Fault::Stall(_)
            | Fault::Reset
            | Fault::StallClients => false,
        }
    }
}

/// The node that a fault targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// The leader at the time of the fault.
    Leader,
    Node(usize),
}

/// One scheduled fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The fault-free time between the end of the previous step and this fault.
    pub after: Duration,
    pub fault: Fault,
    pub target: Target,
    pub lasts: Duration,
    /// Whether a second node is killed during the fault, so that the cluster briefly loses its quorum.
    pub kills_second_node: bool,
}

/// The faults and operator actions of one run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The faults, in order. There are more than the run needs.
    pub steps: Vec<Step>,
    /// The number of leading steps that cover every kind of fault.
    pub every_kind: usize,
    /// The time of the upgrade, in thousandths of the run's duration.
    pub upgrade_permille: u32,
    /// The time of the revert, in thousandths of the run's duration.
    pub revert_permille: u32,
}

impl Plan {
    /// Generates a plan for a run of duration `time`. `small` is the node whose disk can be filled, if any.
    pub fn draw(rng: &mut Rng, time: Duration, small: Option<usize>) -> Plan {
        let upgrade = 100 + rng.index(400);
        let revert = upgrade + 200 + rng.index(750 - upgrade);
        let mut steps = Vec::new();
        let mut planned = Duration::ZERO;
        let mut every_kind = 0;
        while planned < time {
            let mut deck = Fault::ALL;
            rng.shuffle(&mut deck);
            for fault in deck {
                let step = Step::draw(rng, fault, small);
                let possible = small.is_some() || !fault.fills_the_disk();
                if possible {
                    planned += step.after + step.lasts;
                    steps.push(step);
                }
            }
            if every_kind == 0 {
                every_kind = steps.len();
            }
        }
        let permille = |number: usize| u32::try_from(number).unwrap_or(0);
        Plan {
            steps,
            every_kind,
            upgrade_permille: permille(upgrade),
            revert_permille: permille(revert),
        }
    }
}

impl Step {
    /// Generates one step. It draws the same random numbers for every fault, so that a machine that must skip a fault
    /// still gets the same plan otherwise.
    fn draw(rng: &mut Rng, fault: Fault, small: Option<usize>) -> Step {
        let after = Duration::from_millis(rng.between(200, 1200));
        let number = rng.index(NODES);
        let leader = rng.index(2) == 0;
        let short = Duration::from_millis(rng.between(100, 1200));
        let long = Duration::from_millis(rng.between(500, 2500));
        // Occasionally exceed the timeout after which peers and clients abandon a connection.
        let longer = if rng.index(8) == 0 { long + LONGER } else { long };
        let kills_second_node = rng.index(6) == 0;
        let target = match (small, leader) {
            (Some(small), _) if fault.fills_the_disk() => Target::Node(small),
            (_, true) => Target::Leader,
            (_, false) => Target::Node(number),
        };
        let lasts = match fault {
            Fault::KillAll | Fault::Terminate | Fault::Reset => short,
            Fault::Kill | Fault::Cut(_) | Fault::FillDisk | Fault::FillDiskCompletely | Fault::FillDiskAndKill => long,
            Fault::Pause | Fault::Stall(_) | Fault::StallClients => longer,
        };
        Step {
            after,
            fault,
            target,
            lasts,
            kills_second_node: kills_second_node && fault != Fault::KillAll,
        }
    }
}

#[test]
fn plan_is_deterministic_and_covers_every_fault() {
    let time = Duration::from_secs(30);
    let drawn = |seed: u64, small| Plan::draw(&mut Rng::new(seed, "chaos"), time, small);
    for seed in 0..100 {
        let plan = drawn(seed, Some(2));
        assert_eq!(plan, drawn(seed, Some(2)));
        let has = |fault: &Fault| plan.steps.iter().any(|step| step.fault == *fault);
        assert!(Fault::ALL.iter().all(has), "{seed}");
        assert_eq!(plan.every_kind, Fault::ALL.len());
        assert!(plan.upgrade_permille + 200 <= plan.revert_permille && plan.revert_permille < 950);
        let without = drawn(seed, None);
        assert!(without.steps.iter().all(|step| !step.fault.fills_the_disk()), "{seed}");
    }
    assert_ne!(drawn(1, None), drawn(2, None));
}
