//! Replaces damaged stream segments with those of other members, or gives up their unreadable events.

use std::ops::Range;
use std::path::{Path, PathBuf};

use machine::{Machine, Offset};
use store::durable;
use store::snapshot::SegmentExtent;
use store::streams;
use store::streams::repair::{DamagedSegment, placeholders_after, read_remains};
use tracing::info;

use super::messages::Request;
use super::sources::{OWN, Sources};
use crate::storage::repair::{INCOMING, RepairContext, RepairError, check_disk_space};
use crate::storage::snapshots::SnapshotStore;
use crate::tiering::LostEvents;

/// The subdirectory of the data directory for the segments whose loss an operator has accepted.
const DAMAGED: &str = "damaged";

/// Returns the path of a new, empty temporary file.
fn temporary(context: &RepairContext<'_>) -> Result<PathBuf, RepairError> {
    let (disk, directory) = (&context.environment.disk, context.lifecycle.data().join(INCOMING));
    let path = directory.join("segment");
    disk.create_dir_all(&directory)?;
    if disk.exists(&path)? {
        disk.remove_file(&path)?;
    }
    disk.create_new(&path)?;
    Ok(path)
}

/// Replaces the segments that the node's snapshot or a member has, and returns the others. Segments are identical on all members.
/// Blocks.
pub async fn fetch(
    context: &RepairContext<'_>,
    mut damaged: Vec<DamagedSegment>,
    machine: &Machine,
    sources: &mut Sources,
) -> Result<Vec<DamagedSegment>, RepairError> {
    let (disk, data) = (&context.environment.disk, context.lifecycle.data());
    let (snapshots, mut missing) = (
        SnapshotStore::open(disk.clone(), data, context.identity.cluster)?,
        Vec::new(),
    );
    while let Some(segment) = damaged.pop() {
        let (stream, Range { start: base, end }) = (&segment.stream, segment.offsets.clone());
        let listed = snapshots.newest().and_then(|own| {
            own.streams
                .get(stream)?
                .segments
                .iter()
                .find(|it| it.base == base)
                .copied()
        });
        let mut reached = None;
        if let Some(listed) = listed
            && snapshots
                .restore_segments(&data.join(INCOMING), vec![(stream.clone(), listed)])
                .is_empty()
        {
            reached = segment.replace(&**disk, &streams::segment_path(&data.join(INCOMING), stream, base))?;
        }
        for source in OWN + 1..sources.count() {
            if reached != Some(end) {
                reached = reached.max(fetch_from(context, &segment, listed, sources, source).await?);
            }
        }
        match reached {
            Some(reached) => damaged.extend((reached < end).then(|| segment.rest(reached))),
            // The events are in the bucket.
            None if end <= machine.tiering().offloaded_end(stream) && disk.exists(&segment.path)? => {
                disk.remove_file(&segment.path)?;
                durable::sync_parent(&**disk, &segment.path)?;
            }
            None => missing.push(segment),
        }
    }
    Ok(missing)
}

/// `listed` is the segment according to the node's own snapshot.
async fn fetch_from(
    context: &RepairContext<'_>,
    segment: &DamagedSegment,
    listed: Option<SegmentExtent>,
    sources: &mut Sources,
    source: usize,
) -> Result<Option<Offset>, RepairError> {
    let (disk, path) = (&context.environment.disk, temporary(context)?);
    let (file, stream, base, mut from) = (disk.open(&path)?, &segment.stream, segment.offsets.start, 0);
    while let Some(chunk) = sources
        .call(
            source,
            &Request::Segment {
                stream: stream.clone(),
                base,
                from,
            },
        )
        .await
        && !chunk.is_empty()
    {
        check_disk_space(&**disk, &path)?;
        file.write_all_at(&chunk, from)?;
        from += chunk.len() as u64;
    }
    // The member may have the events of another history, or may have given up events that this node can read.
    let is_equal = listed.map_or(Ok(true), |listed| streams::holds(&**disk, &path, &listed))?
        && placeholders_after(&read_remains(&**disk, &path)?, listed.map_or(0, |listed| listed.bytes)).is_empty();
    let reached = if is_equal {
        segment.replace(&**disk, &path)?
    } else {
        None
    };
    if reached.is_none() {
        disk.remove_file(&path)?;
    }
    Ok(reached)
}

/// Returns the error for segments that no source has.
pub fn unavailable(data: &Path, missing: &[DamagedSegment]) -> RepairError {
    let ranges = missing
        .iter()
        .take(3)
        .map(|segment| lost(&segment.stream, segment.offsets.clone()).to_string());
    RepairError::Peer(format!(
        "The rows are intact, but no other copy was found of {} damaged stream segments, with {}. To keep all rows and lose the \
         unreadable events, stop the node and run: seachange rebuild --accept-lost-events --data {}",
        missing.len(),
        Vec::from_iter(ranges).join(", "),
        data.display()
    ))
}

fn lost(stream: &str, offsets: Range<Offset>) -> LostEvents {
    LostEvents {
        stream: stream.to_owned(),
        first: offsets.start,
        end: offsets.end,
    }
}

/// Replaces the unreadable events with placeholders, and keeps the damaged files aside. A missing file becomes an empty one. Blocks.
pub fn accept_loss(
    context: &RepairContext<'_>,
    missing: &[DamagedSegment],
    machine: &Machine,
) -> Result<(), RepairError> {
    let (disk, data) = (&*context.environment.disk, context.lifecycle.data());
    // The snapshots list the former contents. The next start creates a new one.
    if disk.exists(&data.join("snapshots"))? {
        disk.remove_dir_all(&data.join("snapshots"))?;
    }
    disk.create_dir_all(&data.join(DAMAGED))?;
    disk.sync_dir(data)?;
    for segment in missing {
        let bytes = if disk.exists(&segment.path)? {
            read_remains(disk, &segment.path)?
        } else {
            Vec::new()
        };
        let aside = streams::segment_path(&data.join(DAMAGED), &segment.stream, segment.offsets.start);
        disk.create_dir_all(&data.join(DAMAGED).join(&segment.stream))?;
        disk.write_whole(&aside, &bytes)?;
        durable::sync_tree(disk, &data.join(DAMAGED))?;
        let ((kept, offsets), path) = (segment.without_damage(&bytes, machine.time())?, temporary(context)?);
        disk.open(&path)?.write_all_at(&kept, 0)?;
        info!(stream = segment.stream, ?offsets, "giving up unreadable events");
        if segment.replace(disk, &path)? != Some(segment.offsets.end) {
            return Err(RepairError::Unusable(format!(
                "cannot write a placeholder for {}",
                segment.path.display()
            )));
        }
    }
    Ok(())
}

/// Returns the untrimmed events that are lost in the segments that were set aside. It reads the placeholders, so that a repeated
/// command also lists what an interrupted one has given up. Blocks.
pub fn accepted_losses(context: &RepairContext<'_>, machine: &Machine) -> Result<Vec<LostEvents>, RepairError> {
    let (disk, data) = (&*context.environment.disk, context.lifecycle.data());
    let mut ranges = Vec::new();
    for stream in machine.streams().keys() {
        let directory = data.join(DAMAGED).join(stream);
        if !disk.exists(&directory)? {
            continue;
        }
        let start = machine.stream_starts().get(stream).copied().unwrap_or_default();
        for aside in disk.list(&directory)? {
            let name = aside.path.file_name().unwrap_or_default();
            let path = data.join("streams").join(stream).join(name);
            if disk.exists(&path)? {
                let found = placeholders_after(&read_remains(disk, &path)?, 0).into_iter();
                ranges.extend(found.map(|offsets| lost(stream, offsets.start.max(start)..offsets.end)));
            }
        }
    }
    Ok(LostEvents::merged(ranges))
}
