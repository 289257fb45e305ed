//! The checks that run after every step, and the tracking of failures that are expected because the script injected a
//! fault.

use std::collections::BTreeSet;

use node::log_code;

use super::Run;
use crate::fleet::{FIRST, Number};
use crate::oracles::logged_errors::{self, LogEvent};
use crate::oracles::watch::Finding;
use crate::script::{Area, Event};
use crate::world::{IncarnationId, Message};

/// Nodes whose files the script has damaged. An I/O error or a crash does not justify damage on any other node.
#[derive(Default)]
pub(super) struct Damage {
    any: BTreeSet<Number>,
    log: BTreeSet<Number>,
}

impl Damage {
    /// Returns whether an error with `code` reports damage that the script did not cause.
    fn is_unplanned(&self, number: Number, code: &str) -> bool {
        match code {
            log_code::LOG_DAMAGED => !self.log.contains(&number),
            log_code::DATA_DAMAGED => !self.any.contains(&number),
            _ => false,
        }
    }
}

impl Run {
    /// Records that the script is about to damage a part of a node's files.
    pub(super) fn excuse_damage(&mut self, number: Number, area: Area) {
        self.excused.insert(number);
        self.damage.any.insert(number);
        if area == Area::Log
            && let Some(machine) = self.fleet.machine(number)
        {
            self.damage.log.insert(number);
            self.durability.excuse_loss(machine);
        }
    }

    /// Checks the Raft messages that the last step has sent.
    pub(super) fn check_messages(&mut self) -> Result<(), Finding> {
        for (host, message) in self.network.take_messages() {
            let Some(sender) = self.fleet.machine(host.0) else {
                continue;
            };
            self.durability.check_message(sender, message)?;
            let event = match message {
                Message::Append => Event::Append,
                Message::AppendSuccess { has_entries: true, .. } => Event::AppendAck,
                Message::AppendSuccess { has_entries: false, .. } => continue,
                Message::VoteGranted { .. } => Event::Vote,
            };
            self.triggers.fire(event, || Some(host.0));
        }
        Ok(())
    }

    /// Checks the Raft state of the node that ran last.
    pub(super) fn check_node(&mut self, incarnation: IncarnationId, is_raft_task: bool) -> Result<(), Finding> {
        let Some(machine) = self.fleet.of_incarnation(incarnation) else {
            return Ok(());
        };
        if self.only_copy.is_some_and(|(holder, _)| holder == machine.number) {
            return Ok(());
        }
        self.one_cluster.check(machine)?;
        let watch = self.watches.entry(machine.founder).or_default();
        if is_raft_task && !watch.has_raft_changed(machine) {
            return Ok(());
        }
        let changes = watch.check(machine)?;
        for (occurred, event) in [(changes.started, Event::Start), (changes.elected, Event::Election)] {
            if occurred {
                self.triggers.fire(event, || Some(machine.number));
            }
        }
        if let Some(commit) = changes.commit {
            self.durability.check_commit(&self.fleet, machine.founder, commit)?;
        }
        self.staleness.check(machine)?;
        if let Some(cluster) = machine.cluster() {
            self.admissions.lock().check(&cluster.catalog())?;
            self.tolerance.check(&cluster.catalog(), self.world.now())?;
        }
        let number = machine.number;
        if self.fleet.has_standbys() {
            self.check_promotions(number, changes.promotion)?;
        }
        self.fire_milestones(number);
        Ok(())
    }

    /// Checks the response that a client has just received.
    pub(super) fn check_client(&mut self) -> Result<(), Finding> {
        let mut history = self.shared.history.lock();
        let (stale, acknowledged) = (history.stale_read.take(), history.acknowledged);
        drop(history);
        // The indexes of two clusters are not comparable.
        if let Some(what) = stale.filter(|_| self.second_founder().is_none()) {
            return Err(("reads see acknowledged writes", what));
        }
        if std::mem::replace(&mut self.acknowledged, acknowledged) == acknowledged {
            return Ok(());
        }
        self.triggers.fire(Event::Ack, || self.fleet.leader(FIRST));
        self.durability.check_again(&self.fleet)
    }

    /// Checks the warnings and errors that the last step has logged.
    pub(super) fn check_logged_errors(&mut self, incarnation: IncarnationId) -> Result<(), Finding> {
        if let Some(warning) = logged_errors::take_warning()
            && let Some(machine) = self.fleet.of_incarnation(incarnation)
        {
            machine.observed.lock().warning = Some(warning);
        }
        for LogEvent { code, text } in logged_errors::take() {
            let number = self
                .fleet
                .of_incarnation(incarnation)
                .map_or(0, |machine| machine.number);
            let violation = |oracle| Err((oracle, format!("node {number}: {text}")));
            let is_poison = self.poisoned && code == log_code::ENTRY_FAILED;
            if code == logged_errors::LOG_REVERTED {
                if self.damage.log.is_empty() {
                    return violation("follower logs never revert");
                }
            } else if code == log_code::HISTORY_CONFLICT && self.may_have_diverged(number) {
                tracing::info!("node {number} has entries that a promotion has discarded");
            } else if code == log_code::HISTORY_CONFLICT && self.only_copy.is_none_or(|(holder, _)| holder != number) {
                return violation("no conflict without a cause");
            } else if self.damage.is_unplanned(number, &code) {
                return violation("no damage without a cause");
            } else if self.excused.is_empty() && !is_poison {
                return violation("no unexpected errors");
            }
            if let Some(machine) = self.fleet.of_incarnation(incarnation) {
                machine.observed.lock().error_codes.insert(code);
            }
        }
        Ok(())
    }
}
