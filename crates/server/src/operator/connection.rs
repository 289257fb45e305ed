//! Creates clients, and queries single nodes.

use std::time::Duration;

use client::wire::{Health, Member, Status};
use client::{Admin, Client, HttpRequest};
use environment::Environment;

use super::exit::CliError;

/// Timeout for status requests, which are sent repeatedly to many nodes.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the options of a client that identifies itself as the CLI.
#[must_use]
pub fn options(addresses: &[String]) -> client::Options {
    // A trailing comma in the list produces an empty address.
    let addresses = addresses.iter().filter(|address| !address.is_empty());
    client::Options::new(addresses).named(concat!("seachange ", env!("CARGO_PKG_VERSION")))
}

/// Converts the error about an invalid address.
#[must_use]
pub fn usage(error: &client::Error) -> CliError {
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
