//! Compiles every version that this node runs or will run, and reports the node's readiness for changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use environment::Moment;
use host::{Registry, transform};
use machine::{
    ApplicationVersion, Body, Catalog, ChangeId, Code, Contract, Digest, Index, Machine, NodeReady, Readiness,
    TransformError, Version,
};
use tracing::{info, warn};

use crate::state::applied_state::AppliedSummary;
use crate::tasks::TaskContext;

/// Delay before retrying a version that could not be prepared. The failure may have been local and transient.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The result of preparing a version, and the earliest time for a retry.
struct Prepared {
    readiness: Readiness,
    retry_at: Moment,
}

/// Preparation results, keyed by the version's code, application and number, the digest of its contract's programs, and
/// the version that runs those programs.
type PreparedVersions = BTreeMap<Key, Prepared>;
type Key = (Code, String, u32, Digest, Option<Version>);

pub async fn run(context: TaskContext) {
    let mut seen = Index::default();
    let mut found = PreparedVersions::new();
    loop {
        let AppliedSummary { applied, catalog, .. } = context.published.facts();
        for version in catalog.needed() {
            let key = key_of(&catalog, version);
            if is_due(&context, version, found.get(&key)) {
                let readiness = prepare(&context, &catalog, version.clone()).await;
                record_result(&context, version, key, readiness, &mut found);
            }
        }
        context.published.prepared.set(applied);
        free_unused(&context, &mut found);
        // A leader waits until it has applied its own report. During replay, an earlier entry may need this task to compile a module.
        if !context.is_stale_leader() {
            report(&context, &catalog, &found).await;
        }
        if !context.wait_for_change(&mut seen).await {
            return;
        }
    }
}

fn is_due(context: &TaskContext, version: &ApplicationVersion, found: Option<&Prepared>) -> bool {
    match found {
        None => true,
        Some(prepared)
            if matches!(prepared.readiness, Readiness::Ready { .. })
                && context.registry.is_ready(&version.code, &version.manifest) =>
        {
            false
        }
        Some(prepared) => context.environment.clock.now() >= prepared.retry_at,
    }
}

fn record_result(
    context: &TaskContext,
    version: &ApplicationVersion,
    key: Key,
    readiness: Readiness,
    found: &mut PreparedVersions,
) {
    let again = context.environment.clock.now() + RETRY_AFTER;
    let changed = found.get(&key).is_none_or(|before| before.readiness != readiness);
    if changed {
        log_readiness(version, &readiness);
    }
    found.insert(
        key,
        Prepared {
            readiness,
            retry_at: again,
        },
    );
    if changed {
        // Wake the applier, which may be parked waiting for this version.
        context.published.changed.set(context.published.changed.get().next());
    }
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

/// Frees the compiled code of versions that are no longer needed: those that were retired, aborted before they became
/// active, or removed with their application.
fn free_unused(context: &TaskContext, found: &mut PreparedVersions) {
    let is_idle = |catalog: &Catalog, found: &PreparedVersions| {
        let needed: BTreeSet<&Code> = catalog.needed().map(|version| &version.code).collect();
        let idle = found.keys().filter(|(code, ..)| !needed.contains(code));
        idle.cloned().collect::<Vec<Key>>()
    };
    if is_idle(&context.published.catalog(), found).is_empty() {
        return;
    }
    // The published catalog can lag, so check the state machine's catalog. Holding the lock blocks apply, so code
    // cannot be freed between an entry's check for it and its call.
    let shared = context.shared.read();
    for key in is_idle(shared.machine.catalog(), found) {
        let (code, application, number, ..) = &key;
        context.registry.forget(code);
        info!(
            application,
            version = number,
            "unloaded a version that is no longer used"
        );
        found.remove(&key);
    }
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

/// Compiles a version on a worker thread.
async fn prepare(context: &TaskContext, catalog: &Arc<Catalog>, version: ApplicationVersion) -> Readiness {
    let catalog = catalog.clone();
    let (shared, registry, measures) = (
        context.shared.clone(),
        context.registry.clone(),
        context.measures.clone(),
    );
    let compile = move || {
        let module = match &version.code {
            Code::Wasm { module, .. } => {
                let bytes = Machine::module_bytes(&shared.read().state, *module);
                Some(bytes.map_err(|error| error.to_string())?)
            }
            Code::Native => None,
        };
        let begun = measures.clock.now();
        let prepared = registry.prepare(&version.manifest, &version.code, module.as_deref());
        measures.compile.time(measures.clock.now() - begun);
        let instrumented = prepared.map_err(|error| error.to_string())?;
        compile_programs(&catalog, &version, &registry)?;
        Ok(Digest(instrumented.0))
    };
    match context.upkeep.work("compile", compile).await {
        Ok(instrumented) => Readiness::Ready { instrumented },
        Err(reason) => {
            context.measures.compile_failures.increment();
            Readiness::Failed { reason }
        }
    }
}

/// Compiles every program in the version's contract, so that an invalid program is detected before a command needs it.
fn compile_programs(catalog: &Catalog, version: &ApplicationVersion, registry: &Registry) -> Result<(), String> {
    // Only the target version of a running upgrade needs this check.
    let (name, number) = (&version.manifest.application, version.manifest.version);
    let to_come = catalog.running_change(name).map(|(_, _, upgrade)| upgrade.to);
    if to_come != Some(number) {
        return Ok(());
    }
    let Some(contract) = contract_of(catalog, version) else {
        return Ok(());
    };
    let Some(runs_them) = catalog.transform_of(contract) else {
        return Ok(());
    };
    for (what, compiled) in transform::compile(runs_them, registry, contract) {
        compiled.map_err(|error| match error {
            TransformError::Failed(why) => format!("{what} cannot be compiled: {why}"),
            TransformError::Stop(stop) => format!("{what} could not be checked: {}", stop.reason()),
        })?;
    }
    Ok(())
}

/// Reports this node's readiness for each running upgrade, unless the log already contains the same report.
async fn report(context: &TaskContext, catalog: &Catalog, found: &PreparedVersions) {
    for (id, change, upgrade) in catalog.upgrades().filter(|(_, change, _)| !change.stage.is_final()) {
        let version = catalog
            .applications
            .get(&upgrade.application)
            .and_then(|application| application.versions.get(&upgrade.to));
        let Some(Prepared { readiness, .. }) = version.and_then(|version| found.get(&key_of(catalog, version))) else {
            continue;
        };
        let readiness = match context.published.unfit(id) {
            Some(reason) => Readiness::Failed { reason },
            None => readiness.clone(),
        };
        if change.readiness.get(&context.node) == Some(&readiness) {
            continue;
        }
        send_report(context, id, readiness).await;
    }
}

async fn send_report(context: &TaskContext, change: ChangeId, readiness: Readiness) {
    let body = Body::NodeReady(NodeReady {
        node: context.node,
        change,
        readiness,
    });
    if let Err(error) = context.leader.propose(&*context.cluster, body).await {
        warn!(%change, %error, "cannot report readiness; retrying");
    }
}
