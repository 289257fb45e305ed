use std::time::{Duration, Instant};

use super::comparison::print_rows;
use super::{Arguments, CONNECTIONS, LATENCIES, REST, fill, latencies, mib, restart};
use crate::disk::bytes_under;
use crate::load;
use crate::report::grouped;
use crate::systems::{Cluster, seachange};

/// The length of the first and last intervals of the run, whose throughput is compared.
const PART: Duration = Duration::from_secs(5);

/// Prints a row for each number of commands written to the log.
pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let measured: Vec<_> = arguments.log.iter().copied().filter(|&commands| commands > 0).collect();
    let columns = format!(
        "commands | entries | entries retained | write time s | commands per second | first {part} s | last \
             {part} s | {LATENCIES} | CPU s/million, nodes | peak MiB per node | disk MiB per node | restart after \
             SIGKILL s",
        part = PART.as_secs(),
    );
    super::head(!measured.is_empty(), &columns);
    for commands in measured {
        print_rows(
            arguments,
            &arguments.application,
            arguments.with_nodes,
            async |_, cluster| row(arguments, cluster, commands).await,
        )
        .await?;
    }
    Ok(())
}

async fn row(arguments: &Arguments, cluster: &mut Cluster, commands: u64) -> anyhow::Result<(String, f64)> {
    let connections = cluster.connect(CONNECTIONS, true).await?;
    fill::all_documents(&connections, 1, load::KEYS, arguments.bytes).await?;
    tokio::time::sleep(REST).await;
    let (before, began) = (cluster.processor_seconds(), Instant::now());
    let (measured, pace) = load::run_all(arguments.load(load::KEYS), commands, &connections).await?;
    let written = began.elapsed();
    let cost = super::processor_per_million(cluster, before, commands as f64);
    super::without_errors(&measured)?;
    let (first, last) = pace.first_and_last(PART);
    let peak = cluster.peak_memory();
    let on_disk = bytes_under(&[cluster.place().join("0")])?;
    let address = cluster.addresses()[0].clone();
    let (entries, kept) = entries(&address).await?;
    let restarted = restart::until_read(&mut cluster.nodes[0], &address).await?;
    restart::check(&address, load::KEYS).await?;
    let cells = format!(
        "| {} | {} | {} | {:.1} | {} | {} | {} | {} | {cost:.1} | {} | {} | {:.2} |",
        grouped(commands as f64),
        grouped(entries),
        grouped(kept),
        written.as_secs_f64(),
        grouped(measured.per_second),
        grouped(first),
        grouped(last),
        latencies(&measured),
        mib(peak),
        mib(on_disk),
        restarted.as_secs_f64(),
    );
    Ok((cells, measured.per_second))
}

/// Returns the number of entries ever appended to the node's log, including the initial load, and the number that it
/// still retains.
async fn entries(address: &str) -> anyhow::Result<(f64, f64)> {
    let admin = seachange::admin_of_node(address)?;
    let first = seachange::metric(&admin, "seachange_log_first_index").await?;
    let last = seachange::metric(&admin, "seachange_log_last_index").await?;
    Ok((last, last + 1.0 - first))
}
