//! `seachange migrate switch`, `revert`, `finalize` and `reopen`: move the clients from one cluster to another.

use std::time::Duration;

use client::Admin;
use client::wire::{
    HandoverRequest, HandoverStepName, MigrationRecord, ReopenRequest, ServedBy, Stage, TakeoverRecord, TakeoverRequest,
};
use environment::Environment;

use super::POLL_INTERVAL;
use super::remote::{Remote, RemoteFlags, is_rejected};
use crate::cli::connection::{ClusterFlags, address};
use crate::cli::exit::CliError;
use crate::cli::output::{self, Progress};
use crate::cli::quantity::seconds_within;

/// The maximum wait for reverse replication to catch up before switching back.
const REVERSE_SYNC_TIME_MAX: Duration = Duration::from_secs(5);
/// The time without a response or progress after which the command reports a problem.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Flags of `migrate switch`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
\
Examples:
  seachange migrate switch --from blue:7070 --at green:7070
  seachange migrate switch --from blue:7070 --at green:7070 --exclude ledger.audit

--at specifies the cluster that takes over. It must already follow all tables and streams of the other one: `seachange migrate start --follow`.
The other cluster pauses briefly, and then forwards all requests. `seachange migrate revert` switches back.")]
pub struct SwitchArguments {
    /// HTTP addresses of nodes of the cluster that currently serves
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT[,…]", value_parser = address)]
    pub from: Vec<String>,
    #[command(flatten)]
    pub takeover: TakeoverFlags,
    /// Start serving although the other cluster was lost during the handover; if it still runs somewhere, both clusters
    /// accept writes
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// The flags that configure a takeover.
#[derive(Debug, clap::Args)]
pub struct TakeoverFlags {
    /// Maximum time for which the other cluster holds requests; it resumes serving if the takeover takes longer
    #[arg(long, default_value_t = 5, value_name = "SECONDS", value_parser = seconds_within::<1, 8>)]
    pub hold: u32,
    /// Table, stream or whole application of the other cluster to exclude from the takeover; can be repeated
    #[arg(long, alias = "leave", value_name = "APP[.NAME]")]
    pub exclude: Vec<String>,
}

impl TakeoverFlags {
    fn into_request(self, addresses: Vec<String>) -> TakeoverRequest {
        TakeoverRequest {
            from: addresses,
            hold_ms: Some(u64::from(self.hold) * 1000),
            leave_behind: self.exclude,
        }
    }
}

/// Flags of `migrate revert`.
#[derive(Debug, clap::Args)]
pub struct RevertArguments {
    #[command(flatten)]
    pub remote: RemoteFlags,
    #[command(flatten)]
    pub takeover: TakeoverFlags,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `migrate reopen`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
\
Example:
  seachange migrate reopen --at blue:7070

The other cluster must be permanently down. Writes that it had not yet replicated back are lost, and so are any that it acknowledges
later. If it is still running, use `seachange migrate revert`, which loses nothing.")]
pub struct ReopenArguments {
    /// Reopen even if the other cluster responds
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `migrate finalize`.
#[derive(Debug, clap::Args)]
pub struct FinalizeArguments {
    #[command(flatten)]
    pub remote: RemoteFlags,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl SwitchArguments {
    /// Makes the cluster in `--at` take over.
    ///
    /// # Errors
    /// Fails if a cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?.here();
        let id = if self.force {
            let id = last_takeover(&admin, |stage| stage == Stage::Ready).await?.id;
            admin.force_takeover(id).await?;
            id
        } else {
            let served = admin.handover().await?;
            if let Some(other) = served.other.filter(|_| served.served_by == ServedBy::Another) {
                wait_for_reverse_sync(&admin, &other, &environment).await?;
            }
            let request = self.takeover.into_request(self.from);
            admin.take_over(&request).await?.change
        };
        wait(&admin, id, &self.cluster, &environment).await
    }
}

impl RevertArguments {
    /// Makes the previously serving cluster take over again.
    ///
    /// # Errors
    /// Fails if a cluster rejects the request or does not respond.
    pub(super) async fn run(self, remote: &Remote, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?.here();
        let switched = last_takeover(&admin, |stage| stage == Stage::Switched).await?;
        let status = admin.status().await?;
        let before = remote.cluster(&admin, &switched.cluster, &switched.from).await?;
        wait_for_reverse_sync(&before, &status.cluster, &environment).await?;
        let addresses = status.members.into_iter().map(|member| member.http_address);
        let request = self.takeover.into_request(addresses.collect());
        let id = before.take_over(&request).await?.change;
        wait(&before, id, &self.cluster, &environment).await
    }
}

impl FinalizeArguments {
    /// Finalizes the last takeover, and stops reverse replication.
    ///
    /// # Errors
    /// Fails if a cluster rejects the request or does not respond.
    pub(super) async fn finalize(self, remote: &Remote, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?.here();
        let switched = last_takeover(&admin, |stage| stage == Stage::Switched).await?;
        let own = admin.status().await?.cluster;
        let before = remote.cluster(&admin, &switched.cluster, &switched.from).await?;
        admin.finalize(switched.id, None).await?;
        let back = before.migrations().await;
        if back.as_ref().is_err_and(is_rejected) {
            output::progress(
                "warning: the other cluster rejected the request, so it keeps copying from this one. Shut it down, or run \
                 `seachange migrate stop` there with its own credentials. With --from-token-file, finalize does that itself.",
            );
        }
        // The other cluster may already have been shut down.
        let back = back.map(|all| all.migrations).unwrap_or_default();
        for one in back.iter().filter(|one| one.cluster == own && !one.stage.is_final()) {
            before.abort(one.id, None).await?;
        }
        show(&find_takeover(&admin, switched.id).await?, &self.cluster)
    }
}

impl ReopenArguments {
    /// Makes the cluster serve again.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?.here();
        let decided = admin.reopen(&ReopenRequest { force: self.force }).await?;
        let text = format!(
            "This cluster serves its clients again, from entry {} on.",
            decided.index + 1
        );
        self.cluster.print(&decided, text)
    }
}

/// Notifies the source cluster that this one will not take over, unless another migration still follows it.
pub(super) async fn withdraw(admin: &Admin, stopped: &MigrationRecord, remote: &Remote) -> anyhow::Result<()> {
    let all = admin.migrations().await?.migrations;
    let follows_source = |one: &MigrationRecord| one.cluster == stopped.cluster && one.follow && !one.stage.is_final();
    let served = admin.handover().await?;
    if stopped.from.is_empty() || all.iter().any(follows_source) || served.predecessors.contains(&stopped.cluster) {
        return Ok(());
    }
    let request = HandoverRequest {
        cluster: stopped.cluster.clone(),
        to: served.cluster,
        change: 0,
        step: HandoverStepName::Announce,
        fence: None,
        addresses: Vec::new(),
        hold_ms: None,
    };
    let source = remote.cluster(admin, &stopped.cluster, &stopped.from).await?;
    // Other errors are ignored, because the cluster may be gone.
    if source.hand_over(&request).await.is_err_and(|error| is_rejected(&error)) {
        output::progress(format!(
            "warning: the other cluster rejected the request, so it still expects a takeover by this one. Run \
             `seachange migrate stop {} --from-token-file FILE` with a token for that cluster.",
            stopped.id
        ));
    }
    Ok(())
}

/// Waits, up to a timeout, until the previous cluster has replicated the serving cluster's writes. If the timeout
/// expires, the takeover itself reports what has not been replicated.
async fn wait_for_reverse_sync(before: &Admin, serving: &str, environment: &Environment) -> anyhow::Result<()> {
    let deadline = environment.clock.now() + REVERSE_SYNC_TIME_MAX;
    while environment.clock.now() < deadline {
        let back = before.migrations().await?.migrations;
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

async fn last_takeover(admin: &Admin, is_match: impl Fn(Stage) -> bool) -> anyhow::Result<TakeoverRecord> {
    let all = admin.takeovers().await?.takeovers;
    let found = all.into_iter().rev().find(|one| is_match(one.stage));
    let what = "this cluster has not taken over from another one, or the takeover can no longer be reverted";
    let remedy = "--at must specify the cluster that currently serves. To take over, use `seachange migrate switch`.";
    Ok(found.ok_or_else(|| CliError::failed(what, remedy))?)
}

async fn find_takeover(admin: &Admin, id: u64) -> anyhow::Result<TakeoverRecord> {
    let all = admin.takeovers().await?.takeovers;
    let found = all.into_iter().find(|one| one.id == id);
    Ok(found.ok_or_else(|| CliError::failed(format!("there is no change {id}"), "It is no longer retained."))?)
}

/// Waits until it is decided which cluster serves.
async fn wait(admin: &Admin, id: u64, cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let clock = &environment.clock;
    let (mut stopped_since, mut silent_since, mut has_warned) = (None, clock.now(), false);
    let progress = Progress::new(None, cluster.json);
    loop {
        // A node that has just started may not know about the takeover yet.
        let found = match find_takeover(admin, id).await {
            Ok(found) => found,
            Err(error) if clock.now() - silent_since >= SILENCE_MAX => return Err(error),
            Err(_) => {
                environment.sleep(POLL_INTERVAL).await;
                continue;
            }
        };
        silent_since = clock.now();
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

fn show(one: &TakeoverRecord, cluster: &ClusterFlags) -> anyhow::Result<()> {
    let (id, from, last) = (one.id, &one.cluster, output::one_line(&one.last));
    cluster.print(one, format!("change {id}: takeover from cluster {from}: {last}"))
}
