//! Reads a continuous backup: selects a state, restores it, copies it for replay, or verifies all objects.

mod copy;
mod download;
mod later_entries;
mod plan;
mod roll_forward;
mod verify;

use std::path::Path;
use std::sync::Arc;

use environment::BoxFuture;
use host::Registry;
use machine::{Catalog, ChangeId, TimeMs};
use store::state::{Backend, Error as BackendError};

pub use copy::copy_for_replay;
pub use plan::{Plan, Target, describe_spans};
pub use verify::{Verified, verify};

use self::later_entries::LaterEntries;
use super::{Bucket, Error, pause};
use crate::lifecycle::restore::{self as refounding, RESTORE_STAGING, RestoreError, RestoreOptions, Restored};
use crate::members::recovery::OpenBackend;

/// A request to create a data directory from a continuous backup.
pub struct Request<'a> {
    pub plan: &'a Plan,
    /// The new data directory. It must be empty except for the directory [`RESTORE_STAGING`].
    pub data: &'a Path,
    pub options: RestoreOptions<'a>,
    /// The applications that can be replayed.
    pub registry: &'a Registry,
    /// Whether to continue if a digest differs from the one that production recorded.
    pub ignores_digests: bool,
    /// Receives a description of the current step.
    pub on_progress: &'a (dyn Fn(String) + Sync),
}

/// The result of a point-in-time restore.
pub struct Outcome {
    pub restored: Restored,
    /// The log time of the restored state.
    pub time: TimeMs,
    /// The old cluster's catalog at the restored entry.
    pub catalog: Arc<Catalog>,
    /// The number of production digests that the replay matched, and the number that it did not.
    pub digests: (u64, u64),
    /// A description of each later revocation that no longer has any effect.
    pub undone_revocations: Vec<String>,
    /// The changes whose confirmation deadline was lifted.
    pub lifted_deadlines: Vec<ChangeId>,
}

/// Creates the paused first node of a new cluster, with the state that `request` selects. This call blocks.
///
/// The entries are replayed under the old cluster's id, because random numbers and session ids depend on it.
///
/// # Errors
/// An object is missing or damaged, the replay differs from production, or the disk failed.
pub async fn restore(
    bucket: &Bucket,
    backend: impl Fn(&Path) -> Result<Arc<dyn Backend>, BackendError> + Sync,
    request: Request<'_>,
) -> Result<Outcome, Error> {
    restore_boxed(bucket, &backend, request).await
}

fn restore_boxed<'a>(
    bucket: &'a Bucket,
    backend: OpenBackend<'a>,
    request: Request<'a>,
) -> BoxFuture<'a, Result<Outcome, Error>> {
    Box::pin(async move {
        let (environment, plan, data) = (bucket.environment(), request.plan, request.data);
        let later = LaterEntries::read(bucket, plan).await?;
        (request.on_progress)(format!("downloading the snapshot at entry {}", plan.snapshot.index));
        environment.disk.create_dir_all(&data.join(RESTORE_STAGING))?;
        let (file, streams) = (data.join(RESTORE_STAGING).join("snapshot"), data.join("streams"));
        let (history, snapshot) = (plan.history, plan.snapshot);
        let reader = download::snapshot(bucket, history, snapshot, &file).await?;
        download::segments(bucket, history, snapshot, reader.header(), &streams).await?;
        (request.on_progress)("loading the snapshot".to_owned());
        if let Some(files) = reader.files() {
            files.install(&file, &data.join("state"), store::state::files::Origin::Link)?;
            environment.disk.remove_dir_all(&files.directory(&file))?;
        }
        let backend = backend(&data.join("state"))?;
        if reader.files().is_none() {
            refounding::load_rows(&*backend, reader)?;
        }
        environment.disk.remove_file(&file)?;

        let reached = roll_forward::run(bucket, &request, backend.clone(), &streams, later.skips()).await?;
        let catalog = reached.catalog;
        let states = catalog.safeguard_states.iter();
        let lifted_deadlines = states.filter(|(_, state)| state.deadline.is_some()).map(|(id, _)| *id);
        pause::begin(&*environment.disk, data)?;
        let refounded = refounding::refound(environment, backend, &reached.header, data, request.options, true).await;
        let restored = refounded.map_err(|error| match error {
            RestoreError::Storage(error) => Error::Storage(error),
            RestoreError::Rejected(reason) => Error::Replay(reason),
        })?;
        Ok(Outcome {
            restored,
            time: reached.time,
            digests: reached.digests,
            undone_revocations: later.undone(&catalog, plan.last, request.options.keep_tokens),
            lifted_deadlines: lifted_deadlines.collect(),
            catalog,
        })
    })
}
