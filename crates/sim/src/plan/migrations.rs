//! Plans for the migration workload: a sequence of migration steps, with faults during each step.

use super::Plan;
use super::clocks::Clocks;
use super::faults::Fault;
use crate::fleet::Number;
use crate::script::{Action, Condition, Script, Statement};
use crate::workloads::{MigrationMapping, MigrationStep, Workload};
use crate::world::{MILLISECOND, Rng, SECOND};

/// The upper bound of a fault's duration.
const FAULT_MAX: u64 = 3 * SECOND;

/// Returns the script for a seed.
#[must_use]
pub fn plan(seed: u64) -> Script {
    let mut rng = Rng::new(seed, "migrations");
    let (nodes, second_nodes) = [(1, 1), (1, 1), (3, 1), (1, 3), (3, 3)][rng.index(5)];
    let mut plan = Plan::new(rng, nodes + second_nodes, FAULT_MAX);
    let mut statements = Vec::new();
    if plan.rng.per_mille(300) {
        statements.push(Statement::Now(Action::Watch));
    }
    let fault_per_mille = [300, 600, 900][plan.rng.index(3)];
    let mut clocks = Clocks::draw(seed, nodes, second_nodes);
    statements.extend(clocks.iter().flat_map(Clocks::set_all));
    for step in plan.draw_steps(draw_mapping(seed), draw_tickets(seed)) {
        statements.push(Statement::Wait(plan.rng.between(100, 1500) * MILLISECOND));
        statements.push(Statement::Now(Action::Step(step)));
        let tolerates_faults = !matches!(
            step,
            MigrationStep::InstallNext
                | MigrationStep::InstallShop(_)
                | MigrationStep::RevertTickets
                | MigrationStep::InstallNextTickets
                | MigrationStep::Diverge
        );
        if let Some(clocks) = clocks.as_mut().filter(|_| tolerates_faults) {
            let (at, jump) = clocks.draw_jump();
            plan.push(at, jump);
        }
        let has_faults = tolerates_faults && plan.rng.per_mille(fault_per_mille);
        if has_faults {
            plan.draw_step_faults(step, nodes);
        }
        statements.extend(plan.take_statements());
        if has_faults {
            statements.push(Statement::Now(Action::Heal));
            // Healing has also corrected the clocks.
            statements.extend(clocks.iter().flat_map(Clocks::set_all));
        }
        statements.push(Statement::Until(Condition::Steps));
    }
    Script {
        seed,
        nodes,
        second_nodes,
        clients: 1,
        rest_ms: 400,
        workloads: vec![Workload::Migration],
        sizes: super::sizes(&mut plan.rng),
        statements,
        ..Script::default()
    }
}

/// Draws the mapping of the application `shop`, which half of the plans have.
fn draw_mapping(seed: u64) -> Option<MigrationMapping> {
    let (mut rng, all) = (Rng::new(seed, "mapping"), MigrationMapping::ALL);
    rng.flip().then(|| all[rng.index(all.len())])
}

/// Draws the step that installs the application `tickets`, which half of the plans have.
fn draw_tickets(seed: u64) -> Option<MigrationStep> {
    let mut rng = Rng::new(seed, "tickets");
    if rng.per_mille(250) {
        return Some(MigrationStep::RevertTickets);
    }
    rng.per_mille(333).then_some(MigrationStep::InstallNextTickets)
}

impl Plan {
    /// Draws the steps. Every plan follows, switches, reverts and switches again.
    fn draw_steps(&mut self, mapping: Option<MigrationMapping>, tickets: Option<MigrationStep>) -> Vec<MigrationStep> {
        let mut steps = Vec::from_iter(self.rng.per_mille(500).then_some(MigrationStep::InstallNext));
        steps.extend(mapping.map(MigrationStep::InstallShop));
        steps.extend(tickets);
        let per_mille = [
            (MigrationStep::Copy, 700),
            (MigrationStep::Copy, 200),
            (MigrationStep::Follow, 1000),
            (MigrationStep::TrimJournal, 400),
            (MigrationStep::Diverge, 200),
            (MigrationStep::Switch, 1000),
            (MigrationStep::TrimJournal, 250),
            (MigrationStep::Revert, 1000),
            (MigrationStep::TrimJournal, 150),
            (MigrationStep::Switch, 1000),
            (MigrationStep::Finalize, 500),
        ];
        for (step, _) in per_mille.into_iter().filter(|(_, chance)| self.rng.per_mille(*chance)) {
            let has_next_tickets = tickets == Some(MigrationStep::InstallNextTickets);
            if step == MigrationStep::Revert && has_next_tickets && steps.contains(&MigrationStep::TrimJournal) {
                steps.push(MigrationStep::InterruptTickets);
            }
            steps.push(step);
            if step == MigrationStep::Revert && mapping == Some(MigrationMapping::Lookup) {
                steps.push(MigrationStep::Follow);
            }
        }
        let discards_target =
            tickets == Some(MigrationStep::InstallNextTickets) && !steps.contains(&MigrationStep::Finalize);
        steps.extend(discards_target.then_some(MigrationStep::Revert));
        if discards_target || tickets == Some(MigrationStep::RevertTickets) {
            // The upgrade moves a table, which the reverse migration must no longer follow.
            steps.retain(|step| *step != MigrationStep::Finalize);
            steps.extend([MigrationStep::Finalize, MigrationStep::UpgradeTickets]);
        }
        steps
    }

    /// Draws faults at times that count from the start of a step. `first` is the size of the first cluster.
    fn draw_step_faults(&mut self, step: MigrationStep, first: Number) {
        // A clock that is an hour ahead expires sessions, and a repeated request undoes later writes. The models allow
        // for neither, so `Clocks` provides a smaller skew.
        let mut kinds = Fault::between_clusters();
        kinds.retain(|kind| !matches!(kind, Fault::Date | Fault::Repeat));
        if matches!(step, MigrationStep::Switch | MigrationStep::Revert) && self.rng.flip() {
            self.draw_restart(0, first);
        }
        for _ in 0..self.rng.between(1, 3) {
            let latest = [200, 600, 2000][self.rng.index(3)] * MILLISECOND;
            let (kind, at) = (kinds[self.rng.index(kinds.len())], self.rng.below(latest));
            self.add(kind, at);
        }
    }

    /// Removes the drawn actions, and returns statements that perform them at their times, counted from now.
    fn take_statements(&mut self) -> Vec<Statement> {
        self.actions.sort_by_key(|(at, _)| *at);
        let (mut statements, mut now) = (Vec::new(), 0);
        for (at, action) in self.actions.drain(..) {
            if at > now {
                statements.push(Statement::Wait(at - now));
            }
            statements.push(Statement::Now(action));
            now = at;
        }
        statements
    }
}
