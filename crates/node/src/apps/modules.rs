//! Compiles every version that this node runs or will run, and reports the node's readiness for changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use environment::Instant;
use host::{Registry, transform};
use machine::{
    ApplicationVersion, Body, Catalog, Code, Contract, Digest, Machine, NodeReady, Readiness, TransformError, Version,
};
use parking_lot::RwLock;
use tracing::{info, warn};

use super::module_cache::ModuleCache;
use crate::background::{LeaderGate, Proposer, StateWatch};
use crate::metrics::Metrics;
use crate::state::applied_state::AppliedSummary;
use crate::state::shared_state::SharedState;
use crate::storage::maintenance::Maintenance;

/// Delay before retrying a version that could not be prepared. The failure may have been local and transient.
const RETRY_AFTER: Duration = Duration::from_secs(5);
const UNLOAD_LOCK_TIMEOUT: Duration = Duration::from_millis(10);

/// Interval between deletions of unused modules from the cache. The first one is delayed too, because a node that has
/// just started needs further modules as it replays its log.
const CACHE_CLEANUP_INTERVAL: Duration = Duration::from_secs(600);

/// The result of preparing a version, and the earliest time for a retry.
struct Prepared {
    readiness: Readiness,
    retry_at: Instant,
}

/// Preparation results, keyed by the version's code, application and number, the digest of its contract's programs, and
/// the version that runs those programs.
type PreparedVersions = BTreeMap<Key, Prepared>;
type Key = (Code, String, u32, Digest, Option<Version>);

/// Takes the names of an endpoint and an application, and explains why this node does not let the application call it.
type MissingEndpoint = Box<dyn Fn(&str, &str) -> Option<String> + Send + Sync>;

/// The task that compiles and unloads versions.
pub struct ModuleLoader {
    pub watch: StateWatch,
    pub proposer: Proposer,
    pub gate: LeaderGate,
    pub shared: Arc<RwLock<SharedState>>,
    pub registry: Registry,
    pub maintenance: Maintenance,
    pub metrics: Arc<Metrics>,
    pub cache: Option<ModuleCache>,
    pub missing_endpoint: MissingEndpoint,
}

impl ModuleLoader {
    pub async fn run(mut self) {
        let mut results = PreparedVersions::new();
        let mut cleanup_at = self.watch.now() + CACHE_CLEANUP_INTERVAL;
        loop {
            let AppliedSummary { applied, catalog, .. } = self.watch.state.summary();
            for version in catalog.needed() {
                let key = key_of(&catalog, version);
                if self.is_due(version, results.get(&key)) {
                    let readiness = self.prepare(&catalog, version.clone()).await;
                    self.record_result(version, key, readiness, &mut results);
                }
            }
            self.watch.state.prepared.set(applied);
            self.free_unused(&mut results);
            if self.watch.now() >= cleanup_at {
                self.clean_cache().await;
                cleanup_at = self.watch.now() + CACHE_CLEANUP_INTERVAL;
            }
            // A leader that is still replaying its log must not report. It would wait until it has applied the report,
            // but an earlier entry may first need this task to compile a module.
            if !self.gate.is_stale_leader() {
                self.report(&catalog, &results).await;
            }
            if !self.watch.changed().await {
                return;
            }
        }
    }

    fn is_due(&self, version: &ApplicationVersion, results: Option<&Prepared>) -> bool {
        results.is_none_or(|prepared| {
            let is_ready = matches!(prepared.readiness, Readiness::Ready { .. })
                && self.registry.is_ready(&version.code, &version.manifest);
            !is_ready && self.watch.now() >= prepared.retry_at
        })
    }

    fn record_result(
        &self,
        version: &ApplicationVersion,
        key: Key,
        readiness: Readiness,
        results: &mut PreparedVersions,
    ) {
        let retry_at = self.watch.now() + RETRY_AFTER;
        let changed = results.get(&key).is_none_or(|before| before.readiness != readiness);
        if changed {
            log_readiness(version, &readiness);
        }
        results.insert(key, Prepared { readiness, retry_at });
        if changed {
            // Wake the applier, which may be parked waiting for this version.
            self.watch.state.changed.set(self.watch.state.changed.get().next());
        }
    }

    /// Frees the compiled code of versions that are no longer needed: those that were retired, aborted before they
    /// became active, or removed with their application.
    fn free_unused(&self, results: &mut PreparedVersions) {
        let unused = |catalog: &Catalog, results: &PreparedVersions| {
            let needed: BTreeSet<&Code> = catalog.needed().map(|version| &version.code).collect();
            let idle = results.keys().filter(|(code, ..)| !needed.contains(code));
            idle.cloned().collect::<Vec<Key>>()
        };
        if unused(&self.watch.catalog(), results).is_empty() {
            return;
        }
        // The published catalog can lag, so check the state machine's catalog. Holding the lock blocks apply, so code
        // cannot be freed after an entry has checked that the code is ready and before the entry calls it.
        // The applier holds the lock while its disk hangs, so a failed attempt is left to the next round.
        let Some(shared) = self.shared.try_read_for(UNLOAD_LOCK_TIMEOUT) else {
            return;
        };
        for key in unused(shared.machine.catalog(), results) {
            let (code, application, number, ..) = &key;
            self.registry.forget(code);
            info!(
                application,
                version = number,
                "unloaded a version that is no longer used"
            );
            results.remove(&key);
        }
    }

    /// Deletes the cached code of versions that are no longer needed.
    async fn clean_cache(&self) {
        let Some(cache) = self.cache.clone() else { return };
        let needed = needed_code(&self.watch.catalog());
        let clean = move || {
            cache.retain(&needed);
            Ok(())
        };
        // The cache logs its own errors, so this fails only if the node is stopping.
        self.maintenance.work("module cache", clean).await.ok();
    }

    /// Compiles a version, or loads it from the cache, on a worker thread.
    async fn prepare(&self, catalog: &Arc<Catalog>, version: ApplicationVersion) -> Readiness {
        let (catalog, cache) = (catalog.clone(), self.cache.clone());
        let (shared, registry, metrics) = (self.shared.clone(), self.registry.clone(), self.metrics.clone());
        let compile = move || {
            let module = match &version.code {
                Code::Wasm { module, .. } => {
                    let rows = shared.read().state.read_version();
                    let bytes = Machine::module_bytes(&rows, *module);
                    Some(bytes.map_err(|error| error.to_string())?)
                }
                Code::Native => None,
            };
            let started = metrics.clock.now();
            let prepared = match (&cache, &version.code, module.as_deref()) {
                (Some(cache), Code::Wasm { module, meter }, Some(bytes))
                    if !registry.is_ready(&version.code, &version.manifest) =>
                {
                    cache.prepare(&registry, (*module, *meter), bytes, &needed_code(&catalog))
                }
                (_, code, bytes) => registry.prepare(&version.manifest, code, bytes),
            };
            metrics.compile.time(metrics.clock.now() - started);
            let instrumented = prepared.map_err(|error| error.to_string())?;
            compile_programs(&catalog, &version, &registry)?;
            Ok(Digest(instrumented.0))
        };
        let compiled = self.maintenance.work("compile", move || Ok(compile())).await;
        match compiled.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(instrumented) => Readiness::Ready { instrumented },
            Err(reason) => {
                self.metrics.compile_failures.increment();
                Readiness::Failed { reason }
            }
        }
    }

    /// Reports this node's readiness for each running upgrade, unless the log already contains the same report.
    async fn report(&self, catalog: &Catalog, results: &PreparedVersions) {
        for (id, change, upgrade) in catalog.upgrades().filter(|(_, change, _)| !change.stage.is_final()) {
            let version = catalog
                .applications
                .get(&upgrade.application)
                .and_then(|application| application.versions.get(&upgrade.to));
            let Some(Prepared { readiness, .. }) = version.and_then(|version| results.get(&key_of(catalog, version)))
            else {
                continue;
            };
            let contract = catalog.contract(&upgrade.application, upgrade.to);
            let mut endpoints = contract.into_iter().flat_map(|contract| &contract.endpoints);
            let missing = endpoints.find_map(|endpoint| (self.missing_endpoint)(endpoint, &upgrade.application));
            let readiness = match self.watch.state.rehearsal_failure(id).or(missing) {
                Some(reason) => Readiness::Failed { reason },
                None => readiness.clone(),
            };
            if change.readiness.get(&self.proposer.node()) == Some(&readiness) {
                continue;
            }
            let report = NodeReady {
                node: self.proposer.node(),
                change: id,
                readiness,
            };
            if let Err(error) = self.proposer.propose(Body::NodeReady(report)).await {
                warn!(change = %id, %error, "cannot report readiness; retrying");
            }
        }
    }
}

fn needed_code(catalog: &Catalog) -> Vec<Code> {
    catalog.needed().map(|version| version.code.clone()).collect()
}

fn key_of(catalog: &Catalog, version: &ApplicationVersion) -> Key {
    let contract = contract_of(catalog, version);
    let programs: Vec<&str> = contract
        .into_iter()
        .flat_map(|contract| contract.programs().map(|(_, program)| program))
        .collect();
    (
        version.code.clone(),
        version.manifest.application.clone(),
        version.manifest.version.0,
        Digest::of(programs.join("\0").as_bytes()),
        contract.and_then(|contract| contract.transform),
    )
}

fn contract_of<'c>(catalog: &'c Catalog, version: &ApplicationVersion) -> Option<&'c Contract> {
    catalog.contract(&version.manifest.application, version.manifest.version)
}

fn log_readiness(version: &ApplicationVersion, readiness: &Readiness) {
    let (application, number) = (&version.manifest.application, version.manifest.version);
    match readiness {
        Readiness::Ready { .. } => info!(application, version = %number, "version is ready"),
        Readiness::Failed { reason } => {
            warn!(application, version = %number, reason, "version cannot run on this node")
        }
    }
}

/// Compiles every program in the version's contract, so that an invalid program is detected before a command needs it.
fn compile_programs(catalog: &Catalog, version: &ApplicationVersion, registry: &Registry) -> Result<(), String> {
    // Only the target version of a running upgrade needs this check.
    let (name, number) = (&version.manifest.application, version.manifest.version);
    if catalog.upcoming_changes(name).all(|(.., upgrade)| upgrade.to != number) {
        return Ok(());
    }
    let Some(contract) = contract_of(catalog, version) else {
        return Ok(());
    };
    let Some(runner) = catalog.transform_of(contract) else {
        return Ok(());
    };
    for (what, compiled) in transform::compile(runner, registry, contract) {
        compiled.map_err(|error| match error {
            TransformError::Failed(reason) => format!("{what} cannot be compiled: {reason}"),
            TransformError::Stop(stop) => format!("{what} could not be checked: {}", stop.reason()),
        })?;
    }
    Ok(())
}
