//! `seachange migrate switch`: moves the clients from one cluster to another.

use std::time::Duration;

use client::Admin;
use client::wire::{
    ForceRequest, ServedBy, Stage, TakeoverFindingStatus, TakeoverList, TakeoverRecord, TakeoverRequest,
};
use environment::Environment;

use super::remote::{Remote, RemoteFlags};
use super::{POLL_INTERVAL, dry_run};
use crate::cli::connection::{ClusterFlags, address};
use crate::cli::exit::CliError;
use crate::cli::output::{self, Progress};
use crate::cli::quantity::seconds_within;
use crate::cli::waiter::Waiter;

/// The maximum wait for reverse replication to catch up before switching back.
const REVERSE_SYNC_TIME_MAX: Duration = Duration::from_secs(5);
/// The time without a response or progress after which the command reports a problem.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// The findings that are printed after a switch.
pub(super) const REPORTED: [TakeoverFindingStatus; 4] = [
    TakeoverFindingStatus::Accepted,
    TakeoverFindingStatus::Change,
    TakeoverFindingStatus::Warning,
    TakeoverFindingStatus::Unverified,
];

/// Flags of `migrate switch`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
\
Examples:
  seachange migrate switch --from source:7070 --at target:7070 --dry-run
  seachange migrate switch --from source:7070 --at target:7070
  seachange migrate switch --from source:7070 --at target:7070 --exclude ledger.audit

--at specifies the cluster that takes over. It must already follow all tables and streams of the other one: `seachange migrate start --follow`.
The other cluster pauses briefly, and then forwards all requests. `seachange migrate revert` switches back.")]
pub struct SwitchArguments {
    /// HTTP addresses of nodes of the cluster that currently serves, or kafka://HOST:PORT
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT[,…]", value_parser = address)]
    pub from: Vec<String>,
    #[command(flatten)]
    pub takeover: TakeoverFlags,
    /// Start serving although the other cluster was lost during the cutover; if it still runs somewhere, both clusters
    /// accept writes
    #[arg(long, conflicts_with = "dry_run")]
    pub force: bool,
    /// From Kafka, give a principal's ACLs to another name, as in 'CN=billing,O=Acme=billing'; can be repeated
    #[arg(long = "map-principal", value_name = "PRINCIPAL=NAME", value_parser = super::kafka::principal)]
    pub principals: Vec<(String, String)>,
    #[command(flatten)]
    pub remote: RemoteFlags,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// The flags that configure a takeover.
#[derive(Debug, clap::Args)]
pub struct TakeoverFlags {
    /// Maximum time for which the other cluster holds requests; it resumes serving if the cutover takes longer
    #[arg(long, default_value_t = 5, value_name = "SECONDS", value_parser = seconds_within::<1, 8>)]
    pub hold: u32,
    /// Loss to accept, as named by --dry-run: an application, table, stream or topic, or APP.TABLE:CAUSE for rows
    /// that are filtered, skipped, irreversible, overlapping, untraced or stale; can be repeated
    #[arg(long, alias = "leave", visible_alias = "accept", value_name = "NAME")]
    pub exclude: Vec<String>,
    /// List what would stay behind, change or remain unverified, and change nothing
    #[arg(long)]
    pub dry_run: bool,
}

impl TakeoverFlags {
    pub(super) fn into_request(self, addresses: Vec<String>) -> TakeoverRequest {
        TakeoverRequest {
            from: addresses,
            hold_ms: Some(u64::from(self.hold) * 1000),
            leave_behind: self.exclude,
        }
    }
}

impl SwitchArguments {
    /// Makes the cluster in `--at` take over.
    ///
    /// # Errors
    /// Fails if a cluster rejects the request or does not respond.
    pub(super) async fn run(self, remote: &Remote, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?.here();
        if let Some(brokers) = super::kafka::brokers(&self.from) {
            return super::kafka::switch(&admin, &brokers, self).await;
        }
        if !self.principals.is_empty() {
            return Err(CliError::usage("--map-principal requires --from kafka://HOST:PORT", "Omit the flag.").into());
        }
        if self.force {
            return self.force(&admin, &environment).await;
        }
        let served = admin.handover().await?;
        if let Some(other) = served.other.filter(|_| served.served_by == ServedBy::Another) {
            wait_for_reverse_sync(&admin, &other, &environment).await?;
        }
        let is_dry_run = self.takeover.dry_run;
        let request = self.takeover.into_request(self.from);
        // A switch must not depend on the permissions or the release that this warning needs.
        let mut warnings = super::remainders::unretained(&admin).await.unwrap_or_default();
        let keys = super::request_keys::uncopied(&admin, remote.cluster_at(&admin, &request.from));
        warnings.extend(
            environment::timeout(&environment, super::control::NOTIFY_TIME_MAX, keys)
                .await
                .unwrap_or_default(),
        );
        if is_dry_run {
            return dry_run::run(
                &admin,
                remote.cluster_at(&admin, &request.from),
                &request,
                warnings,
                &self.cluster,
            )
            .await;
        }
        // The cluster repeats the checks. The command fetches the findings only to report them.
        let findings = if self.cluster.json {
            Some(Default::default())
        } else {
            dry_run::fetch(&admin, &request).await?
        };
        let unenforced = match findings {
            Some(_) => Default::default(),
            None => dry_run::unenforced(&admin, &request).await?,
        };
        let (id, mut findings) = (admin.take_over(&request).await?.change, findings.unwrap_or_default());
        if !self.cluster.json {
            dry_run::add_warnings(&mut findings, warnings);
        }
        dry_run::report(&findings, &[TakeoverFindingStatus::Waiting]);
        dry_run::report(&unenforced, &REPORTED);
        wait(&admin, id, &self.cluster, &environment).await?;
        dry_run::report(&findings, &REPORTED);
        Ok(())
    }

    async fn force(self, admin: &Admin, environment: &Environment) -> anyhow::Result<()> {
        let mut takeovers = admin.takeovers().await?.takeovers.into_iter();
        let Some(pending) = takeovers.rfind(|it| matches!(it.stage, Stage::Preparing | Stage::Ready)) else {
            let remedy = "If the source is lost, make sure that it cannot start again. Then run `seachange migrate stop` \
                          to serve the copied rows, or `seachange migrate reopen` if this cluster had handed over.";
            return Err(CliError::failed("no takeover is in progress", remedy).into());
        };
        let gaps = admin.gaps(&pending.cluster).await.ok();
        admin
            .force_takeover_with(pending.id, &ForceRequest::accepting(self.takeover.exclude))
            .await?;
        match gaps {
            Some(gaps) => gaps.findings.iter().for_each(super::gaps::print),
            None => output::progress(
                "warning: writes, sessions, consumers and tokens that had not arrived are lost, including parts of \
                 the last Kafka transactions",
            ),
        }
        output::progress("note: restart transactional Kafka producers, and review the calls before you resume them");
        let waiter = Waiter::local_change(admin, environment, pending.id).await;
        let select = |all: TakeoverList| all.takeovers.into_iter().find(|it| it.id == pending.id);
        let forced = waiter.find(|| admin.takeovers(), select).await?;
        if forced.stage == Stage::Aborted {
            super::gaps::report_held(admin).await;
            let text = "This cluster serves the copied rows and events, without the other cluster's client state.";
            return self.cluster.print(&forced, text);
        }
        wait(admin, pending.id, &self.cluster, environment).await
    }
}

/// Waits, up to a timeout, until the previous cluster has replicated the serving cluster's writes. If the timeout
/// expires, the takeover itself reports what has not been replicated.
pub(super) async fn wait_for_reverse_sync(
    before: &Admin,
    serving: &str,
    environment: &Environment,
) -> anyhow::Result<()> {
    let deadline = environment.clock.now() + REVERSE_SYNC_TIME_MAX;
    while environment.clock.now() < deadline {
        let back = before.list_migrations().await?.migrations;
        let mut back = back
            .iter()
            .filter(|one| one.cluster == serving && !one.stage.is_final())
            .peekable();
        if back.peek().is_some() && back.all(|one| one.stage == Stage::Ready) {
            break;
        }
        environment.sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

pub(super) async fn last_takeover(admin: &Admin, is_match: impl Fn(Stage) -> bool) -> anyhow::Result<TakeoverRecord> {
    let all = admin.takeovers().await?.takeovers;
    let found = all.into_iter().rev().find(|one| is_match(one.stage));
    let what = "this cluster has not taken over from another one, or the takeover can no longer be reverted";
    let remedy = "--at must specify the cluster that currently serves. To take over, use `seachange migrate switch`.";
    Ok(found.ok_or_else(|| CliError::failed(what, remedy))?)
}

pub(super) async fn find_takeover(admin: &Admin, id: u64) -> anyhow::Result<TakeoverRecord> {
    let all = admin.takeovers().await?.takeovers;
    let found = all.into_iter().find(|one| one.id == id);
    Ok(found.ok_or_else(|| CliError::failed(format!("there is no change {id}"), "It is no longer retained."))?)
}

/// Waits until it is decided which cluster serves.
pub(super) async fn wait(
    admin: &Admin,
    id: u64,
    cluster: &ClusterFlags,
    environment: &Environment,
) -> anyhow::Result<()> {
    let clock = &environment.clock;
    let waiter = Waiter::local_change(admin, environment, id)
        .await
        .with_patience(SILENCE_MAX);
    let takeovers = || async move { admin.takeovers().await.map(|list| list.takeovers) };
    let select = |all: Vec<TakeoverRecord>| all.into_iter().find(|one| one.id == id);
    let (mut stopped_since, mut has_warned) = (None, false);
    let progress = Progress::new(None, cluster.json);
    loop {
        let found = waiter.find(takeovers, select).await?;
        progress.show(0, || output::one_line(&found.last).into_owned());
        match found.stage {
            Stage::Preparing | Stage::Ready => {
                if found.stage == Stage::Ready {
                    stopped_since.get_or_insert(clock.now());
                }
                if !has_warned && stopped_since.is_some_and(|since| clock.now() - since > SILENCE_MAX) {
                    has_warned = true;
                    output::progress(format!(
                        "The other cluster has paused and is not responding; retrying. Only if it is permanently \
                             lost, run: seachange migrate switch --force --from {}",
                        found.from.join(",")
                    ));
                }
                environment.sleep(POLL_INTERVAL / 4).await;
            }
            Stage::Aborted => {
                progress.clear();
                let remedy =
                    "Nothing was lost, and the other cluster continues to serve: fix the problem and try again.";
                return Err(CliError::failed(output::one_line(&found.last), remedy).into());
            }
            Stage::Switched | Stage::Finalized | Stage::Reverted => {
                progress.clear();
                return show(&found, cluster);
            }
        }
    }
}

pub(super) fn show(one: &TakeoverRecord, cluster: &ClusterFlags) -> anyhow::Result<()> {
    let (id, from, last) = (one.id, &one.cluster, output::one_line(&one.last));
    cluster.print(one, format!("change {id}: takeover from cluster {from}: {last}"))
}
