//! Clusters that are recovered from a lagging survivor, once or repeatedly, while a client opens sessions.

use crate::fleet::{FIRST, Number};
use crate::script::{Act, Condition, Script, Statement, Who};
use crate::world::{Dice, MILLISECOND};

/// The survivor is always the founder, because the nodes that replace the lost ones join through it.
const SURVIVOR: Who = Who::Node(FIRST);

/// Returns the script of a seed that belongs to this family, and `None` for all other seeds.
pub fn plan(seed: u64) -> Option<Script> {
    let mut dice = Dice::new(seed, "lossy recovery");
    if !dice.per_mille(60) {
        return None;
    }
    let nodes = [3, 3, 4, 5][dice.index(4)];
    // The checks at the end of a run need the applications and accounts, so the survivor must have them.
    let mut statements = vec![
        Statement::Until(Condition::Agreement),
        Statement::Now(Act::OpenSessions),
    ];
    for round in 0..dice.between(1, 3) {
        statements.push(wait(&mut dice, 500, 4000));
        statements.extend(lag(&mut dice, nodes).into_iter().map(Statement::Now));
        statements.push(wait(&mut dice, 1000, 6000));
        // In later rounds the survivor may still be the only voter, and a copy of it could not be recovered.
        if round == 0 && dice.per_mille(400) {
            statements.extend([Act::Kill(SURVIVOR), Act::Copy(SURVIVOR)].map(Statement::Now));
            statements.extend([Act::RecoverFounder, Act::Heal].map(Statement::Now));
            statements.push(wait(&mut dice, 1000, 4000));
            statements.extend([Act::Kill(SURVIVOR), Act::PutBack(SURVIVOR)].map(Statement::Now));
        }
        statements.extend([Act::RecoverFounder, Act::Heal].map(Statement::Now));
    }
    statements.push(wait(&mut dice, 1000, 4000));
    Some(Script {
        seed,
        nodes,
        clients: 0,
        sizes: super::sizes(&mut dice),
        statements,
        ..Script::default()
    })
}

/// Returns acts after which the survivor receives no more entries.
fn lag(dice: &mut Dice, nodes: Number) -> Vec<Act> {
    let others = (FIRST + 1..=nodes).map(Who::Node);
    match dice.below(4) {
        0 => vec![Act::Kill(SURVIVOR)],
        1 => vec![Act::Power(SURVIVOR)],
        2 => vec![Act::Stop(SURVIVOR)],
        _ => others
            .flat_map(|other| [Act::Cut(other, SURVIVOR), Act::Cut(SURVIVOR, other)])
            .collect(),
    }
}

fn wait(dice: &mut Dice, ms_min: u64, ms_max: u64) -> Statement {
    Statement::Wait(dice.between(ms_min, ms_max) * MILLISECOND)
}
