//! Creates a backup from a stopped node, by briefly running a copy of its data directory as a single-node cluster.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use environment::real::RealDisk;
use environment::{BoxFuture, Environment, Listener, Network, Stream};
use machine::tiering::KEY_PREFIX;
use machine::{Cluster, ReadError, Recover};
use node::tiering::LostEvents;
use store::streams::repair::read_remains;

use crate::cli::exit::CliError;
use crate::commands::backup::take;
use crate::commands::members::recover::backend;
use crate::server::assemble::{Assembled, assemble, real_state};
use crate::server::config::{Flags, ServeFlags, Settings};

/// Time limit for the copy to start serving. It must first apply the remaining entries in its log.
const SERVING_TIME_MAX: Duration = Duration::from_secs(600);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Returns whether `from` is a node's data directory rather than a backup.
pub fn is_data_directory(from: &Path) -> bool {
    from.join("identity").exists() && from.join("log").is_dir()
}

/// Creates a backup under `staging` that includes every entry in the log of the node in `from`. Returns the backup's
/// path, and the events that it lacks.
///
/// # Errors
/// The node is running or cannot be used for recovery, there is not enough disk space for the copy, or the copy did not
/// start serving.
pub async fn backup(
    environment: &Environment,
    from: &Path,
    staging: &Path,
    accepts_damage: bool,
    accepts_lost_events: bool,
) -> anyhow::Result<(PathBuf, Vec<LostEvents>)> {
    let refused = |reason: String| CliError::failed(format!("cannot restore from {}: {reason}", from.display()), "");
    // Only the copy is repaired.
    if !accepts_damage && !node::awaits_repair(&*environment.disk, from) {
        node::collect(environment, backend, from)
            .await
            .map_err(|error| refused(error.to_string()))?;
    }
    let (copy, to) = (staging.join("node"), staging.join("backup"));
    {
        // The lock prevents the node from starting while its directory is copied.
        let lock = environment.disk.lock(&from.join("lock"));
        let _lock = lock.with_context(|| format!("{} is in use: stop the node first", from.display()))?;
        copy_all(from, &copy)?;
    }
    let repaired = node::repair_offline(environment, backend, &copy, accepts_lost_events).await;
    let lost = repaired.map_err(|error| {
        let reason = error
            .to_string()
            .replace(&*copy.to_string_lossy(), &from.to_string_lossy());
        if reason.contains("--accept-lost-events") {
            return refused(format!(
                "{reason}. To leave that directory unchanged, pass the flag to this command instead"
            ));
        }
        refused(reason)
    })?;
    let survivor = if accepts_damage {
        node::salvage(environment, backend, &copy).await
    } else {
        node::collect(environment, backend, &copy).await
    };
    let survivor = survivor.map_err(|error| refused(error.to_string()))?;
    let others = survivor.names.keys().filter(|node| **node != survivor.node);
    let recovery = Recover {
        survivor: survivor.node,
        dead: others.copied().collect(),
        held: survivor.last.0,
        committed: survivor.committed,
        reason: "restored from the directory of a survivor".to_owned(),
    };
    let log = node::PlannedLog {
        is_damaged: survivor.is_damaged,
        cluster: survivor.cluster,
        last: survivor.last,
    };
    let recovered = node::recover(environment, backend, &copy, log, recovery).await;
    recovered.map_err(|error| refused(error.to_string()))?;
    let running = start_alone(environment, copy).await?;
    let taken = take_snapshot(environment, &*running.node().cluster(), &to).await;
    running.shutdown().await;
    taken.map(|()| (to, lost))
}

/// Starts a node that calls no other.
async fn start_alone(environment: &Environment, copy: PathBuf) -> anyhow::Result<Assembled> {
    let any_port = || Some("127.0.0.1:0".to_owned());
    let flags = Flags {
        data: Some(copy),
        http: any_port(),
        peer: any_port(),
        ..Flags::default()
    };
    let alone = Environment {
        network: Arc::new(InboundOnlyNetwork(environment.network.clone())),
        ..environment.clone()
    };
    let Settings { config, mut options } = Settings::load(&ServeFlags {
        base: flags,
        ..ServeFlags::default()
    })?;
    options.module_cache_bytes = 0;
    Ok(assemble(&config, &options, alone, Vec::new().into(), real_state(&config)).await?)
}

/// Takes a snapshot in-process, bypassing the node's port and authentication. This is safe because a user who can read
/// the data directory already has all of the data.
async fn take_snapshot(environment: &Environment, node: &dyn Cluster, to: &Path) -> anyhow::Result<()> {
    let deadline = environment.clock.now() + SERVING_TIME_MAX;
    let snapshot = loop {
        match node.snapshot().await {
            Err(ReadError::Unconfirmed(_)) if environment.clock.now() < deadline => {
                environment.sleep(RETRY_INTERVAL).await
            }
            created => break created.context("cannot take a snapshot of the node's copy")?,
        }
    };
    // The copy has no access to the bucket, because it must not change the old cluster's objects. The restore reads them.
    for file in snapshot.files.iter().filter(|file| !file.name.starts_with(KEY_PREFIX)) {
        let read_chunk = async |at| Ok(node.snapshot_chunk(snapshot.index, file.name.clone(), at).await?);
        take::copy(&*environment.disk, to, &file.name, file.bytes, read_chunk).await?;
    }
    Ok(())
}

/// A network that accepts inbound connections but makes no outbound ones. Members of the old cluster that are still
/// running must not hear from the recovered copy, or they would conclude that they had been removed.
struct InboundOnlyNetwork(Arc<dyn Network>);

impl Network for InboundOnlyNetwork {
    fn bind<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.0.bind(address)
    }

    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async { Err(io::ErrorKind::NetworkUnreachable.into()) })
    }
}

/// Copies a data directory, except for its machine code: a restore must not run code from its source.
fn copy_all(from: &Path, to: &Path) -> anyhow::Result<()> {
    let copying = || format!("cannot copy {} to {}", from.display(), to.display());
    std::fs::create_dir_all(to).with_context(copying)?;
    for entry in std::fs::read_dir(from).with_context(copying)? {
        let entry = entry.with_context(copying)?;
        if is_data_directory(from) && entry.file_name() == node::MODULE_CACHE_DIRECTORY {
            continue;
        }
        let target = to.join(entry.file_name());
        if entry.file_type().with_context(copying)?.is_dir() {
            copy_all(&entry.path(), &target)?;
        } else {
            match std::fs::copy(entry.path(), &target) {
                // The checksums of the state and the streams show the lost blocks. In the log, zeros mark its end.
                Err(error) if environment::is_device_error(&error) && !from.ends_with("log") => {
                    read_remains(&RealDisk, &entry.path()).and_then(|bytes| std::fs::write(&target, bytes))
                }
                copied => copied.map(drop),
            }
            .with_context(copying)?;
        }
    }
    Ok(())
}
