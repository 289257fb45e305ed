//! Operator actions on the cluster's members.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use client::wire::{MemberRequest, MembersRequest};
use environment::Environment;
use machine::NodeId;
use server::operator::recovery::{Plan, Survivor};
use store::format::identity;
use store::state::{Backend, Error as BackendError};

use super::Run;
use crate::fleet::{FIRST, Machine, Number, PEER_PORT, data, name};
use crate::script::{Action, Area, NodeSelector};
use crate::world::{Host, JournalBackend, Nanos, SECOND, SimDisk};

/// The time limit for a recovery.
pub(super) const RECOVERY_MAX: Nanos = 60 * SECOND;

impl Run {
    /// Performs an action that concerns the members. [`Run::perform`] handles all other actions of the operator.
    pub(super) fn change_members(&mut self, action: &Action) -> Option<()> {
        let (lead, drained) = (Some(true), Some(true));
        match action {
            Action::Vote(nodes) => self.vote(nodes),
            Action::Expect => self.expect(),
            Action::RestrictJoining => self.restrict_joining(),
            Action::Admit(number) => self.admit(*number),
            Action::AbortMembershipChange => {
                let operator = self.operator.clone();
                self.operate(async move { operator.abort_membership_change().await })
            }
            Action::Lead(who) => self.update_member(*who, MemberRequest { lead, drained: None }),
            Action::Drain(who) => self.update_member(*who, MemberRequest { lead: None, drained }),
            Action::Wipe(who) => self.wipe(*who),
            Action::Copy(who) => self.copy(*who),
            Action::RestoreCopy(who) => self.put_back(*who),
            Action::RestoreCopyIfDetectable(who) => self.put_back_if_detectable(*who),
            Action::Recover(who) => self.recover(self.resolve(*who)?),
            Action::RecoverWithout(nodes) => self.recover_without(nodes),
            other => unreachable!("{other} has no implementation"),
        }
    }

    fn vote(&self, nodes: &[Number]) -> Option<()> {
        let request = MembersRequest {
            voters: nodes.iter().copied().map(name).collect(),
            allow_degraded: true,
            ..MembersRequest::default()
        };
        let operator = self.operator.clone();
        self.operate(async move { Ok(operator.admin().change_members(&request).await.map(drop)?) })
    }

    fn expect(&mut self) -> Option<()> {
        let number = self.fleet.add(false)?;
        let newcomer = format!("{}={}", name(number), Host(number).address(PEER_PORT));
        let operator = self.operator.clone();
        self.operate(async move {
            let members = operator.admin().members().await?.members;
            let voters = members
                .iter()
                .filter(|member| member.voter)
                .map(|member| member.node.to_string());
            let request = MembersRequest {
                voters: voters.chain([newcomer]).collect(),
                join_first: true,
                allow_degraded: true,
                ..MembersRequest::default()
            };
            Ok(operator.admin().change_members(&request).await.map(drop)?)
        })
    }

    fn update_member(&self, who: NodeSelector, request: MemberRequest) -> Option<()> {
        let (operator, member) = (self.operator.clone(), name(self.resolve(who)?));
        self.operate(async move { Ok(operator.admin().update_member(&member, &request).await.map(drop)?) })
    }

    /// Deletes a stopped node's data directory. Does nothing if the node would then found a new cluster.
    pub(super) fn wipe(&mut self, who: NodeSelector) -> Option<()> {
        let number = self.resolve(who).filter(|number| self.rejoins_when_wiped(*number))?;
        let disk = self.stopped_machine(who)?.offline_disk();
        self.excuse_damage(number, Area::Log);
        disk.remove_dir_all(&data()).ok()?;
        self.note_wipe(number);
        self.removed.remove(&number);
        disk.sync_dir(data().parent()?).ok()
    }

    fn copy(&mut self, who: NodeSelector) -> Option<()> {
        let machine = self.fleet.machine(self.stopped_machine(who)?.number)?;
        machine.disk.copy();
        self.copies.insert(machine.number, self.durability.log(machine).last());
        Some(())
    }

    fn put_back(&mut self, who: NodeSelector) -> Option<()> {
        self.excuse_damage(self.stopped_machine(who)?.number, Area::Log);
        self.stopped_machine(who).map(|machine| machine.disk.restore_copy())
    }

    /// Restarts a node from the older copy of its disk, but only if the cluster can detect that. An undetected copy may
    /// lose acknowledged commands (see docs/runbooks/lost-node.md), so random plans must not start one.
    fn put_back_if_detectable(&mut self, who: NodeSelector) -> Option<()> {
        let number = self.resolve(who)?;
        let detectable = self.copy_is_detectable(number);
        self.fleet.kill(number);
        let put_back = detectable.and_then(|()| self.put_back(NodeSelector::Node(number)));
        self.fleet.start(number);
        put_back
    }

    fn copy_is_detectable(&self, number: Number) -> Option<()> {
        let leader = self.fleet.leader(FIRST).filter(|leader| *leader != number)?;
        let leader = self.fleet.machine(leader)?.status()?;
        let own = self.fleet.machine(number)?.status()?;
        let matched = leader.members.iter().find(|member| member.node == own.node)?.matched?;
        // The copy may also hold entries that were not yet synced.
        let copied = self.copies.get(&number)?.0 + node::limits::ENTRIES_IN_FLIGHT_MAX as u64;
        (leader.term == own.term && matched.0 > copied).then_some(())
    }

    /// Returns the node's machine if the node is not running.
    pub(super) fn stopped_machine(&self, who: NodeSelector) -> Option<&Machine> {
        self.machine(who).filter(|machine| machine.incarnation.is_none())
    }

    /// Recovers the cluster from the data of a stopped node.
    fn recover(&self, number: Number) -> Option<()> {
        self.stopped_machine(NodeSelector::Node(number))?;
        self.workloads.abandon();
        self.operate(recover_from(self.data_directories(&[number]), true))
    }

    /// Recovers the cluster without the nodes in `dead`. All nodes are stopped first, so that the most up-to-date
    /// survivor can be determined.
    fn recover_without(&mut self, dead: &[Number]) -> Option<()> {
        let all = self.numbers();
        all.iter().for_each(|number| self.fleet.kill(*number));
        self.to_start.clear();
        let left: Vec<Number> = all.into_iter().filter(|number| !dead.contains(number)).collect();
        let done = self.run_as_operator(RECOVERY_MAX, recover_from(self.data_directories(&left), false));
        tracing::info!("recovered without {dead:?}: {done:?}");
        left.iter().for_each(|number| self.fleet.start(*number));
        matches!(done, Ok(Some(Ok(())))).then_some(())?;
        // Every second lost node is wiped. The others keep their data from the previous epoch.
        let empty = dead.iter().filter(|number| number.is_multiple_of(2));
        empty
            .filter_map(|number| self.wipe(NodeSelector::Node(*number)))
            .for_each(drop);
        Some(())
    }

    pub(super) fn data_directories(&self, numbers: &[Number]) -> Vec<DataDirectory> {
        let machines = numbers.iter().filter_map(|number| self.fleet.machine(*number));
        let directory = |machine: &Machine| DataDirectory {
            environment: Environment {
                disk: machine.offline_disk(),
                ..self.operator_process.environment.clone()
            },
            disk: machine.disk.clone(),
        };
        machines.map(directory).filter(DataDirectory::has_joined).collect()
    }
}

/// The data directory of a stopped node.
pub(super) struct DataDirectory {
    environment: Environment,
    disk: SimDisk,
}

impl DataDirectory {
    /// Returns whether the directory's node has ever joined the cluster.
    fn has_joined(&self) -> bool {
        let identity = identity::read(&*self.environment.disk, &data()).ok().flatten();
        identity.is_some_and(|identity| identity.node != NodeId(0))
    }

    fn backend(&self, directory: &Path) -> Result<Arc<dyn Backend>, BackendError> {
        Ok(Arc::new(JournalBackend::open(&self.environment.disk, directory)?))
    }

    async fn collect(&self) -> Result<node::Survivor, node::RecoveryError> {
        node::collect(&self.environment, |directory: &Path| self.backend(directory), &data()).await
    }
}

/// Recovers the cluster from `sites`, treating all other members as lost, as `seachange recover` does. Fails if no
/// recovery is needed, or if acknowledged commands may be lost and `allow_loss` is false.
pub(super) async fn recover_from(sites: Vec<DataDirectory>, allow_loss: bool) -> anyhow::Result<()> {
    let mut survivors = Vec::new();
    for site in &sites {
        // After its timeout, the recovery would still hold the directory's lock when the node starts.
        site.disk.remove_delays();
        survivors.push(Survivor::from(site.collect().await.map_err(anyhow::Error::msg)?));
    }
    let is_here = |node: &u64| survivors.iter().any(|survivor| survivor.node == *node);
    let known = survivors.iter().flat_map(|survivor| survivor.names.keys().copied());
    let gone: BTreeSet<u64> = known.filter(|node| !is_here(node)).collect();
    let gone: Vec<String> = gone.iter().map(ToString::to_string).collect();
    let plan = Plan::of(&survivors, &gone, String::new())?;
    anyhow::ensure!(allow_loss || !plan.may_lose, "commands may be lost");
    let site = sites
        .iter()
        .zip(&survivors)
        .find(|(_, survivor)| **survivor == plan.survivor);
    let (site, _) = site.ok_or_else(|| anyhow::anyhow!("the chosen survivor is not among the inspected nodes"))?;
    let (last, how) = plan.to_recovery()?;
    let (backend, data) = (|directory: &Path| site.backend(directory), data());
    let mut recovered = node::recover(&site.environment, backend, &data, last, how.clone()).await;
    // The operator does what the error says. After any other error, the members may be started as they were.
    if matches!(recovered, Err(node::RecoveryError::Interrupted(_))) {
        site.disk.heal();
        recovered = node::recover(&site.environment, backend, &data, last, how).await;
    }
    recovered.map(drop).map_err(anyhow::Error::msg)
}
