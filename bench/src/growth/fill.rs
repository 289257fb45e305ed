use anyhow::Context;
use futures::{StreamExt, TryStreamExt};

use crate::load::{key, value};
use crate::systems::Connection;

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
