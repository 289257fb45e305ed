//! `seachange backup --to`: backs up a running cluster as of one log index.

use std::path::{Path, PathBuf};

use anyhow::Context;
use client::wire::SnapshotRecord;
use environment::{Disk, Environment};
use machine::tiering::KEY_PREFIX;
use store::snapshot::{Reader, SNAPSHOT_FILE, STREAMS_DIRECTORY};
use store::streams::tiering::BlockRef;
use store::{durable, streams};

use crate::cli::connection::{ClusterFlags, Probe};
use crate::cli::exit::CliError;
use crate::cli::long_request;
use crate::cli::output::{self, Progress};

/// Copies a snapshot from a node and verifies it.
///
/// # Errors
/// Fails if the directory is not empty, the cluster provides no snapshot, the copy is corrupt, or a disk operation
/// fails.
pub(super) async fn run(to: &Path, cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let Backup { snapshot, rows } = take(to, cluster, environment).await?;
    let status = cluster.admin(environment)?.status().await?;
    if !status.served_at.is_empty() {
        output::progress(format!(
            "Another cluster has taken over from this one, and serves at {}: this backup contains only the \
                     writes that have been replicated back from it.",
            status.served_at.join(", ")
        ));
    }
    let total: u64 = snapshot.files.iter().map(|file| file.bytes).sum();
    if cluster.json {
        return output::json(&serde_json::json!({
            "cluster": snapshot.cluster,
            "index": snapshot.index,
            "digest": snapshot.digest,
            "rows": rows,
            "bytes": total,
            "to": to,
        }));
    }
    output::line(format!(
        "backed up {} rows, {} bytes, as of entry {} of cluster {}, digest {}",
        output::grouped(rows),
        output::grouped(total),
        output::grouped(snapshot.index),
        snapshot.cluster,
        snapshot.digest
    ))
}

/// A completed backup.
struct Backup {
    snapshot: SnapshotRecord,
    rows: u64,
}

/// Creates a backup of a cluster.
///
/// # Errors
/// See [`run`].
async fn take(to: &Path, cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<Backup> {
    let disk = &*environment.disk;
    if disk.exists(to)? && !disk.list(to)?.is_empty() {
        let remedy = "Specify a new or empty directory.";
        return Err(CliError::failed(format!("{} is not empty", to.display()), remedy).into());
    }
    let waiting = Progress::new(None, cluster.json);
    waiting.show(0, || "requesting a snapshot".to_owned());
    let at = cluster.serving(environment).await?;
    let admin = cluster
        .admin_with_timeout(environment, long_request::TIMEOUT)?
        .at(&at)?;
    let created = cluster.with_probe(
        Probe::HasLeader,
        &at,
        environment,
        long_request::post(&admin, environment, "/v1/snapshots"),
    );
    let snapshot: SnapshotRecord = created.await?;
    waiting.clear();
    let node = cluster.admin(environment)?.at(&at)?;
    let total: u64 = snapshot.files.iter().map(|file| file.bytes).sum();
    let progress = Progress::new(Some(total), cluster.json);
    let mut copied = 0;
    for file in &snapshot.files {
        copy(disk, to, &file.name, file.bytes, async |at| {
            let chunk = node.snapshot_chunk(snapshot.index, &file.name, at).await?;
            copied += chunk.len() as u64;
            progress.show(copied, || {
                format!("copied {} of {} bytes", output::grouped(copied), output::grouped(total))
            });
            Ok(chunk)
        })
        .await?;
    }
    let synced = durable::sync_tree(disk, to).and_then(|()| durable::sync_ancestors(disk, to));
    synced.with_context(|| format!("cannot sync {}", to.display()))?;
    progress.show(copied, || "verifying the copy".to_owned());
    let rows = check(disk, to)?;
    progress.clear();
    Ok(Backup { snapshot, rows })
}

/// Copies one snapshot file with the given name and length. `chunk_at` returns the chunk at a byte offset. Syncs the
/// file, but not its directory.
pub(crate) async fn copy(
    disk: &dyn Disk,
    to: &Path,
    name: &str,
    bytes: u64,
    mut chunk_at: impl AsyncFnMut(u64) -> anyhow::Result<bytes::Bytes>,
) -> anyhow::Result<()> {
    let path = local_path(to, name)?;
    let directory = path.parent().unwrap_or(to);
    disk.create_dir_all(directory)?;
    let local = disk.create_new(&path).with_context(|| path.display().to_string())?;
    let mut at = 0;
    while at < bytes {
        let chunk = chunk_at(at).await?;
        if chunk.is_empty() {
            let what = format!("{name} ended after {at} of {bytes} bytes");
            return Err(CliError::failed(what, "Run the backup again.").into());
        }
        local.write_all_at(&chunk, at)?;
        at += chunk.len() as u64;
    }
    local.sync_data()?;
    Ok(())
}

/// Returns the local path for a snapshot file. The name comes from the server, so only names that a snapshot can
/// contain are accepted.
fn local_path(to: &Path, name: &str) -> anyhow::Result<PathBuf> {
    let plain = |part: &str| {
        let safe = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        !part.is_empty() && !part.starts_with('.') && part.bytes().all(safe)
    };
    match name.split('/').collect::<Vec<_>>()[..] {
        [SNAPSHOT_FILE] => Ok(to.join(name)),
        [STREAMS_DIRECTORY, stream, segment] if plain(stream) && plain(segment) => {
            Ok(to.join(STREAMS_DIRECTORY).join(stream).join(segment))
        }
        [KEY_PREFIX, cluster, stream, block] if [cluster, stream, block].into_iter().all(plain) => Ok(to.join(name)),
        _ => anyhow::bail!("the node listed the file {name:?}, which is not a valid snapshot file name"),
    }
}

/// Reads and verifies all copied files, and returns the number of rows.
pub(super) fn check(disk: &dyn Disk, to: &Path) -> anyhow::Result<u64> {
    let reader = Reader::open(disk, &to.join(SNAPSHOT_FILE))?;
    let header = reader.header().clone();
    let mut tiering = machine::tiering::State::default();
    let sums = reader.rows(|table, key, row| anyhow::Ok(tiering.load_row(table, &key, &row)?))?;
    for block in tiering.stored().flat_map(BlockRef::all) {
        let (key, bytes) = (block.key(header.cluster), block.block().bytes as usize);
        let object = disk
            .open(&local_path(to, &key)?)
            .and_then(|file| file.read_vec_at(bytes, 0));
        if !object.is_ok_and(|object| block.matches(&object) || object.starts_with(&block.tombstone())) {
            let what = format!("the copy of the offloaded object {key} is missing or damaged");
            return Err(CliError::failed(what, "Run the backup again.").into());
        }
    }
    let absent = streams::missing(disk, &to.join(STREAMS_DIRECTORY), &header.streams)?;
    if let Some((stream, segment)) = absent.first() {
        let offset = segment.base;
        let what = format!("the copy of stream {stream} from offset {offset} does not match the node's data");
        return Err(CliError::failed(what, "Run the backup again.").into());
    }
    Ok(sums.rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_snapshot_file_names_become_paths() {
        let to = Path::new("backup");
        assert_eq!(local_path(to, "snapshot").unwrap(), to.join("snapshot"));
        let segment = "streams/ledger.transfers/00000000000000000000.segment";
        assert_eq!(local_path(to, segment).unwrap(), to.join(segment));
        for wrong in [
            "",
            "/etc/passwd",
            "../x",
            "streams/../x",
            "streams/a/../../x",
            "streams/a/.x",
            "streams/a",
            "tiered/../../x",
        ] {
            assert!(local_path(to, wrong).is_err(), "{wrong:?}");
        }
    }
}
