//! Operator actions on the cluster's members.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use client::wire::{MemberRequest, MembersRequest};
use environment::Environment;
use machine::NodeId;
use seachange::commands::recover::{Plan, Survivor};
use store::format::identity;
use store::state::{Backend, Error as BackendError};

use super::Run;
use crate::fleet::{FIRST, Machine, Number, PEER_PORT, data, name};
use crate::script::{Act, Area, Who};
use crate::world::{Host, JournalBackend, Nanos, SECOND};

/// The time limit for a recovery.
pub(super) const RECOVERY_MAX: Nanos = 60 * SECOND;

impl Run {
    pub(super) fn change_members(&mut self, act: &Act) -> Option<()> {
        let (lead, drained) = (Some(true), Some(true));
        match act {
            Act::Vote(nodes) => self.vote(nodes),
            Act::Expect => self.expect(),
            Act::GiveUp => {
                let operator = self.operator.clone();
                self.operate(async move { operator.give_up_members().await })
            }
            Act::Lead(who) => self.note(*who, MemberRequest { lead, drained: None }),
            Act::Drain(who) => self.note(*who, MemberRequest { lead: None, drained }),
            Act::Wipe(who) => self.wipe(*who),
            Act::Copy(who) => self.copy(*who),
            Act::PutBack(who) => self.put_back(*who),
            Act::PutBackIfDetectable(who) => self.put_back_if_detectable(*who),
            Act::Recover(who) => self.recover(self.who(*who)?),
            Act::RecoverWithout(nodes) => self.recover_without(nodes),
            _ => None,
        }
    }

    fn vote(&self, nodes: &[Number]) -> Option<()> {
        let asked = MembersRequest {
            voters: nodes.iter().copied().map(name).collect(),
            allow_degraded: true,
            ..MembersRequest::default()
        };
        let operator = self.operator.clone();
        self.operate(async move { Ok(operator.admin().change_members(&asked).await.map(drop)?) })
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
            let asked = MembersRequest {
                voters: voters.chain([newcomer]).collect(),
                join_first: true,
                allow_degraded: true,
                ..MembersRequest::default()
            };
            Ok(operator.admin().change_members(&asked).await.map(drop)?)
        })
    }

    fn note(&self, who: Who, asked: MemberRequest) -> Option<()> {
        let (operator, member) = (self.operator.clone(), name(self.who(who)?));
        self.operate(async move { Ok(operator.admin().note_member(&member, &asked).await.map(drop)?) })
    }

    /// Deletes a stopped node's data directory. The founder is never wiped, because it would then found a new cluster.
    pub(super) fn wipe(&mut self, who: Who) -> Option<()> {
        let number = self.who(who).filter(|number| *number > 1)?;
        let disk = self.off(who)?.offline_disk();
        self.excuse_damage(number, Area::Log);
        disk.remove_dir_all(&data()).ok()?;
        self.removed.remove(&number);
        disk.sync_dir(data().parent()?).ok()
    }

    fn copy(&mut self, who: Who) -> Option<()> {
        let machine = self.fleet.machine(self.off(who)?.number)?;
        machine.disk.copy();
        self.copies.insert(machine.number, self.durability.log(machine).last());
        Some(())
    }

    fn put_back(&mut self, who: Who) -> Option<()> {
        self.excuse_damage(self.off(who)?.number, Area::Log);
        self.off(who).map(|machine| machine.disk.put_back())
    }

    /// Restarts a node from its older copy, but only if the cluster can detect that. An undetected copy may lose
    /// acknowledged commands (see docs/runbooks/lost-node.md), so random plans must not start one.
    fn put_back_if_detectable(&mut self, who: Who) -> Option<()> {
        let number = self.who(who)?;
        let detectable = self.copy_is_detectable(number);
        self.fleet.kill(number);
        let put_back = detectable.and_then(|()| self.put_back(Who::Node(number)));
        self.fleet.start(number);
        put_back
    }

    fn copy_is_detectable(&self, number: Number) -> Option<()> {
        let leader = self.fleet.leader(FIRST).filter(|leader| *leader != number)?;
        let (leader, own) = (
            self.fleet.machine(leader)?.status()?,
            self.fleet.machine(number)?.status()?,
        );
        let matched = leader.members.iter().find(|member| member.node == own.node)?.matched?;
        // The copy may also hold entries that were not yet synced.
        let copied = self.copies.get(&number)?.0 + node::limits::ENTRIES_IN_FLIGHT_MAX as u64;
        (leader.term == own.term && matched.0 > copied).then_some(())
    }

    /// Returns the node's machine if the node is not running.
    fn off(&self, who: Who) -> Option<&Machine> {
        let machine = self.fleet.machine(self.who(who)?);
        machine.filter(|machine| machine.life.is_none())
    }

    /// Recovers the cluster from the data of a stopped node.
    fn recover(&self, number: Number) -> Option<()> {
        self.fleet.machine(number).filter(|machine| machine.life.is_none())?;
        self.workloads.abandon();
        self.operate(go_on(self.sites(&[number]), true))
    }

    /// Recovers the cluster without the nodes in `dead`. All nodes are stopped first, so that the most up-to-date
    /// survivor can be determined.
    fn recover_without(&mut self, dead: &[Number]) -> Option<()> {
        let all = self.numbers();
        all.iter().for_each(|number| self.fleet.kill(*number));
        self.to_start.clear();
        let left: Vec<Number> = all.into_iter().filter(|number| !dead.contains(number)).collect();
        let done = self.ask(RECOVERY_MAX, go_on(self.sites(&left), false));
        tracing::info!("recovered without {dead:?}: {done:?}");
        left.iter().for_each(|number| self.fleet.start(*number));
        matches!(done, Ok(Some(Ok(())))).then_some(())?;
        // Every second lost node is wiped. The others keep their data from the previous epoch.
        let empty = dead.iter().filter(|number| number.is_multiple_of(2));
        empty.filter_map(|number| self.wipe(Who::Node(*number))).for_each(drop);
        Some(())
    }

    pub(super) fn sites(&self, numbers: &[Number]) -> Vec<Site> {
        let machines = numbers.iter().filter_map(|number| self.fleet.machine(*number));
        let environment = |machine: &Machine| Environment {
            disk: machine.offline_disk(),
            ..self.outside.environment.clone()
        };
        machines.map(environment).map(Site).filter(Site::is_members).collect()
    }
}

/// The data directory of a stopped node.
pub(super) struct Site(Environment);

impl Site {
    /// Returns whether the directory's node has ever joined the cluster.
    fn is_members(&self) -> bool {
        let identity = identity::read(&*self.0.disk, &data()).ok().flatten();
        identity.is_some_and(|identity| identity.node != NodeId(0))
    }

    fn backend(&self, directory: &Path) -> Result<Arc<dyn Backend>, BackendError> {
        Ok(Arc::new(JournalBackend::open(&self.0.disk, directory)?))
    }

    async fn collect(&self) -> Result<node::Survivor, String> {
        node::collect(&self.0, |directory: &Path| self.backend(directory), &data()).await
    }
}

/// Recovers the cluster from `sites`, treating all other members as lost, as `seachange recover` does. Fails if no
/// recovery is needed, or if acknowledged commands may be lost and `loses` is false.
pub(super) async fn go_on(sites: Vec<Site>, loses: bool) -> anyhow::Result<()> {
    let mut survivors = Vec::new();
    for site in &sites {
        survivors.push(Survivor::from(site.collect().await.map_err(anyhow::Error::msg)?));
    }
    let is_here = |node: &u64| survivors.iter().any(|survivor| survivor.node == *node);
    let known = survivors.iter().flat_map(|survivor| survivor.names.keys().copied());
    let gone: BTreeSet<u64> = known.filter(|node| !is_here(node)).collect();
    let gone: Vec<String> = gone.iter().map(ToString::to_string).collect();
    let plan = Plan::of(&survivors, &gone, String::new())?;
    anyhow::ensure!(loses || !plan.may_lose, "commands may be lost");
    let site = sites
        .iter()
        .zip(&survivors)
        .find(|(_, survivor)| **survivor == plan.survivor);
    let (site, _) = site.ok_or_else(|| anyhow::anyhow!("the chosen survivor is not among the inspected nodes"))?;
    let (last, how) = plan.orders()?;
    let recovered = node::recover(&site.0, |directory: &Path| site.backend(directory), &data(), last, how).await;
    recovered.map(drop).map_err(anyhow::Error::msg)
}
