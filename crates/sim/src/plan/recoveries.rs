//! Clusters that are recovered from a lagging survivor, once or repeatedly, while a client opens sessions and a
//! Kafka producer runs transactions.

use crate::fleet::{FIRST, Number};
use crate::script::{Action, Condition, NodeSelector, Script, Statement};
use crate::workloads::Workload;
use crate::world::{MILLISECOND, Rng};

/// The survivor is always the founder, because the nodes that replace the lost ones join through it.
const SURVIVOR: NodeSelector = NodeSelector::Node(FIRST);

/// Returns the script for `seed` if that seed selects a recovery plan, and `None` otherwise.
pub fn plan(seed: u64) -> Option<Script> {
    let mut rng = Rng::new(seed, "lossy recovery");
    if !rng.per_mille(60) {
        return None;
    }
    let nodes = [3, 3, 4, 5][rng.index(4)];
    // The checks at the end of a run need the applications and accounts, so the survivor must have them.
    let mut statements = vec![
        Statement::Until(Condition::Agreement),
        Statement::Now(Action::OpenSessions),
    ];
    for round in 0..rng.between(1, 3) {
        statements.push(wait(&mut rng, 500, 4000));
        statements.extend(lag(&mut rng, nodes).into_iter().map(Statement::Now));
        statements.push(wait(&mut rng, 1000, 6000));
        // In later rounds the survivor may still be the only voter, and a copy of it could not be recovered.
        if round == 0 && rng.per_mille(400) {
            statements.extend([Action::Kill(SURVIVOR), Action::Copy(SURVIVOR)].map(Statement::Now));
            statements.extend([Action::RecoverFounder, Action::Heal].map(Statement::Now));
            statements.push(wait(&mut rng, 1000, 4000));
            statements.extend([Action::Kill(SURVIVOR), Action::RestoreCopy(SURVIVOR)].map(Statement::Now));
        }
        statements.extend([Action::RecoverFounder, Action::Heal].map(Statement::Now));
    }
    statements.push(wait(&mut rng, 1000, 4000));
    Some(Script {
        seed,
        nodes,
        clients: 0,
        workloads: vec![Workload::KafkaRecovery],
        sizes: super::sizes(&mut rng),
        statements,
        ..Script::default()
    })
}

/// Returns actions after which the survivor receives no more entries.
fn lag(rng: &mut Rng, nodes: Number) -> Vec<Action> {
    let others = (FIRST + 1..=nodes).map(NodeSelector::Node);
    match rng.below(4) {
        0 => vec![Action::Kill(SURVIVOR)],
        1 => vec![Action::PowerLoss(SURVIVOR)],
        2 => vec![Action::Stop(SURVIVOR)],
        _ => others
            .flat_map(|other| [Action::Cut(other, SURVIVOR), Action::Cut(SURVIVOR, other)])
            .collect(),
    }
}

fn wait(rng: &mut Rng, ms_min: u64, ms_max: u64) -> Statement {
    Statement::Wait(rng.between(ms_min, ms_max) * MILLISECOND)
}
