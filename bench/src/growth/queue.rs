use std::path::PathBuf;
use std::time::Instant;

use super::comparison::print_rows;
use super::{Arguments, fill, restart};
use crate::report::grouped;
use crate::systems::{Cluster, seachange};

/// The constant number of rows in the queue.
const ROWS: u64 = 1_000;
/// The number of commands in one timed interval.
const PART: u64 = 10_000;

/// The options of the queue benchmark.
#[derive(Debug, clap::Args)]
pub struct Queue {
    /// Package directory of an application that removes the first row of a table and appends one
    #[arg(long, default_value = "apps/queue-wat")]
    queue: PathBuf,
    /// Command counts to measure; each command leaves a deleted row at the front of the queue; 0 skips this benchmark
    #[arg(long, value_delimiter = ',', default_value = "50000,500000")]
    turns: Vec<u64>,
}

/// Prints a row for each number of commands. The cost of reading a table's first row must not depend on how many rows
/// were deleted before it.
pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let queue = &arguments.queue;
    let measured: Vec<_> = queue.turns.iter().copied().filter(|&turns| turns > 0).collect();
    let columns = format!("rows deleted | first {PART}, per second | last {PART} | {PART} after SIGKILL");
    super::head(!measured.is_empty(), &columns);
    for turns in measured {
        print_rows(arguments, &queue.queue, arguments.with_nodes, async |_, cluster| {
            row(cluster, turns).await
        })
        .await?;
    }
    Ok(())
}

async fn row(cluster: &mut Cluster, turns: u64) -> anyhow::Result<(String, f64)> {
    let address = cluster.addresses()[0].clone();
    let connection = seachange::connect(cluster.addresses())?;
    send(&connection, "add", 0, ROWS).await?;
    let first = send(&connection, "turn", ROWS, PART).await?;
    let between = turns.saturating_sub(2 * PART);
    send(&connection, "turn", ROWS + PART, between).await?;
    let last = send(&connection, "turn", ROWS + PART + between, PART).await?;
    restart::again(&mut cluster.nodes[0])?;
    restart::said_ready(&address).await?;
    let restarted = send(&connection, "turn", ROWS + 2 * PART + between, PART).await?;
    restart::check(&address, ROWS).await?;
    let cells = format!(
        "| {} | {} | {} | {} |",
        grouped((between + 2 * PART) as f64),
        grouped(first),
        grouped(last),
        grouped(restarted),
    );
    Ok((cells, last))
}

/// Sends `count` commands with consecutive keys starting at `from`. Returns the commands per second.
async fn send(connection: &seachange::Connection, command: &'static str, from: u64, count: u64) -> anyhow::Result<f64> {
    let began = Instant::now();
    let one = |number: u64| {
        let connection = connection.clone();
        async move { connection.queue(command, number).await }
    };
    fill::all((from..from + count).map(one), fill::IN_FLIGHT).await?;
    Ok(count as f64 / began.elapsed().as_secs_f64())
}
