//! `seachange roll`: restarts a running cluster one node at a time, for example to apply a new binary or new settings.

use std::collections::BTreeSet;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Context;
use client::Admin;
use client::health::Scrape;
use client::wire::{Member, Status};
use environment::{Environment, Instant};
use machine::Setting;
use serde_json::json;

use crate::cli::connection::{self, ClusterFlags, explain};
use crate::cli::exit::CliError;
use crate::cli::interrupt::unless_interrupted;
use crate::cli::quantity;
use crate::commands::cluster::status;

/// Poll interval while a node restarts.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Number of consecutive health checks that must pass. A node that has just started may detect a problem only when it
/// applies its first entries.
const REQUIRED_HEALTHY_CHECKS: u32 = 4;

/// Flags of `roll`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seachange roll --restart 'ssh {host} systemctl restart seachange'
  seachange roll --dry-run

Followers are restarted first, and the leader last. Before each restart, the cluster must be healthy (seachange status --check).
The command stops at the first problem and prints how to resume.")]
pub struct Arguments {
    /// Shell command that restarts a node; {host}, {name} and {http} are replaced with the node's values. If omitted,
    /// wait for you to restart each node
    #[arg(long, value_name = "COMMAND", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub restart: Option<String>,
    /// List the steps without running them
    #[arg(long)]
    pub dry_run: bool,
    /// Resume the rolling restart begun at TIME; nodes that have started since then are skipped
    #[arg(long, value_name = "TIME", value_parser = parse_time_ms)]
    pub since: Option<u64>,
    /// Time limit for each node to start serving again, and for the cluster to become healthy
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = quantity::seconds)]
    pub wait: u64,
    /// Proceed even if the cluster loses its quorum, and is therefore unavailable, while a voter restarts
    #[arg(long)]
    pub allow_outage: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Arguments {
    /// Restarts all nodes, or lists the steps for `--dry-run`.
    ///
    /// # Errors
    /// The cluster is unhealthy, or a node did not restart in time.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?;
        let status = admin.status().await.map_err(explain)?;
        self.check_outage(&status)?;
        let roll = Roll {
            since_ms: self.since.unwrap_or_else(|| environment.clock.wall_ms()),
            admin,
            environment,
            arguments: self,
        };
        let done = unless_interrupted(async {
            if roll.arguments.dry_run {
                roll.list(status).await
            } else {
                roll.run().await
            }
        });
        done.await.map_err(|error| roll.stopped(&error))
    }

    fn check_outage(&self, status: &Status) -> Result<(), CliError> {
        let voters = status.members.iter().filter(|member| member.voter).count();
        if voters > 2 || self.allow_outage {
            return Ok(());
        }
        let what = format!("the cluster has too few voters ({voters}) to accept commands while one of them restarts");
        Err(CliError::failed(what, "Add voters first, or pass --allow-outage."))
    }
}

struct Roll {
    arguments: Arguments,
    admin: Admin,
    environment: Environment,
    since_ms: u64,
}

impl Roll {
    async fn run(&self) -> anyhow::Result<()> {
        let mut pending = self.pending().await?;
        self.record_start_time(Some(self.since_ms)).await;
        loop {
            let mut left = self.wait_until_healthy().await?.members;
            left.retain(|member| pending.contains(&member.node));
            // The order is recomputed each time, because leadership moves away from a node that stops.
            left.sort_by_key(|member| (member.leader, member.node));
            let Some(member) = left.first() else {
                self.record_start_time(None).await;
                let text = "all nodes were restarted, and the cluster is healthy";
                return self.arguments.cluster.print(&json!({"done": true}), text);
            };
            self.restart(member, left.len() - 1).await?;
            pending.remove(&member.node);
        }
    }

    /// Returns the members to restart. The set is computed only once, because a node that later crashes and restarts
    /// would look as if it had been restarted, although the restart command has not run for it.
    async fn pending(&self) -> anyhow::Result<BTreeSet<u64>> {
        'retry: loop {
            let mut pending = BTreeSet::new();
            for member in self.wait_until_healthy().await?.members {
                match self.has_started_since(&member, self.since_ms).await {
                    Some(true) if self.arguments.since.is_some() => {}
                    Some(_) => drop(pending.insert(member.node)),
                    None => continue 'retry,
                }
            }
            return Ok(pending);
        }
    }

    /// Records the start time of the rolling restart in the log, for `seachange status`. A cluster at level 1 does not
    /// support this setting.
    async fn record_start_time(&self, since_ms: Option<u64>) {
        let name = Setting::RollingSince.name();
        if let Err(error) = self.admin.change_setting(name, since_ms).await {
            tracing::debug!(%error, "cannot record the rolling restart for `seachange status`");
        }
    }

    async fn list(&self, status: Status) -> anyhow::Result<()> {
        let problems = status::problems(&self.admin, &self.environment).await?;
        let mut members = status.members;
        members.sort_by_key(|member| (member.leader, member.node));
        for member in &members {
            if self.arguments.since.is_some() && self.has_started_since(member, self.since_ms).await == Some(true) {
                continue;
            }
            let command = self.command_for(member)?;
            let how = command.as_deref().unwrap_or("restart it manually when prompted");
            let text = format!("{} ({}): {how}", member.name, member.http_address);
            let step = json!({"node": member.node, "name": member.name, "command": command});
            self.arguments.cluster.print(&step, text)?;
        }
        let summary = problems.join("; ");
        anyhow::ensure!(problems.is_empty(), "the rolling restart would not start: {summary}");
        Ok(())
    }

    async fn restart(&self, member: &Member, left: usize) -> anyhow::Result<()> {
        let Member { name, http_address, .. } = member;
        let cluster = &self.arguments.cluster;
        let requested_ms = self.environment.clock.wall_ms();
        match self.command_for(member)? {
            Some(command) => {
                let step = json!({"node": member.node, "name": name, "restarting": true});
                cluster.print(&step, format!("restarting {name} ({http_address}); {left} left"))?;
                // A separate process group keeps Ctrl-C from reaching the restart command. This program exits after the
                // command finishes.
                let status = Command::new("sh").args(["-c", &command]).process_group(0).status();
                let status = status.context("cannot run the shell (sh)")?;
                anyhow::ensure!(
                    status.success(),
                    "the restart command for {name} failed ({status}): {command}"
                );
            }
            None => {
                let step = json!({"node": member.node, "name": name, "waiting": true});
                cluster.print(&step, format!("restart {name} ({http_address}) now; {left} left"))?;
            }
        }
        let deadline = self.deadline();
        while self.has_started_since(member, requested_ms).await != Some(true) {
            anyhow::ensure!(
                self.environment.clock.now() < deadline,
                "{name} ({http_address}) did not restart within {} s",
                self.arguments.wait
            );
            self.environment.sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits until the cluster is healthy, and returns its status.
    async fn wait_until_healthy(&self) -> anyhow::Result<Status> {
        let deadline = self.deadline();
        let mut healthy_checks = 0;
        loop {
            let problems = status::problems(&self.admin, &self.environment).await;
            let problems = match problems {
                Ok(problems) if problems.is_empty() && healthy_checks == REQUIRED_HEALTHY_CHECKS => {
                    return Ok(self.admin.status().await.map_err(explain)?);
                }
                Ok(problems) if problems.is_empty() => {
                    healthy_checks += 1;
                    self.environment.sleep(POLL_INTERVAL).await;
                    continue;
                }
                Ok(problems) => problems.join("; "),
                Err(error) => format!("{error:#}"),
            };
            healthy_checks = 0;
            anyhow::ensure!(
                self.environment.clock.now() < deadline,
                "the cluster is not healthy: {problems}"
            );
            self.environment.sleep(POLL_INTERVAL).await;
        }
    }

    fn deadline(&self) -> Instant {
        self.environment.clock.now() + Duration::from_secs(self.arguments.wait)
    }

    /// Returns whether the member's process started at or after `since_ms`, or `None` if the member does not report its
    /// uptime. Uses the uptime so that the clocks need not agree.
    async fn has_started_since(&self, member: &Member, since_ms: u64) -> Option<bool> {
        let status = connection::fetch_status(&member.http_address, &self.environment).await;
        let uptime_ms = match status.ok()?.process_ms {
            Some(uptime_ms) => uptime_ms,
            // Nodes of the first release report their uptime only as a metric.
            None => {
                let page = connection::metrics_of(&member.http_address, &self.environment).await?;
                let seconds = Scrape::read(&page).value("seachange_uptime_seconds", &[])?;
                (seconds * 1000.0) as u64
            }
        };
        Some(self.environment.clock.wall_ms().saturating_sub(uptime_ms) >= since_ms)
    }

    fn command_for(&self, member: &Member) -> anyhow::Result<Option<String>> {
        let Some(command) = &self.arguments.restart else {
            return Ok(None);
        };
        let http = member.http_address.as_str();
        let host = http.rsplit_once(':').map_or(http, |(host, _)| host);
        let values = [("{host}", host), ("{name}", &member.name), ("{http}", http)];
        let used = values.into_iter().filter(|(name, _)| command.contains(name));
        let mut filled = command.clone();
        for (placeholder, value) in used {
            // The value came over the network and is passed to a shell, so only safe characters are allowed.
            let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._:-[]".contains(letter);
            anyhow::ensure!(
                !value.starts_with('-') && value.chars().all(is_plain),
                "node {} reports {value:?} for {placeholder}, which is not safe to use in a shell command",
                member.node
            );
            filled = filled.replace(placeholder, value);
        }
        Ok(Some(filled))
    }

    fn stopped(&self, error: &anyhow::Error) -> anyhow::Error {
        let remedy = if self.arguments.dry_run {
            String::new()
        } else {
            format!(
                "Fix the problem, then resume by running the same command with --since {}. To abandon the \
                     rolling restart, run: seachange settings unset {}",
                humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(self.since_ms)),
                Setting::RollingSince.name()
            )
        };
        CliError::failed(format!("{error:#}"), remedy).into()
    }
}

/// Parses an RFC 3339 time into milliseconds since the Unix epoch.
fn parse_time_ms(text: &str) -> Result<u64, String> {
    let invalid = || format!("{text:?} is not a valid time: use the format 2026-12-23T13:00:00Z");
    let time = humantime::parse_rfc3339_weak(text).map_err(|_| invalid())?;
    let since = time.duration_since(UNIX_EPOCH).map_err(|_| invalid())?;
    u64::try_from(since.as_millis()).map_err(|_| invalid())
}
