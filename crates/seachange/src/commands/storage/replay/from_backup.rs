//! Copies the data needed for a replay from a backup.

use std::path::Path;

use environment::Environment;
use machine::{Index, NodeId};
use node::backup::restore::{Plan, Target, copy_for_replay};
use node::replay::SnapshotCopy;
use store::log::Identity;
use store::snapshot::{Reader, SNAPSHOT_FILE};

use super::copying::{Copied, CopyDirectory};
use super::explain;
use crate::cli::output;
use crate::commands::backup::source::{self, BucketFlags};

const CHUNK_BYTES: usize = 1 << 20;

/// Returns whether `from` names a continuous backup or a directory backup.
pub fn is_backup(from: &Path) -> bool {
    source::is_directory_backup(from) || source::is_continuous(from)
}

/// Copies the newest snapshot that does not follow `target`, and the log after it up to `end`.
///
/// # Errors
/// The backup cannot be read, or does not contain those entries.
pub async fn copy(
    flags: &BucketFlags,
    keep: Option<&Path>,
    (target, end): (Target, Option<Index>),
    from: &Path,
    environment: &Environment,
) -> anyhow::Result<Copied> {
    let mut directory = CopyDirectory::new(&environment.disk, keep)?;
    let (start, snapshot_bytes, last) = if source::is_directory_backup(from) {
        let (index, bytes) = copy_snapshot(&from.join(SNAPSHOT_FILE), directory.directory(), environment).await?;
        (index, bytes, index)
    } else {
        let (bucket, epochs) = flags.open_one(from, environment).await?;
        let plan = Plan::find(&bucket, &epochs, flags.epoch.as_deref(), target).await;
        let mut plan = plan.map_err(source::explain)?;
        loop {
            let continued = plan.clone().continued_to(end);
            let error = match copy_for_replay(&bucket, &continued, directory.directory()).await {
                Ok(bytes) => break (plan.snapshot.index, bytes, continued.last),
                Err(error) => error,
            };
            let Some(earlier) = plan.fallback(&epochs, &error) else {
                return Err(source::explain(error).into());
            };
            output::progress(format!("warning: {error}; trying an earlier snapshot"));
            // This deletes the incomplete copy.
            drop(directory);
            (plan, directory) = (earlier, CopyDirectory::new(&environment.disk, keep)?);
        }
    };
    directory.finish();
    Ok(Copied {
        directory,
        name: "the backup".to_owned(),
        start,
        snapshot_bytes,
        last,
    })
}

/// Returns the snapshot's index and size.
async fn copy_snapshot(path: &Path, to: &Path, environment: &Environment) -> anyhow::Result<(Index, u64)> {
    let header = Reader::open(&*environment.disk, path)?.header().clone();
    let owner = Identity {
        cluster: header.cluster,
        node: NodeId(0),
    };
    let failed = |error| explain(&error);
    let mut copy = SnapshotCopy::begin(environment, to, owner, header.index).map_err(failed)?;
    let (file, mut chunk) = (environment.disk.open(path)?, vec![0; CHUNK_BYTES]);
    while let read @ 1.. = file.read_at(&mut chunk, copy.bytes())? {
        copy.put(&chunk[..read]).map_err(failed)?;
    }
    let bytes = copy.bytes();
    let log = copy.end().await.map_err(failed)?;
    log.end(header.index, Vec::new()).await.map_err(failed)?;
    Ok((header.index, bytes))
}
