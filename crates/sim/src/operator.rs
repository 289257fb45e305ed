//! The simulated operator, which administers the cluster through the public API from a separate machine.

use std::sync::LazyLock;
use std::time::Duration;

use client::wire::{
    AnyChange, AppManifest, ChangePlan, CodeSource, IndexSpec, MigrationPlan, ModuleStored, MoveDeclaration,
    RehearsalRequest, Stage, TakeoverRequest,
};
use client::{Admin, Client, Error, Options};
use environment::Environment;
use host::Registry;
use machine::{Code, Digest};
use server::operator::package::{Package, PackagedCode, PlanOptions};
use server::samples::ledger::Open;

use crate::clients::{ACCOUNTS, BALANCE, account};

/// The applications that every cluster runs.
const APPLICATIONS: [&str; 2] = ["ledger", "bench"];
/// The deadline for one operator request.
const REQUEST_DEADLINE: Duration = Duration::from_secs(60);

/// The interval at which the operator polls all nodes. It is both the deadline for each node's response and the pause
/// between rounds.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

const POISON: &str = "application = \"poison\"\nversion = 1\n\n[[commands]]\nname = \"drink\"\n";

/// A client that performs administrative actions.
#[derive(Clone)]
pub struct Operator {
    environment: Environment,
    addresses: Vec<String>,
    options: Options,
    admin: Admin,
}

/// An operator's decision about a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Allow the change to take effect regardless of its rehearsal's findings.
    Approve,
    /// Revert the change.
    Revert,
    /// Finalize the change.
    Finalize,
    /// Confirm the change, so that it is not reverted at its deadline.
    Confirm,
    /// Abort the change before it takes effect.
    Abort,
}

/// Returns the package of an application version that the operator can install.
///
/// # Errors
/// Fails if there is no such application version.
pub fn package(application: &str, version: u32) -> anyhow::Result<Package> {
    let package = load(application, version)?;
    keep_compiled(&package)?;
    Ok(package)
}

/// Keeps a package's module compiled for as long as the simulator runs.
///
/// All nodes in a process share a compiled module while one of them holds it. Otherwise every seed would compile it again.
///
/// # Errors
///
/// Fails if the module does not compile.
pub fn keep_compiled(package: &Package) -> anyhow::Result<()> {
    static REGISTRY: LazyLock<Registry> = LazyLock::new(|| Registry::new(Vec::new()));
    if let PackagedCode::Module(bytes) = &package.code {
        let code = Code::Wasm {
            module: Digest::of(bytes),
            meter: REGISTRY.meter(),
        };
        // A module is identified by its digest alone.
        let manifest = machine::Manifest {
            application: String::new(),
            version: machine::Version(1),
            about: String::new(),
            commands: Vec::new(),
            queries: Vec::new(),
            tables: Vec::new(),
            streams: Vec::new(),
        };
        REGISTRY.prepare(&manifest, &code, Some(bytes))?;
    }
    Ok(())
}

fn load(application: &str, version: u32) -> anyhow::Result<Package> {
    match (application, version) {
        ("ledger", 1) => Package::embedded(
            include_str!("../../../apps/ledger-1/manifest.toml"),
            include_bytes!("../../../apps/ledger-1/ledger.wasm"),
        ),
        ("ledger", 2) => Package::embedded(
            include_str!("../../../apps/ledger-2/manifest.toml"),
            include_bytes!("../../../apps/ledger-2/ledger.wasm"),
        ),
        ("ledger", 3) => Package::embedded(
            include_str!("../../../apps/ledger-3/manifest.toml"),
            include_bytes!("../../../apps/ledger-3/ledger.wasm"),
        ),
        ("ledger", 4) => ledger_4(),
        ("ledger", 5) => ledger_5(),
        ("bench", 1) => Package::embedded(
            include_str!("../../../apps/bench-1/manifest.toml"),
            include_bytes!("../../../apps/bench-1/bench.wasm"),
        ),
        ("transform", 2) => Package::embedded(
            include_str!("../../../apps/transform/manifest.toml"),
            host::transform::MODULE,
        ),
        (name, version) => anyhow::bail!("there is no {name} version {version}"),
    }
}

/// Returns version 4 of the ledger, which is version 2 with indexes on its accounts.
fn ledger_4() -> anyhow::Result<Package> {
    let mut package = load("ledger", 2)?;
    package.manifest.version = 4;
    let indexes = [("balance", "balance/amount"), ("name", "last")];
    for table in &mut package.manifest.tables {
        table.indexes = indexes
            .map(|(name, field)| IndexSpec {
                name: name.to_owned(),
                fields: vec![field.to_owned()],
                unique: name == "name",
            })
            .to_vec();
    }
    Ok(package)
}

/// Returns version 5 of the ledger, which is like version 2 but moves all account fields to a new table of the same
/// name.
fn ledger_5() -> anyhow::Result<Package> {
    let mut package = load("ledger", 2)?;
    package.manifest.version = 5;
    let mut moved = MoveDeclaration::new("accounts", "accounts");
    moved.fields = ["first", "last", "balance"].map(str::to_owned).to_vec();
    package.manifest.moves.push(moved);
    Ok(package)
}

/// Returns a rehearsal that expects the differences of ledger versions 2 and later, which charge a fee.
#[must_use]
pub fn rehearsal(commands: u64) -> RehearsalRequest {
    let expected = [
        "reply:open",
        "reply:transfer/from",
        "reply:transfer/fee",
        "events:ledger.transfers/fee",
        "rows:accounts",
    ];
    RehearsalRequest {
        commands: Some(commands),
        expected: expected.map(str::to_owned).to_vec(),
        ..RehearsalRequest::default()
    }
}

impl Operator {
    /// Creates an operator that knows all nodes.
    ///
    /// # Errors
    /// Fails if the client options are invalid, which is a bug in the simulator.
    pub fn new(environment: Environment, addresses: Vec<String>) -> Result<Operator, Error> {
        let options = Options::new(addresses.clone())
            .named("operator")
            .deadline(REQUEST_DEADLINE);
        let admin = Admin::new(environment.clone(), options.clone())?;
        Ok(Operator {
            environment,
            addresses,
            options,
            admin,
        })
    }

    /// Returns the operator's admin client.
    #[must_use]
    pub fn admin(&self) -> &Admin {
        &self.admin
    }

    /// Waits until the cluster has `voters` voters.
    pub async fn wait_for_voters(&self, voters: usize) {
        loop {
            let members = self.admin.members().await.map(|list| list.members).unwrap_or_default();
            if members.iter().filter(|member| member.voter).count() == voters {
                break;
            }
            self.environment.sleep(Duration::from_millis(200)).await;
        }
    }

    /// Waits until the cluster has `voters` voters, and installs the applications.
    ///
    /// # Errors
    /// Fails if an installation fails.
    pub async fn install(&self, voters: usize) -> anyhow::Result<()> {
        self.wait_for_voters(voters).await;
        for name in APPLICATIONS {
            let change = package(name, 1)?.plan(&self.admin, &PlanOptions::FINALIZE).await?;
            self.until(change, Stage::Finalized).await?;
        }
        Ok(())
    }

    /// Installs the applications like [`Operator::install`], and opens the accounts.
    ///
    /// # Errors
    /// Fails if an installation or a command fails.
    pub async fn set_up(&self, voters: usize) -> anyhow::Result<()> {
        self.install(voters).await?;
        let client = Client::connect(self.environment.clone(), self.options.clone())?;
        for number in 0..ACCOUNTS {
            let open = Open {
                id: account(number),
                owner: format!("Owner {number}"),
                balance: BALANCE,
            };
            client.submit("ledger", "open", 1, serde_json::to_vec(&open)?).await?;
        }
        Ok(())
    }

    /// Starts a migration of each application from the other cluster to this one, unless it is already running.
    ///
    /// # Errors
    /// Never fails. The result of each request is only logged.
    pub async fn follow(&self, other: &Operator) -> anyhow::Result<()> {
        for application in APPLICATIONS {
            let request = MigrationPlan::new(other.addresses.clone(), application).following();
            let planned = self.admin.here().start_migration(&request).await;
            tracing::info!("follow {application}: {planned:?}");
        }
        Ok(())
    }

    /// Starts a takeover of the other cluster by this one.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn take_over(&self, other: &Operator, hold_ms: u64) -> anyhow::Result<()> {
        let request = TakeoverRequest {
            from: other.addresses.clone(),
            hold_ms: Some(hold_ms),
            ..TakeoverRequest::default()
        };
        self.admin.here().take_over(&request).await?;
        Ok(())
    }

    /// Plans an upgrade to `version`, and returns the change's id.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn upgrade(&self, application: &str, version: u32, options: &PlanOptions) -> anyhow::Result<u64> {
        package(application, version)?.plan(&self.admin, options).await
    }

    /// Uploads a modified module under the digest of a version's module, and plans a change to that version. Returns
    /// the error codes of both requests.
    ///
    /// # Errors
    /// Fails if there is no such version, or if either request succeeds.
    pub async fn upload_mismatched_module(&self, application: &str, version: u32) -> anyhow::Result<[&'static str; 2]> {
        let Package { manifest, code, .. } = package(application, version)?;
        let PackagedCode::Module(mut other) = code else {
            anyhow::bail!("{application} {version} has no module");
        };
        let digest = Digest::of(&other).to_string();
        if let Some(last) = other.last_mut() {
            *last ^= 1;
        }
        let path = format!("/v1/modules/{digest}");
        let stored = self.admin.http().put_bytes::<ModuleStored>(&path, other).await;
        let plan = ChangePlan::new(manifest, CodeSource::module(digest));
        let planned = self.admin.plan(&plan).await;
        match (stored, planned) {
            (Err(stored), Err(planned)) => Ok([stored.code().name(), planned.error.code().name()]),
            (Ok(_), _) => anyhow::bail!("a module was accepted under the digest of a different module"),
            (_, Ok(planned)) => anyhow::bail!("change {} was planned without a module", planned.change),
        }
    }

    /// Sends a command that crashes the server to the native `poison` application. Returns the error code that the
    /// client eventually receives.
    ///
    /// # Errors
    /// Fails if the application cannot be installed, or if the command is applied.
    pub async fn poison(&self) -> anyhow::Result<&'static str> {
        if self.admin.app("poison").await.is_err() {
            let manifest = AppManifest::from_toml(POISON)?;
            let code = PackagedCode::Native;
            let change = Package::new(manifest, code)
                .plan(&self.admin, &PlanOptions::FINALIZE)
                .await?;
            self.until(change, Stage::Finalized).await?;
        }
        let client = Client::connect(self.environment.clone(), self.options.clone())?;
        match client.submit("poison", "drink", 1, "{}").await {
            Ok(response) => anyhow::bail!("the poison command was applied: {response:?}"),
            Err(error) => Ok(error.code().name()),
        }
    }

    /// Polls all nodes forever, and skips every entry at which a node is parked because the entry crashes the server.
    ///
    /// # Errors
    /// Fails only if a client cannot be created. Requests that are rejected or time out are retried.
    pub async fn skip_failing(&self) -> anyhow::Result<()> {
        let options = self.options.clone().deadline(POLL_INTERVAL);
        let admin = Admin::new(self.environment.clone(), options)?;
        loop {
            for address in &self.addresses {
                let Ok(status) = admin.at(address.clone())?.status().await else {
                    continue;
                };
                // If the node is parked for another reason, the leader responds with `skip_refused`.
                if status.parked.is_some() {
                    let reason = Some("the simulation's operator".to_owned());
                    let skipped = admin.skip_entry(status.applied + 1, reason).await;
                    tracing::info!("skip: {skipped:?}");
                }
            }
            self.environment.sleep(POLL_INTERVAL).await;
        }
    }

    async fn until(&self, change: u64, stage: Stage) -> anyhow::Result<()> {
        let mut watch = self.admin.watch_change(change);
        while let Some(record) = watch.next().await? {
            if record.stage == stage {
                return Ok(());
            }
        }
        anyhow::bail!("change {change} ended without reaching stage {stage}")
    }

    /// Applies `step` to the application's latest unfinished change, if there is one.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn step(&self, application: &str, step: Step) -> anyhow::Result<()> {
        let mut changes = self.admin.changes().await?.changes;
        changes.retain(|change| change.application == application && !change.stage.is_final());
        let Some(change) = changes.pop() else { return Ok(()) };
        let reason = Some("the simulation's operator".to_owned());
        match step {
            Step::Revert => self.admin.revert(change.id, reason).await?,
            Step::Finalize => self.admin.finalize(change.id, reason).await?,
            Step::Confirm => self.admin.confirm(change.id, reason).await?,
            Step::Approve => self.admin.approve(change.id, reason).await?,
            Step::Abort => self.admin.abort(change.id, reason).await?,
        };
        Ok(())
    }

    /// Aborts the membership change that is in progress, if there is one.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn abort_membership_change(&self) -> anyhow::Result<()> {
        let changes = self.admin.all_changes().await?.changes;
        let in_progress = |change: &&AnyChange| change.kind == "members" && !change.stage.is_final();
        if let Some(change) = changes.iter().find(in_progress) {
            self.admin.abort(change.id, None).await?;
        }
        Ok(())
    }
}
