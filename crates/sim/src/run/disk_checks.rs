//! The checks for disk faults that a cluster cannot mask: a quorum without space, and a quorum that has lost entries.

use client::wire::Code;
use node::log_code;

use super::Run;
use super::availability::send_command;
use crate::fleet::{FIRST, HTTP_PORT};
use crate::oracles::watch::Finding;
use crate::reader::TRANSFERS;
use crate::script::NodeSelector;
use crate::world::{Host, Nanos, SECOND};

const REACTION_MAX: Nanos = 10 * SECOND;

impl Run {
    pub(super) fn show_full_quorum(&mut self) -> Result<Vec<String>, Finding> {
        let leader = self.fleet.leader(FIRST).unwrap_or(FIRST);
        let command = send_command(self.operator_process.environment.clone(), leader, SECOND);
        let response = self.run_as_operator(REACTION_MAX, command)?;
        if !matches!(&response, Some(Err(error)) if error.code() == Code::DiskFull) {
            return Err((
                "a full quorum rejects writes",
                format!("a command returned {response:?}"),
            ));
        }
        let mut running = self.numbers();
        running.retain(|number| self.stopped_machine(NodeSelector::Node(*number)).is_none());
        for number in running {
            let admin = self.operator.admin().at(Host(number).address(HTTP_PORT).to_string());
            let read = self.run_as_operator(REACTION_MAX, async move { admin?.streams().await })?;
            if !matches!(read, Some(Ok(_))) {
                return Err(("a full quorum serves reads", format!("node {number} returned {read:?}")));
            }
        }
        let (admin, before) = (self.operator.admin().clone(), self.consumed.lock().committed);
        self.consumed.lock().trimmed = before;
        match self.run_as_operator(REACTION_MAX, async move { admin.trim_stream(TRANSFERS, before).await })? {
            Some(Ok(_)) => Ok(vec!["a command was rejected, and a trim succeeded".to_owned()]),
            failed => Err(("space can be freed", format!("a trim returned {failed:?}"))),
        }
    }

    pub(super) fn declare_only_copy(&mut self, who: NodeSelector) -> Option<()> {
        let holder = self.stopped_machine(who)?.number;
        self.only_copy = Some((holder, self.durability.forget_commit(FIRST)?.entry));
        // The other nodes will reuse the indexes of the lost entries.
        self.watches.remove(&FIRST);
        Some(())
    }

    pub(super) fn show_only_copy(&mut self) -> Result<Vec<String>, Finding> {
        const ORACLE: &str = "the only copy is kept";
        let (holder, entry) = self
            .only_copy
            .ok_or((ORACLE, "the script has declared none".to_owned()))?;
        let has_stopped = |run: &Run| {
            run.fleet
                .machine(holder)
                .is_some_and(|it| it.has_logged(log_code::HISTORY_CONFLICT))
        };
        if !self.until(REACTION_MAX, has_stopped)? {
            return Err((
                ORACLE,
                format!("node {holder} reports no conflict: {}", self.describe_nodes()),
            ));
        }
        if !self
            .fleet
            .machine(holder)
            .is_some_and(|machine| self.durability.log(machine).holds(entry))
        {
            return Err((ORACLE, format!("node {holder} no longer has entry {}", entry.0)));
        }
        Ok(vec!["the node has stopped serving, and has its entries".to_owned()])
    }
}
