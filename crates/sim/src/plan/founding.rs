//! Nodes with identical configuration that start in any order and under faults. Afterwards, a minority loses its disks.

use crate::fleet::Number;
use crate::script::{Action, Condition, NodeSelector, Script, Statement};
use crate::world::{MILLISECOND, Rng};

/// Returns the script for a seed of the founding suite.
pub fn plan(seed: u64) -> Script {
    let mut rng = Rng::new(seed, "founding");
    let (nodes, founders) = [(5, 3), (3, 3), (5, 5), (3, 3)][(seed % 4) as usize];
    let mut order: Vec<Number> = (1..=nodes).collect();
    rng.shuffle(&mut order);
    let mut statements = Vec::new();
    for number in &order {
        statements.push(Statement::Now(Action::Start(NodeSelector::Node(*number))));
        statements.push(wait(&mut rng, 1500));
    }
    for _ in 0..rng.between(0, 8) {
        statements.extend(fault(&mut rng, nodes));
    }
    statements.extend([Statement::SetUp, Statement::Until(Condition::Acknowledged(5))]);
    rng.shuffle(&mut order);
    statements.extend(lose_disks(&mut rng, &order));
    Script {
        seed,
        nodes,
        founders,
        clients: 2,
        rest_ms: 600,
        statements,
        ..Script::default()
    }
}

/// Returns a fault and its end. An interrupted write is the likeliest on the first node, which founds the cluster.
fn fault(rng: &mut Rng, nodes: Number) -> Vec<Statement> {
    let mut any = || NodeSelector::Node(1 + rng.index(nodes.into()) as Number);
    let (one, other) = (any(), any());
    let node = if rng.flip() { NodeSelector::Node(1) } else { one };
    let (fault, end) = match rng.below(5) {
        0 => (Action::Kill(node), Action::Start(node)),
        1 => (Action::PowerLoss(node), Action::Start(node)),
        2 => (Action::Pause(node), Action::Resume(node)),
        3 => (Action::Cut(one, other), Action::HealLink(one, other)),
        _ => (Action::PowerLossDuringIo(node, rng.between(1, 30)), Action::Start(node)),
    };
    vec![
        Statement::Now(fault),
        wait(rng, 3000),
        Statement::Now(end),
        wait(rng, 3000),
    ]
}

/// Wipes a minority. They restart while some or all of the other nodes are down, and must not found a cluster.
fn lose_disks(rng: &mut Rng, order: &[Number]) -> Vec<Statement> {
    let all: Vec<NodeSelector> = order.iter().copied().map(NodeSelector::Node).collect();
    let (wiped, intact) = all.split_at(1 + rng.index((all.len() - 1) / 2));
    let down = &intact[..rng.index(intact.len() + 1)];
    let mut statements = vec![Statement::Until(Condition::Agreement)];
    let kills = wiped.iter().chain(down).map(|node| Action::Kill(*node));
    let restarts = wiped
        .iter()
        .flat_map(|node| [Action::Wipe(*node), Action::Start(*node)]);
    statements.extend(kills.chain(restarts).map(Statement::Now));
    statements.push(wait(rng, 12_000));
    statements
}

fn wait(rng: &mut Rng, ms_max: u64) -> Statement {
    Statement::Wait(rng.between(0, ms_max) * MILLISECOND)
}
