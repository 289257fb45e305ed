//! Disk use after every row has been overwritten ten times.

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, fill};
use crate::disk::bytes_under;
use crate::load::KEY_BYTES;
use crate::report::grouped;
use crate::systems::Cluster;
use crate::usage::Usage;

const OVERWRITES: u64 = 10;

/// The options of the disk space benchmark.
#[derive(Debug, clap::Args)]
pub struct Space {
    /// space: number of rows
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    space_rows: u64,
    /// space: size of a row in bytes
    #[arg(long, default_value_t = 4096, value_parser = clap::value_parser!(u32).range(KEY_BYTES as i64..))]
    space_row_bytes: u32,
}

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let (rows, bytes) = (arguments.space.space_rows, arguments.space.space_row_bytes as usize);
    let title = format!(
        "Space: {OVERWRITES} overwrites of {} rows of {bytes} bytes",
        grouped(rows as f64)
    );
    compare(arguments, &title, async |binary| {
        let programs = binary.programs(&arguments.application);
        on_cluster(arguments, &programs, 1, async |cluster| {
            measure(arguments, cluster, rows, bytes).await
        })
        .await
    })
    .await
}

async fn measure(arguments: &Arguments, cluster: &Cluster, rows: u64, bytes: usize) -> anyhow::Result<Figures> {
    let connections = cluster.connect(CONNECTIONS, true).await?;
    fill::all_documents(&connections, 1, rows, bytes).await?;
    let (before, commands) = (Usage::read(cluster).await?, rows * OVERWRITES);
    fill::scattered(&connections, 0..commands, rows, bytes).await?;
    let cost = before.cost(cluster, commands).await?;
    let per_live_byte = |names: &[&str]| {
        let directories: Vec<_> = names.iter().map(|name| cluster.place().join(name)).collect();
        anyhow::Ok(bytes_under(&directories)? as f64 / (rows as f64 * bytes as f64))
    };
    let mut figures = Figures::default();
    figures.add(
        "state per live byte, after the last write",
        per_live_byte(&["0/state"])?,
    );
    tokio::time::sleep(arguments.sustained_length()).await;
    figures.add("state per live byte, idle", per_live_byte(&["0/state"])?);
    figures.add(
        "state and snapshots per live byte, idle",
        per_live_byte(&["0/state", "0/snapshots"])?,
    );
    figures.add("data directory per live byte, idle", per_live_byte(&["0"])?);
    figures.add("commands per second", commands as f64 / cost.length.as_secs_f64());
    figures.add_cost(&cost);
    Ok(figures)
}
