//! Gives a restored cluster its events: copies the offloaded segments, and marks the ranges that are lost.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::objects::ObjectStore;
use environment::{Disk, Environment};
use machine::{ClusterId, Machine, Offset, TimeMs};
use store::snapshot::Header;
use store::streams::tiering::BlockRef;
use store::streams::{lost, segment_path};

use super::{RESTORE_STAGING, RestoreError, RestoreEvent, RestoreOptions};
use crate::backup::notes;
use crate::storage::error::StorageError;
use crate::tiering::{self, Copier, LostEvents};

/// The file in the staging directory with the old and the new cluster's id.
const IDS_FILE: &str = "cluster";
const IDS_BYTES_MAX: usize = 64;

/// The state that the attempts of one restore share.
pub(crate) struct Events<'a> {
    /// The new cluster's id. It is part of every key, so a resumed restore uses the same one.
    pub cluster: ClusterId,
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    options: RestoreOptions<'a>,
    copier: Option<Copier>,
}

/// The events that one attempt could not find.
#[derive(Default)]
pub(crate) struct Losses {
    /// The ranges that are not trimmed.
    pub ranges: Vec<LostEvents>,
    blocks: Vec<BlockRef>,
    /// The error of a needed block that may be intact, and whose loss therefore cannot be accepted.
    unreadable: Option<tiering::Error>,
    /// The placeholders of segments that were offloaded after the snapshot.
    superseded: Vec<PathBuf>,
}

impl<'a> Events<'a> {
    pub fn new(
        environment: &Environment,
        data: &Path,
        old: ClusterId,
        backup: Option<&Arc<dyn ObjectStore>>,
        options: RestoreOptions<'a>,
    ) -> Result<Events<'a>, StorageError> {
        let (disk, staging) = (environment.disk.clone(), data.join(RESTORE_STAGING));
        let saved = disk
            .read_whole(&staging.join(IDS_FILE), IDS_BYTES_MAX)
            .ok()
            .and_then(|bytes| notes::decode::<(ClusterId, _)>(&bytes));
        let cluster = saved
            .filter(|ids| ids.0 == old)
            .map_or_else(|| old.restored(environment.chance.next_u64()), |ids| ids.1);
        if disk.exists(&staging)? {
            disk.write_whole(&staging.join(IDS_FILE), &notes::encode(&(old, cluster)))?;
        }
        let copier = options
            .tiering
            .map(|transfer| Copier::new(environment, transfer, backup, old, cluster));
        Ok(Events {
            cluster,
            disk,
            directory: data.join("streams"),
            options,
            copier,
        })
    }

    /// Copies the offloaded segments of `machine`, so that the new cluster shares no object with the old one.
    pub async fn gather(&mut self, machine: &Machine, placeholders: &[LostEvents]) -> Result<Losses, RestoreError> {
        let (state, on_event, mut losses) = (machine.tiering(), self.options.on_event, Losses::default());
        if let segments @ 1.. = state.stored().count() {
            let copier = self.copier.as_mut().ok_or_else(|| RestoreError::Rejected(format!(
                "{segments} segments are offloaded to object storage; give the new cluster's bucket with --tiering-url, so \
                     that they can be copied")))?;
            let on_progress = |done, total| {
                on_event(RestoreEvent::Progress {
                    step: "copying offloaded segments",
                    done,
                    total,
                })
            };
            for (block, error) in copier
                .copy(state, &self.directory, &on_progress)
                .await
                .map_err(copy_failed)?
            {
                losses.unreadable = losses
                    .unreadable
                    .or(error.filter(|_| untrimmed(machine, LostEvents::of_block(&block)).is_some()));
                losses.blocks.push(block);
            }
        }
        let (offloaded, local): (Vec<_>, Vec<_>) = placeholders
            .iter()
            .cloned()
            .partition(|it| it.first < state.offloaded_end(&it.stream));
        losses.superseded = offloaded
            .iter()
            .map(|it| segment_path(&self.directory, &it.stream, it.first))
            .collect();
        let ranges = local.into_iter().chain(losses.blocks.iter().map(LostEvents::of_block));
        losses.ranges = LostEvents::merged(ranges.filter_map(|range| untrimmed(machine, range)).collect());
        Ok(losses)
    }

    /// Fails unless the operator accepts the losses. They change no replicated state, and therefore no digest.
    pub async fn settle(&self, losses: Losses) -> Result<Vec<LostEvents>, RestoreError> {
        if let Some(error) = losses.unreadable {
            return Err(copy_failed(error));
        }
        if !losses.ranges.is_empty() && !self.options.accepts_lost_events {
            return Err(RestoreError::LostEvents(losses.ranges));
        }
        if let Some(copier) = &self.copier {
            copier.write_tombstones(&losses.blocks).await.map_err(copy_failed)?;
        }
        for path in &losses.superseded {
            if self.disk.exists(path)? {
                self.disk.remove_file(path)?;
                store::durable::sync_parent(&*self.disk, path)?;
            }
        }
        Ok(losses.ranges)
    }
}

fn untrimmed(machine: &Machine, range: LostEvents) -> Option<LostEvents> {
    let first = range
        .first
        .max(machine.stream_starts().get(&range.stream).copied().unwrap_or_default());
    (first < range.end && machine.streams().contains_key(&range.stream)).then_some(LostEvents { first, ..range })
}

fn copy_failed(error: tiering::Error) -> RestoreError {
    RestoreError::Rejected(format!(
        "cannot copy the offloaded segments ({error}); check --tiering-url with its credentials and keys, and give the old cluster's bucket \
         with --source-tiering-url if it is a different one"
    ))
}

/// Creates a placeholder for each segment of `header` that `directory` lacks. `time` is not before the snapshot.
pub(crate) fn fill_gaps(
    disk: &dyn Disk,
    directory: &Path,
    header: &Header,
    time: TimeMs,
) -> Result<Vec<LostEvents>, StorageError> {
    let mut placeholders = Vec::new();
    for (stream, extent) in &header.streams {
        let (path, mut end) = (|base: Offset| segment_path(directory, stream, base), extent.end);
        for segment in extent.segments.iter().rev() {
            if !disk.exists(&path(segment.base))? {
                // A later time would hide the following segments from retention and from searches by time.
                let time = lost::first_time(disk, &path(end)).unwrap_or(time);
                lost::write_placeholder(disk, &path(segment.base), segment.base..end, segment.bytes, time)?;
                placeholders.push(LostEvents {
                    stream: stream.clone(),
                    first: segment.base,
                    end,
                });
            }
            end = segment.base;
        }
    }
    store::durable::sync_tree(disk, directory)?;
    Ok(placeholders)
}
