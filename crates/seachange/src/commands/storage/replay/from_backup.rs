//! Copies the data needed for a replay from a backup.

use std::path::Path;

use environment::Environment;
use machine::{Index, NodeId};
use node::backup::restore::{Plan, Target, copy_for_replay};
use node::replay::SnapshotCopy;
use store::log::Identity;
use store::snapshot::{Reader, SNAPSHOT_FILE};

use super::copying::{Copied, CopyDirectory};
use super::{Arguments, explain};
use crate::cli::output;
use crate::commands::backup::source;

const CHUNK_BYTES: usize = 1 << 20;

/// Returns whether `from` names a continuous backup or a directory backup.
pub fn is_backup(from: &Path) -> bool {
    source::is_directory_backup(from) || source::is_continuous(from)
}

/// Copies the newest snapshot before the entries that `arguments` select, and the log after it.
///
/// # Errors
/// The backup cannot be read, or does not contain those entries.
pub async fn copy(arguments: &Arguments, from: &Path, environment: &Environment) -> anyhow::Result<Copied> {
    let mut directory = CopyDirectory::new(&environment.disk, arguments.keep.as_deref())?;
    let (start, snapshot_bytes, last) = if source::is_directory_backup(from) {
        let (index, bytes) = copy_snapshot(&from.join(SNAPSHOT_FILE), directory.directory(), environment).await?;
        (index, bytes, index)
    } else {
        let (bucket, epochs) = arguments.bucket.open_one(from, environment).await?;
        // With --use, the replay continues after --at-index.
        let end = arguments
            .to_index
            .or(arguments.at_index.filter(|_| arguments.package.is_none()));
        let first = arguments
            .from_index
            .map(|index| index - 1)
            .or(arguments.at_index)
            .or(end);
        let target = first.map_or(Target::Latest, |index| Target::Index(Index(index)));
        let plan = Plan::find(&bucket, &epochs, arguments.bucket.epoch.as_deref(), target).await;
        let mut plan = plan.map_err(source::explain)?;
        loop {
            let continued = plan.clone().continued_to(end.map(Index));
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
            (plan, directory) = (
                earlier,
                CopyDirectory::new(&environment.disk, arguments.keep.as_deref())?,
            );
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
