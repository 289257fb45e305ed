//! Writes and linearizable reads beside etcd, and Kafka clients, with a round trip between the nodes. Clients reach the
//! nodes without a delay.

mod kafka;
mod relay;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;

use self::relay::Relays;
use super::comparison::{Figures, compare_with};
use super::{Arguments, CONNECTIONS, FULL_LOAD, NODES, REST, ms, without_errors, writes};
use crate::load::{self, Load, Work};
use crate::systems::seachange::Site;
use crate::systems::{Cluster, Programs, System};

/// The options of the distance benchmarks.
#[derive(Debug, clap::Args)]
pub struct Distance {
    /// distance: round trips between nodes in milliseconds
    #[arg(long, value_delimiter = ',', default_value = "1,5,25")]
    round_trips_ms: Vec<u64>,
    /// distance: path of the etcd binary
    #[arg(long, default_value = "etcd")]
    etcd: PathBuf,
}

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let etcd = Programs {
        etcd: arguments.distance.etcd.clone(),
        ..Programs::default()
    };
    for &round_trip_ms in &arguments.distance.round_trips_ms {
        let round_trip = Duration::from_millis(round_trip_ms);
        let measure = async |system, programs: &Programs| {
            let (cluster, _relays) = start(arguments, system, programs, round_trip).await?;
            let figures = measure(arguments, &cluster, round_trip).await;
            figures.with_context(|| cluster.log_ends())
        };
        compare_with(
            arguments,
            &format!("{round_trip_ms} ms between nodes"),
            async |binary| measure(System::Seachange, &binary.programs(&arguments.application)).await,
            Some(("etcd", async || measure(System::Etcd, &etcd).await)),
        )
        .await?;
    }
    Ok(())
}

pub use self::kafka::run as run_kafka;

/// Starts three nodes, delays their links, and lets them adapt their timeouts.
async fn start(
    arguments: &Arguments,
    system: System,
    programs: &Programs,
    round_trip: Duration,
) -> anyhow::Result<(Cluster, Relays)> {
    let (mut sites, mut relays) = (Site::on_loopback(NODES)?, Relays::default());
    for site in &mut sites {
        site.advertised_peer = Some(relays.add(&site.peer)?);
    }
    let cluster = system.start_at(programs, &arguments.place, &sites).await?;
    relays.set_round_trip(round_trip);
    tokio::time::sleep(REST.min(20 * round_trip) + 40 * round_trip).await;
    Ok((cluster, relays))
}

async fn measure(arguments: &Arguments, cluster: &Cluster, round_trip: Duration) -> anyhow::Result<Figures> {
    let connections = cluster.connect(CONNECTIONS, true).await?;
    let mut figures = Figures::default();
    for in_flight in [1, 64, FULL_LOAD] {
        let measured = load::run(writes(in_flight), arguments.length(), &connections, async || ()).await?;
        without_errors(&measured)?;
        figures.add(format!("writes per second, {in_flight} in flight"), measured.per_second);
    }
    let reads = Load {
        work: Work::Read,
        ..writes(16)
    };
    let measured = load::run(reads, arguments.length(), &connections, async || ()).await?;
    without_errors(&measured)?;
    let round_trips = ms(measured.quantile(0.5)) / ms(round_trip);
    figures.add("round trips per read, 16 in flight", round_trips);
    Ok(figures)
}
