//! Runs in which the first cluster has standbys: the checks after each step, and the end of the run.

mod operator;
mod outage;

use std::sync::Arc;

use machine::standby::{Era, Promotion};
use node::log_code;
use parking_lot::Mutex;

use self::operator::Requests;
use self::outage::Outage;
use super::final_checks::SETTLE_MAX;
use super::{RESTART_DELAY, Run, SET_UP_MAX};
use crate::fleet::{FIRST, Machine, Number, data};
use crate::oracles::promotions::{Promotions, durable_promises};
use crate::oracles::watch::Finding;
use crate::script::{Event, StandbyAction};
use crate::workloads::Operation;
use crate::world::{IncarnationId, Nanos, SECOND};

/// The time within which a promotion succeeds once the standbys have no faults.
const PROMOTION_MAX: Nanos = 60 * SECOND;
/// The time for which the operator tries a promotion that the standbys may rightly refuse.
const ATTEMPT_MAX: Nanos = 12 * SECOND;
/// The time within which a former member stops once it can reach the promoted nodes.
const STOP_MAX: Nanos = 30 * SECOND;

#[derive(Default)]
pub(super) struct Standbys {
    outage: Option<Outage>,
    oracle: Promotions,
    requests: Arc<Mutex<Requests>>,
}

impl Standbys {
    pub fn has_outage(&self) -> bool {
        self.outage.is_some()
    }
}

impl Run {
    pub(super) fn await_standbys(&mut self) -> Result<(), Finding> {
        if self.fleet.has_standbys() && !self.until(SET_UP_MAX, Run::are_standbys_ready)? {
            return Err(("set-up", format!("the standbys lag: {}", self.describe_nodes())));
        }
        Ok(())
    }

    pub(super) fn act_on_regions(&mut self, action: StandbyAction) -> Option<()> {
        if !self.fleet.has_standbys() || self.fleet.machine(FIRST)?.is_destroyed {
            return None;
        }
        match action {
            StandbyAction::SwitchOver => self.note_overlap(Operation::Switchover, Run::switch_over),
            StandbyAction::LoseRegion => self.note_overlap(Operation::Promote, Run::lose_region),
            StandbyAction::CutRegion(with) => self.note_overlap(Operation::Promote, |run| run.cut_region(with)),
            StandbyAction::Bridge => self.bridge(),
            StandbyAction::ReturnRegion => self.return_region(),
            StandbyAction::Promote(at) => self.promote(at),
            StandbyAction::DropStandbys => self.drop_standbys(),
        }
    }

    /// Checks a node of the first cluster after one of its steps. `committed` is a promotion that it is the first to commit.
    pub(super) fn check_promotions(&mut self, number: Number, committed: Option<Promotion>) -> Result<(), Finding> {
        let Some(machine) = self.fleet.machine(number).filter(|machine| machine.founder == FIRST) else {
            return Ok(());
        };
        let Some(log) = machine.observed.lock().log.clone() else {
            return Ok(());
        };
        let oracle = &mut self.standbys.oracle;
        if oracle.check_appended(&log, &self.fleet, &mut self.durability, self.world.now())? {
            self.triggers.fire(Event::PromotionAppended, || Some(number));
        }
        let is_committed = committed.is_some();
        if let Some(promotion) = committed {
            oracle.commit(promotion, &self.fleet, &mut self.durability, self.world.now());
        }
        oracle.check_node(machine, &log)?;
        if machine
            .status()
            .is_some_and(|status| oracle.note_new_identity(number, status.node))
        {
            self.release_from_outage(number);
        }
        if is_committed {
            self.triggers.fire(Event::Promoted, || Some(number));
            self.follow_promotion();
        }
        Ok(())
    }

    /// Sends the clients to the promoted nodes.
    fn follow_promotion(&mut self) -> Option<()> {
        self.standbys.requests.lock().round += 1;
        self.staleness = Default::default();
        self.enforce_outage();
        self.workloads.disrupt(None)?;
        self.workloads.queue_operation(Operation::Promote)
    }

    /// Runs the checks that follow a step of the task `name`.
    pub(super) fn check_standbys(&mut self, incarnation: IncarnationId, name: &str) -> Result<(), Finding> {
        if !self.fleet.has_standbys() {
            return Ok(());
        }
        let Some(machine) = self.fleet.of_incarnation(incarnation) else {
            let responses = &mut self.standbys.requests.lock().responses;
            return self.standbys.oracle.check_responses(responses);
        };
        let number = machine.number;
        if name == "promise" && self.standbys.oracle.note_promise(machine, self.world.now()) {
            self.triggers.fire(Event::Promised, || Some(number));
        }
        // The operator does what the runbook says.
        if machine.has_logged(log_code::HISTORY_CONFLICT) && !self.standbys.oracle.superseded.contains_key(&number) {
            self.fleet.kill(number);
            self.rebuild(number);
            self.fleet.start(number);
        }
        Ok(())
    }

    /// Returns whether a node may have committed entries that a promotion discards.
    pub(super) fn may_have_diverged(&mut self, number: Number) -> bool {
        let Some(machine) = self.fleet.machine(number) else {
            return false;
        };
        let log = self.durability.log(machine);
        let ((term, last), node) = (log.rank(), log.node.unwrap_or_default());
        // A new voter has stopped at its promise, unless it has added the backup's entries in a later attempt.
        let promised = durable_promises(machine).pop().map(|(era, _)| era);
        let has_stopped = |promotion: &Promotion| promotion.voters.contains(&node) && promised <= Some(promotion.era);
        let mut promotions = self.standbys.oracle.appended.values();
        promotions.any(|it| Era::of(term) < it.era && last > it.recovery.committed && !has_stopped(it))
    }

    /// Checks a node that has exited because it was removed, and lets it join again, with `--rejoin` or an empty disk.
    pub(super) fn rejoin(&mut self, number: Number) -> Result<(), Finding> {
        let Some(machine) = self.fleet.machine(number) else {
            return Ok(());
        };
        let node = self.durability.log(machine).node.unwrap_or_default();
        let reason = machine.unrequested_exit().unwrap_or_default();
        self.standbys.oracle.check_removal(number, node, &reason)?;
        let disk = machine.offline_disk();
        machine.disk.heal();
        if reason.contains("--rejoin") && !number.is_multiple_of(3) {
            self.fleet.set_rejoin(number);
        } else {
            let wiped = disk.remove_dir_all(&data()).and_then(|()| disk.sync_dir("/".as_ref()));
            wiped.map_err(|error| ("set-up", error.to_string()))?;
        }
        self.release_from_outage(number);
        self.update_join(number);
        self.to_start.push((self.world.now() + RESTART_DELAY, number));
        Ok(())
    }

    /// Makes a node of the first cluster join through the current voters.
    pub(super) fn update_join(&mut self, number: Number) -> Option<()> {
        let zone = self.voters_zone().filter(|_| self.fleet.has_standbys())?;
        self.fleet.join_through(number, &zone)
    }

    /// Completes the promotion that the operator has begun, and lets the old region return.
    pub(super) fn conclude_standbys(&mut self) -> Result<(), Finding> {
        if !self.fleet.has_standbys() || self.fleet.machine(FIRST).is_some_and(|first| first.is_destroyed) {
            return Ok(());
        }
        self.complete_promotion()?;
        self.return_region();
        // An interrupted promotion completes automatically, or the operator must stop the old voters and repeat it.
        if !self.until(ATTEMPT_MAX, |run| !run.has_pending_promotion())? {
            self.cut_region(None);
            self.complete_promotion()?;
            self.return_region();
        }
        if !self.until(STOP_MAX, |run| run.standbys.oracle.superseded.is_empty())? {
            return Err(("the old region stops", self.describe_nodes()));
        }
        let has_members = |run: &Run| run.fleet.of_cluster(FIRST).all(|machine| machine.status().is_some());
        if !self.until(SETTLE_MAX, has_members)? {
            return Err(("the old region rejoins", self.describe_nodes()));
        }
        Ok(())
    }

    fn complete_promotion(&mut self) -> Result<(), Finding> {
        let Some(outage) = self.standbys.outage.as_mut() else {
            return Ok(());
        };
        let (era, must_succeed) = (outage.era, outage.is_promotable && !self.standbys.oracle.may_dismiss);
        outage.reunite_standbys();
        self.heal();
        self.promote(None);
        let limit = if must_succeed { PROMOTION_MAX } else { ATTEMPT_MAX };
        if !self.until(limit, |run| run.standbys.oracle.era() > era)? && must_succeed {
            let error = self.standbys.requests.lock().last_error.clone();
            return Err(("a promotion succeeds", format!("{error}: {}", self.describe_nodes())));
        }
        Ok(())
    }

    /// Returns whether a node may have promised an era in which nothing is committed.
    fn has_pending_promotion(&self) -> bool {
        let is_pending = |machine: &Machine| {
            let committed = machine.observed.lock().log.as_ref().map(|log| log.read_committed());
            let era = committed.flatten().map(|(_, term)| Era::of(term)).unwrap_or_default();
            let era = era.max(self.standbys.oracle.era());
            durable_promises(machine).iter().any(|(promised, _)| *promised > era)
        };
        self.fleet.of_cluster(FIRST).any(is_pending)
    }

    /// Returns the epoch, and the role of each node.
    pub(super) fn show_standbys(&self) -> Option<Vec<String>> {
        let catalog = self.newest(FIRST)?.catalog();
        let names = |nodes: &std::collections::BTreeSet<machine::NodeId>| {
            let mut names = Vec::from_iter(nodes.iter().map(|node| format!(" {}", catalog.node_name(*node))));
            names.sort();
            names.concat()
        };
        Some(vec![
            format!("epoch {}", catalog.epoch()),
            format!("voters:{}", names(&catalog.voters)),
            format!("standbys:{}", names(&catalog.cluster.standby.counted)),
        ])
    }
}
