//! `seachange roll`: restarts a running cluster one node at a time, for example to apply a new binary or new settings.

mod hold;
mod restart_command;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

use client::Admin;
use client::health::Scrape;
use client::wire::{Member, NodeStatus};
use environment::{Environment, Instant};
use machine::Setting;
use serde_json::json;

use crate::cli::connection::{self, ClusterFlags, explain};
use crate::cli::exit::CliError;
use crate::cli::interrupt::unless_interrupted;
use crate::cli::waiter::cause_if_lost;
use crate::cli::{output, quantity};
use crate::commands::cluster::status;
use versions::ExpectedVersion;

/// Poll interval while a node restarts.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The time between two lines about a wait.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Number of consecutive health checks that must pass. A node that has just started may detect a problem only when it
/// applies its first entries.
const REQUIRED_HEALTHY_CHECKS: u32 = 4;

/// Flags of `roll`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seachange roll --restart 'ssh {host} systemctl restart seachange'
  seachange roll --hold --expect-version 0.5.0 --restart 'ssh {host} systemctl restart seachange'
  seachange roll --dry-run

Standbys are restarted first, and the leader last. An unreachable standby is skipped.
Before each restart, the cluster must be healthy (seachange status --check).
Expiring credentials, a lagging backup and timers do not count. If one node's version changes, all nodes must end on that version.
The command stops at the first problem and prints how to resume.")]
pub struct Arguments {
    /// Shell command that restarts a node; {host}, {name} and {http} are replaced with the node's values. If omitted,
    /// wait for you to restart each node
    #[arg(long, value_name = "COMMAND", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub restart: Option<String>,
    /// Hold the level from the first upgraded node on, so that a rollback stays possible until `seachange level release`
    #[arg(long)]
    pub hold: bool,
    /// Stop if a node runs another version after its restart [default: the version of the first node whose version changes]
    #[arg(long, value_name = "VERSION")]
    pub expect_version: Option<String>,
    /// List the steps without running them
    #[arg(long)]
    pub dry_run: bool,
    /// Resume the rolling restart begun at TIME; nodes that have started since then are skipped
    #[arg(long, value_name = "TIME", value_parser = parse_time_ms)]
    pub since: Option<u64>,
    /// With --since, also restart these nodes, which may have crashed since TIME; comma-separated names or ids
    #[arg(long, value_name = "NODES", value_delimiter = ',', requires = "since")]
    pub remaining: Vec<String>,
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
        let status = admin.node_status().await.map_err(explain)?;
        self.check_outage(&status)?;
        let mut roll = Roll {
            pending: None,
            skipped: BTreeSet::new(),
            expected: ExpectedVersion::new(self.expect_version.clone()),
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
        let done = done.await;
        done.map_err(|error| roll.stopped(&error))
    }

    fn check_outage(&self, status: &NodeStatus) -> Result<(), CliError> {
        let bounded = status.standby.iter().filter(|view| view.lag_max_ms.is_some());
        let standbys = bounded.flat_map(|view| &view.standbys).filter(|it| it.counted).count();
        if (1..=2).contains(&standbys) && !self.allow_outage {
            let what =
                format!("the cluster has too few standbys ({standbys}) to keep standby-lag-max-ms while one restarts");
            return Err(CliError::failed(
                what,
                "Unset that setting first, or pass --allow-outage.",
            ));
        }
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
    /// The names of the members that have not been restarted yet, by id. `None` until the members are selected.
    pending: Option<BTreeMap<u64, String>>,
    /// The ids of the standbys that were unreachable at the start.
    skipped: BTreeSet<u64>,
    expected: ExpectedVersion,
}

/// Returns the key that sorts the members in the order of their restarts.
fn turn(member: &Member, status: &NodeStatus) -> (bool, bool, u64) {
    (member.leader, !status.is_standby(member.node), member.node)
}

struct Wait {
    deadline: Instant,
    next_progress: Instant,
}

/// A member's running process.
struct Process {
    version: String,
    /// The start time on this machine's clock. It is derived from the uptime, so that the clocks need not agree.
    started_ms: u64,
}

impl Roll {
    async fn run(&mut self) -> anyhow::Result<()> {
        if self.arguments.hold {
            hold::hold(&self.admin).await.map_err(explain)?;
        }
        // The members are selected only once, because a node that later crashes and restarts would look as if it had
        // been restarted, although the restart command has not run for it.
        let mut pending = BTreeMap::new();
        let status = self.wait_until_healthy().await?;
        for member in status.members.clone() {
            if self.skips(&member, &status).await? {
                self.skipped.insert(member.node);
            } else if self.needs_restart(&member, &self.wait_for_process(&member, 0).await?) {
                pending.insert(member.node, member.name);
            }
        }
        self.record_start_time(Some(self.since_ms)).await;
        loop {
            self.pending = Some(pending.clone());
            let mut status = self.wait_until_healthy().await?;
            let mut members = std::mem::take(&mut status.members);
            members.retain(|member| !self.skipped.contains(&member.node));
            let left = || members.iter().filter(|member| pending.contains_key(&member.node));
            // The order is recomputed each time, because leadership moves away from a node that stops.
            let Some(member) = left().min_by_key(|member| turn(member, &status)) else {
                return self.finish(&members, status.standby.is_some()).await;
            };
            let before = self.wait_for_process(member, 0).await?;
            let after = self.restart(member, left().count() - 1).await?;
            if self.arguments.hold {
                hold::hold_through(member, &self.admin, &self.environment, self.deadline()).await?;
            }
            self.expected
                .check_restart(&member.name, &before.version, &after.version)?;
            pending.remove(&member.node);
        }
    }

    /// Returns whether a member is an unreachable standby, and says so.
    async fn skips(&self, member: &Member, status: &NodeStatus) -> anyhow::Result<bool> {
        if !status.is_standby(member.node) || self.process_of(member).await.is_some() {
            return Ok(false);
        }
        let name = &member.name;
        let step = json!({"node": member.node, "name": name, "skipped": true});
        let text = format!("skipping the standby {name}, which is unreachable: restart it when it returns");
        self.arguments.cluster.print(&step, text)?;
        Ok(true)
    }

    fn needs_restart(&self, member: &Member, process: &Process) -> bool {
        let is_member = |it: &String| *it == member.name || *it == member.node.to_string();
        self.arguments.since.is_none()
            || process.started_ms < self.since_ms
            || self.arguments.remaining.iter().any(is_member)
            || !self.expected.accepts(&process.version)
    }

    /// Checks the members' versions, and prints the result.
    async fn finish(&self, members: &[Member], has_standbys: bool) -> anyhow::Result<()> {
        let mut versions = BTreeMap::new();
        for member in members {
            let is_ambiguous = members
                .iter()
                .any(|it| it.name == member.name && it.node != member.node);
            let name = if is_ambiguous {
                member.node.to_string()
            } else {
                member.name.clone()
            };
            versions.insert(name, self.wait_for_process(member, 0).await?.version);
        }
        let mut lines = vec![self.expected.check_all(&versions)?];
        let mut held_level = None;
        if self.arguments.hold {
            held_level = hold::hold(&self.admin).await.map_err(explain)?;
            lines.push(match held_level {
                Some(level) => format!("level {level} is held: release it with seachange level release"),
                None => "the level needs no hold, because it cannot rise with these versions".to_owned(),
            });
        }
        self.record_start_time(None).await;
        lines.push(if has_standbys {
            "all reachable nodes were restarted, and the voters are healthy; see `seachange standby status`".to_owned()
        } else {
            "all nodes were restarted, and the cluster is healthy".to_owned()
        });
        let result = json!({"done": true, "versions": versions, "held_level": held_level});
        self.arguments.cluster.print(&result, output::joined(&lines))
    }

    /// Records the start time of the rolling restart in the log, for `seachange status`. A cluster at level 1 does not
    /// support this setting.
    async fn record_start_time(&self, since_ms: Option<u64>) {
        let name = Setting::RollingSince.name();
        if let Err(error) = self.admin.change_setting(name, since_ms).await {
            tracing::debug!(%error, "cannot record the rolling restart for `seachange status`");
        }
    }

    async fn list(&self, status: NodeStatus) -> anyhow::Result<()> {
        let problems = status::problems(&self.admin, &self.environment).await?;
        let mut members = status.members.clone();
        members.sort_by_key(|member| turn(member, &status));
        for member in &members {
            if self.skips(member, &status).await? {
                continue;
            }
            if self
                .process_of(member)
                .await
                .is_some_and(|process| !self.needs_restart(member, &process))
            {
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

    /// Restarts a member, and returns its new process.
    async fn restart(&self, member: &Member, left: usize) -> anyhow::Result<Process> {
        let Member { name, http_address, .. } = member;
        let cluster = &self.arguments.cluster;
        let requested_ms = self.environment.clock.wall_ms();
        match self.command_for(member)? {
            Some(command) => {
                let step = json!({"node": member.node, "name": name, "restarting": true});
                cluster.print(&step, format!("restarting {name} ({http_address}); {left} left"))?;
                restart_command::run(&command, name)?;
            }
            None => {
                let step = json!({"node": member.node, "name": name, "waiting": true});
                cluster.print(&step, format!("restart {name} ({http_address}) now; {left} left"))?;
            }
        }
        self.wait_for_process(member, requested_ms).await
    }

    /// Waits until the member responds from a process that started at or after `since_ms`.
    async fn wait_for_process(&self, member: &Member, since_ms: u64) -> anyhow::Result<Process> {
        let mut wait = self.begin_wait();
        let verb = if since_ms == 0 { "responded" } else { "restarted" };
        loop {
            match self.process_of(member).await {
                Some(process) if process.started_ms >= since_ms => return Ok(process),
                Some(_) | None => {}
            }
            let blocker = format!("{} ({}) has not {verb}", member.name, member.http_address);
            self.pause(&mut wait, &blocker).await?;
        }
    }

    /// Waits until the cluster is healthy, and returns its status.
    async fn wait_until_healthy(&self) -> anyhow::Result<NodeStatus> {
        let mut wait = self.begin_wait();
        let mut healthy_checks = 0;
        loop {
            let problems = status::problems(&self.admin, &self.environment).await;
            let problems = match problems {
                Ok(problems) if problems.is_empty() && healthy_checks == REQUIRED_HEALTHY_CHECKS => {
                    return Ok(self.admin.node_status().await.map_err(explain)?);
                }
                Ok(problems) if problems.is_empty() => {
                    healthy_checks += 1;
                    self.environment.sleep(POLL_INTERVAL).await;
                    continue;
                }
                Ok(problems) => problems.join("; "),
                Err(error) => cause_if_lost(&error).unwrap_or_else(|| format!("{error:#}")),
            };
            healthy_checks = 0;
            self.pause(&mut wait, &format!("the cluster is not healthy: {problems}"))
                .await?;
        }
    }

    fn begin_wait(&self) -> Wait {
        Wait {
            deadline: self.deadline(),
            next_progress: self.environment.clock.now() + PROGRESS_INTERVAL,
        }
    }

    /// Sleeps until the next poll, and occasionally prints the blocker. Fails with the blocker at the deadline.
    async fn pause(&self, wait: &mut Wait, blocker: &str) -> anyhow::Result<()> {
        let now = self.environment.clock.now();
        anyhow::ensure!(now < wait.deadline, "{blocker} (waited {} s)", self.arguments.wait);
        if now >= wait.next_progress && !self.arguments.cluster.json {
            output::progress(format!(
                "waiting up to {} s more: {blocker}",
                (wait.deadline - now).as_secs()
            ));
            wait.next_progress = now + PROGRESS_INTERVAL;
        }
        self.environment.sleep(POLL_INTERVAL).await;
        Ok(())
    }

    fn deadline(&self) -> Instant {
        self.environment.clock.now() + Duration::from_secs(self.arguments.wait)
    }

    /// Returns `None` if the member does not report its uptime.
    async fn process_of(&self, member: &Member) -> Option<Process> {
        let (address, clock) = (&member.http_address, &self.environment.clock);
        let mut status = connection::fetch_status(address, &self.environment).await.ok()?;
        let started_ms = match status.process_ms {
            Some(uptime_ms) => clock.wall_ms().saturating_sub(uptime_ms),
            // Nodes of the first release report their uptime only as a metric.
            None => {
                let page = connection::metrics_of(address, &self.environment).await?;
                let seconds = Scrape::read(&page).value("seachange_uptime_seconds", &[])?;
                let started_ms = clock.wall_ms().saturating_sub((seconds * 1000.0) as u64);
                // The metric may already come from the next process, which can have another version.
                status = connection::fetch_status(address, &self.environment).await.ok()?;
                started_ms
            }
        };
        let version = status.binary;
        Some(Process { version, started_ms })
    }

    fn command_for(&self, member: &Member) -> anyhow::Result<Option<String>> {
        let template = self.arguments.restart.as_deref();
        template
            .map(|template| restart_command::fill(template, member))
            .transpose()
    }

    /// Returns the flags with which to resume the rolling restart.
    fn resume_flags(&self) -> String {
        let since = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(self.since_ms));
        let mut flags = format!("--since {since}");
        let name_or_id = |(node, name): (&u64, &String)| {
            if restart_command::is_shell_safe(name) {
                name.clone()
            } else {
                node.to_string()
            }
        };
        let remaining: Vec<String> = match &self.pending {
            Some(pending) => pending.iter().map(name_or_id).collect(),
            None => self.arguments.remaining.clone(),
        };
        if !remaining.is_empty() {
            flags.push_str(&format!(" --remaining {}", remaining.join(",")));
        }
        let inferred = self.expected.get().filter(|_| self.arguments.expect_version.is_none());
        if let Some(version) = inferred.filter(|version| restart_command::is_shell_safe(version)) {
            flags.push_str(&format!(" --expect-version {version}"));
        }
        flags
    }

    fn stopped(&self, error: &anyhow::Error) -> anyhow::Error {
        let remedy = if self.arguments.dry_run {
            String::new()
        } else {
            format!(
                "Fix the problem, then resume by running the same command with {}. To abandon the \
                     rolling restart, run: seachange settings unset {}",
                self.resume_flags(),
                Setting::RollingSince.name()
            )
        };
        // Once the members are selected, some of them may have been restarted.
        let lost = cause_if_lost(error).filter(|_| self.pending.is_some());
        CliError::failed(lost.unwrap_or_else(|| format!("{error:#}")), remedy).into()
    }
}

/// Parses an RFC 3339 time into milliseconds since the Unix epoch.
fn parse_time_ms(text: &str) -> Result<u64, String> {
    let invalid = || format!("{text:?} is not a valid time: use the format 2026-12-23T13:00:00Z");
    let time = humantime::parse_rfc3339_weak(text).map_err(|_| invalid())?;
    let since = time.duration_since(UNIX_EPOCH).map_err(|_| invalid())?;
    u64::try_from(since.as_millis()).map_err(|_| invalid())
}
