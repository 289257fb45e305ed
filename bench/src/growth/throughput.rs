//! Sustained writes over the client protocol and over HTTP, with their cost per command.

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, NODES, WRITE_BYTES, fill, mib, ms, without_errors, writes};
use crate::load::{KEYS, Load, Work};
use crate::systems::{Cluster, Connection};
use crate::usage;

/// Measures writes of `bytes` bytes on three nodes.
pub async fn run(arguments: &Arguments, bytes: usize, in_flight: usize) -> anyhow::Result<()> {
    let load = Load {
        work: Work::Write { bytes, batch: 1 },
        ..writes(in_flight)
    };
    let title = format!("Writes of {bytes} bytes: {in_flight} in flight, three nodes");
    compare(arguments, &title, async |binary| {
        on_cluster(
            arguments,
            &binary.programs(&arguments.application),
            NODES,
            async |cluster| {
                let connections = cluster.connect(CONNECTIONS, true).await?;
                // Every measured write replaces a row, however fast the binary is.
                fill::all_documents(&connections, 1, KEYS, bytes).await?;
                measure(arguments, cluster, load, &connections).await
            },
        )
        .await
    })
    .await
}

/// Measures one command per HTTP request on one node.
pub async fn run_http(arguments: &Arguments) -> anyhow::Result<()> {
    let count = arguments.in_flight;
    let title = format!("Single HTTP commands of {WRITE_BYTES} bytes: {count} connections, one node");
    compare(arguments, &title, async |binary| {
        on_cluster(
            arguments,
            &binary.programs(&arguments.application),
            1,
            async |cluster| measure(arguments, cluster, writes(count), &cluster.connect_http(count).await?).await,
        )
        .await
    })
    .await
}

pub async fn measure(
    arguments: &Arguments,
    cluster: &Cluster,
    load: Load,
    connections: &[Connection],
) -> anyhow::Result<Figures> {
    let (measured, cost) = usage::measure(cluster, load, connections, arguments.sustained_length()).await?;
    without_errors(&measured)?;
    let mut figures = Figures::default();
    figures.add("commands per second", measured.per_second);
    figures.add_cost(&cost);
    if let Work::Write { bytes, .. } = load.work {
        figures.add(
            "bytes written per byte, per node",
            cost.written_bytes / (bytes * cluster.nodes.len()) as f64,
        );
    }
    figures.add("p50, ms", ms(measured.quantile(0.5)));
    figures.add("p99, ms", ms(measured.quantile(0.99)));
    figures.add("peak resident memory per node, MiB", mib(cluster.peak_memory()) as f64);
    Ok(figures)
}
