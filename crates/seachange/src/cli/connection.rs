//! Connects client commands to a cluster.

use std::convert::Infallible;
use std::time::Duration;

use client::wire::Health;
use client::{Admin, Client, HttpRequest};
use environment::Environment;
use futures::FutureExt;
use serde::Serialize;
pub use server::operator::connection::{
    admin_at, client_at, fetch_status, health_of, is_from_member, metrics_of, status_of,
};
use server::operator::connection::{options, usage};
pub use server::operator::explanation::{explain, explain_plan, explained, reason};

use super::exit::CliError;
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
}
