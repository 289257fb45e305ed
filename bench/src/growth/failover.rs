//! The pause after the leader's process dies, and the elections that happen under load without any fault.

use std::time::Duration;

use anyhow::ensure;

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, FULL_LOAD, NODES, ms, restart, writes};
use crate::load::{self, Measured, key, value};
use crate::processes::until;
use crate::report::median;
use crate::systems::{Cluster, Connection, seachange};

/// The number of commands in flight while the leader is killed.
const IN_FLIGHT: usize = 64;
/// The measured time before the kill, and after writes have resumed.
const MARGIN: Duration = Duration::from_millis(200);

/// The options of the failover benchmark.
#[derive(Debug, clap::Args)]
pub struct Failover {
    /// failover: number of times that the leader is killed
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    kills: u32,
    /// failover: seconds of full load without a fault, in which elections are counted
    #[arg(long, default_value_t = 60)]
    election_seconds: u64,
}

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let Failover {
        kills,
        election_seconds,
    } = arguments.failover;
    let title = format!("Failover: {kills} kills, then {election_seconds} s of full load");
    compare(arguments, &title, async |binary| {
        let programs = binary.programs(&arguments.application);
        on_cluster(arguments, &programs, NODES, async |cluster| {
            measure(&arguments.failover, cluster).await
        })
        .await
    })
    .await
}

async fn measure(options: &Failover, cluster: &mut Cluster) -> anyhow::Result<Figures> {
    let connections = cluster.connect(CONNECTIONS, false).await?;
    let (mut pauses, mut slowest, mut errors) = (Vec::new(), Vec::new(), 0);
    for _ in 0..options.kills {
        let measured = kill_leader(cluster, &connections).await?;
        pauses.push(ms(measured.longest_gap));
        slowest.push(ms(measured.quantile(1.0)));
        errors += measured.errors;
    }
    let mut figures = Figures::default();
    for (name, values) in [("pause", pauses), ("slowest command", slowest)] {
        let highest = values.iter().copied().fold(0.0, f64::max);
        figures.add(format!("{name} at a kill, median, ms"), median(values));
        figures.add(format!("{name} at a kill, maximum, ms"), highest);
    }
    figures.add("failed commands at all kills", errors as f64);

    let term = seachange::term(cluster.addresses()).await?;
    let length = Duration::from_secs(options.election_seconds);
    let measured = load::run(writes(FULL_LOAD), length, &connections, async || ()).await?;
    let elections = seachange::term(cluster.addresses()).await? - term;
    figures.add("term changes under full load", elections as f64);
    figures.add("commands per second under full load", measured.per_second);
    figures.add("failed commands under full load", measured.errors as f64);
    Ok(figures)
}

/// Kills the leader under load, and measures until writes resume. Then restarts the node, and waits until it has
/// caught up.
async fn kill_leader(cluster: &mut Cluster, connections: &[Connection]) -> anyhow::Result<Measured> {
    let leader = until("waiting for a leader", async || cluster.leader().await).await?;
    let mut resumed = Ok(());
    let measured = load::run(writes(IN_FLIGHT), Duration::ZERO, connections, async || {
        tokio::time::sleep(MARGIN).await;
        cluster.nodes[leader].kill();
        resumed = connections[0].clone().write(&key(0), value(super::WRITE_BYTES)).await;
        tokio::time::sleep(MARGIN).await;
    })
    .await?;
    resumed.map_err(|error| error.context("writes did not resume after the leader was killed"))?;

    let committed = seachange::admin(cluster.addresses())?.status().await?.committed;
    cluster.nodes[leader].start_again()?;
    let address = &cluster.addresses()[leader];
    restart::said_ready(address).await?;
    let admin = seachange::admin_of_node(address)?;
    until("waiting for the restarted node to catch up", async || {
        let applied = admin.status().await?.applied;
        ensure!(applied >= committed, "it has applied {applied} of {committed} entries");
        Ok(())
    })
    .await?;
    Ok(measured)
}
