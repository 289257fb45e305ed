//! Shared services for workloads: the cluster's addresses, randomness, retries and progress reporting.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use client::wire::{CollectionChanged, MigrationPlan};
use client::{Admin, Client, Error, HttpRequest, HttpResponse, Options};
use environment::Environment;
use machine::Feature;
use parking_lot::Mutex;
use serde_json::Value;

use super::{MigrationStep, Operation};
use crate::oracles::watch::Finding;
use crate::world::Rng;

/// Timeout of one request. It exceeds the two seconds for which a node tries to catch up before it responds.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);
/// Longest pause between two operations of one client. The cost of simulating a workload is inversely proportional to
/// this pause.
const PAUSE_MS_MAX: u64 = 800;
/// Poll interval while the cluster's level is too low for a workload.
const LEVEL_POLL: Duration = Duration::from_secs(1);

/// The cluster that workloads run against.
#[derive(Clone)]
pub struct Target {
    /// HTTP addresses of the nodes.
    pub addresses: Vec<String>,
    /// HTTP addresses of the cluster that may take over. Empty if the script has one cluster.
    pub successor: Vec<String>,
    /// The HTTP address and data directory secret of each initial node.
    pub owners: Vec<(String, String)>,
}

/// The state that a workload shares with the run.
#[derive(Default)]
pub(super) struct Status {
    pub completed: u64,
    /// The value of `completed` at which the workload stops issuing operations.
    pub stop_at: Option<u64>,
    /// Set when the workload's task ends.
    pub result: Option<Result<(), Finding>>,
    /// The steps that the migration workload has yet to complete, starting with the current one.
    pub steps: VecDeque<MigrationStep>,
    /// The operations that the witness workload has yet to start.
    pub operations: VecDeque<Operation>,
    /// The number of purges, recoveries, restores and lost clusters so far.
    pub disruptions: u64,
    /// The position of the cluster that has been destroyed.
    pub destroyed: Option<usize>,
    is_redirected: bool,
    /// The procedures that have followed the loss of a cluster.
    pub outcomes: Vec<&'static str>,
    last_error: String,
}

impl fmt::Display for Status {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "completed {} operations", self.completed)?;
        if let Some(stop_at) = self.stop_at {
            write!(out, " of {stop_at}")?;
        }
        if let Some(step) = self.steps.front() {
            write!(out, ", at step {}", step.name())?;
        }
        write!(out, ", last error: {}", self.last_error)
    }
}

/// One workload's access to the cluster and the run. All of the workload's clients share it.
pub(super) struct Context {
    pub environment: Environment,
    pub target: Target,
    /// A client that retries and finds a working node automatically.
    pub admin: Admin,
    /// A client like `admin` for the cluster that may take over.
    pub successor: Option<Admin>,
    rng: Mutex<Rng>,
    status: Arc<Mutex<Status>>,
}

impl Context {
    pub fn new(environment: Environment, target: Target, rng: Rng, status: Arc<Mutex<Status>>) -> Result<Self, Error> {
        let admin = |addresses: &[String]| {
            let options = Options::new(addresses).named("workload").deadline(TIMEOUT);
            Admin::new(environment.clone(), options)
        };
        let successor = (!target.successor.is_empty()).then(|| admin(&target.successor));
        Ok(Context {
            admin: admin(&target.addresses)?,
            successor: successor.transpose()?,
            environment,
            target,
            rng: Mutex::new(rng),
            status,
        })
    }

    /// Returns a random number below `bound`.
    pub fn below(&self, bound: u64) -> u64 {
        self.rng.lock().below(bound)
    }

    /// Returns a random element, or the default value for an empty slice.
    pub fn pick<T: Clone + Default>(&self, all: &[T]) -> T {
        self.rng.lock().pick(all).cloned().unwrap_or_default()
    }

    pub async fn pause(&self) {
        let pause = Duration::from_millis(1 + self.below(PAUSE_MS_MAX));
        self.environment.sleep(pause).await;
    }

    /// Counts one operation as progress.
    pub fn complete(&self) {
        self.status.lock().completed += 1;
    }

    pub fn completed(&self) -> u64 {
        self.status.lock().completed
    }

    pub fn current_step(&self) -> Option<MigrationStep> {
        self.status.lock().steps.front().copied()
    }

    pub fn complete_step(&self) {
        self.status.lock().steps.pop_front();
    }

    pub fn next_operation(&self) -> Option<Operation> {
        self.status.lock().operations.pop_front()
    }

    pub fn disruptions(&self) -> u64 {
        self.status.lock().disruptions
    }

    /// Counts a disruption, and returns their number.
    pub fn disrupt(&self) -> u64 {
        let mut status = self.status.lock();
        status.disruptions += 1;
        status.disruptions
    }

    pub fn destroyed(&self) -> Option<usize> {
        self.status.lock().destroyed
    }

    /// Makes the Kafka clients connect to the second cluster, which has replaced the destroyed first one.
    pub fn redirect_to_successor(&self) {
        self.status.lock().is_redirected = true;
    }

    /// Returns the HTTP addresses of the cluster to which the Kafka clients connect first.
    pub fn bootstrap_addresses(&self) -> &[String] {
        if self.status.lock().is_redirected {
            &self.target.successor
        } else {
            &self.target.addresses
        }
    }

    pub fn record_outcome(&self, outcome: &'static str) {
        self.status.lock().outcomes.push(outcome);
    }

    pub fn should_stop(&self) -> bool {
        let status = self.status.lock();
        status.stop_at.is_some_and(|stop_at| status.completed >= stop_at)
    }

    /// Records an error that an injected fault may have caused. It is reported only if the workload never recovers.
    pub fn record_error(&self, error: impl fmt::Display) {
        let error = format!("{error:#}");
        tracing::debug!("workload: {error}");
        self.status.lock().last_error = error;
    }

    /// Sends a request once, to a random node. Unlike [`Context::admin`], this keeps reaching nodes that lag or are partitioned.
    pub async fn send(&self, request: &HttpRequest) -> Result<HttpResponse, Error> {
        self.send_to(&self.pick(&self.target.addresses), request).await
    }

    pub async fn send_to(&self, address: &str, request: &HttpRequest) -> Result<HttpResponse, Error> {
        self.admin.http().at(address)?.send_once(request).await
    }

    /// Repeats `attempt` until it succeeds.
    pub async fn retry<T, E: fmt::Display, F: Future<Output = Result<T, E>>>(&self, attempt: impl Fn() -> F) -> T {
        loop {
            match attempt().await {
                Ok(value) => return value,
                Err(error) => self.record_error(error),
            }
            self.pause().await;
        }
    }

    /// Returns whether the cluster's level includes a feature.
    pub async fn has(&self, feature: Feature) -> bool {
        self.retry(|| self.admin.level()).await.level >= feature.level().0
    }

    pub async fn wait_for(&self, feature: Feature) {
        while !self.has(feature).await {
            self.environment.sleep(LEVEL_POLL).await;
        }
    }

    /// Repeats a change of a collection until it is complete.
    pub async fn change_collection(&self, request: &HttpRequest) {
        let send = || async { self.send(request).await?.json::<CollectionChanged>() };
        while !self.retry(send).await.done {
            self.pause().await;
        }
    }

    /// Creates a client with a session.
    pub fn connect(&self) -> Result<Client, Finding> {
        let client = Client::connect(self.environment.clone(), self.admin.http().options().clone());
        client.map_err(|error| ("set-up", error.to_string()))
    }

    /// Waits until the cluster has a feature. Returns `false` if the workload must stop first.
    pub async fn reaches(&self, feature: Feature) -> bool {
        while !self.has(feature).await {
            if self.should_stop() {
                return false;
            }
            self.pause().await;
        }
        true
    }

    /// Makes the other cluster, if there is one, follow an application. A takeover is rejected until that cluster
    /// follows all applications.
    pub async fn migrate(&self, application: &str) {
        let Some(successor) = &self.successor else { return };
        let request = MigrationPlan::new(self.target.addresses.clone(), application).following();
        self.retry(|| successor.start_migration(&request)).await;
    }
}

pub(super) fn put_json(path: impl Into<String>, body: &Value) -> HttpRequest {
    HttpRequest::put(path, body.to_string()).header("content-type", "application/json")
}

pub(super) fn post_json(path: impl Into<String>, body: &Value) -> HttpRequest {
    HttpRequest::post(path, body.to_string()).header("content-type", "application/json")
}

/// Fails with the named invariant unless `holds` is true.
pub(super) fn ensure(holds: bool, invariant: &'static str, observed: impl FnOnce() -> String) -> Result<(), Finding> {
    if holds { Ok(()) } else { Err((invariant, observed())) }
}

/// Aborts the open migrations of an application.
pub(super) async fn stop_migrations(target: &Admin, application: &str) -> Result<(), Error> {
    for migration in target.list_migrations().await?.migrations {
        if migration.application == application && !migration.stage.is_final() {
            target.abort(migration.id, None).await?;
        }
    }
    Ok(())
}
