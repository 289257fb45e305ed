//! Tail latency and gaps at half of the peak load, beside the longest sync of a bare loop on the same disk.

use std::time::Duration;

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, FULL_LOAD, NODES, REST, ms, without_errors, writes};
use crate::disk::SyncProbe;
use crate::load::{self, Paced};
use crate::systems::{Cluster, seachange};

/// The background work that is counted on the first node, to show what the run has covered.
const COUNTERS: [(&str, &str); 3] = [
    ("checkpoints", "seachange_checkpoint_seconds_count"),
    ("snapshots", "seachange_snapshots_made_total"),
    ("term changes", "seachange_raft_term"),
];

/// The options of the tail latency benchmark.
#[derive(Debug, clap::Args)]
pub struct Tail {
    /// tail: duration of the open-loop load in seconds
    #[arg(long, default_value_t = 600)]
    tail_seconds: u64,
}

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let title = format!(
        "Tail latency: {} s at half of each binary's peak",
        arguments.tail.tail_seconds
    );
    compare(arguments, &title, async |binary| {
        let programs = binary.programs(&arguments.application);
        on_cluster(arguments, &programs, NODES, async |cluster| {
            measure(arguments, cluster).await
        })
        .await
    })
    .await
}

async fn measure(arguments: &Arguments, cluster: &Cluster) -> anyhow::Result<Figures> {
    let connections = cluster.connect(CONNECTIONS, true).await?;
    let full = writes(FULL_LOAD);
    let peak = load::run(full, arguments.length(), &connections, async || ()).await?;
    without_errors(&peak)?;
    tokio::time::sleep(REST).await;

    let paced = Paced {
        work: full.work,
        per_second: peak.per_second / 2.0,
        keys: full.keys,
    };
    let before = counters(cluster).await?;
    let probe = SyncProbe::start(&arguments.place)?;
    let (measured, late_max) = paced
        .run(Duration::from_secs(arguments.tail.tail_seconds), &connections)
        .await?;
    let syncs = probe.finish()?;

    let mut figures = Figures::default();
    figures.add("peak, commands per second", peak.per_second);
    figures.add("open loop, commands per second", measured.per_second);
    for (name, part) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("maximum", 1.0)] {
        figures.add(format!("{name}, ms"), ms(measured.quantile(part)));
    }
    figures.add(
        "p99.9 relative to p50",
        ms(measured.quantile(0.999)) / ms(measured.quantile(0.5)),
    );
    figures.add("longest gap, ms", ms(measured.longest_gap));
    figures.add("p99.9 of the wait for a bare sync, ms", ms(syncs.wait_quantile(0.999)));
    figures.add("longest bare write and sync, ms", ms(syncs.longest()));
    figures.add(
        "longest gap beyond that sync, ms",
        ms(measured.longest_gap.saturating_sub(syncs.longest())),
    );
    figures.add("longest delay of the load generator's timer, ms", ms(late_max));
    figures.add("failed commands", measured.errors as f64);
    for (((name, _), before), after) in COUNTERS.iter().zip(before).zip(counters(cluster).await?) {
        figures.add(*name, after - before);
    }
    Ok(figures)
}

async fn counters(cluster: &Cluster) -> anyhow::Result<Vec<f64>> {
    let admin = seachange::admin_of_node(&cluster.addresses()[0])?;
    let mut values = Vec::new();
    for (_, metric) in COUNTERS {
        values.push(seachange::metric(&admin, metric).await?);
    }
    Ok(values)
}
