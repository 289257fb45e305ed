//! Repairs only the damaged files of a stopped node (docs/adr/0054).
//!
//! The node keeps its checkpoint. It links the intact files into the next state generation, and reads the missing rows and stream
//! segments from any member that has them, including one that awaits its own repair. Nothing is replaced until the digest matches.

mod lost_events;
pub(crate) mod messages;
mod provider;
mod replay;
mod rows;
mod segments;
mod sources;

use std::path::Path;

use host::Registry;
use machine::{CheckpointMeta, Machine};
use store::format::metadata;
use store::state::{DamagedState, State, StateOptions};
use store::streams::repair::damaged_segments;
use tracing::info;

pub use self::lost_events::LocalLosses;
pub use self::provider::Provider;
use self::sources::Sources;
use crate::storage::checkpoint;
use crate::storage::repair::{RepairContext, RepairError, log_positions};
use crate::tiering::LostEvents;

/// The circumstances of a repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The node is starting, and can call the other members.
    Online,
    /// An operator's command uses only the node's own files, and accepts them if they turn out to be intact.
    Offline { accepts_lost_events: bool },
}

/// Repairs the state and the streams, and clears the pending repair. Returns the events that are lost, or `None` if the damage is
/// not that of single files. Blocks.
///
/// # Errors
/// No source has the missing data, or the disk has failed. The node's files are then still there.
pub async fn run(
    context: &RepairContext<'_>,
    registry: &Registry,
    mode: Mode,
) -> Result<Option<Vec<LostEvents>>, RepairError> {
    let (disk, lifecycle) = (&*context.environment.disk, context.lifecycle);
    let [current, next] = [0, 1].map(|step| lifecycle.state_directory(lifecycle.metadata().generation + step));
    let Some(state) = DamagedState::open(&current)? else {
        return Ok(None);
    };
    let result = repair(context, registry, mode, state, (&current, &next)).await;
    // One of the two is unused. If it cannot be deleted now, the next start deletes it.
    // A failed write of the metadata may have taken effect.
    let is_replaced = lifecycle.state_directory(metadata::read(disk, lifecycle.data())?.generation) == next;
    if result.is_ok() || !is_replaced {
        disk.remove_dir_all(if is_replaced { &current } else { &next }).ok();
    }
    result
}

async fn repair(
    context: &RepairContext<'_>,
    registry: &Registry,
    mode: Mode,
    state: DamagedState,
    (current, next): (&Path, &Path),
) -> Result<Option<Vec<LostEvents>>, RepairError> {
    let (disk, lifecycle) = (&*context.environment.disk, context.lifecycle);
    let (mut sources, files) = (
        Sources::new(context, registry, mode == Mode::Online),
        state.files().clone(),
    );
    if !files.is_empty() {
        if disk.exists(next)? {
            disk.remove_dir_all(next)?;
        }
        let own = CheckpointMeta::of(state.rows()).ok().flatten().map(|meta| meta.applied);
        let (purged, (committed, _)) = log_positions(context).await.unwrap_or_default();
        let target = rows::Target {
            own,
            continued: purged..=committed,
        };
        rows::fill(state.patch(next)?, &target, &mut sources).await?;
    }
    drop(state);
    let machine = {
        let backend = (context.backend)(if files.is_empty() { current } else { next })?;
        if files.is_empty() && mode != Mode::Online {
            checkpoint::check_rows(&*backend.view())?;
        }
        Machine::load(&State::open(backend, StateOptions::default()))?
    };
    let damaged = damaged_segments(disk, &lifecycle.data().join("streams"), &machine)?;
    let segments = damaged.len();
    if files.is_empty() && segments == 0 && mode == Mode::Online {
        return Ok(None);
    }
    let missing = segments::fetch(context, damaged, &machine, &mut sources).await?;
    let is_replaced = u64::from(!files.is_empty());
    if missing.is_empty() {
        lifecycle.update_metadata(|it| (it.generation, it.repair) = (it.generation + is_replaced, None))?;
    } else if mode
        == (Mode::Offline {
            accepts_lost_events: true,
        })
    {
        // The snapshots, from which the rows may have come, are deleted next.
        lifecycle.update_metadata(|metadata| metadata.generation += is_replaced)?;
        segments::accept_loss(context, &missing, &machine)?;
        lifecycle.update_metadata(|metadata| metadata.repair = None)?;
    } else {
        return Err(segments::unavailable(
            lifecycle.data(),
            &missing,
            machine.applied(),
            &sources,
        ));
    }
    info!(
        ?files,
        segments,
        received_bytes = sources.received_bytes,
        "repaired the damaged files"
    );
    // The placeholders are read, so that a repeated command also lists what an interrupted one has given up.
    Ok(Some(lost_events::untrimmed(disk, lifecycle.data(), &machine)?))
}
