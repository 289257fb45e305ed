//! The operations of the combined suite that need control of the machines, and the record of overlapping operations.

use std::collections::BTreeSet;

use client::wire::MembersRequest;
use machine::{Catalog, Serving, Stage, Subject};

use super::Run;
use super::final_checks::SETTLE_MAX;
use super::members::{RECOVERY_MAX, recover_from};
use crate::fleet::{FIRST, Number, data, name};
use crate::oracles::staleness::Staleness;
use crate::oracles::watch::Finding;
use crate::script::{Area, NodeSelector, StandbyAction};
use crate::workloads::Operation;
use crate::world::SimDisk;

/// The states in which an operation can start, in the order of the report's columns.
pub const OPEN_STATES: [&str; 10] = [
    "upgrading",
    "revertible",
    "removed",
    "importing",
    "members",
    "following",
    "cutover",
    "fenced",
    "switched",
    "level-4",
];

/// Returns the open operations of a cluster, as elements of [`OPEN_STATES`].
fn open_states(catalog: &Catalog) -> BTreeSet<&'static str> {
    let open = catalog.changes.values().filter(|change| !change.stage.is_final());
    let mut states = BTreeSet::from_iter(open.filter_map(|change| match (&change.subject, change.stage) {
        (Subject::Application(_), Stage::Switched) => Some("revertible"),
        (Subject::Application(_), _) => Some("upgrading"),
        (Subject::Migration(migration), _) if migration.plan.from.is_empty() => Some("importing"),
        (Subject::Migration(_), _) => Some("following"),
        (Subject::Members(_), _) => Some("members"),
        (Subject::Takeover(_), Stage::Preparing) => Some("cutover"),
        (Subject::Takeover(_), Stage::Ready) => Some("fenced"),
        (Subject::Takeover(_), _) => Some("switched"),
        (Subject::Level(_) | Subject::Security(_), _) => None,
    }));
    states.extend((!catalog.removed.is_empty()).then_some("removed"));
    states.extend((catalog.cluster.level.0 == 4).then_some("level-4"));
    states
}

impl Run {
    pub(super) fn start_operation(&mut self, operation: Operation) -> Option<()> {
        let start = |run: &mut Run| match operation {
            Operation::Members => run.add_voter(),
            Operation::Lose if run.standbys.has_outage() => None,
            Operation::Lose => run.destroy_source(),
            Operation::Recover => run.recover_cluster(run.living_server()?),
            Operation::Restore => run.restore_first_cluster(),
            _ => Some(()),
        };
        match operation {
            Operation::Switchover => self.act_on_regions(StandbyAction::SwitchOver),
            Operation::Promote => {
                self.act_on_regions(StandbyAction::CutRegion(None))?;
                self.act_on_regions(StandbyAction::Promote(None))
            }
            _ => {
                self.note_overlap(operation, start)?;
                self.workloads.queue_operation(operation)
            }
        }
    }

    /// Calls `start`, and records the states in which it has started the operation.
    pub(super) fn note_overlap(
        &mut self,
        operation: Operation,
        start: impl FnOnce(&mut Run) -> Option<()>,
    ) -> Option<()> {
        let founders = self.fleet.founders().into_iter();
        let catalogs = founders.filter_map(|founder| Some(self.newest(founder)?.catalog()));
        let open: BTreeSet<_> = catalogs.flat_map(|catalog| open_states(&catalog)).collect();
        start(self)?;
        self.overlaps.extend(open.into_iter().map(|state| (operation, state)));
        Some(())
    }

    fn living_server(&self) -> Option<Number> {
        match self.workloads.destroyed() {
            Some(0) => self.second_founder(),
            Some(_) => Some(FIRST),
            None => self.serving(),
        }
    }

    fn numbers_of(&self, founder: Number) -> Vec<Number> {
        self.fleet.of_cluster(founder).map(|machine| machine.number).collect()
    }

    fn add_voter(&mut self) -> Option<()> {
        self.newest(FIRST)?;
        let number = self.fleet.add(true)?;
        self.fleet.start(number);
        let request = MembersRequest {
            voters: self.numbers_of(FIRST).into_iter().map(name).collect(),
            allow_degraded: true,
            ..MembersRequest::default()
        };
        let (operator, environment) = (self.operator.clone(), self.operator_process.environment.clone());
        self.operate(async move {
            environment.sleep(std::time::Duration::from_millis(500)).await;
            Ok(operator.admin().here().change_members(&request).await.map(drop)?)
        })
    }

    /// Destroys the cluster that serves or is fenced, if the other one follows it or has handed over to it.
    fn destroy_source(&mut self) -> Option<()> {
        let founders = [
            FIRST,
            self.second_founder().filter(|_| self.workloads.destroyed().is_none())?,
        ];
        let catalogs = [self.newest(founders[0])?.catalog(), self.newest(founders[1])?.catalog()];
        let side = (0..2).find(|side| {
            let (source, other) = (&catalogs[*side], &catalogs[1 - side]);
            let mut migrations = other.migrations_from(source.cluster.id);
            let is_source = matches!(source.cluster.service.serving, Serving::Here | Serving::Fenced { .. });
            is_source
                && (other.cluster.service.successor().is_some() || migrations.any(|it| !it.2.plan.is_for_topics()))
        })?;
        for number in self.numbers_of(founders[side]) {
            self.fleet.destroy(number);
            self.removed.insert(number);
        }
        self.workloads.disrupt(Some(side))
    }

    /// Recovers a cluster from its founder, unless that could undo a takeover.
    fn recover_cluster(&mut self, founder: Number) -> Option<()> {
        let service = self.newest(founder)?.catalog().cluster.service.clone();
        let own = self.fleet.machine(founder)?.cluster();
        if !service.predecessors.is_empty() || matches!(service.serving, Serving::TakingOver { .. }) {
            own.filter(|it| it.catalog().cluster.service == service)?;
        }
        self.stop_cluster(founder);
        let done = self.run_as_operator(RECOVERY_MAX, recover_from(self.data_directories(&[founder]), true));
        tracing::info!("recovered from node {founder}: {done:?}");
        self.restart_cluster(founder, matches!(done, Ok(Some(Ok(())))))
    }

    /// Restores the latest backup, unless that could predate a cutover.
    fn restore_first_cluster(&mut self) -> Option<()> {
        let never_fenced = |run: &Run| Some(run.newest(FIRST)?.catalog()).filter(|it| it.cluster.service.fences == 0);
        let catalog = never_fenced(self).filter(|_| self.fleet.bucket.is_some())?;
        self.living_server().filter(|founder| *founder == FIRST)?;
        let copy = self.copy_backup(node::backup::History::of(&catalog));
        let listed = copy.clone();
        let inventory = self.read_backup("set-up", async move { listed.inventory().await });
        let index = inventory.ok()?.spans().last()?.last;
        // The clusters have run while the backup was listed.
        never_fenced(self)?;
        self.stop_cluster(FIRST);
        self.on_disk(NodeSelector::Node(FIRST), SimDisk::heal);
        self.excuse_damage(FIRST, Area::Log);
        let disk = self.fleet.machine(FIRST)?.offline_disk();
        disk.remove_dir_all(&data()).ok()?;
        let restored = self.read_backup("set-up", copy.on_disk(disk).restore(index, data(), name(FIRST)));
        tracing::info!("restored to entry {index}: {restored:?}");
        self.restart_cluster(FIRST, true)
    }

    fn stop_cluster(&mut self, founder: Number) {
        let numbers = self.numbers_of(founder);
        numbers.iter().for_each(|number| self.fleet.kill(*number));
        self.to_start.retain(|(_, number)| !numbers.contains(number));
    }

    /// Starts a cluster's nodes. If its founder `is_rewound`, the others start empty.
    fn restart_cluster(&mut self, founder: Number, is_rewound: bool) -> Option<()> {
        let numbers = self.numbers_of(founder);
        if is_rewound {
            self.workloads.disrupt(None)?;
            self.watches.remove(&founder);
            self.durability.forget_commit(founder);
            self.staleness = Staleness::default();
            for number in numbers.iter().filter(|number| **number != founder) {
                self.wipe(NodeSelector::Node(*number));
            }
        }
        numbers.iter().for_each(|number| self.fleet.start(*number));
        is_rewound.then_some(())
    }

    /// Ends a run of the combined suite, whose workload makes the final checks itself.
    pub(super) fn conclude_combined(&mut self) -> Result<(), Finding> {
        self.workloads.stop_after(super::workloads::PROGRESS);
        if !self.until(SETTLE_MAX, |run| run.workloads.have_stopped())? {
            return Err(("workloads make progress", self.workloads.describe()));
        }
        self.workloads.check()?;
        self.await_agreement()
    }
}
