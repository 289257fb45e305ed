//! Performs the pending repair of a stopped node from its own files, so that a recovery or a restore can use the directory.

use std::path::Path;
use std::sync::Arc;

use environment::{BoxFuture, Disk, Environment};
use host::Registry;
use store::format::{Repair, identity, metadata};
use store::log::LogOptions;
use store::state::{Backend, Error as BackendError};

use crate::members::recovery::RecoveryError;
use crate::partial_repair::{self, Mode};
use crate::state::lifecycle::{Lifecycle, has_diverged, unusable};
use crate::storage::error::StorageError;
use crate::storage::repair::{self, RepairContext, RepairError};
use crate::tiering::LostEvents;

type OpenBackend = fn(&Path) -> Result<Arc<dyn Backend>, BackendError>;

/// Returns whether the node in `data` has recorded that its state or its streams must be replaced.
#[must_use]
pub fn awaits_repair(disk: &(dyn Disk + 'static), data: &Path) -> bool {
    metadata::read(disk, data).is_ok_and(|it| matches!(it.repair, Some(Repair::Install | Repair::Rebuild { .. })))
}

/// Performs a repair that the node awaits. With `accepts_lost_events`, also gives up the unreadable events, and returns them.
///
/// # Errors
/// The node is running, or its files are not sufficient.
pub fn repair_offline<'a>(
    environment: &'a Environment,
    backend: OpenBackend,
    data: &'a Path,
    accepts_lost_events: bool,
) -> BoxFuture<'a, Result<Vec<LostEvents>, RecoveryError>> {
    Box::pin(async move {
        let disk = &*environment.disk;
        if !accepts_lost_events && !awaits_repair(disk, data) {
            return Ok(Vec::new());
        }
        let unreadable = |error| RecoveryError::Rejected(unusable(&error));
        let identity = identity::read(disk, data).map_err(unreadable)?;
        let identity = identity
            .ok_or_else(|| RecoveryError::Rejected(format!("{} is not a node's data directory", data.display())))?;
        let _lock = disk.lock(&data.join("lock")).map_err(|error| match error.kind() {
            std::io::ErrorKind::WouldBlock => {
                RecoveryError::Rejected(format!("{} is in use: stop the node first", data.display()))
            }
            _ => StorageError::file(data, error).into(),
        })?;
        let (lifecycle, _) = Lifecycle::read(environment.disk.clone(), data).map_err(unreadable)?;
        let context = RepairContext {
            environment,
            lifecycle: &lifecycle,
            identity: identity.into(),
            log: LogOptions::default(),
            backend: &backend,
            join: &[],
            report_wait: &|_| (),
        };
        repair_pending(&context, accepts_lost_events).await.map_err(|error| {
            RecoveryError::Rejected(format!(
                "the node in {} cannot be repaired from its own files. {error}",
                data.display()
            ))
        })
    })
}

async fn repair_pending(
    context: &RepairContext<'_>,
    accepts_lost_events: bool,
) -> Result<Vec<LostEvents>, RepairError> {
    let metadata = context.lifecycle.metadata();
    match metadata.repair {
        Some(Repair::Install) => return repair::install_received(context).await.map(|()| Vec::new()),
        // The caller deals with a damaged log.
        Some(Repair::RebuildAll { .. }) => return Ok(Vec::new()),
        Some(Repair::Rebuild { .. }) | None => {}
    }
    let registry = Registry::new(Vec::new());
    let partially =
        |accepts_lost_events| partial_repair::run(context, &registry, Mode::Offline { accepts_lost_events });
    let is_trusted = !has_diverged(&metadata);
    let mut result = if is_trusted { partially(false).await } else { Ok(None) };
    let is_needed = metadata.repair.is_some() || result.is_err();
    if !matches!(result, Ok(Some(_))) && (!is_needed || repair::from_local_data(context).await?) {
        return Ok(Vec::new());
    }
    if result.is_err() && accepts_lost_events {
        result = partially(true).await;
    }
    let insufficient = || {
        RepairError::Unusable("Its snapshot and its log are not sufficient: use another member, or a backup".to_owned())
    };
    result?.ok_or_else(insufficient)
}
