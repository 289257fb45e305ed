//! `seachange app dev`: rebuilds an application whenever its sources change, and deploys it to a local node.

mod deployment;
mod handler_log;
mod own_node;
mod sources;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use client::wire::AppManifest;
use environment::Environment;
use futures::FutureExt;

use super::clients::Destination;
use super::package::Package;
use super::project::{self, Language};
use crate::cli::connection::{ClusterFlags, explained};
use crate::cli::exit::{CliError, Exit, exit_of};
use crate::cli::interrupt::Interrupts;
use crate::cli::{contexts, output};
use crate::server::operator::manifest_file::ManifestFile;
use deployment::{Deployment, refuse_new_migration};
use handler_log::HandlerLog;
use own_node::OwnNode;
use sources::Sources;

/// Flags of `app dev`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seachange app dev ./counter
  seachange app dev --reset --client ../web/counter.ts --library ../web/seachange-client
  seachange app dev --node-flags '--http 127.0.0.1:7080'

If no address is specified and no node runs at the default address, this command starts one there, except with --once.
Its data is stored in .seachange-node in the project.

Each build permanently replaces the previous one as the application's next version. The version in the manifest only sets the first
number. Data is preserved. This works only with nodes on this machine; use `seachange app upgrade` for other clusters.")]
pub struct Arguments {
    /// Directory of the project
    #[arg(default_value = ".")]
    pub directory: PathBuf,
    /// Build command, run by the shell in that directory [default: as for `seachange app build`, in a Rust or TypeScript project]
    #[arg(long, value_name = "COMMAND")]
    pub build: Option<String>,
    /// Exit after the first build is active
    #[arg(long)]
    pub once: bool,
    /// Generate a client in this file after each deployment; the extension .ts, .py or .rs selects the language
    #[arg(long, value_name = "FILE")]
    pub client: Option<PathBuf>,
    /// Write the client library to this directory, and generate a client that uses it, as `seachange app client` does
    #[arg(long, value_name = "DIRECTORY", requires = "client")]
    pub library: Option<PathBuf>,
    /// Delete the data of the project's own node before starting it
    #[arg(long, conflicts_with = "once")]
    pub reset: bool,
    /// Start the project's own node with these flags of `seachange serve`, separated by spaces
    #[arg(long, value_name = "FLAGS", allow_hyphen_values = true, conflicts_with = "once")]
    pub node_flags: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// The interval at which the sources are polled for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// The delay before a retry when no node is reachable.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The state that one build leaves for the next.
struct Session<'a> {
    deployment: Deployment<'a>,
    log: HandlerLog,
    client: Option<Destination>,
    /// The manifest at the first build, even if that has failed. Only its migrations may run.
    first: Option<AppManifest>,
    /// The last build that became active, and the version number that it was given.
    deployed: Option<(Package, u32)>,
    /// Whether a later build may have left its change open. That change could still switch, so the next build replaces it.
    is_unfinished: bool,
}

impl Arguments {
    /// Builds and deploys in a loop until the process is stopped.
    ///
    /// # Errors
    /// Fails if the node is not on this machine, or if the project's own node stops. With `--once`, also fails if the
    /// build or deployment fails.
    pub async fn run(mut self, environment: Environment) -> anyhow::Result<()> {
        self.require_local()?;
        let client = self
            .client
            .clone()
            .map(|file| Destination::new(file, self.library.clone()));
        let client = client.transpose()?;
        if !self.needs_own_node(&environment).await? {
            return self.watch(client, HandlerLog::polled(), &environment).await;
        }
        if self.build.is_none() && !self.directory.join("manifest.toml").exists() {
            Language::of(&self.directory)?;
        }
        let flags = own_node::flags(
            self.node_flags.as_deref().unwrap_or_default(),
            &self.cluster.at.join(","),
        )?;
        // A build that fails must not cost the data.
        if self.reset {
            self.build()?;
            Package::read(&self.directory, false)?;
        }
        let mut interrupts = Interrupts::listen()?;
        let (log, filter) = HandlerLog::streamed();
        let mut node = OwnNode::start(&self.directory, &flags, self.reset, filter, &environment).await?;
        self.cluster.at = vec![node.address.clone()];
        let result = futures::select_biased! {
            () = interrupts.next().fuse() => Ok(()),
            error = node.exited().fuse() => Err(error.into()),
            result = self.watch(client, log, &environment).fuse() => result,
        };
        node.stop(&environment).await;
        result
    }

    /// Returns whether this command starts a node. Fails if a flag requires that, but the command uses another node.
    async fn needs_own_node(&self, environment: &Environment) -> Result<bool, CliError> {
        let words: Vec<_> = std::env::args_os().collect();
        let has_address = contexts::value_of(&words, "--at").is_some()
            || std::env::var_os(contexts::AT).is_some_and(|value| !value.is_empty())
            || contexts::chosen(&words)?.is_some();
        let at = self.cluster.at.join(",");
        if !self.once && !has_address && (self.node_flags.is_some() || is_unused(&at, environment).await) {
            return Ok(true);
        }
        let flag = match (self.reset, &self.node_flags) {
            (true, _) => "--reset",
            (false, Some(_)) => "--node-flags",
            (false, None) => return Ok(false),
        };
        let what = format!("{flag} applies only to a node that `app dev` starts, but this command would use {at}");
        let remedy = if has_address {
            "Run it without --at, SEACHANGE_AT or a context."
        } else {
            "Stop that node, or choose another address with --node-flags '--http HOST:PORT'."
        };
        Err(CliError::usage(what, remedy))
    }

    async fn watch(
        &self,
        client: Option<Destination>,
        log: HandlerLog,
        environment: &Environment,
    ) -> anyhow::Result<()> {
        let admin = self.cluster.admin(environment)?;
        let deployment = Deployment {
            directory: &self.directory,
            admin: &admin,
            environment,
            json: self.cluster.json,
        };
        let mut session = Session {
            deployment,
            log,
            client,
            first: None,
            deployed: None,
            is_unfinished: false,
        };
        if self.once {
            return self.build_and_deploy(&mut session).await;
        }
        let (mut seen, mut last_error) = (Sources::new(), None);
        loop {
            let now = self.sources(&seen);
            if now != seen {
                let done = self.build_and_deploy(&mut session).await.map_err(explained);
                // Remember the state from before the build, so that files saved during the build trigger another one.
                seen = now;
                self.ignore_build_outputs(&mut seen);
                let text = done.as_ref().err().map(|error| format!("{error:#}"));
                if text != last_error {
                    text.iter().for_each(output::progress);
                }
                last_error = text;
                if done.is_err_and(|error| exit_of(&error) == Exit::Unreachable) {
                    seen.clear();
                    environment.sleep(RETRY_DELAY).await;
                }
            }
            session.log.poll(&admin).await;
            environment.sleep(POLL_INTERVAL).await;
        }
    }

    fn sources(&self, known: &Sources) -> Sources {
        let generated: Vec<&Path> = self.client.iter().chain(&self.library).map(PathBuf::as_path).collect();
        sources::scan(&self.directory, &generated, known)
    }

    fn manifest(&self) -> Option<AppManifest> {
        ManifestFile::read(&self.directory).and_then(|file| file.parse()).ok()
    }

    /// Marks the build's own outputs in the source directory as seen, so that they do not trigger another build.
    fn ignore_build_outputs(&self, seen: &mut Sources) {
        let module = self.manifest().and_then(|manifest| manifest.module);
        let language = Language::detect(&self.directory);
        if self.build.is_none() && language.is_none() {
            return;
        }
        let outputs = language.unwrap_or(Language::Rust).build_outputs();
        let now = self.sources(seen);
        for built in module.iter().map(String::as_str).chain(outputs.iter().copied()) {
            let path = self.directory.join(built);
            seen.retain(|file, _| !file.starts_with(&path));
            let written = now.iter().filter(|(file, _)| file.starts_with(&path));
            seen.extend(written.map(|(file, source)| (file.clone(), *source)));
        }
    }

    fn require_local(&self) -> anyhow::Result<()> {
        let is_local = |address: &String| {
            let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
            let ip = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
            host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
        };
        match self.cluster.at.iter().find(|address| !is_local(address)) {
            None => Ok(()),
            Some(address) => {
                let what = format!(
                    "{address} is not on this machine, and each build would permanently replace the version that \
                         runs there"
                );
                Err(CliError::usage(what, "Use seachange app upgrade, which can be reverted.").into())
            }
        }
    }

    /// Builds the application, and deploys it unless it is identical to the package that was deployed last.
    async fn build_and_deploy(&self, session: &mut Session<'_>) -> anyhow::Result<()> {
        let result = self.build();
        session.first = session.first.take().or_else(|| self.manifest());
        result?;
        let built = Package::read(&self.directory, false)?;
        if let Some((deployed, version)) = &session.deployed
            && *deployed == built
            && !session.is_unfinished
        {
            // The schemas of replies are not part of the package.
            let mut manifest = built.manifest;
            manifest.version = *version;
            return self.write_client(session, manifest);
        }
        refuse_new_migration(session.first.as_ref().unwrap_or(&built.manifest), &built)?;
        let package = session.deployment.prepare(&built).await?;
        let (name, version) = (package.manifest.application.clone(), package.manifest.version);
        session.log.expect(&name, version);
        session.is_unfinished = true;
        let activated = session.deployment.activate(&package).await;
        let can_reset = session.log.is_streamed() && version > 1;
        activated.map_err(|error| if can_reset { suggest_reset(error) } else { error })?;
        session.deployed = Some((built, version));
        session.is_unfinished = false;
        session.log.follow(session.deployment.admin, &name, version).await;
        let written = self.write_client(session, package.manifest);
        if !self.cluster.json {
            output::line(format!("{name} now runs this build, as version {version}"))?;
        }
        written
    }

    /// Generates the client for the active version, whose number its reads name.
    fn write_client(&self, session: &mut Session<'_>, manifest: AppManifest) -> anyhow::Result<()> {
        match &mut session.client {
            Some(client) => client.write(manifest, &self.directory),
            None => Ok(()),
        }
    }

    /// Builds the application, unless it needs no build.
    fn build(&self) -> Result<(), CliError> {
        let remedy = "Fix the error and save the file to rebuild.";
        match (&self.build, Language::detect(&self.directory)) {
            (Some(command), _) => project::run(command, &self.directory, remedy),
            (None, Some(language)) => language.build(&self.directory, remedy),
            (None, None) => Ok(()),
        }
    }
}

/// Returns whether no process listens at an address. A node that is starting or that requires TLS does listen.
async fn is_unused(address: &str, environment: &Environment) -> bool {
    let connected = environment::timeout(environment, RETRY_DELAY, environment.network.connect(address)).await;
    matches!(connected, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused)
}

/// Extends the remedy of an upgrade that the stored data or the previous version may have prevented.
fn suggest_reset(mut error: anyhow::Error) -> anyhow::Error {
    if let Some(error) = error.downcast_mut::<CliError>()
        && (error.exit == Exit::Blocked || error.code == "change_stuck")
    {
        let advice = "To start with no data, restart with `seachange app dev --reset`.";
        error.remedy = format!("{}\n  {advice}", error.remedy).trim_start().to_owned();
    }
    error
}
