//! The CPU time and disk writes of a load, read from /proc and /sys.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;

use crate::load::{self, Load, Measured};
use crate::processes::{processor_seconds, with_children};
use crate::systems::{Cluster, Connection};

/// A reading of the counters of all servers, including their child processes, and of the load generator.
pub struct Usage {
    at: Instant,
    servers_cpu_seconds: f64,
    clients_cpu_seconds: f64,
    written_bytes: u64,
    snapshots: Option<f64>,
}

/// The resources that one command used, and the background work that the measurement covered.
pub struct Cost {
    pub servers_cpu_us: f64,
    pub clients_cpu_us: f64,
    /// All writes to the servers' block device, or 0 if their file system has none.
    pub written_bytes: f64,
    /// The snapshots that the first node completed in total. It is `None` for other systems.
    pub snapshots: Option<f64>,
    pub length: Duration,
}

impl Usage {
    pub async fn read(cluster: &Cluster) -> anyhow::Result<Usage> {
        let mut usage = Usage {
            snapshots: cluster.snapshots().await?,
            at: Instant::now(),
            servers_cpu_seconds: 0.0,
            clients_cpu_seconds: processor_seconds("self"),
            written_bytes: written_bytes(cluster.place()).unwrap_or(0),
        };
        for node in &cluster.nodes {
            for process in with_children(node.id()) {
                usage.servers_cpu_seconds += processor_seconds(&process.to_string());
            }
        }
        Ok(usage)
    }

    /// Returns the cost per command since this reading.
    pub async fn cost(&self, cluster: &Cluster, commands: u64) -> anyhow::Result<Cost> {
        Ok(self.cost_until(&Usage::read(cluster).await?, commands as f64))
    }

    fn cost_until(&self, after: &Usage, commands: f64) -> Cost {
        let commands = commands.max(1.0);
        Cost {
            servers_cpu_us: (after.servers_cpu_seconds - self.servers_cpu_seconds) * 1e6 / commands,
            clients_cpu_us: (after.clients_cpu_seconds - self.clients_cpu_seconds) * 1e6 / commands,
            written_bytes: after.written_bytes.saturating_sub(self.written_bytes) as f64 / commands,
            snapshots: after
                .snapshots
                .zip(self.snapshots)
                .map(|(after, before)| after - before),
            length: after.at - self.at,
        }
    }
}

/// Runs a load for `length` after its warm-up, and returns the results and the cost of that interval.
pub async fn measure(
    cluster: &Cluster,
    load: Load,
    connections: &[Connection],
    length: Duration,
) -> anyhow::Result<(Measured, Cost)> {
    let wait = async || {
        tokio::time::sleep(length).await;
        Ok(())
    };
    measure_during(cluster, load, connections, wait).await
}

/// Works like [`measure`], but ends the load when `wait` returns.
pub async fn measure_during(
    cluster: &Cluster,
    load: Load,
    connections: &[Connection],
    wait: impl AsyncFnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<(Measured, Cost)> {
    let read_twice = async {
        let before = Usage::read(cluster).await?;
        wait().await?;
        anyhow::Ok((before, Usage::read(cluster).await?))
    };
    let mut readings = None;
    let measured = load::run(load, Duration::ZERO, connections, async || {
        readings = Some(read_twice.await)
    })
    .await?;
    let (before, after) = readings.context("the measurement did not begin")??;
    let cost = before.cost_until(&after, measured.per_second * (after.at - before.at).as_secs_f64());
    Ok((measured, cost))
}

/// Returns the bytes written to the block device that holds `place`. The counter in /proc/PID/io is unsuitable, because
/// it charges a whole folio of the page cache for each small synced write.
fn written_bytes(place: &Path) -> Option<u64> {
    let device = place.metadata().ok()?.dev();
    let (major, minor) = ((device >> 8) & 0xfff, (device & 0xff) | ((device >> 12) & 0xf_ff00));
    let counters = std::fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?;
    let sectors: u64 = counters.split_whitespace().nth(6)?.parse().ok()?;
    Some(sectors * 512)
}
