//! Starts the script's workloads, and checks after the faults that each makes progress and finishes.

use super::final_checks::SETTLE_MAX;
use super::{Run, SET_UP_MAX};
use crate::fleet::{FIRST, HTTP_PORT, Machine, data, start_client_machine};
use crate::oracles::watch::Finding;
use crate::script::Script;
use crate::workloads::{Target, Workload, calls, releases, witness};
use crate::world::{Host, Rng};

/// The host number of the first workload's machine.
pub(super) const HOST_FIRST: u8 = 90;
/// The machine of the reverts workload. The host number that follows from its position belongs to the stream reader.
const REVERTS_HOST: Host = Host(87);
/// Operations that each workload must complete after the faults have ended.
pub(super) const PROGRESS: u64 = 3;
const OWNER_SECRET_BYTES_MAX: usize = 4096;

impl Run {
    pub(super) fn start_workloads(&mut self, script: &Script) -> Result<(), Finding> {
        if script.workloads.is_empty() {
            return Ok(());
        }
        if script.second_nodes > 0
            && let Some(workload) = script.workloads.iter().find(|it| !it.supports_takeover())
        {
            let what = format!("the {workload} workload does not support two clusters");
            return Err(("set-up", what));
        }
        let target = Target {
            addresses: self.addresses.clone(),
            successor: self
                .second_founder()
                .map(|it| self.fleet.addresses(it))
                .unwrap_or_default(),
            owners: self.fleet.of_cluster(FIRST).filter_map(owner).collect(),
        };
        for &workload in &script.workloads {
            let rng = Rng::new(script.seed, &workload.to_string());
            let host = if workload == Workload::Calls {
                calls::RECEIVER
            } else if matches!(
                workload,
                Workload::Reverts
                    | Workload::Steps
                    | Workload::Conversions
                    | Workload::KafkaImport
                    | Workload::KafkaAdmin
            ) {
                REVERTS_HOST
            } else if workload == Workload::Releases {
                releases::HOST
            } else if workload.is_combined() {
                witness::HOST
            } else {
                Host(HOST_FIRST + workload as u8)
            };
            let incarnation = start_client_machine(&self.world, &self.network, &rng, host);
            let started = self
                .workloads
                .start(workload, &incarnation.environment, target.clone(), rng);
            started.map_err(|error| ("set-up", error.to_string()))?;
            self.clients.push(incarnation);
        }
        // At a lower level, the workloads set themselves up later, during the faults.
        if self.supports_workloads() && !self.until(SET_UP_MAX, |run| run.workloads.have_completed(1))? {
            return Err(("set-up", self.workloads.describe()));
        }
        Ok(())
    }

    pub(super) fn finish_workloads(&mut self) -> Result<(), Finding> {
        if self.workloads.have_stopped() {
            return self.workloads.check();
        }
        // A node that is still replaying its log may not show the cluster's level yet.
        self.until(SETTLE_MAX, |run| run.agrees() || run.supports_workloads())?;
        if !self.supports_workloads() {
            self.workloads.abandon();
        }
        self.workloads.stop_after(PROGRESS);
        if !self.until(SETTLE_MAX, |run| run.workloads.have_stopped())? {
            return Err(("workloads make progress", self.workloads.describe()));
        }
        self.workloads.check()
    }

    fn supports_workloads(&self) -> bool {
        let catalog = self.newest(FIRST).map(|cluster| cluster.catalog());
        catalog.is_some_and(|catalog| self.workloads.features().all(|feature| catalog.has(feature)))
    }
}

/// Returns a node's HTTP address and the secret of its data directory.
fn owner(machine: &Machine) -> Option<(String, String)> {
    let path = server::owner::path(&data());
    let secret = machine.offline_disk().read_whole(&path, OWNER_SECRET_BYTES_MAX).ok()?;
    let address = Host(machine.number).address(HTTP_PORT).to_string();
    Some((address, String::from_utf8(secret).ok()?))
}
