//! Tail latency and gaps at half of the baseline's peak load, beside a bare sync loop on the same disk.

use std::time::Duration;

use anyhow::Context;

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
    // Both binaries receive the same load. Without a baseline, the last binary is the current one.
    let reference = arguments.binaries.binaries()?.pop().context("there is no binary")?;
    let programs = reference.programs(&arguments.application);
    let peak = on_cluster(arguments, &programs, NODES, async |cluster| {
        saturate(arguments, cluster).await
    })
    .await?;
    let title = format!(
        "Tail latency: {} s at half of the peak of {}",
        arguments.tail.tail_seconds, reference.name
    );
    compare(arguments, &title, async |binary| {
        let programs = binary.programs(&arguments.application);
        on_cluster(arguments, &programs, NODES, async |cluster| {
            measure(arguments, cluster, peak / 2.0).await
        })
        .await
    })
    .await
}

/// Returns the commands per second under full load.
async fn saturate(arguments: &Arguments, cluster: &Cluster) -> anyhow::Result<f64> {
    let connections = cluster.connect(CONNECTIONS, true).await?;
    let peak = load::run(writes(FULL_LOAD), arguments.length(), &connections, async || ()).await?;
    without_errors(&peak)?;
    Ok(peak.per_second)
}

async fn measure(arguments: &Arguments, cluster: &Cluster, per_second: f64) -> anyhow::Result<Figures> {
    let peak = saturate(arguments, cluster).await?;
    let connections = cluster.connect(CONNECTIONS, true).await?;
    let full = writes(FULL_LOAD);
    tokio::time::sleep(REST).await;

    let paced = Paced {
        work: full.work,
        per_second,
        keys: full.keys,
    };
    let before = counters(cluster).await?;
    let probe = SyncProbe::start(&arguments.place)?;
    let (measured, late_max) = paced
        .run(Duration::from_secs(arguments.tail.tail_seconds), &connections)
        .await?;
    let syncs = probe.finish()?;

    let mut figures = Figures::default();
    figures.add("peak, commands per second", peak);
    figures.add("open loop, commands per second", measured.per_second);
    for (name, part) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("maximum", 1.0)] {
        figures.add(format!("{name}, ms"), ms(measured.quantile(part)));
    }
    figures.add(
        "p99.9 relative to a bare sync's",
        ms(measured.quantile(0.999)) / ms(syncs.wait_quantile(0.999)),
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
