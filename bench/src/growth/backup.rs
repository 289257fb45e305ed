//! The bytes that a continuous backup uploads for a snapshot after 1% of the rows have changed.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::ensure;
use client::Admin;

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, WAIT_MAX, fill, restart};
use crate::disk::files_under;
use crate::load::{key, value};
use crate::processes::until_within;
use crate::report::grouped;
use crate::systems::{Cluster, Connection, seachange};

/// The size and number of the commands in one step of [`pad_log`].
const PADDING_BYTES: usize = 16 << 10;
const PADDING_COMMANDS: u64 = 4096;

/// The options of the backup benchmark.
#[derive(Debug, clap::Args)]
pub struct Backup {
    /// backup: number of rows
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(100..))]
    backup_rows: u64,
    /// backup: number of times that 1% of the rows are changed and a snapshot is uploaded
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    backup_cycles: u64,
}

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let title = format!(
        "Backup snapshots: 1% of {} rows changed",
        grouped(arguments.backup.backup_rows as f64)
    );
    compare(arguments, &title, async |binary| {
        let programs = binary.programs(&arguments.application);
        on_cluster(arguments, &programs, 1, async |cluster| {
            measure(arguments, cluster).await
        })
        .await
    })
    .await
}

async fn measure(arguments: &Arguments, cluster: &mut Cluster) -> anyhow::Result<Figures> {
    let (rows, cycles) = (arguments.backup.backup_rows, arguments.backup.backup_cycles);
    fill::all_documents(&cluster.connect(CONNECTIONS, true).await?, 1, rows, arguments.bytes).await?;
    let directory = cluster.place().canonicalize()?.join("backup");
    std::fs::create_dir(&directory)?;
    let address = cluster.addresses()[0].clone();
    cluster.nodes[0].add_arguments(&["--backup-url", &format!("file://{}", directory.display())]);
    restart::until_read(&mut cluster.nodes[0], &address).await?;
    let (admin, connections) = (
        seachange::admin_of_node(&address)?,
        cluster.connect(CONNECTIONS, true).await?,
    );
    uploaded(&admin).await?;

    let mut before = Listing::of(&directory)?;
    let (first_bytes, changed) = (before.snapshot_bytes, rows / 100);
    let percent = |bytes: u64| 100.0 * bytes as f64 / (rows as f64 * arguments.bytes as f64);
    let mut figures = Figures::default();
    figures.add("first snapshot, % of the live bytes", percent(first_bytes));
    for cycle in 1..=cycles {
        fill::scattered(
            &connections,
            (cycle - 1) * changed..cycle * changed,
            rows,
            arguments.bytes,
        )
        .await?;
        let (applied, began) = (admin.status().await?.applied, Instant::now());
        while Listing::of(&directory)?.snapshot_index < applied {
            ensure!(began.elapsed() < WAIT_MAX, "no snapshot was uploaded in time");
            pad_log(&connections).await?;
            uploaded(&admin).await?;
        }
        // These pages precede the new snapshot. Retention would keep them for an hour, and they would fill the disk.
        before.pages.iter().try_for_each(std::fs::remove_file)?;
        let after = Listing::of(&directory)?;
        figures.add(
            format!("cycle {cycle}, %"),
            percent(after.snapshot_bytes.saturating_sub(before.snapshot_bytes)),
        );
        before = after;
    }
    figures.add(
        "mean of the cycles, %",
        percent(before.snapshot_bytes.saturating_sub(first_bytes) / cycles),
    );
    // The node's scrub reports a gap whenever it notices the pages that were deleted above.
    figures.add(
        "gaps in the backup, including those from deleted pages",
        seachange::metric(&admin, "seachange_backup_gaps_total").await?,
    );
    Ok(figures)
}

/// Lengthens the log by overwriting a single row. A backup snapshot cannot be requested, and is otherwise due only
/// after an hour or more.
async fn pad_log(connections: &[Connection]) -> anyhow::Result<()> {
    let write = |mut connection: Connection, _| async move { connection.write(&key(0), value(PADDING_BYTES)).await };
    fill::numbered(connections, PADDING_COMMANDS, 64, write).await
}

/// Waits until every applied entry can be restored.
async fn uploaded(admin: &Admin) -> anyhow::Result<()> {
    let applied = admin.status().await?.applied as f64;
    until_within("waiting for the backup", WAIT_MAX, async || {
        let index = seachange::metric(admin, "seachange_backup_index").await?;
        ensure!(index >= applied, "it ends at entry {index} of {applied}");
        Ok(())
    })
    .await
}

/// The contents of a backup's destination.
#[derive(Default)]
struct Listing {
    /// The completely uploaded pages of the log.
    pages: Vec<PathBuf>,
    /// The size of all objects outside the log.
    snapshot_bytes: u64,
    /// The index of the newest complete snapshot.
    snapshot_index: u64,
}

impl Listing {
    fn of(directory: &Path) -> anyhow::Result<Listing> {
        let mut listing = Listing::default();
        for (path, metadata) in files_under(directory)? {
            if path.starts_with(directory.join(".incomplete")) {
                continue;
            }
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let index = name
                .split(['-', '.'])
                .next()
                .and_then(|index| index.parse::<u64>().ok());
            if name.ends_with(".done") {
                listing.snapshot_index = listing.snapshot_index.max(index.unwrap_or(0));
            }
            if !path.strip_prefix(directory)?.iter().any(|part| part == "log") {
                listing.snapshot_bytes += metadata.len();
            } else {
                listing.pages.push(path);
            }
        }
        Ok(listing)
    }
}
