//! The implementation of each action of a script.

use std::future::Future;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::wire::RaiseRequest;
use machine::{Cluster, Level};
use node::request_rebuild;
use server::operator::package::PlanOptions;

use super::Run;
use crate::burst::BurstClient;
use crate::fleet::{FIRST, Fleet, HTTP_PORT, Machine, Number, PEER_PORT, data};
use crate::operator::{self, Operator, Step};
use crate::reader::TRANSFERS;
use crate::script::{Action, Area, NodeSelector, Port};
use crate::world::{DiskFault, Host, Incarnation, Link, MILLISECOND, SimDisk};

impl Run {
    /// Resolves `who` to a node, if one currently matches.
    pub(super) fn resolve(&self, who: NodeSelector) -> Option<Number> {
        match who {
            NodeSelector::Node(number) => self.fleet.machine(number).map(|machine| machine.number),
            NodeSelector::Leader => self.fleet.leader(FIRST),
            NodeSelector::SecondLeader => self.fleet.leader(self.second_founder()?),
            NodeSelector::EventNode => self.triggers.that,
            NodeSelector::Marked(rank) => self.triggers.marked.get(usize::from(rank)).copied(),
            NodeSelector::Follower => {
                let leader = self.fleet.leader(FIRST);
                let mut machines = self.fleet.of_cluster(FIRST);
                let follower = machines.find(|machine| machine.incarnation.is_some() && Some(machine.number) != leader);
                follower.map(|machine| machine.number)
            }
        }
    }

    /// Returns the machine of the node that `who` currently selects.
    pub(super) fn machine(&self, who: NodeSelector) -> Option<&Machine> {
        self.fleet.machine(self.resolve(who)?)
    }

    /// Performs an action. Does nothing if the action's target node does not exist.
    pub(super) fn act(&mut self, action: &Action) {
        self.world.trace(format_args!("act {action}"));
        // The log shows the simulated time of the current environment.
        environment::enter(&self.operator_process.environment, || tracing::info!("act: {action}"));
        if self.try_act(action).is_some() {
            let verb = action.to_string();
            self.acted.push(verb.split(' ').next().unwrap_or_default().to_owned());
        }
        self.enforce_outage();
    }

    /// Performs an action, and returns `None` if it had no target.
    fn try_act(&mut self, action: &Action) -> Option<()> {
        match action {
            Action::After(delay, action) => self.schedule(*delay, action),
            Action::Bucket(fault) => self.set_bucket_fault(*fault),
            Action::CutBucket(who) => self.cut_bucket(self.resolve(*who)?),
            Action::Standby(action) => self.act_on_regions(*action),
            Action::Mark => self.mark(),
            Action::Burst {
                clients,
                ms,
                value_bytes_max,
            } => self.burst(*clients, *ms, *value_bytes_max),
            Action::Stall(who, kind, ms) => self.on_disk(*who, |disk| disk.stall(*kind, ms * MILLISECOND)),
            Action::Delay(from, to, ms) => self.on_link(*from, *to, |link| link.latency = ms * MILLISECOND),
            Action::DelayAcks(from, to, ms) => self.on_link(*from, *to, |link| link.ack_delay = ms * MILLISECOND),
            Action::Kill(who) => self.resolve(*who).map(|number| self.fleet.kill(number)),
            Action::PowerLoss(who) => self.resolve(*who).map(|number| self.fleet.lose_power(number)),
            Action::Start(who) => self.resolve(*who).map(|number| self.fleet.start(number)),
            Action::Stop(who) => self.resolve(*who).map(|number| self.fleet.request_stop(number)),
            Action::Rebuild(who) => self.resolve(*who).map(|number| self.rebuild(number)),
            Action::Pause(who) => self.on_incarnation(*who, Incarnation::pause),
            Action::Resume(who) => self.on_incarnation(*who, Incarnation::resume),
            Action::Slow(who, ms) => self.on_incarnation(*who, |incarnation| incarnation.set_lag(ms * MILLISECOND)),
            Action::ClockSkew(who, ms) => self.machine(*who).map(|machine| machine.clock.set_wall_offset(*ms)),
            Action::PowerLossDuringIo(who, operations) => {
                self.on_faulty_disk(*who, |disk| disk.lose_power_after(*operations))
            }
            Action::DiskFull(who, bytes) => self.on_faulty_disk(*who, |disk| disk.add_fault(DiskFault::Full(*bytes))),
            Action::SyncFails(who) => self.on_faulty_disk(*who, |disk| disk.add_fault(DiskFault::SyncFails)),
            Action::Flip(who, area) => self.flip(*who, *area),
            Action::Truncate(who, area) => self.lose_file(*who, *area, false),
            Action::Delete(who, area) => self.lose_file(*who, *area, true),
            Action::OnlyCopy(who) => self.declare_only_copy(*who),
            Action::ReadsHang(who) => self.on_faulty_disk(*who, |disk| disk.add_fault(DiskFault::ReadsHang)),
            Action::Bandwidth(from, to, rate) => {
                self.on_link(*from, *to, |link| link.byte_time = 8 * MILLISECOND / rate.max(&1))
            }
            Action::Remove(who, area) => self.remove(*who, *area),
            Action::DiskSlow(who, times) => self.on_disk(*who, |disk| disk.add_fault(DiskFault::Slow(*times))),
            Action::HealDisk(who) => self.on_disk(*who, SimDisk::heal),
            Action::Cut(from, to) => self.on_link(*from, *to, |link| link.cut = true),
            Action::Withhold(from, to) => self.on_link(*from, *to, |link| link.withholds = true),
            Action::HealLink(from, to) => self.on_link(*from, *to, |link| *link = Link::default()),
            Action::Lossy(from, to, per_mille) => self.on_link(*from, *to, |link| link.loss_per_mille = *per_mille),
            Action::Latency(from, to, ms) => self.on_link(*from, *to, |link| link.jitter = ms * MILLISECOND),
            Action::WideArea(ms) => self.set_apart(*ms),
            Action::Hang(one, other) => self.hang(*one, *other),
            Action::BlockClients(who) => self
                .resolve(*who)
                .map(|number| self.network.block_port(Host(number), HTTP_PORT)),
            Action::Repeat(who, port) => {
                let port = if *port == Port::Peers { PEER_PORT } else { HTTP_PORT };
                (self.network.repeat(Host(self.resolve(*who)?), port) > 0).then_some(())
            }
            Action::On(event, action) => self.arm(*event, action),
            Action::Restart(who, ms) => self.restart(*who, *ms),
            Action::CompileTime(who, ms) => self
                .fleet
                .set_compile_time(self.resolve(*who)?, Duration::from_millis(*ms)),
            operation => self.perform(operation),
        }
    }

    /// Performs an action of the operator or of a client.
    fn perform(&mut self, action: &Action) -> Option<()> {
        match action {
            Action::Upgrade(name, version, _)
            | Action::UpgradeUnlessConfirmed(name, version, _)
            | Action::UpgradeOnceRehearsed(name, version, _) => self.upgrade(name, *version, options(action)),
            Action::Approve(name) => self.decide(name, Step::Approve),
            Action::Confirm(name) => self.decide(name, Step::Confirm),
            Action::Replaced(name, version) => self.replaced(name, *version),
            Action::Watch => self.watch_accounts(),
            Action::Trim => self.trim(),
            Action::Poison => self.poison(),
            Action::Skip => self.skip_failing(),
            Action::Revert(name) => self.decide(name, Step::Revert),
            Action::Finalize(name) => self.decide(name, Step::Finalize),
            Action::Abort(name) => self.decide(name, Step::Abort),
            // The result is observable in the node, so it is ignored here.
            Action::Snapshot(who) => self.at_node(*who, |cluster| async move { drop(cluster.snapshot().await) }),
            Action::Verify(who) => self.at_node(*who, |cluster| async move { drop(cluster.scan_disk().await) }),
            Action::Binary(who, level) => self.fleet.set_binary(self.resolve(*who)?, Level(*level)),
            Action::Raise => self.raise(&self.operator),
            Action::Set(name, value) => self.set(name, *value),
            Action::PreferZones(zones) => self.prefer_zones(zones),
            Action::LoseZone(zone) => self.in_zone(zone, Fleet::lose_power),
            Action::StartZone(zone) => self.in_zone(zone, Fleet::start),
            Action::PartitionClusters => self.partition_clusters(),
            Action::RaiseSecond => self.raise(&self.second_operator),
            Action::Migrate => self.migrate(),
            Action::Switch(hold_ms) => self.switch(*hold_ms),
            Action::Step(step) => self.workloads.queue(*step),
            Action::Operate(operation) => self.start_operation(*operation),
            Action::Reopen => self.reopen(),
            Action::RecoverFounder => self.recover_founder(),
            Action::OpenSessions => self.open_sessions(),
            Action::Join => self.fleet.add(false).map(|number| self.fleet.start(number)),
            Action::JoinAsLearner => self.fleet.add(true).map(|number| self.fleet.start(number)),
            Action::Heal => {
                self.heal();
                Some(())
            }
            other => self.change_members(other),
        }
    }

    fn on_incarnation(&self, who: NodeSelector, change: impl FnOnce(&Incarnation)) -> Option<()> {
        self.machine(who)?.incarnation.as_ref().map(change)
    }

    pub(super) fn on_disk(&self, who: NodeSelector, change: impl FnOnce(&SimDisk)) -> Option<()> {
        self.machine(who).map(|machine| change(&machine.disk))
    }

    /// Injects a disk fault. From now on, an exit of the node is not a violation.
    fn on_faulty_disk(&mut self, who: NodeSelector, change: impl FnOnce(&SimDisk)) -> Option<()> {
        let number = self.resolve(who)?;
        self.excused.insert(number);
        self.on_disk(NodeSelector::Node(number), change)
    }

    fn flip(&mut self, who: NodeSelector, area: Area) -> Option<()> {
        let number = self.resolve(who)?;
        self.excuse_damage(number, area);
        let machine = self.fleet.machine(number)?;
        if area == Area::Log {
            self.durability.excuse_corruption(machine);
        }
        let flipped = machine.disk.flip_bit(directory(area));
        tracing::info!("flipped {flipped:?}");
        Some(())
    }

    fn lose_file(&mut self, who: NodeSelector, area: Area, deletes: bool) -> Option<()> {
        self.excuse_damage(self.stopped_machine(who)?.number, area);
        let path = self.machine(who)?.disk.lose_file(directory(area), deletes)?;
        tracing::info!("damaged {}", path.display());
        Some(())
    }

    fn burst(&mut self, clients: u64, ms: u64, value_bytes_max: u64) -> Option<()> {
        let (incarnation, rng) = &mut self.bursts;
        let addresses = &self.shared.addresses;
        for number in 0..usize::try_from(clients).ok()? {
            let writes = (number / addresses.len()).is_multiple_of(2);
            let client = BurstClient {
                shared: self.shared.clone(),
                address: addresses[number % addresses.len()].clone(),
                value_bytes_max: writes.then_some(value_bytes_max),
                until: self.world.now() + ms * MILLISECOND,
                rng: rng.fork(),
            };
            incarnation
                .environment
                .spawn("client", client.run(incarnation.environment.clone()));
        }
        Some(())
    }

    fn on_link(&self, from: NodeSelector, to: NodeSelector, change: impl FnOnce(&mut Link)) -> Option<()> {
        let (from, to) = (self.resolve(from)?, self.resolve(to)?);
        self.network.set_link(Host(from), Host(to), change);
        Some(())
    }

    fn hang(&self, one: NodeSelector, other: NodeSelector) -> Option<()> {
        let (one, other) = (self.resolve(one)?, self.resolve(other)?);
        (self.network.hang(Host(one), Host(other)) > 0).then_some(())
    }

    fn set_apart(&self, ms: u64) -> Option<()> {
        for from in self.numbers() {
            for to in self.numbers().into_iter().filter(|to| *to != from) {
                self.network.set_link(Host(from), Host(to), |link| {
                    link.latency = ms * MILLISECOND / 2;
                    link.jitter = link.latency / 5;
                    link.loss_per_mille = 10;
                });
            }
        }
        Some(())
    }

    fn trim(&self) -> Option<()> {
        let (operator, before) = (self.operator.clone(), self.consumed.lock().committed);
        self.consumed.lock().trimmed = before;
        self.operate(async move { Ok(operator.admin().trim_stream(TRANSFERS, before).await.map(drop)?) })
    }

    fn raise(&self, operator: &Operator) -> Option<()> {
        let (operator, request) = (operator.clone(), RaiseRequest::default());
        self.operate(async move { Ok(operator.admin().raise_level(&request).await.map(drop)?) })
    }

    fn set(&self, name: &str, value: u64) -> Option<()> {
        let (operator, name) = (self.operator.clone(), name.to_owned());
        self.operate(async move { Ok(operator.admin().change_setting(&name, Some(value)).await.map(drop)?) })
    }

    fn upgrade(&self, name: &str, version: u32, options: PlanOptions) -> Option<()> {
        let (operator, name) = (self.operator.clone(), name.to_owned());
        self.operate(async move { operator.upgrade(&name, version, &options).await.map(drop) })
    }

    fn poison(&mut self) -> Option<()> {
        self.poisoned = true;
        let (operator, shared) = (self.operator.clone(), self.shared.clone());
        self.operate(async move {
            let code = operator.poison().await?;
            shared.history.lock().error(code);
            Ok(())
        })
    }

    fn skip_failing(&self) -> Option<()> {
        let operator = self.operator.clone();
        self.operate(async move { operator.skip_failing().await })
    }

    fn replaced(&self, application: &str, version: u32) -> Option<()> {
        let (operator, application) = (self.operator.clone(), application.to_owned());
        let shared = self.shared.clone();
        self.operate(async move {
            let refusals = operator.upload_mismatched_module(&application, version).await?;
            let mut history = shared.history.lock();
            refusals.iter().for_each(|code| history.error(code));
            Ok(())
        })
    }

    pub(super) fn decide(&self, application: &str, step: Step) -> Option<()> {
        let (operator, application) = (self.operator.clone(), application.to_owned());
        self.operate(async move { operator.step(&application, step).await })
    }

    /// Runs an operator action in the background, while the simulation continues.
    pub(super) fn operate(&self, work: impl Future<Output = anyhow::Result<()>> + Send + 'static) -> Option<()> {
        self.operator_process.environment.spawn("operator", async move {
            if let Err(error) = work.await {
                // Both rejections and timeouts are acceptable. Their effects are visible in the changes.
                tracing::info!("operator action failed: {error:#}");
            }
        });
        Some(())
    }

    fn at_node<F>(&self, who: NodeSelector, ask: impl FnOnce(Arc<dyn Cluster>) -> F) -> Option<()>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let machine = self.machine(who)?;
        let cluster = machine.cluster()?;
        let incarnation = machine.incarnation.as_ref()?;
        incarnation.environment.spawn("operator's question", ask(cluster));
        Some(())
    }

    fn remove(&mut self, who: NodeSelector, area: Area) -> Option<()> {
        let number = self.resolve(who)?;
        let disk = self.stopped_machine(who)?.offline_disk();
        self.excuse_damage(number, area);
        let part = directory(area).trim_matches('/');
        let entries = disk.list(&data()).ok()?;
        let is_part = |path: &Path| {
            path.file_name()
                .is_some_and(|name| name.to_string_lossy().starts_with(part))
        };
        for entry in entries.iter().filter(|entry| entry.is_dir && is_part(&entry.path)) {
            disk.remove_dir_all(&entry.path).ok()?;
        }
        disk.sync_dir(&data()).ok()
    }

    /// Orders a rebuild of a stopped node, as `seachange rebuild` does.
    pub(super) fn rebuild(&mut self, number: Number) {
        let Some(machine) = self.stopped_machine(NodeSelector::Node(number)) else {
            return;
        };
        let ordered = request_rebuild(&machine.offline_disk(), &data(), "the simulation's operator");
        self.only_copy.take_if(|(holder, _)| *holder == number);
        let ordered = ordered.map_err(|error| error.to_string());
        self.excuse_damage(number, Area::Log);
        self.world.trace(format_args!("rebuild {number} {ordered:?}"));
        tracing::info!("rebuild {number}: {ordered:?}");
    }

    /// Clears all faults, and starts or resumes every node that was not removed.
    pub(super) fn heal(&mut self) {
        self.network.heal();
        self.enforce_outage();
        self.set_bucket_fault(crate::world::BucketFault::Sound);
        for number in self.numbers() {
            let Some(machine) = self.fleet.machine(number) else {
                continue;
            };
            machine.disk.heal();
            machine.clock.set_wall_offset(0);
            if let Some(incarnation) = &machine.incarnation {
                incarnation.set_lag(0);
                incarnation.resume();
            }
            if !self.removed.contains(&number) {
                self.fleet.start(number);
            }
        }
        self.to_start.clear();
    }
}

fn directory(area: Area) -> &'static str {
    match area {
        Area::Log => "/log/",
        Area::State => "/state",
        Area::Streams => "/streams/",
        Area::Snapshots => "/snapshots/",
    }
}

/// Returns the plan options for an upgrade action.
fn options(action: &Action) -> PlanOptions {
    let mut options = PlanOptions::default();
    match action {
        Action::Upgrade(_, _, finalize) => options.finalize = *finalize,
        Action::UpgradeUnlessConfirmed(_, _, seconds) => options.confirm_within = Some(Duration::from_secs(*seconds)),
        Action::UpgradeOnceRehearsed(_, _, commands) => options.rehearse = Some(operator::rehearsal(*commands)),
        _ => {}
    }
    // Ledger 3 cannot convert some rows, and must get past the row check to exercise the other safeguards.
    options.skip_scan = matches!(
        action,
        Action::Upgrade(_, 3, _) | Action::UpgradeUnlessConfirmed(_, 3, _) | Action::UpgradeOnceRehearsed(_, 3, _)
    );
    options
}
