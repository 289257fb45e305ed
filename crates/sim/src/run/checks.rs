//! The checks that follow every step, and the failures that the script's own faults excuse.

use std::collections::BTreeSet;

use super::Run;
use crate::fleet::{FIRST, Number};
use crate::oracles::logged_errors;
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
    /// Returns whether the message reports damage that the script did not cause.
    fn is_unplanned(&self, number: Number, message: &str) -> bool {
        let is_of_log = message.contains("log is damaged") || message.contains("seachange rebuild");
        (is_of_log && !self.log.contains(&number)) || (message.contains("damaged") && !self.any.contains(&number))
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

    /// Returns whether the script's faults explain why a node has exited.
    pub(super) fn is_exit_excused(&self, number: Number, reason: &str) -> bool {
        self.excused.contains(&number) && !self.damage.is_unplanned(number, reason)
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
        self.fire_milestones(machine.number);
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
        let node = || self.fleet.of_incarnation(incarnation);
        if let Some(warning) = logged_errors::take_warning()
            && let Some(machine) = node()
        {
            machine.observed.lock().warning = Some(warning);
        }
        for complaint in logged_errors::take() {
            let number = node().map_or(0, |machine| machine.number);
            if complaint.contains(logged_errors::LOG_REVERTED) {
                if self.damage.log.is_empty() {
                    return Err(("follower logs never revert", format!("node {number}: {complaint}")));
                }
            } else if self.damage.is_unplanned(number, &complaint) {
                return Err(("no damage without a cause", format!("node {number}: {complaint}")));
            } else if self.excused.is_empty() && !self.is_caused_by_poison(&complaint) {
                return Err(("no complaint without a cause", format!("node {number}: {complaint}")));
            }
        }
        Ok(())
    }
}
