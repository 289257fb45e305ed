//! Measures the bytes that a node writes to snapshots, by watching its snapshot directory. This needs no metric that
//! the baseline lacks.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use client::Admin;

use super::comparison::Figures;
use crate::systems::{Cluster, seachange};

/// The interval at which the directory is listed. A snapshot is retained for much longer.
const POLL: Duration = Duration::from_millis(100);
const LOG_BYTES: &str = "seachange_log_written_bytes_total";

/// The snapshots that a node has begun to write.
pub struct Snapshots {
    admin: Admin,
    directory: PathBuf,
    /// The snapshots by log index, which is the stem of both the unfinished and the finished file.
    seen: BTreeMap<u64, Snapshot>,
}

struct Snapshot {
    /// The largest size that the file has had.
    bytes: u64,
    /// The bytes that the node had written to its log when the file appeared.
    log_bytes: f64,
}

impl Snapshots {
    pub fn of_first_node(cluster: &Cluster) -> anyhow::Result<Snapshots> {
        Ok(Snapshots {
            admin: seachange::admin_of_node(&cluster.addresses()[0])?,
            directory: cluster.place().join("0/snapshots"),
            seen: BTreeMap::new(),
        })
    }

    pub fn begun(&self) -> usize {
        self.seen.len()
    }

    /// Watches until `is_done` accepts the number of snapshots that have begun. It can be cancelled at any time.
    pub async fn watch_until(&mut self, is_done: impl Fn(usize) -> bool) -> anyhow::Result<()> {
        while !is_done(self.begun()) {
            tokio::time::sleep(POLL).await;
            self.poll().await?;
        }
        Ok(())
    }

    async fn poll(&mut self) -> anyhow::Result<()> {
        let entries = std::fs::read_dir(&self.directory).context("cannot list the node's snapshots")?;
        for entry in entries {
            let path = entry?.path();
            let index = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok());
            // The file may have been renamed or removed since it was listed.
            let (Some(index), Ok(metadata)) = (index, path.metadata()) else {
                continue;
            };
            let (bytes, log_bytes) = match self.seen.get(&index) {
                Some(known) => (known.bytes.max(metadata.len()), known.log_bytes),
                None => (metadata.len(), seachange::metric(&self.admin, LOG_BYTES).await?),
            };
            self.seen.insert(index, Snapshot { bytes, log_bytes });
        }
        Ok(())
    }

    /// Adds the snapshot bytes per byte of log, for the node's lifetime and for the last complete cycle. A cycle lasts
    /// from the start of one snapshot to the start of the next.
    pub async fn add_figures(mut self, figures: &mut Figures) -> anyhow::Result<()> {
        self.poll().await?;
        let bytes: u64 = self.seen.values().map(|snapshot| snapshot.bytes).sum();
        let log_bytes = seachange::metric(&self.admin, LOG_BYTES).await?;
        figures.add(
            "snapshot bytes per log byte, including the initial load",
            bytes as f64 / log_bytes,
        );
        let mut newest_first = self.seen.values().rev();
        if let (Some(next), Some(snapshot)) = (newest_first.next(), newest_first.next()) {
            let ratio = snapshot.bytes as f64 / (next.log_bytes - snapshot.log_bytes);
            figures.add("snapshot bytes per log byte, last complete cycle", ratio);
            figures.add("snapshot of that cycle, MB", snapshot.bytes as f64 / 1e6);
        }
        Ok(())
    }
}
