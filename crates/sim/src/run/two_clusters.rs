//! Actions and checks for two clusters that take over from each other.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::wire::ConfirmedReopenRequest;
use machine::{Catalog, Cluster, Migration, Serving, Stage, Subject};

use super::Run;
use super::feed_check::balances;
use super::final_checks::SETTLE_MAX;
use super::shows::without_numbers;
use crate::fleet::{FIRST, Machine, Number};
use crate::oracles::watch::Finding;
use crate::world::{Host, SECOND};

impl Run {
    /// Returns the founder of the second cluster, if there is one.
    pub(super) fn second_founder(&self) -> Option<Number> {
        self.fleet.founders().into_iter().find(|founder| *founder != FIRST)
    }

    /// Returns the founder of the cluster that serves the first cluster's clients, or `None` while that is undecided.
    pub(super) fn serving(&self) -> Option<Number> {
        let Some(second) = self.second_founder() else {
            return Some(FIRST);
        };
        match self.newest(FIRST)?.catalog().cluster.service.serving {
            Serving::Here => Some(FIRST),
            Serving::HandedOver { .. } => self.newest(second)?.catalog().serves().then_some(second),
            Serving::Fenced { .. } | Serving::TakingOver { .. } | Serving::Unresolved { .. } => None,
        }
    }

    /// Returns the node of a cluster with the highest applied index in the latest epoch.
    pub(super) fn newest(&self, founder: Number) -> Option<Arc<dyn Cluster>> {
        let serving = self.fleet.of_cluster(founder).filter_map(Machine::cluster);
        serving.max_by_key(|cluster| (cluster.catalog().epoch(), cluster.status().applied))
    }

    /// Returns a node of the cluster that is not serving the clients, if there is one.
    fn idle(&self) -> Option<Arc<dyn Cluster>> {
        let (second, serving) = (self.second_founder()?, self.serving()?);
        self.newest(if serving == FIRST { second } else { FIRST })
    }

    /// Returns whether all migrations to the idle cluster have caught up and are following the serving cluster.
    pub(super) fn follows(&self) -> bool {
        self.idle().is_some_and(|cluster| all_follow(&cluster.catalog()))
    }

    /// Cuts every link between the two clusters.
    pub(super) fn partition_clusters(&self) -> Option<()> {
        let second = self.second_founder()?;
        let numbers = |founder| self.fleet.of_cluster(founder).map(|machine| machine.number);
        for one in numbers(FIRST) {
            for other in numbers(second) {
                for (from, to) in [(one, other), (other, one)] {
                    self.network.set_link(Host(from), Host(to), |link| link.cut = true);
                }
            }
        }
        Some(())
    }

    /// Starts migrations from the first cluster to the second.
    pub(super) fn migrate(&self) -> Option<()> {
        self.second_founder()?;
        let (here, there) = (self.operator.clone(), self.second_operator.clone());
        self.operate(async move { there.follow(&here).await })
    }

    /// Starts a takeover by the cluster that is not serving.
    pub(super) fn switch(&self, hold_ms: u64) -> Option<()> {
        let (here, there) = (self.operator.clone(), self.second_operator.clone());
        let is_first = self.serving()? == FIRST;
        self.second_founder()?;
        self.operate(async move {
            if is_first {
                there.take_over(&here, hold_ms).await
            } else {
                here.take_over(&there, hold_ms).await
            }
        })
    }

    /// Asks the first cluster to resume serving.
    pub(super) fn reopen(&self) -> Option<()> {
        let operator = self.operator.clone();
        self.operate(async move {
            let admin = operator.admin().here();
            let request = ConfirmedReopenRequest::destroyed(admin.lineage().await?.awaited);
            Ok(admin.reopen_confirmed(&request).await.map(drop)?)
        })
    }

    /// Returns the last event of each cluster's most recent takeover.
    pub(super) fn takeovers(&self) -> Vec<String> {
        let of = |founder: &Number| {
            let catalog = self.newest(*founder)?.catalog();
            let mut all = catalog.changes.values().rev();
            let last = all.find(|change| matches!(change.subject, Subject::Takeover(_)))?;
            let what = last.history.last().map(ToString::to_string).unwrap_or_default();
            Some(format!("{founder}: {}", without_numbers(&what)))
        };
        self.fleet.founders().iter().filter_map(of).collect()
    }

    /// Checks that all takeovers have ended, that exactly one cluster serves, and that the other one converges if it
    /// follows.
    pub(super) fn check_clusters(&mut self) -> Result<(), Finding> {
        let Some(second) = self.second_founder() else {
            return Ok(());
        };
        let is_decided = |run: &Run| {
            let of = |founder| run.newest(founder).map(|cluster| cluster.catalog());
            let none_is_between = |catalog: &Arc<Catalog>| catalog.takeover().is_none();
            run.serving().is_some() && [FIRST, second].map(of).iter().flatten().all(none_is_between)
        };
        if !self.until(SETTLE_MAX, is_decided)? {
            let states =
                [FIRST, second].map(|founder| self.newest(founder).map(|it| it.catalog().cluster.service.clone()));
            let what = format!("the serving cluster is still undecided: {states:?}");
            return Err(("liveness", what));
        }
        let (Some(first), Some(other)) = (self.newest(FIRST), self.newest(second)) else {
            return Ok(());
        };
        let (first, other) = (first.catalog(), other.catalog());
        let both = first.serves() && other.serves() && other.cluster.service.predecessors.contains(&first.cluster.id);
        if both {
            let what = "both clusters serve the first cluster's clients".to_owned();
            return Err(("one cluster serves", what));
        }
        self.check_copies()
    }

    fn check_copies(&mut self) -> Result<(), Finding> {
        // The faults have ended, so every planned migration must catch up.
        let is_planned = |run: &Run| {
            run.idle()
                .is_some_and(|idle| idle.catalog().migrations().next().is_some())
        };
        if is_planned(self) && !self.until(SETTLE_MAX, |run| !is_planned(run) || run.follows())? {
            let states = self.idle().map(|idle| {
                idle.catalog()
                    .migrations()
                    .map(|(_, _, one)| one.clone())
                    .collect::<Vec<_>>()
            });
            return Err(("liveness", format!("a migration makes no progress: {states:?}")));
        }
        let end = self.world.now() + SETTLE_MAX;
        loop {
            let (Some(idle), Some(serving)) = (self.idle(), self.serving().and_then(|it| self.newest(it))) else {
                return Ok(());
            };
            let catalog = idle.catalog();
            let is_ledgers = |(.., migration): (_, _, &Migration)| migration.plan.application == "ledger";
            if !all_follow(&catalog) || !catalog.migrations().any(is_ledgers) {
                return Ok(());
            }
            let here = self.balances_of(idle)?;
            let there = self.balances_of(serving)?;
            // Accounts are never deleted, so an empty result means that the read failed.
            if here == there && !here.is_empty() {
                return Ok(());
            }
            if self.world.now() >= end {
                let what = format!("the following cluster has {here:?}, but the serving cluster has {there:?}");
                return Err(("clusters that follow have what is there", what));
            }
            self.advance(self.world.now() + SECOND)?;
        }
    }

    fn balances_of(&mut self, cluster: Arc<dyn Cluster>) -> Result<BTreeMap<bytes::Bytes, i64>, Finding> {
        let read = self.run_as_operator(SETTLE_MAX, balances(cluster, machine::Consistency::Stale))?;
        Ok(read.and_then(Result::ok).unwrap_or_default())
    }
}

/// Returns whether the catalog has migrations, and all of them are following their source without errors.
fn all_follow(catalog: &Catalog) -> bool {
    let mut all = catalog.migrations().peekable();
    all.peek().is_some()
        && all.all(|(_, change, migration)| change.stage == Stage::Ready && migration.source_error.is_empty())
}
