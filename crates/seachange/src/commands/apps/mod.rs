//! `seachange app`: creates, installs, upgrades and shows applications.

pub(super) mod already_deployed;
mod build;
pub mod change;
pub mod change_progress;
mod clients;
mod convert;
mod dev;
pub(super) mod dry_run;
mod install;
mod migration;
mod new;
mod project;
pub(super) mod rehearsal;
mod remainders;
mod remove;
pub(super) mod repeated;
mod sdk_sources;
mod show;
mod test;
mod timer_versions;
mod timers;
mod trial;
mod typescript_sdk;
pub(super) mod warnings;

use client::wire::{ApplicationInfo, VersionInfo};
use environment::Environment;
pub use server::operator::package;

use crate::cli::connection::ClusterFlags;

/// The subcommands of `app`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a new application project that is ready to build
    New(new::Arguments),
    /// Build the module of a Rust or TypeScript application
    Build(build::Arguments),
    /// Create, undo or replace the migrations in an application's project
    #[command(
        subcommand,
        after_help = "Example:\n  seachange app migration new add_currency --table accounts"
    )]
    Migration(migration::Command),
    /// Generate a typed client for an application in Python, TypeScript or Rust
    Client(clients::Arguments),
    /// Rebuild an application whenever its sources change, and deploy it to a local node
    Dev(dev::Arguments),
    /// Install the first version of an application
    Install(install::InstallArguments),
    /// Upgrade an application to its next version without downtime
    Upgrade(install::UpgradeArguments),
    /// Run an application's unit tests, its migration from another version, or recorded commands; needs no cluster
    Test(test::TestArguments),
    /// Copy a module from standard input to standard output with fuel metering, for the TypeScript test host
    #[command(hide = true)]
    Instrument,
    /// Show the progress of converting rows to the newest shape, and set its rate
    Convert(convert::ConvertArguments),
    /// List, retry or cancel the failed timers of an application
    #[command(subcommand, after_help = "Example:\n  seachange app timers failed ledger")]
    Timers(timers::Command),
    /// List or purge the values that are retained because a conversion or a move would lose them
    Remainders(remainders::Arguments),
    /// Remove an application from service, but keep its data
    Remove(remove::RemoveArguments),
    /// Delete the data of a removed application, or of a table that the active version no longer declares
    Purge(remove::PurgeArguments),
    /// Show one application: versions, tables, streams, history
    Show(show::ShowArguments),
    /// List the applications
    #[command(after_help = "Example:\n  seachange app list")]
    List(ClusterFlags),
}

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::New(arguments) => arguments.run(),
            Command::Build(arguments) => arguments.run(),
            Command::Migration(command) => command.run(environment).await,
            Command::Client(arguments) => arguments.run(environment).await,
            Command::Dev(arguments) => arguments.run(environment).await,
            Command::Install(arguments) => arguments.run(environment).await,
            Command::Upgrade(arguments) => arguments.run(environment).await,
            Command::Test(arguments) => arguments.run(&environment),
            Command::Instrument => test::instrument(),
            Command::Convert(arguments) => arguments.run(environment).await,
            Command::Timers(command) => command.run(environment).await,
            Command::Remainders(arguments) => arguments.run(environment).await,
            Command::Remove(arguments) => arguments.run(environment).await,
            Command::Purge(arguments) => arguments.run(environment).await,
            Command::Show(arguments) => arguments.run(environment).await,
            Command::List(cluster) => show::list(&cluster, &environment).await,
        }
    }
}

/// Returns an application's active version, if it has one.
pub(super) fn active_version(app: &ApplicationInfo) -> Option<&VersionInfo> {
    let active = app.in_force?;
    app.versions.iter().find(|version| version.manifest.version == active)
}
