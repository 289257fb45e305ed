//! `seachange tls`: shows and changes the TLS settings of a running cluster.
//!
//! Each cluster has its own settings, so no request is forwarded after a cutover, not even those that follow the change.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use client::wire::{AnyChange, HealthCode, Planned, ServedBy, Stage, TlsInfo, TlsRequest};
use client::{Admin, HttpRequest};
use credentials::Certificate;
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::{CliError, Exit};
use crate::cli::waiter::Waiter;
use crate::cli::{compat, home, output};
use crate::commands::cluster::health;

/// Poll interval while waiting for a change.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The time for which blockers are not printed. Running members report their readiness sooner.
const BLOCKER_DELAY: Duration = Duration::from_secs(2);
/// The time between two lines of a countdown.
const COUNTDOWN_INTERVAL: Duration = Duration::from_secs(10);

/// Commands of `tls`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Show the TLS settings and each member's certificate
    #[command(after_help = "Example:\n  seachange tls show")]
    Show(ClusterFlags),
    /// Require TLS once all members and clients use it
    #[command(after_help = REQUIRE_HELP)]
    Require {
        /// List the members and clients that would be rejected, without changing anything
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        change: ChangeArguments,
    },
    /// Accept plaintext connections again
    #[command(alias = "relax", after_help = "Example:\n  seachange tls allow-plaintext")]
    AllowPlaintext(ChangeArguments),
    /// Trust an additional certificate authority on all nodes
    #[command(after_help = "Example:\n  seachange tls trust new-ca.crt --finalize")]
    Trust(AuthorityArguments),
    /// Stop trusting a certificate authority once it is no longer in use
    #[command(after_help = "Example:\n  seachange tls distrust old-ca.crt")]
    Distrust(AuthorityArguments),
    #[command(flatten)]
    Revocation(super::revocation::Command),
}

const REQUIRE_HELP: &str = "\
Examples:
  seachange tls require --dry-run
  seachange tls require

The change waits while any member or client has connected without TLS in the last minute. It can be reverted until it is
finalized: run seachange change revert or seachange change finalize with the printed id.";

/// Flags shared by all commands that change the TLS settings.
#[derive(Debug, clap::Args)]
pub struct ChangeArguments {
    /// Finalize the change as soon as it takes effect, so that it cannot be reverted
    #[arg(long)]
    pub finalize: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `tls trust` and `tls distrust`.
#[derive(Debug, clap::Args)]
pub struct AuthorityArguments {
    /// File that contains the CA certificate
    #[arg(value_parser = home::path())]
    pub file: PathBuf,
    #[command(flatten)]
    pub change: ChangeArguments,
}

impl Command {
    /// Runs the command.
    ///
    /// # Errors
    /// The cluster rejected the request or did not respond. `require --dry-run` also fails if a member or client would
    /// be rejected.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::Revocation(command) => command.run(&environment).await,
            Command::Show(cluster) => show(&cluster, &environment).await,
            Command::Require { dry_run: true, change } => dry_run(&change.cluster, &environment).await,
            Command::Require { change, .. } => change.submit(&environment, only(true)).await,
            Command::AllowPlaintext(change) => change.submit(&environment, only(false)).await,
            Command::Trust(AuthorityArguments { file, change }) => {
                let pem = credentials::read_text(&file)
                    .map_err(|error| CliError::usage(error.to_string(), "Specify a CA certificate in PEM format."))?;
                let request = TlsRequest {
                    trust: Some(pem),
                    ..TlsRequest::default()
                };
                change.submit(&environment, request).await
            }
            Command::Distrust(AuthorityArguments { file, change }) => {
                let found = Certificate::all_in(&file).map_err(|error| CliError::usage(error.to_string(), ""))?;
                let request = TlsRequest {
                    distrust: found.into_iter().next().map(|certificate| certificate.fingerprint),
                    ..TlsRequest::default()
                };
                change.submit(&environment, request).await
            }
        }
    }
}

fn only(only: bool) -> TlsRequest {
    TlsRequest {
        only: Some(only),
        ..TlsRequest::default()
    }
}

impl ChangeArguments {
    /// Plans the change, and waits until it takes effect.
    async fn submit(self, environment: &Environment, request: TlsRequest) -> anyhow::Result<()> {
        let ChangeArguments { finalize, cluster } = self;
        let admin = cluster.admin(environment)?.here();
        let request = TlsRequest { finalize, ..request };
        let handover = admin.handover().await.ok();
        let successor = handover.filter(|handover| handover.served_by == ServedBy::Another);
        let here = if successor.is_some() { " --here" } else { "" };
        if let Some(handover) = successor.filter(|_| !cluster.here) {
            output::progress(format!(
                "warning: another cluster has taken over, and has its own TLS settings. To change them too, repeat the \
                 command with `--at {}`.",
                handover.addresses.join(",")
            ));
        }
        let request =
            HttpRequest::post("/v1/tls", serde_json::to_vec(&request)?).header("content-type", "application/json");
        let planned: Planned = match admin.http().send_explained(&request).await {
            // This is not an error, because a script may apply a setting again after a restore. In release 0.2.0, a
            // restore dropped the setting.
            Err(failed) if compat::is_tls_unchanged(&failed) => {
                let text = "The cluster already has this setting. Nothing was changed.";
                return cluster.print(&serde_json::json!({"unchanged": true}), text);
            }
            response => response.map_err(client::Error::from)?.json()?,
        };
        let change = wait(&admin, environment, planned.change, cluster.json).await?;
        if cluster.json {
            return output::json(&change);
        }
        let last = change.history.last().map_or("", |event| event.what.as_str()).to_owned();
        match change.stage {
            Stage::Switched => output::line(format!(
                "change {0}: {last}\n  to revert: seachange change revert {0}{here}    to make permanent: seachange change finalize {0}{here}",
                change.id
            )),
            Stage::Finalized => output::line(format!("change {}: {last}", change.id)),
            _ => Err(CliError::new(Exit::Failed, format!("change {}: {last}", change.id), "").into()),
        }
    }
}

/// Waits until a change takes effect or ends, and prints its blockers in the meantime.
async fn wait(admin: &Admin, environment: &Environment, id: u64, is_quiet: bool) -> anyhow::Result<AnyChange> {
    let waiter = Waiter::local_change(admin, environment, id).await;
    let mut reported = BTreeSet::new();
    let shows_from = environment.clock.now() + BLOCKER_DELAY;
    let mut next_countdown = shows_from;
    loop {
        let change = waiter.find_change(admin, id).await?;
        if !matches!(change.stage, Stage::Preparing | Stage::Ready) {
            return Ok(change);
        }
        let now = environment.clock.now();
        for blocker in &change.blockers {
            if !is_quiet && now >= shows_from && reported.insert(blocker.what.clone()) {
                output::progress(format!("change {id} is waiting: {}", blocker.what));
            }
        }
        if !is_quiet && now >= next_countdown {
            let countdowns = health::countdowns(admin, HealthCode::TlsQuietPeriod).await;
            countdowns.iter().for_each(output::progress);
            next_countdown = now + COUNTDOWN_INTERVAL;
        }
        environment.sleep(POLL_INTERVAL).await;
    }
}

/// Returns each member's name and TLS status. The status is `None` if the member does not respond.
async fn query_members(admin: &Admin) -> anyhow::Result<Vec<(String, Option<TlsInfo>)>> {
    let members = admin.members().await?.members;
    let mut all = Vec::new();
    for member in members {
        let info = admin.at(&member.http_address)?.tls().await.ok();
        all.push((member.name, info));
    }
    Ok(all)
}

async fn show(cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let admin = cluster.admin(environment)?.here();
    let info = admin.tls().await?;
    if cluster.json {
        return output::json(&info);
    }
    output::line(if info.only {
        "The cluster requires TLS."
    } else {
        "Nodes with a certificate use TLS. They also accept plaintext on loopback or with --insecure-network."
    })?;
    let heading = ["member", "certificate for", "issued by", "expires"];
    let row = |(name, info): (String, Option<TlsInfo>)| {
        let (hosts, issuer, expires) = match info.map(|info| info.certificate) {
            None => ("(no response)".to_owned(), String::new(), String::new()),
            Some(None) => ("(none)".to_owned(), String::new(), String::new()),
            Some(Some(own)) => (own.hosts.join(", "), own.issuer, output::date(own.expires_ms)),
        };
        [name, hosts, issuer, expires]
    };
    let rows = query_members(&admin).await?.into_iter().map(row);
    output::line(output::table(heading, rows))?;
    let rows = info.authorities.into_iter();
    let rows = rows.map(|authority| {
        [
            authority.name,
            output::date(authority.expires_ms),
            authority.fingerprint,
        ]
    });
    let table = output::table(["trusted CA", "expires", "SHA-256"], rows);
    output::line(format!("\n{table}"))
}

async fn dry_run(cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let admin = cluster.admin(environment)?.here();
    let blockers = query_members(&admin).await?.into_iter().filter_map(|(name, info)| {
        let Some(info) = info else {
            return Some(format!("{name} did not respond"));
        };
        let clients = info.plaintext.iter();
        let clients = clients.map(|client| {
            let (host, seconds) = (&client.host, client.ago_ms / 1000);
            format!("\n  client {host} connected without TLS {seconds} s ago")
        });
        Some(format!("{name}: {}{}", info.against_only?, clients.collect::<String>()))
    });
    let blockers: Vec<String> = blockers.collect();
    match (cluster.json, blockers.is_empty()) {
        (true, _) => output::json(&blockers),
        (false, true) => output::line(
            "all members, and all clients seen in the last minute, are ready for TLS to be required; nothing was \
                 done",
        ),
        (false, false) => Err(CliError::new(Exit::Blocked, blockers.join("\n"), "Nothing was done.").into()),
    }
}
