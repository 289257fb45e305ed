//! `seachange demo --console`: a cluster under a steady load, which a visitor watches and changes in the web console.

mod releases;
mod samples;
mod scenes;
mod tally;
mod transfers;
mod upgrade;
mod verify;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context;
use client::Admin;
use edge::gateway::{self, GatewayOptions};
use environment::Environment;
use futures::FutureExt;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::local_cluster::{LocalCluster, LocalNode};
use super::versions::open_accounts;
use super::{NODES, switched};
use crate::cli::connection::{admin_at, client_at};
use crate::cli::exit::CliError;
use crate::cli::interrupt::Interrupts;
use crate::cli::output;
use crate::commands::apps::package::PlanOptions;
use crate::server::gateway::PollingLocator;
use scenes::Scenes;
use transfers::Transfers;
use upgrade::UpgradePackage;

/// The flags of every node. The sizes limit memory and disk use, however long the demo runs.
const FLAGS: [[&str; 2]; 6] = [
    ["--kafka", "127.0.0.1:0"],
    ["--cache-bytes", "32MiB"],
    ["--log-segment-bytes", "8MiB"],
    ["--snapshot-log-bytes", "16MiB"],
    ["--replay-keep-bytes", "64MiB"],
    ["--stream-retain-bytes", "16MiB"],
];
const ZONES: [&str; NODES] = ["west", "central", "east"];

/// Parameters of the console demo.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// The number of accounts to open. Must be at least two.
    pub accounts: u32,
    /// The pause between the steps of the scenes, or `None` to skip the scenes.
    pub pause: Option<Duration>,
}

/// Runs the demo until the process is interrupted, and then verifies the transfers.
///
/// # Errors
/// The demo could not start, the verification failed, or either was interrupted.
pub async fn run(plan: Plan, environment: &Environment) -> anyhow::Result<()> {
    let mut signals = Signals::listen()?;
    let package = UpgradePackage::create()?;
    let mut cluster = signals.unless_received(start_cluster(environment)).await?;
    let addresses = cluster.addresses();
    let url = signals.unless_received(start_gateway(&addresses, environment)).await?;
    output::line(format!("Console: {url}"))?;
    output::line(format!("Nodes: {}", addresses.join(",")))?;

    let (admin, client) = (admin_at(&addresses, environment)?, client_at(&addresses, environment)?);
    let installing = install(plan.accounts, &admin, &addresses, environment);
    let (installed, balances) = signals.unless_received(installing).await?;
    let transfers = Transfers::new(&admin, environment, installed, balances);
    let brokers = cluster.nodes().iter().filter_map(LocalNode::kafka);
    let brokers: Vec<String> = brokers.map(str::to_owned).collect();
    let background = async {
        futures::join!(
            transfers.run(&client),
            samples::produce_orders(&brokers, plan.accounts, environment),
            package.keep_deployable(&admin, environment),
        )
    };
    let foreground = async {
        if let Err(error) = samples::create(&admin).await {
            output::progress(format!("skipping the sample data: {error:#}"));
        }
        if let Some(pause) = plan.pause {
            let admin = &admin;
            Scenes {
                admin,
                environment,
                pause,
            }
            .play(&mut cluster)
            .await;
        }
        invite(&url, &package)?;
        std::future::pending::<anyhow::Result<()>>().await
    };
    futures::select_biased! {
        () = signals.next().fuse() => {}
        result = foreground.fuse() => result?,
        _ = background.fuse() => {}
    }

    output::progress("\nverifying the transfers; press Ctrl-C again to skip this");
    let verifying = async {
        restart_killed(&mut cluster).await;
        verify::verify(&transfers, &cluster, &admin, environment).await
    };
    // The data is about to be deleted, so dropping the cluster is sufficient: that kills the nodes.
    signals.unless_received(verifying).await
}

async fn start_cluster(environment: &Environment) -> anyhow::Result<LocalCluster> {
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    output::progress(format!(
        "starting {NODES} nodes on the loopback interface, without authentication"
    ));
    let flags = ZONES.map(|zone| [FLAGS.as_flattened(), &["--zone", zone]].concat());
    let mut cluster = LocalCluster::start_each(&program, &flags, environment.clone()).await?;
    cluster.keep_kafka_ports();
    Ok(cluster)
}

/// Starts a gateway in this process, so that the console's address does not depend on any one node. Returns the
/// console's URL.
async fn start_gateway(addresses: &[String], environment: &Environment) -> anyhow::Result<String> {
    let listener = environment.network.bind("127.0.0.1:0").await;
    let listener = listener.context("cannot listen on the loopback interface")?;
    let url = format!("http://{}/ui/", listener.local_addr());
    let locator = PollingLocator::start(environment.clone(), addresses.to_vec()).await?;
    let options = GatewayOptions {
        binary: env!("CARGO_PKG_VERSION").to_owned(),
        ..GatewayOptions::default()
    };
    gateway::serve(environment.clone(), listener, locator, options);
    Ok(url)
}

/// Installs the ledger and opens the accounts. Returns the index of the switch, and the opening balances.
async fn install(
    accounts: u32,
    admin: &Admin,
    addresses: &[String],
    environment: &Environment,
) -> anyhow::Result<(u64, BTreeMap<String, i64>)> {
    let count = output::grouped(accounts.into());
    output::progress(format!(
        "installing the ledger, opening {count} accounts and starting the transfers"
    ));
    let change = releases::FIRST.package(1)?.plan(admin, &PlanOptions::default()).await?;
    let installed = switched(admin, change, environment).await?;
    Ok((installed, open_accounts(accounts, owner, addresses, environment).await?))
}

/// Returns the name of an account's owner.
fn owner(account: u32) -> String {
    const FIRST: [&str; 7] = ["Ada", "Bruno", "Chiara", "Dmitri", "Esther", "Farid", "Grace"];
    const LAST: [&str; 8] = [
        "Okafor", "Silva", "Tanaka", "Novak", "Meyer", "Haddad", "Larsen", "Patel",
    ];
    let account = account as usize;
    format!("{} {}", FIRST[account % FIRST.len()], LAST[account % LAST.len()])
}

/// Tells the visitor how to upgrade the ledger. Scripts wait for the line with the package's path.
fn invite(url: &str, package: &UpgradePackage) -> anyhow::Result<()> {
    output::progress(format!(
        "\nYour turn. Open {url}, go to Applications, and upgrade the ledger with the package below.\n\
         If you add a rehearsal, it shows the new fee in the replies and waits for your approval.\n\
         You can revert the upgrade and repeat it. The transfers continue until you press Ctrl-C.\n"
    ));
    output::line(format!("Upgrade package: {}", package.path().display()))
}

/// Restarts a node that an interrupted scene has left stopped, so that its state is verified too.
async fn restart_killed(cluster: &mut LocalCluster) {
    if let Some(killed) = cluster.nodes().iter().position(|node| node.pid().is_none())
        && let Err(error) = cluster.restart(killed).await
    {
        output::progress(format!("{error:#}"));
    }
}

/// The signals that end the demo. They include SIGHUP, so that closing the terminal does not leave files behind.
struct Signals {
    interrupts: Interrupts,
    hangup: Signal,
}

impl Signals {
    fn listen() -> anyhow::Result<Signals> {
        Ok(Signals {
            interrupts: Interrupts::listen()?,
            hangup: signal(SignalKind::hangup()).context("cannot listen for signals")?,
        })
    }

    async fn next(&mut self) {
        futures::select_biased! {
            () = self.interrupts.next().fuse() => {}
            _ = self.hangup.recv().fuse() => {}
        }
    }

    /// Runs `work`, and fails if a signal arrives first.
    async fn unless_received<T>(&mut self, work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
        futures::select_biased! {
            result = work.fuse() => result,
            () = self.next().fuse() => Err(CliError::failed("interrupted", "").into()),
        }
    }
}
