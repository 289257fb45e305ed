use std::ops::Range;

use anyhow::Context;
use futures::{StreamExt, TryStreamExt};

use crate::load::{key, value};
use crate::systems::{Cluster, Connection, seachange};

/// The number of commands in flight while documents are loaded.
pub const IN_FLIGHT: usize = 4096;

/// Writes each of the `documents` keys of each application once. Connection `n` must target application `n` modulo the
/// number of applications.
pub async fn all_documents(
    connections: &[Connection],
    applications: usize,
    documents: u64,
    bytes: usize,
) -> anyhow::Result<()> {
    let in_flight = (IN_FLIGHT / connections.len()).max(1);
    let to_each = connections.len() / applications;
    let writers = connections.iter().enumerate().map(|(number, connection)| {
        let connection = connection.clone();
        let keys = ((number / applications) as u64..documents).step_by(to_each);
        let writes = keys.map(move |number| {
            let mut connection = connection.clone();
            async move { connection.write(&key(number), value(bytes)).await }
        });
        tokio::spawn(all(writes, in_flight))
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await?.context("loading the documents")?;
    }
    Ok(())
}

/// Overwrites one row per step, in an order that jumps across the table. Any `rows` consecutive steps write each row once.
pub async fn scattered(connections: &[Connection], steps: Range<u64>, rows: u64, bytes: usize) -> anyhow::Result<()> {
    // A prime that exceeds the number of rows makes the multiplication a permutation.
    const STRIDE: u128 = 2_654_435_761;
    let first = steps.start;
    let write = move |mut connection: Connection, step: u64| async move {
        let row = u128::from(first + step) * STRIDE % u128::from(rows);
        connection.write(&key(row as u64), value(bytes)).await
    };
    numbered(connections, steps.end - first, IN_FLIGHT, write).await
}

/// Opens the ledger's accounts in Seachange or PostgreSQL.
pub async fn accounts(cluster: &Cluster, count: u64) -> anyhow::Result<()> {
    if let [Connection::Postgres(connection)] = &cluster.connect(1, true).await?[..] {
        return connection.open_accounts(count).await;
    }
    let connect = |_| seachange::connect(cluster.addresses()).map(Connection::Seachange);
    let connections: Vec<_> = (0..super::CONNECTIONS).map(connect).collect::<Result<_, _>>()?;
    let open = |connection: Connection, number| async move { connection.seachange()?.open_account(&key(number)).await };
    numbered(&connections, count, IN_FLIGHT, open).await
}

/// Runs `write` once for each number below `count`, spread over the connections, with `in_flight` in total at a time.
pub async fn numbered<W: Future<Output = anyhow::Result<()>> + Send + 'static>(
    connections: &[Connection],
    count: u64,
    in_flight: usize,
    write: impl Fn(Connection, u64) -> W + Copy + Send + 'static,
) -> anyhow::Result<()> {
    let writers = (0..).zip(connections).map(|(first, connection)| {
        let connection = connection.clone();
        let writes = (first..count)
            .step_by(connections.len())
            .map(move |number| write(connection.clone(), number));
        tokio::spawn(all(writes, in_flight.div_ceil(connections.len())))
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await?.context("loading the rows")?;
    }
    Ok(())
}

/// Runs all writes, `in_flight` at a time.
pub async fn all<W: Future<Output = anyhow::Result<()>>>(
    writes: impl Iterator<Item = W>,
    in_flight: usize,
) -> anyhow::Result<()> {
    futures::stream::iter(writes)
        .buffer_unordered(in_flight)
        .try_collect()
        .await
}
