//! A very large table within a memory budget: loading, a restart, writes, a snapshot and a new learner.

use std::time::Instant;

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, fill, learner, mib, restart, without_errors};
use crate::disk::bytes_under;
use crate::load::{KEY_BYTES, Load, Work};
use crate::report::grouped;
use crate::systems::{Cluster, Programs};
use crate::usage::{self, Usage};

/// The options of the capacity benchmark.
#[derive(Debug, clap::Args)]
pub struct Capacity {
    /// capacity: number of rows
    #[arg(long, default_value_t = 100_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    capacity_rows: u64,
    /// capacity: size of a row in bytes
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(KEY_BYTES as i64..))]
    capacity_row_bytes: u32,
    /// capacity: memory budget of each node
    #[arg(long, default_value = "2GiB")]
    capacity_memory: String,
}

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let Capacity {
        capacity_rows: rows,
        capacity_row_bytes: bytes,
        capacity_memory: memory,
    } = &arguments.capacity;
    let title = format!("Capacity: {} rows of {bytes} bytes in {memory}", grouped(*rows as f64));
    compare(arguments, &title, async |binary| {
        let mut programs = binary.programs(&arguments.application);
        programs.serve_flags.push(format!("--memory-bytes={memory}"));
        programs
            .serve_flags
            .extend(learner::purge_flags((rows * u64::from(*bytes) / 2).min(256 << 20)));
        let mut figures = Figures::default();
        let stages = async |cluster: &mut Cluster| measure(arguments, &programs, cluster, &mut figures).await;
        // A binary that fails at this size is a result too, and its earlier stages remain valid.
        let result = on_cluster(arguments, &programs, 1, stages).await;
        if let Err(error) = &result {
            println!("FAILED capacity, {}: {error:#}", binary.name);
        }
        figures.add("failed", f64::from(result.is_err()));
        Ok(figures)
    })
    .await
}

async fn measure(
    arguments: &Arguments,
    programs: &Programs,
    cluster: &mut Cluster,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    let (rows, bytes) = (
        arguments.capacity.capacity_rows,
        arguments.capacity.capacity_row_bytes as usize,
    );
    let before = Usage::read(cluster).await?;
    fill::all_documents(&cluster.connect(CONNECTIONS, true).await?, 1, rows, bytes).await?;
    let cost = before.cost(cluster, rows).await?;
    figures.add("loading: rows per second", rows as f64 / cost.length.as_secs_f64());
    figures.add("loading: CPU µs per row", cost.servers_cpu_us);
    figures.add("loading: bytes written per row", cost.written_bytes);
    figures.add("loading: peak resident memory, MiB", mib(cluster.peak_memory()) as f64);
    figures.add(
        "data directory, MB",
        bytes_under(&[cluster.place().join("0")])? as f64 / 1e6,
    );

    let address = cluster.addresses()[0].clone();
    let restarted = restart::until_read(&mut cluster.nodes[0], &address).await?;
    figures.add("restart after SIGKILL, s", restarted.as_secs_f64());

    let connections = cluster.connect(CONNECTIONS, true).await?;
    let load = Load {
        work: Work::Write { bytes, batch: 1 },
        ..arguments.load(rows)
    };
    let (measured, cost) = usage::measure(cluster, load, &connections, arguments.sustained_length()).await?;
    without_errors(&measured)?;
    figures.add("random writes per second", measured.per_second);
    figures.add_cost(&cost);

    let began = Instant::now();
    learner::snapshot(cluster).await?;
    figures.add("snapshot on request, s", began.elapsed().as_secs_f64());
    let caught_up = learner::add(programs, cluster, figures).await?;
    figures.add("learner, rows per second", rows as f64 / caught_up.as_secs_f64());
    figures.add(
        "peak resident memory of either node since the restart, MiB",
        mib(cluster.peak_memory()) as f64,
    );
    Ok(())
}
