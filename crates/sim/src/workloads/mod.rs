//! Optional workloads that run in addition to the ledger clients, each with its own invariants.
//!
//! A workload is one task on a client machine. It uses only the public protocols, retries through faults, and returns a
//! [`Finding`] as soon as a response violates an invariant. When asked to stop, it makes its final checks and returns.

mod budgets;
pub mod calls;
mod command_records;
mod context;
mod documents;
mod expiry;
mod indexes;
mod kafka;
mod migration;
pub mod releases;
mod reverts;
mod timers;
mod tokens;
pub mod witness;

use std::fmt;
use std::sync::Arc;

use environment::Environment;
use host::NativeApplication;
use machine::Feature;
use parking_lot::Mutex;

pub use self::context::Target;
use self::context::{Context, Status};
pub use self::migration::{Mapping as MigrationMapping, Step as MigrationStep};
pub use self::witness::Operation;
use crate::oracles::watch::Finding;
use crate::world::Rng;

/// The number of seeds per thousand that enable a given workload.
const ENABLED_PER_MILLE: u64 = 200;

/// A workload that a script can enable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    /// Idempotent producers and a consumer group, over the Kafka protocol.
    Kafka,
    /// Tokens that are created and revoked, and roles that are granted and withdrawn.
    Tokens,
    /// Clients that race to update documents with conditional writes.
    Documents,
    /// Timers that are set, replaced and cancelled.
    Timers,
    /// Writes to a unique index while the collection's rules change.
    Indexes,
    /// Backlogs of timers and row expiries.
    Expiry,
    /// Every kind of state, compared with a model after each step of a migration.
    Migration,
    /// A transactional Kafka producer that outlives recoveries in which acknowledged entries are lost.
    KafkaRecovery,
    /// Calls to a receiver that is slow and unreliable.
    Calls,
    /// Upgrades, reverts and finalizations of an application whose conversions are lossy.
    Reverts,
    /// Upgrades and reverts of small applications, each of which checks one guarantee.
    Releases,
    /// Upgrades and reverts of an application with a step.
    Steps,
    /// Conversions of collections, and their reverts.
    Conversions,
    /// The Kafka workload, whose topics the second cluster copies through the Kafka protocol.
    KafkaImport,
    /// Changes of Kafka ACLs and topic defaults.
    KafkaAdmin,
    /// Commands whose effects can all be recognized, beside every kind of operation.
    Witness,
    /// The witness workload, beside the Kafka workload.
    WitnessWithTopics,
    /// Like `Witness`, with Kafka transactions that may be lost, but only whole.
    WitnessWithTransactions,
    /// Batches of commands that exceed their fuel budget.
    Budgets,
    /// Permanent deletions of documents, and the erasure of stored replies.
    Erasure,
    /// Kafka records that repeat their idempotency keys, or that only a reverted version accepted.
    CommandRecords,
}

impl Workload {
    /// Every workload.
    pub const ALL: [Workload; 21] = [
        Workload::Kafka,
        Workload::Tokens,
        Workload::Documents,
        Workload::Timers,
        Workload::Indexes,
        Workload::Expiry,
        Workload::Migration,
        Workload::KafkaRecovery,
        Workload::Calls,
        Workload::Reverts,
        Workload::Releases,
        Workload::Steps,
        Workload::Conversions,
        Workload::KafkaImport,
        Workload::KafkaAdmin,
        Workload::Witness,
        Workload::WitnessWithTopics,
        Workload::WitnessWithTransactions,
        Workload::Budgets,
        Workload::Erasure,
        Workload::CommandRecords,
    ];

    /// Returns whether the workload belongs to the combined suite, which has no other applications.
    #[must_use]
    pub fn is_combined(self) -> bool {
        matches!(
            self,
            Workload::Witness | Workload::WitnessWithTopics | Workload::WitnessWithTransactions
        )
    }

    /// Returns whether the workload can continue on the other cluster after a takeover. The action `migrate` does not
    /// copy topics, and a switch is rejected while a collection's rules change. The expiry workload assumes a single log
    /// time, and the budgets, reverts and releases workloads upgrade only one cluster.
    #[must_use]
    pub fn supports_takeover(self) -> bool {
        !matches!(
            self,
            Workload::Kafka
                | Workload::Budgets
                | Workload::CommandRecords
                | Workload::Indexes
                | Workload::Expiry
                | Workload::KafkaRecovery
                | Workload::Reverts
                | Workload::Releases
                | Workload::Steps
                | Workload::Conversions
                | Workload::Erasure
        )
    }

    /// Returns whether the nodes must open their Kafka ports.
    #[must_use]
    pub fn uses_kafka(self) -> bool {
        matches!(
            self,
            Workload::Kafka
                | Workload::Budgets
                | Workload::CommandRecords
                | Workload::Migration
                | Workload::KafkaRecovery
                | Workload::KafkaImport
                | Workload::KafkaAdmin
        ) || self.is_combined()
    }

    /// Returns whether the workload runs only in the plans and scenarios that were written for it.
    fn has_own_plans(self) -> bool {
        matches!(
            self,
            Workload::Migration
                | Workload::KafkaImport
                | Workload::KafkaAdmin
                | Workload::KafkaRecovery
                | Workload::Calls
                | Workload::Reverts
                | Workload::Releases
                | Workload::Steps
                | Workload::Conversions
                | Workload::Erasure
        ) || self.is_combined()
    }

    /// Returns the keyword used in scripts.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Workload::Kafka => "kafka",
            Workload::Budgets => "budgets",
            Workload::CommandRecords => "command-records",
            Workload::Erasure => "erasure",
            Workload::Tokens => "tokens",
            Workload::Documents => "documents",
            Workload::Timers => "timers",
            Workload::Indexes => "indexes",
            Workload::Expiry => "expiry",
            Workload::Migration => "migration",
            Workload::KafkaRecovery => "kafka-recovery",
            Workload::Calls => "calls",
            Workload::Reverts => "reverts",
            Workload::Releases => "releases",
            Workload::Steps => "steps",
            Workload::Conversions => "conversions",
            Workload::KafkaImport => "kafka-import",
            Workload::KafkaAdmin => "kafka-admin",
            Workload::Witness => "witness",
            Workload::WitnessWithTopics => "witness-with-topics",
            Workload::WitnessWithTransactions => "witness-with-transactions",
        }
    }

    /// Returns the feature that the cluster's level must include before the workload can begin.
    #[must_use]
    pub fn feature(self) -> Feature {
        match self {
            Workload::Kafka => Feature::Topics,
            Workload::Erasure => Feature::Erasure,
            Workload::Tokens => Feature::Access,
            Workload::Documents | Workload::Indexes | Workload::Budgets | Workload::CommandRecords => Feature::Config,
            Workload::Timers => Feature::Timers,
            Workload::Expiry => Feature::HiddenExpiredRows,
            Workload::Migration => Feature::VerifiedMigrations,
            Workload::KafkaRecovery => Feature::Transactions,
            Workload::Calls => Feature::Calls,
            Workload::Reverts => Feature::Remainders,
            Workload::Releases => Feature::RowChecks,
            Workload::Steps | Workload::Conversions => Feature::Steps,
            Workload::KafkaImport => Feature::KafkaImports,
            Workload::KafkaAdmin => Feature::Acls,
            Workload::Witness | Workload::WitnessWithTopics | Workload::WitnessWithTransactions => Feature::RequestKeys,
        }
    }

    async fn run(self, context: &Context) -> Result<(), Finding> {
        context.wait_for(self.feature()).await;
        match self {
            Workload::Kafka => kafka::run(context).await,
            Workload::Budgets => budgets::run(context).await,
            Workload::CommandRecords => command_records::run(context).await,
            Workload::Erasure => documents::erasure::run(context).await,
            Workload::Tokens => tokens::run(context).await,
            Workload::Documents => documents::run(context).await,
            Workload::Timers => timers::run(context).await,
            Workload::Indexes => indexes::run(context).await,
            Workload::Expiry => expiry::run(context).await,
            Workload::Migration => migration::run(context).await,
            Workload::KafkaRecovery => kafka::run_through_recoveries(context).await,
            Workload::Calls => calls::run(context).await,
            Workload::Reverts => reverts::run(context).await,
            Workload::Releases => releases::run(context).await,
            Workload::Steps => releases::steps::run(context).await,
            Workload::Conversions => documents::conversions::run(context).await,
            Workload::KafkaImport => kafka::import::run(context).await,
            Workload::KafkaAdmin => kafka::admin::run(context).await,
            Workload::Witness => witness::run(context, witness::Topics::None).await,
            Workload::WitnessWithTopics => witness::run(context, witness::Topics::Lossless).await,
            Workload::WitnessWithTransactions => witness::run(context, witness::Topics::Lossy).await,
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

/// Returns the native applications that the nodes link in a run with these workloads and migration steps.
#[must_use]
pub fn native_applications(workloads: &[Workload], steps: &[MigrationStep]) -> Vec<NativeApplication> {
    let [alarms, reminders] = timers::applications();
    let mut all = vec![NativeApplication::poison(), alarms, expiry::application(), reminders];
    all.extend(migration::versions());
    // A node's status lists its native applications, so linking one changes the network traffic of every seed.
    if workloads.contains(&Workload::Migration) {
        all.extend(migration::shop_versions());
    }
    all.extend(workloads.contains(&Workload::Calls).then(calls::application));
    let has_tickets =
        |step: &MigrationStep| matches!(step, MigrationStep::RevertTickets | MigrationStep::InstallNextTickets);
    if workloads.contains(&Workload::Reverts) || steps.iter().any(has_tickets) {
        all.extend(reverts::versions());
    }
    if workloads.contains(&Workload::Releases) {
        all.extend(releases::versions());
    }
    if workloads.contains(&Workload::Steps) {
        all.extend(releases::steps::versions());
    }
    if workloads.iter().any(|it| it.is_combined()) {
        all.extend(witness::versions());
    }
    all
}

/// A function that returns the call endpoints of a node.
pub type EndpointsFn = fn(&Environment) -> node::calls::Endpoints;

/// Returns the endpoints of the first workload that makes calls. A script can have only one such workload.
#[must_use]
pub fn endpoints(workloads: &[Workload]) -> Option<EndpointsFn> {
    workloads.iter().find_map(|workload| match workload {
        Workload::Calls => Some(calls::endpoints as EndpointsFn),
        Workload::Releases => Some(releases::endpoints as EndpointsFn),
        Workload::Witness | Workload::WitnessWithTopics | Workload::WitnessWithTransactions => {
            Some(witness::endpoints as EndpointsFn)
        }
        _ => None,
    })
}

/// Selects the workloads of a seed. They exclude those that have their own plans.
#[must_use]
pub fn draw(seed: u64, has_two_clusters: bool) -> Vec<Workload> {
    let mut rng = Rng::new(seed, "workloads");
    let drawn = Workload::ALL.into_iter().filter(|_| rng.per_mille(ENABLED_PER_MILLE));
    let fits = |it: &Workload| !it.has_own_plans() && (!has_two_clusters || it.supports_takeover());
    drawn.filter(fits).collect()
}

/// The workloads of one run.
#[derive(Default)]
pub struct Workloads {
    running: Vec<(Workload, Arc<Mutex<Status>>)>,
    is_abandoned: Mutex<bool>,
}

impl Workloads {
    /// Starts a workload on the client machine that `environment` belongs to.
    ///
    /// # Errors
    ///
    /// Fails if the target's addresses are invalid, which is a bug in the simulator.
    pub fn start(
        &mut self,
        workload: Workload,
        environment: &Environment,
        target: Target,
        rng: Rng,
    ) -> Result<(), client::Error> {
        let status = Arc::<Mutex<Status>>::default();
        let context = Context::new(environment.clone(), target, rng, status.clone())?;
        self.running.push((workload, status.clone()));
        environment.spawn("workload", async move {
            let result = workload.run(&context).await;
            status.lock().result = Some(result);
        });
        Ok(())
    }

    /// Reports the first violated invariant.
    ///
    /// # Errors
    ///
    /// Returns the name of the invariant and a description of the observed violation.
    pub fn check(&self) -> Result<(), Finding> {
        self.checked()
            .try_for_each(|(_, status)| status.lock().result.clone().unwrap_or(Ok(())))
    }

    /// Returns whether every workload has completed `count` operations.
    #[must_use]
    pub fn have_completed(&self, count: u64) -> bool {
        self.checked().all(|(_, status)| status.lock().completed >= count)
    }

    /// Queues a step for the migration workload. Returns `None` if that workload is not running.
    #[must_use]
    pub fn queue(&self, step: MigrationStep) -> Option<()> {
        let (_, status) = self.running.iter().find(|(it, _)| *it == Workload::Migration)?;
        status.lock().steps.push_back(step);
        Some(())
    }

    fn witness(&self) -> Option<&Mutex<Status>> {
        let (_, status) = self.running.iter().find(|(it, _)| it.is_combined())?;
        Some(status)
    }

    /// Returns whether the run belongs to the combined suite.
    #[must_use]
    pub fn is_combined(&self) -> bool {
        self.witness().is_some()
    }

    /// Queues an operation for the witness workload. Returns `None` if that workload is not running.
    #[must_use]
    pub fn queue_operation(&self, operation: Operation) -> Option<()> {
        self.witness().map(|it| it.lock().operations.push_back(operation))
    }

    /// Tells the witness workload that acknowledged writes may be lost, and which cluster is destroyed, if any.
    #[must_use]
    pub fn disrupt(&self, destroyed: Option<usize>) -> Option<()> {
        let mut status = self.witness()?.lock();
        status.disruptions += 1;
        status.destroyed = status.destroyed.or(destroyed);
        Some(())
    }

    /// Returns the position of the destroyed cluster, if there is one.
    #[must_use]
    pub fn destroyed(&self) -> Option<usize> {
        self.witness()?.lock().destroyed
    }

    /// Returns the number of acknowledgements that the clients of the witness workload have received.
    #[must_use]
    pub fn witnessed(&self) -> u64 {
        // The workload also counts its own start.
        self.witness().map_or(0, |it| it.lock().completed.saturating_sub(1))
    }

    /// Returns the procedures with which the witness workload has made a cluster serve.
    #[must_use]
    pub fn outcomes(&self) -> Vec<&'static str> {
        self.witness().map(|it| it.lock().outcomes.clone()).unwrap_or_default()
    }

    /// Returns whether every queued step has been performed and verified.
    #[must_use]
    pub fn have_completed_steps(&self) -> bool {
        self.checked().all(|(_, status)| status.lock().steps.is_empty())
    }

    /// Returns the features that the workloads need.
    pub fn features(&self) -> impl Iterator<Item = Feature> {
        self.checked().map(|(workload, _)| workload.feature())
    }

    /// Asks every workload to stop after it has completed `count` more operations.
    pub fn stop_after(&self, count: u64) {
        for (_, status) in &self.running {
            let mut status = status.lock();
            status.stop_at = Some(status.completed + count);
        }
    }

    /// Returns whether every workload has stopped and made its final checks.
    #[must_use]
    pub fn have_stopped(&self) -> bool {
        self.checked().all(|(_, status)| status.lock().result.is_some())
    }

    /// Stops the workloads without further checks, before a recovery that may lose acknowledged writes.
    pub fn abandon(&self) {
        *self.is_abandoned.lock() = true;
        self.stop_after(0);
    }

    /// Describes the workloads that are still running, for a liveness failure.
    #[must_use]
    pub fn describe(&self) -> String {
        let running = self.checked().filter(|(_, status)| status.lock().result.is_none());
        let lines = running.map(|(workload, status)| format!("{workload} {}", status.lock()));
        lines.collect::<Vec<_>>().join("; ")
    }

    fn checked(&self) -> impl Iterator<Item = &(Workload, Arc<Mutex<Status>>)> {
        self.running.iter().filter(|_| !*self.is_abandoned.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_enable_varying_subsets() {
        let subsets: Vec<Vec<Workload>> = (1..200).map(|seed| draw(seed, false)).collect();
        assert!(subsets.iter().any(Vec::is_empty));
        assert!(subsets.iter().any(|subset| subset.len() > 1));
        for workload in Workload::ALL {
            let is_drawn = subsets.iter().any(|subset| subset.contains(&workload));
            assert_eq!(is_drawn, !workload.has_own_plans(), "{workload}");
        }
        assert!((1..200).all(|seed| !draw(seed, true).contains(&Workload::Kafka)));
    }
}
