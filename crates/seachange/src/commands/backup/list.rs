//! `seachange backup list`: shows what can be restored from a backup.

use std::path::PathBuf;

use environment::Environment;
use node::backup::Inventory;
use serde::Serialize;
use store::snapshot::{Reader, SNAPSHOT_FILE};

use super::source::{self, BucketFlags};
use crate::cli::{home, output};

/// Flags of `backup list`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange backup list --from s3://backups/ledger

Each line is a range of entries, any of which can be restored. Listing does not need the encryption key.")]
pub struct Arguments {
    /// URL or directory of the backup
    #[arg(long, value_name = "URL", value_parser = home::path())]
    pub from: PathBuf,
    /// Print JSON, one object per line
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub bucket: BucketFlags,
}

/// A range of restorable entries. An epoch without a complete snapshot has no entries.
#[derive(Default, Serialize)]
struct Range {
    cluster: String,
    epoch: Option<String>,
    first: Option<u64>,
    last: Option<u64>,
    first_time_ms: Option<u64>,
    last_time_ms: Option<u64>,
    /// The indexes of the snapshots in the range.
    snapshots: Vec<u64>,
}

impl Arguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let ranges: Vec<Range> = if source::is_directory_backup(&self.from) {
            let reader = Reader::open(&*environment.disk, &self.from.join(SNAPSHOT_FILE))?;
            let index = reader.header().index.0;
            vec![Range {
                cluster: reader.header().cluster.name(),
                first: Some(index),
                last: Some(index),
                snapshots: vec![index],
                ..Range::default()
            }]
        } else {
            let (_, clusters) = self.bucket.open(&self.from, environment).await?;
            let selected = clusters.iter().flatten().filter(|it| self.bucket.selects(it));
            selected.flat_map(ranges).collect()
        };
        if self.json {
            return ranges.iter().try_for_each(output::json);
        }
        let heading = [
            "cluster",
            "epoch",
            "first entry",
            "last entry",
            "from",
            "to",
            "snapshots",
        ];
        let rows = ranges.into_iter().map(|range| {
            let [first, last] = [range.first, range.last].map(|index| index.map(|index| index.to_string()));
            let [from, to] = [range.first_time_ms, range.last_time_ms].map(|time| time.map(output::date));
            let snapshots = Some(range.snapshots.len().to_string());
            let cells = [Some(range.cluster), range.epoch, first, last, from, to, snapshots];
            cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
        });
        output::line(output::table(heading, rows))
    }
}

fn ranges(inventory: &Inventory) -> Vec<Range> {
    let empty = || Range {
        cluster: inventory.history.cluster.name(),
        epoch: Some(inventory.history.epoch.to_string()),
        ..Range::default()
    };
    let ranges = inventory.spans().into_iter().map(|span| {
        let snapshots = inventory.snapshots.iter().map(|snapshot| snapshot.index);
        let within = snapshots.filter(|index| (span.first..=span.last).contains(index));
        Range {
            first: Some(span.first.0),
            last: Some(span.last.0),
            first_time_ms: Some(span.first_time.0),
            last_time_ms: Some(span.last_time.0),
            snapshots: within.map(|index| index.0).collect(),
            ..empty()
        }
    });
    ranges.chain(inventory.snapshots.is_empty().then(empty)).collect()
}
