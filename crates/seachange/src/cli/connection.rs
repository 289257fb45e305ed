//! Connects client commands to a cluster, and maps client errors to messages and exit codes.

use std::convert::Infallible;
use std::time::Duration;

use client::wire::{Code, Health, Member, Problem, Status};
use client::{Admin, Client, HttpRequest};
use environment::Environment;
use futures::FutureExt;
use serde::Serialize;

use super::exit::{CliError, Exit};
use super::output;
use super::quantity::seconds_within;

/// Flags of every client command.
#[derive(Debug, Clone, clap::Args)]
pub struct ClusterFlags {
    /// HTTP addresses of one or more nodes of the cluster
    #[arg(
        long,
        env = "SEACHANGE_AT",
        value_name = "HOST:PORT[,…]",
        default_value = "127.0.0.1:7070",
        value_delimiter = ',',
        value_parser = address
    )]
    pub at: Vec<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// Time limit for retrying a request while no node responds
    #[arg(long, env = "SEACHANGE_TIMEOUT", default_value_t = 10, value_name = "SECONDS", value_parser = seconds_within::<1, 3600>)]
    pub timeout: u32,
    /// Query this cluster directly, even if another cluster has taken over from it
    #[arg(long)]
    pub here: bool,
}

/// Timeout for status requests, which are sent repeatedly to many nodes.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

impl ClusterFlags {
    /// Prints a command's result: `value` with `--json`, and otherwise `text`.
    ///
    /// # Errors
    /// Standard output is closed.
    pub fn print(&self, value: &impl Serialize, text: impl AsRef<str>) -> anyhow::Result<()> {
        output::json_or_line(self.json, value, text)
    }

    /// Prints a list: one line per item with `--json`, and otherwise a table, or `if_empty` if there are no items.
    ///
    /// # Errors
    /// Standard output is closed.
    pub fn print_list<T: Serialize, const N: usize>(
        &self,
        items: &[T],
        if_empty: &str,
        heading: [&str; N],
        row: impl Fn(&T) -> [String; N],
    ) -> anyhow::Result<()> {
        if self.json {
            items.iter().try_for_each(output::json)
        } else if items.is_empty() {
            output::line(if_empty)
        } else {
            output::line(output::table(heading, items.iter().map(row)))
        }
    }

    /// Returns a client for the administrative API.
    ///
    /// # Errors
    /// An address is invalid.
    pub fn admin(&self, environment: &Environment) -> anyhow::Result<Admin> {
        self.admin_with_timeout(environment, Duration::from_secs(self.timeout.into()))
    }

    /// Returns a client for the administrative API with the timeout `time_max`, for long-running calls.
    ///
    /// # Errors
    /// An address is invalid.
    pub fn admin_with_timeout(&self, environment: &Environment, time_max: Duration) -> anyhow::Result<Admin> {
        let options = options(&self.at).deadline(time_max);
        let admin = Admin::new(environment.clone(), options).map_err(|error| usage(&error))?;
        Ok(if self.here { admin.here() } else { admin })
    }

    /// Returns a client for sending commands.
    ///
    /// # Errors
    /// An address is invalid, or `--here` was given.
    pub fn client(&self, environment: &Environment) -> anyhow::Result<Client> {
        if self.here {
            let cause = "--here cannot be used to send commands: only the serving cluster accepts them";
            return Err(CliError::usage(cause, "Omit --here.").into());
        }
        let options = options(&self.at).deadline(Duration::from_secs(self.timeout.into()));
        Ok(Client::connect(environment.clone(), options).map_err(|error| usage(&error))?)
    }

    /// Runs a long operation on one node while probing the node's health. Gives up if no probe succeeds for `--timeout`
    /// seconds.
    ///
    /// # Errors
    /// `work` failed, or the node stopped passing the probe.
    pub async fn with_probe<T>(
        &self,
        probe: Probe,
        address: &str,
        environment: &Environment,
        work: impl Future<Output = Result<T, client::Error>>,
    ) -> Result<T, CliError> {
        let silent = self.until_probe_fails(probe, address, environment).fuse();
        let work = work.fuse();
        futures::pin_mut!(work, silent);
        let done = futures::select_biased! {
            done = work => done,
            cause = silent => Err(client::Error::Unavailable(cause)),
        };
        done.map_err(explain)
    }

    /// Completes once no probe has succeeded for `--timeout` seconds. Returns the reason for the last failure.
    async fn until_probe_fails(&self, probe: Probe, address: &str, environment: &Environment) -> String {
        let limit = Duration::from_secs(self.timeout.into());
        let clock = &environment.clock;
        let mut last_success = clock.now();
        loop {
            let left = limit.saturating_sub(clock.now() - last_success);
            let cause = match run_probe(probe, address, environment, left.max(PROBE_TIMEOUT_MIN)).await {
                Ok(None) => {
                    last_success = clock.now();
                    String::new()
                }
                Ok(Some(cause)) => cause,
                Err(error) => reason(&error),
            };
            if clock.now() - last_success >= limit {
                return cause;
            }
            environment.sleep(PROBE_INTERVAL).await;
        }
    }

    /// Returns the address of a node that is ready to serve, or else of any node that responds.
    ///
    /// # Errors
    /// No node responded.
    pub async fn serving(&self, environment: &Environment) -> anyhow::Result<String> {
        let probes = self.at.iter().map(|address| health_of(address, environment));
        let health = futures::future::join_all(probes).await;
        let mut nodes = self.at.iter().zip(health);
        if let Some((address, _)) = nodes.find(|(_, health)| health.as_ref().is_some_and(|it| it.ok)) {
            return Ok(address.clone());
        }
        let (admin, request) = (self.admin(environment)?, HttpRequest::get("/v1/status"));
        Ok(admin.http().send(&request).await?.address)
    }
}

/// Removes surrounding whitespace, a URL scheme and trailing slashes from an address.
#[must_use]
pub fn bare_address(text: &str) -> String {
    let text = text.trim();
    let bare = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    bare.unwrap_or(text).trim_end_matches('/').to_owned()
}

/// Wraps [`bare_address`] as a clap value parser.
pub fn address(text: &str) -> Result<String, Infallible> {
    Ok(bare_address(text))
}

/// The health check that a node must keep passing during a long operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Probe {
    /// The node is alive.
    Alive,
    /// The node can reach a leader that has a quorum.
    HasLeader,
}

/// Interval between probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Minimum timeout of one probe.
const PROBE_TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// Probes a node once. Returns `None` if it passes, and otherwise the reason that the node gives.
async fn run_probe(
    probe: Probe,
    address: &str,
    environment: &Environment,
    limit: Duration,
) -> Result<Option<String>, client::Error> {
    let path = match probe {
        Probe::Alive => "/healthz",
        Probe::HasLeader => "/readyz",
    };
    let admin = Admin::new(environment.clone(), options(&[address.to_owned()]).deadline(limit))?;
    let health: Health = admin.http().send_to(address, &HttpRequest::get(path)).await?.json()?;
    let passes = health.ok || health.leader == Some(true);
    Ok((!passes).then(|| health.reason.unwrap_or_default()))
}

fn options(addresses: &[String]) -> client::Options {
    // A trailing comma in the list produces an empty address.
    let addresses = addresses.iter().filter(|address| !address.is_empty());
    client::Options::new(addresses).named(concat!("seachange ", env!("CARGO_PKG_VERSION")))
}

fn usage(error: &client::Error) -> CliError {
    CliError::usage(format!("invalid --at: {error}"), "")
}

/// Returns a client for the administrative API of the cluster at these addresses.
///
/// # Errors
/// An address is invalid.
pub fn admin_at(addresses: &[String], environment: &Environment) -> anyhow::Result<Admin> {
    Ok(Admin::new(environment.clone(), options(addresses)).map_err(|error| usage(&error))?)
}

/// Returns a client for sending commands to the cluster at these addresses.
///
/// # Errors
/// An address is invalid.
pub fn client_at(addresses: &[String], environment: &Environment) -> anyhow::Result<Client> {
    Ok(Client::connect(environment.clone(), options(addresses)).map_err(|error| usage(&error))?)
}

/// Returns the status of the node at `address`, or `None` if it does not respond.
pub async fn status_of(address: &str, environment: &Environment) -> Option<Status> {
    fetch_status(address, environment).await.ok()
}

/// Returns whether `status` comes from the given member of the given cluster.
#[must_use]
pub fn is_from_member(status: &Status, member: &Member, cluster: &str) -> bool {
    status.node == member.node && status.cluster == cluster
}

/// Returns the status of the node at `address`, without falling back to another node.
///
/// # Errors
/// The node did not respond within a short timeout.
pub async fn fetch_status(address: &str, environment: &Environment) -> Result<Status, client::Error> {
    status_client(address, environment)?.status().await
}

fn status_client(address: &str, environment: &Environment) -> Result<Admin, client::Error> {
    let options = client::Options::new([address]).deadline(STATUS_TIMEOUT);
    Admin::new(environment.clone(), options)
}

/// Returns the readiness of the node at `address`, or `None` if it does not respond.
pub async fn health_of(address: &str, environment: &Environment) -> Option<Health> {
    let admin = status_client(address, environment).ok()?;
    let response = admin.http().send_to(address, &HttpRequest::get("/readyz")).await;
    response.ok()?.json().ok()
}

/// Returns the metrics page of the node at `address`, or `None` if it does not respond.
pub async fn metrics_of(address: &str, environment: &Environment) -> Option<String> {
    let admin = status_client(address, environment).ok()?;
    admin.metrics().await.ok()
}

/// Applies [`explain`] if `error` is a client error, and returns any other error unchanged.
///
/// This is done to the final error of every command, so a command can pass client errors on with `?`. Code that
/// displays or inspects an error before the command ends must explain it first.
#[must_use]
pub fn explained(error: anyhow::Error) -> anyhow::Error {
    match error.downcast::<client::Error>() {
        Ok(error) => explain(error).into(),
        Err(other) => other,
    }
}

/// Converts a client error into a message, a remedy and an exit code.
#[must_use]
pub fn explain(error: client::Error) -> CliError {
    let code = error.code();
    let exit = match &error {
        client::Error::Unavailable(_) => Exit::Unreachable,
        client::Error::Problem(_) if matches!(code, Code::NoLeader | Code::ReadUnconfirmed | Code::Unavailable) => {
            Exit::Unreachable
        }
        _ if error.is_outcome_unknown() => Exit::OutcomeUnknown,
        client::Error::OutcomeUnknown(_) => Exit::OutcomeUnknown,
        client::Error::Problem(_) | client::Error::Unreadable { .. } => Exit::Failed,
        client::Error::Invalid(_) => Exit::Usage,
    };
    let remedy = match (exit, code) {
        (Exit::Unreachable, _) if lacks_leader(&error) => {
            "A majority of the voters must be running. `seachange status` shows which are."
        }
        (Exit::Unreachable, _) if error.response_code().is_some() => {
            "A node responded, but cannot serve the request now. Check the cluster with `seachange status`."
        }
        // No node responded, so this is the local TLS library's description of the handshake.
        (Exit::Unreachable, _) if error.to_string().contains("certificate") => {
            "Check --ca and --certificate. `seachange cert show FILE` shows the contents of a certificate file."
        }
        (Exit::Unreachable, _) => "Start a node (seachange serve), or specify the address of a running node with --at.",
        (Exit::OutcomeUnknown, _) => "Check whether the request took effect before you send it again.",
        (_, Code::UnknownApplication) => "`seachange app list` shows the installed and removed applications.",
        (_, Code::UnknownCommand | Code::UnknownTable | Code::UnknownQuery | Code::UnknownStream) => {
            "`seachange app show APP` lists the commands, queries, tables and streams."
        }
        (_, Code::EventsTrimmed) if error.is_events_lost() => "Use --from, or `seachange consumer reset`.",
        (_, Code::EventsTrimmed) => {
            "`seachange stream list` shows the first offset of each stream, and tail starts there if you omit \
                 --from. To resume a consumer, run: seachange consumer reset STREAM NAME --to start"
        }
        (_, Code::UnknownConsumer) => {
            "`seachange consumer list` shows the existing consumers, and `group list` the Kafka groups."
        }
        (_, Code::UnknownChange) => "`seachange change list` shows the existing changes.",
        (_, Code::NotFound) => {
            "Nodes of an earlier release do not support all commands. Specify a newer node with --at, and \
                 upgrade the leader first."
        }
        _ => "",
    };
    let message = match &error {
        client::Error::Problem(problem) => describe(problem),
        client::Error::Unavailable(_) => client::Error::Unavailable(reason(&error)).to_string(),
        other => other.to_string(),
    };
    CliError::new(exit, message, remedy).with_code(code.name())
}

/// Returns whether a node responded, but no leader with a quorum served the request.
fn lacks_leader(error: &client::Error) -> bool {
    matches!(
        error.response_code(),
        Some(Code::NotLeader | Code::NoLeader | Code::ReadUnconfirmed)
    )
}

/// Formats a problem with exactly one error code.
///
/// If the state machine rejects a request with a code that the API does not define, the node responds with a general
/// code and appends the specific one to the detail. The specific code is the more useful one to show.
fn describe(problem: &Problem) -> String {
    let is_general = matches!(
        problem.code,
        Code::ChangeRefused | Code::TooLarge | Code::ModuleIncomplete | Code::Unavailable
    );
    if is_general && super::compat::ends_with_reason(&problem.detail) {
        problem.detail.clone()
    } else {
        problem.to_string()
    }
}

/// Returns the cause of an error, without the client's statement of whether the request took effect. It is for callers
/// that report that outcome themselves.
#[must_use]
pub fn reason(error: &client::Error) -> String {
    match error {
        // The node's advice to send the request to the leader does not apply: the client has already tried that.
        client::Error::Unavailable(_) if error.response_code() == Some(Code::NotLeader) => {
            "a node responded, but no leader accepted the request in time".to_owned()
        }
        client::Error::Unavailable(cause) | client::Error::OutcomeUnknown(cause) => cause.clone(),
        client::Error::Problem(problem) => describe(problem),
        client::Error::Unreadable { .. } | client::Error::Invalid(_) => error.to_string(),
    }
}

/// Like [`explain`], for planning a change and the uploads that precede it. Uses a separate exit code if the cluster
/// rejects the plan's content.
#[must_use]
pub fn explain_plan(error: client::Error) -> CliError {
    let refused = matches!(
        error.code(),
        Code::Malformed
            | Code::TooLarge
            | Code::ManifestInvalid
            | Code::ModuleInvalid
            | Code::ModuleDigestMismatch
            | Code::ModuleIncomplete
            | Code::ChangeRefused
    );
    let mut cli_error = explain(error);
    if refused && cli_error.exit == Exit::Failed {
        cli_error.exit = Exit::Blocked;
    }
    cli_error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_normalized() {
        for text in [
            "127.0.0.1:7070",
            " 127.0.0.1:7070 ",
            "http://127.0.0.1:7070",
            "http://127.0.0.1:7070/",
            "https://127.0.0.1:7070/",
        ] {
            assert_eq!(address(text).as_deref(), Ok("127.0.0.1:7070"), "{text}");
        }
    }

    #[test]
    fn message_shows_one_error_code() {
        for (code, detail, expected) in [
            (Code::ChangeRefused, "no (members_degrade)", "no (members_degrade)"),
            (Code::ChangeRefused, "no (--force)", "no (--force) (change_refused)"),
            (
                Code::UnknownApplication,
                "removed (not_needed)",
                "removed (not_needed) (unknown_application)",
            ),
        ] {
            let error = explain(client::Error::Problem(Box::new(Problem::new(code, detail))));
            assert_eq!((error.code, error.what.as_str()), (code.name(), expected));
        }
    }

    #[test]
    fn remedy_depends_on_whether_a_node_responded() {
        for (last, remedy) in [
            ("send it to the leader (not_leader)", "A majority"),
            ("no leader is known (no_leader)", "A majority"),
            ("the node is shutting down (unavailable)", "A node responded"),
            ("Connection refused (os error 111)", "Start a node"),
        ] {
            let error = explain(client::Error::Unavailable(format!("the last error was: {last}")));
            assert_eq!((error.exit, error.code), (Exit::Unreachable, "unavailable"));
            assert!(error.remedy.starts_with(remedy), "{error}");
            assert!(!error.what.contains("send it to the leader"), "{error}");
        }
    }

    #[test]
    fn errors_map_to_exit_codes() {
        let problem = |code| client::Error::Problem(Box::new(Problem::new(code, "because")));
        for (error, exit) in [
            (client::Error::Unavailable("refused".into()), Exit::Unreachable),
            (problem(Code::NoLeader), Exit::Unreachable),
            (problem(Code::ReadUnconfirmed), Exit::Unreachable),
            (client::Error::OutcomeUnknown("lost".into()), Exit::OutcomeUnknown),
            (problem(Code::SessionExpired), Exit::OutcomeUnknown),
            (problem(Code::UnknownApplication), Exit::Failed),
            (client::Error::Invalid("x".into()), Exit::Usage),
        ] {
            assert_eq!(explain(error.clone()).exit, exit, "{error}");
            assert_eq!(explain_plan(error.clone()).exit, exit, "{error}");
            let passed_on = explained(error.clone().into());
            assert_eq!(passed_on.downcast_ref(), Some(&explain(error)));
        }
        for code in [Code::ChangeRefused, Code::ManifestInvalid, Code::Malformed] {
            assert_eq!(explain(problem(code)).exit, Exit::Failed, "{code}");
            assert_eq!(explain_plan(problem(code)).exit, Exit::Blocked, "{code}");
        }
    }
}
