//! The plans of the standby suite, and the switchovers and promotions of the combined suite.

use super::Plan;
use super::faults::Fault;
use crate::fleet::Number;
use crate::script::{Action, Condition, Event, NodeSelector, Script, StandbyAction, Statement};
use crate::workloads::{Operation, Workload};
use crate::world::{MILLISECOND, Nanos, Rng, SECOND};

/// The faults that need no ledger client, and that lose no durable data.
const FAULTS: [Fault; 20] = [
    Fault::Kill,
    Fault::KillLeader,
    Fault::Power,
    Fault::Die,
    Fault::Stop,
    Fault::Pause,
    Fault::Slow,
    Fault::CutOneWay,
    Fault::CutBothWays,
    Fault::Isolate,
    Fault::Split,
    Fault::Flap,
    Fault::Latency,
    Fault::Delay,
    Fault::Withhold,
    Fault::Hang,
    Fault::DiskSlow,
    Fault::Stall,
    Fault::CrashOnEvent,
    Fault::Upgrade,
];
/// The events during a promotion, in order.
const STEPS: [Event; 5] = [
    Event::Promised,
    Event::PromotionAppended,
    Event::Vote,
    Event::Election,
    Event::Promoted,
];

/// Returns the script for a seed of the standby suite.
pub(super) fn plan(seed: u64) -> Script {
    let mut rng = Rng::new(seed, "standbys");
    let (nodes, standbys) = [(1, 3), (1, 3), (3, 3), (3, 3), (3, 1), (2, 2), (1, 5)][rng.index(7)];
    let has_outage = rng.per_mille(850);
    let length = rng.between(6, 12) * SECOND;
    let mut plan = Plan::new(rng, nodes + standbys, length);
    let (east, west) = (Vec::from_iter(1..=nodes), Vec::from_iter(nodes + 1..=nodes + standbys));
    plan.draw_desired_voters(seed);
    if !has_outage {
        for _ in 0..plan.rng.between(1, 3) {
            let at = plan.rng.below(length);
            plan.draw_switchover(at);
        }
        plan.draw(&FAULTS);
        let script = plan.into_script(seed, nodes, 0, None);
        return Script { standbys, ..script };
    }
    plan.push(0, Action::OpenSessions);
    let mut at = plan.rng.between(SECOND, 3 * SECOND);
    let is_switched = plan.rng.per_mille(200);
    if is_switched {
        plan.draw_switchover(0);
        at += SECOND;
    }
    let (first, second) = if is_switched { (&east, &west) } else { (&west, &east) };
    plan.draw_bound();
    plan.draw_disaster(at, first);
    for _ in 0..plan.rng.below(4) {
        let (kind, at) = (FAULTS[plan.rng.index(FAULTS.len())], plan.rng.below(length));
        plan.add(kind, at);
    }
    let mut again = Plan::new(plan.rng.fork(), plan.nodes, length);
    let (backup, has_kafka) = (plan.rng.per_mille(300), plan.rng.per_mille(200));
    let mut script = plan.into_script(seed, nodes, 0, None);
    if again.rng.per_mille(200) {
        again.draw_disaster(SECOND, second);
        script.statements.push(Statement::Until(Condition::Standbys));
        script.statements.extend(again.into_delays());
    }
    Script {
        standbys,
        backup,
        clients: 0,
        workloads: Vec::from_iter(has_kafka.then_some(Workload::KafkaRecovery)),
        ..script
    }
}

/// Gives some scripts of the combined suite standbys.
pub(super) fn add_to(mut script: Script) -> Script {
    let mut rng = Rng::new(script.seed, "standbys");
    let actions = script.statements.iter().filter_map(|statement| match statement {
        Statement::At(at, action) => Some((*at, action.clone())),
        _ => None,
    });
    let mut actions = Vec::from_iter(actions);
    // A script with settings has spares and a zone outage, which assume three zones of voters.
    let has_settings = actions.iter().any(|(_, action)| matches!(action, Action::Set(..)));
    let heal = actions.iter().find(|(_, action)| *action == Action::Heal);
    let (Some(&(length, _)), None, false, true) = (heal, script.level, has_settings, rng.per_mille(500)) else {
        return script;
    };
    actions.retain(|(_, action)| !relies_on_founder(action));
    script.standbys = [1, 1, 3][rng.index(3)];
    script.backup = rng.flip();
    let (first, last) = (script.nodes + script.second_nodes + 1, script.machines());
    let mut plan = Plan::new(rng, last, length);
    plan.actions = actions;
    plan.draw_desired_voters(script.seed);
    let has_outage = plan.rng.per_mille(750);
    if !has_outage || plan.rng.per_mille(300) {
        let at = plan.rng.below(length);
        plan.draw_switchover(at);
    }
    if has_outage {
        plan.draw_bound();
        let at = plan.rng.between(SECOND, length - SECOND);
        plan.draw_lag(at, &Vec::from_iter(first..=last));
        let outage = [StandbyAction::LoseRegion, StandbyAction::CutRegion(None)][plan.rng.index(2)];
        plan.push(at, Action::Standby(outage));
        plan.push(at, Action::Standby(StandbyAction::Promote(None)));
        let delay = plan.rng.below(4000);
        plan.on(at, Event::Promoted, delay, Action::Standby(StandbyAction::ReturnRegion));
        let lossless = script.workloads.iter_mut();
        let lossless = lossless.filter(|workload| **workload == Workload::WitnessWithTopics);
        lossless.for_each(|workload| *workload = Workload::WitnessWithTransactions);
    }
    plan.actions.sort_by_key(|(at, _)| *at);
    script.statements = Vec::from_iter(plan.actions.into_iter().map(|(at, action)| Statement::At(at, action)));
    script
}

/// Returns whether an action assumes that the first machine is a voter, and that all others should be.
fn relies_on_founder(action: &Action) -> bool {
    match action {
        Action::On(_, action) | Action::After(_, action) => relies_on_founder(action),
        Action::Operate(operation) => [Operation::Members, Operation::Recover, Operation::Restore].contains(operation),
        _ => false,
    }
}

impl Plan {
    fn on(&mut self, at: Nanos, event: Event, delay_ms: u64, action: Action) {
        let delayed = Action::After(delay_ms * MILLISECOND, Box::new(action));
        self.push(at, Action::On(event, Box::new(delayed)));
    }

    fn one_of(&mut self, nodes: &[Number]) -> Number {
        nodes[self.rng.index(nodes.len())]
    }

    fn into_delays(mut self) -> impl Iterator<Item = Statement> {
        self.actions.sort_by_key(|(at, _)| *at);
        let actions = self.actions.into_iter();
        let delayed = actions.map(|(at, action)| Statement::Now(Action::After(at, Box::new(action))));
        delayed.chain([Statement::Wait(self.length)])
    }

    /// Draws a desired topology that the leader could reach only by misusing the standbys.
    fn draw_desired_voters(&mut self, seed: u64) {
        let mut rng = Rng::new(seed, "standby topology");
        if rng.per_mille(300) {
            self.push(0, Action::Set("voters".to_owned(), 5));
            self.push(0, Action::Set("remove-dead-seconds".to_owned(), 2));
            self.push(0, Action::PreferZones(vec!["west".to_owned()]));
        }
    }

    fn draw_bound(&mut self) {
        if self.rng.per_mille(250) {
            let bound_ms = self.rng.between(500, 4000);
            self.push(0, Action::Set("standby-lag-max-ms".to_owned(), bound_ms));
        }
    }

    fn draw_switchover(&mut self, at: Nanos) {
        if self.rng.per_mille(400) {
            let event = Event::MEMBERS[self.rng.index(Event::MEMBERS.len())];
            let (delay, down) = (self.rng.below(3), self.rng.between(10, 3000));
            self.on(at, event, delay, Action::Restart(NodeSelector::EventNode, down));
        }
        self.push(at, Action::Standby(StandbyAction::SwitchOver));
    }

    /// Keeps the last entries before `at` from some standbys.
    fn draw_lag(&mut self, at: Nanos, standbys: &[Number]) {
        for standby in standbys.iter().copied().map(NodeSelector::Node) {
            if self.rng.flip() {
                let since = at - self.rng.below(at.min(2 * SECOND));
                for from in (1..=self.nodes).filter(|number| !standbys.contains(number)) {
                    let from = NodeSelector::Node(from);
                    self.push(since, Action::Withhold(from, standby));
                    self.push(at + MILLISECOND, Action::HealLink(from, standby));
                }
            }
        }
    }

    /// Draws an outage at `at`, requests for a promotion, and faults at its steps.
    fn draw_disaster(&mut self, at: Nanos, standbys: &[Number]) {
        self.draw_lag(at, standbys);
        if self.rng.per_mille(150) {
            let (before, node) = (self.rng.below(at), self.one_of(standbys));
            self.push(before, Action::Standby(StandbyAction::Promote(Some(node))));
        }
        let stray = (standbys.len() > 2 && self.rng.flip()).then(|| self.one_of(standbys));
        let outage = match self.rng.below(3) {
            0 => StandbyAction::LoseRegion,
            _ => StandbyAction::CutRegion(stray),
        };
        if self.rng.per_mille(200) {
            let (event, delay) = (Event::MEMBERS[self.rng.index(Event::MEMBERS.len())], self.rng.below(4));
            self.on(at - SECOND / 2, event, delay, Action::Standby(outage));
            self.push(at - SECOND / 2, Action::Standby(StandbyAction::SwitchOver));
        } else {
            self.push(at, Action::Standby(outage));
        }
        if self.rng.per_mille(150) {
            self.push(at + MILLISECOND, Action::Standby(StandbyAction::DropStandbys));
        }
        let start = at + self.rng.between(2, 1000) * MILLISECOND;
        for _ in 0..self.rng.below(4) {
            let (delay, node) = ([0, 0, 1, 5, 500][self.rng.index(5)], self.one_of(standbys));
            let request = StandbyAction::Promote(Some(node));
            self.push(start + delay * MILLISECOND, Action::Standby(request));
        }
        if self.rng.per_mille(700) {
            self.push(start, Action::Standby(StandbyAction::Promote(None)));
        }
        for _ in 0..self.rng.below(4) {
            self.draw_interruption(start, standbys);
        }
        if stray.is_some() {
            let (event, delay) = (STEPS[self.rng.index(STEPS.len())], self.rng.below(3));
            self.on(start, event, delay, Action::Standby(StandbyAction::Bridge));
        }
        let delay = self.rng.below(3000);
        self.on(
            start,
            Event::Promoted,
            delay,
            Action::Standby(StandbyAction::ReturnRegion),
        );
    }

    fn draw_interruption(&mut self, at: Nanos, standbys: &[Number]) {
        let (event, delay) = (STEPS[self.rng.index(STEPS.len())], [0, 0, 1, 3][self.rng.index(4)]);
        let other = self.one_of(standbys);
        let who = [NodeSelector::EventNode, NodeSelector::Node(other)][self.rng.index(2)];
        let end = delay + [20, 500, 4000][self.rng.index(3)];
        let (begins, ends) = match self.rng.below(7) {
            0 => (Action::Kill(who), Action::Start(who)),
            1 | 2 => (Action::PowerLoss(who), Action::Start(who)),
            3 => (Action::Pause(who), Action::Resume(who)),
            4 => {
                for peer in standbys.iter().copied().map(NodeSelector::Node) {
                    self.on(at, event, delay, Action::Cut(who, peer));
                    self.on(at, event, end, Action::HealLink(who, peer));
                }
                return self.on(at, event, delay, Action::Standby(StandbyAction::Promote(Some(other))));
            }
            _ => return self.on(at, event, delay, Action::Standby(StandbyAction::ReturnRegion)),
        };
        self.on(at, event, delay, begins);
        self.on(at, event, end, ends);
    }
}
