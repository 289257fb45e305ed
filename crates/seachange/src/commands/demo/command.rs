//! `seachange demo`.

use std::time::Duration;

use environment::Environment;

use crate::cli::exit::CliError;
use crate::cli::interrupt::{interrupted, unless_interrupted};
use crate::cli::output;
use crate::cli::quantity::seconds_within;
use crate::commands::demo::local_cluster::LocalCluster;
use crate::commands::demo::versions::typescript;
use crate::commands::demo::{self, REPORT_BUG, console, side_by_side, tables};

/// The scenarios of the demo.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Scene {
    /// Upgrade a ledger: rehearse and activate new versions, and revert broken ones
    Versions,
    /// Move the properties of resources into their own table, revert, and then move them permanently
    Tables,
    /// Migrate resources, files and a Kafka topic to a cluster that runs the next version, and back
    SideBySide,
    /// Upgrade a ledger from Rust to TypeScript, after a rehearsal that finds no difference, and revert
    Typescript,
}

/// Flags of `demo`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seachange demo --console
  seachange demo --seconds 10
  seachange demo --scene typescript
  seachange demo --scene tables --resources 100000
  seachange demo --scene side-by-side --resources 100000

With --console, standard output has the lines `Console: URL` and `Nodes: HOST:PORT,...` as soon as the cluster is running, and
`Upgrade package: DIRECTORY` once the scenes have ended. The directory is in your home directory, and is deleted at exit.
The demo's cluster listens only on loopback and has no TLS or authentication, so the credential options do not apply.")]
pub struct Arguments {
    /// Scenario to run
    #[arg(long, value_enum, default_value_t = Scene::Versions)]
    pub scene: Scene,
    /// Approximate duration of the transfers; in other scenes, how long the load runs without a change
    #[arg(long, default_value_t = 20, value_parser = seconds_within::<5, 3600>, value_name = "N")]
    pub seconds: u32,
    /// Number of accounts to open
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(2..=10_000_000), value_name = "N")]
    pub accounts: u32,
    /// Number of resources to import, in the scenes tables and side-by-side
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1000..=10_000_000), value_name = "N")]
    pub resources: u32,
    /// Number of clients that each send one command at a time, in the scenes tables and side-by-side
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=1024), value_name = "N")]
    pub clients: u16,
    /// Maximum number of rows moved per second, with --scene tables
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000_000), value_name = "N")]
    pub rows_per_second: Option<u64>,
    /// Print the report as one JSON object
    #[arg(long)]
    pub json: bool,
    /// Keep the cluster running until Ctrl-C, and print its addresses
    #[arg(long)]
    pub keep: bool,
    /// Show live upgrades in the web console, and keep the cluster and its load running until Ctrl-C
    #[arg(long, conflicts_with_all = ["seconds", "resources", "clients", "rows_per_second", "json", "keep"])]
    pub console: bool,
    /// Seconds between the steps of the scenes, with --console
    #[arg(long, default_value_t = 10, value_parser = seconds_within::<0, 3600>, value_name = "N", requires = "console")]
    pub pause: u32,
    /// Skip the scenes, with --console: only start the cluster, its load and the sample data
    #[arg(long, requires = "console", conflicts_with = "pause")]
    pub no_scenes: bool,
}

impl Arguments {
    /// Runs the demo and prints its report.
    ///
    /// # Errors
    /// Fails if the demo cannot run, or if it finds a problem.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        if self.console {
            return self.run_console(&environment).await;
        }
        let length = Duration::from_secs(self.seconds.into());
        let (accounts, resources) = (self.accounts, self.resources);
        let plan = tables::Plan {
            length,
            clients: self.clients.into(),
            resources,
            rows_per_second: self.rows_per_second,
        };
        match self.scene {
            Scene::Versions => {
                let plan = demo::Plan { length, accounts };
                let (report, cluster) = unless_interrupted(demo::run(plan, &environment)).await?;
                self.end(&report, report.table(), report.problems(), vec![cluster])
                    .await
            }
            Scene::Typescript => {
                let plan = demo::Plan { length, accounts };
                let (report, cluster) = unless_interrupted(typescript::run(plan, &environment)).await?;
                self.end(&report, report.table(), report.problems(), vec![cluster])
                    .await
            }
            Scene::Tables => {
                let (report, cluster) = unless_interrupted(tables::run(plan, &environment)).await?;
                self.end(&report, report.table(), report.problems(), vec![cluster])
                    .await
            }
            Scene::SideBySide => {
                let (report, clusters) = unless_interrupted(side_by_side::run(plan, &environment)).await?;
                self.end(&report, report.table(), report.problems(), clusters).await
            }
        }
    }

    async fn run_console(self, environment: &Environment) -> anyhow::Result<()> {
        if self.scene != Scene::Versions {
            let remedy = "Omit --scene. To inspect the result of another scene, replace --console with --keep, and open \
                 /ui/ at the address of a node.";
            return Err(CliError::usage("--console supports only the scene versions", remedy).into());
        }
        let plan = console::Plan {
            accounts: self.accounts,
            pause: (!self.no_scenes).then(|| Duration::from_secs(self.pause.into())),
        };
        console::run(plan, environment).await
    }

    async fn end(
        self,
        report: &impl serde::Serialize,
        table: String,
        problems: Vec<String>,
        clusters: Vec<LocalCluster>,
    ) -> anyhow::Result<()> {
        output::json_or_line(self.json, report, format!("\n{table}"))?;
        if self.keep {
            print_addresses(&clusters, self.scene);
            interrupted().await?;
        }
        for cluster in clusters {
            cluster.stop().await;
        }
        if problems.is_empty() {
            return Ok(());
        }
        Err(CliError::failed(problems.join("; "), REPORT_BUG).into())
    }
}

/// Prints the nodes' addresses, and example commands for the first cluster, which is the one that serves clients.
fn print_addresses(clusters: &[LocalCluster], scene: Scene) {
    output::progress("\nThe nodes keep running until you press Ctrl-C:");
    for node in clusters.iter().flat_map(LocalCluster::nodes) {
        let pid = node.pid().map_or_else(|| "-".into(), |pid| pid.to_string());
        output::progress(format!("  node {}: HTTP {}, process {pid}", node.name(), node.http()));
    }
    let addresses = clusters.first().map(LocalCluster::addresses);
    let at = addresses.unwrap_or_default().join(",");
    output::progress(format!("\nTry, in another terminal:\n  export SEACHANGE_AT={at}"));
    output::progress(match scene {
        Scene::Versions | Scene::Typescript => {
            "  seachange status\n  seachange app show ledger\n  seachange get ledger accounts account-0001\n  \
             seachange send ledger transfer '{\"from\":\"account-0001\",\"to\":\"account-0002\",\"amount\":100}'\n  \
             seachange tail ledger.transfers --limit 3\n  seachange change list"
        }
        Scene::Tables | Scene::SideBySide => {
            "  seachange status\n  seachange app show resources\n  seachange get resources properties resource-0000001\n  \
             seachange send resources set '{\"id\":\"resource-0000001\",\"name\":\"zone\",\"value\":\"west\"}'\n  \
             seachange change list"
        }
    });
}
