//! Replaces damaged stream segments with those of other members, or gives up their unreadable events.

use std::ops::Range;
use std::path::{Path, PathBuf};

use machine::{Index, Machine, Offset};
use store::durable;
use store::snapshot::SegmentExtent;
use store::streams;
use store::streams::repair::{DamagedSegment, placeholders_after, read_remains};
use tracing::info;

use super::lost_events;
use super::messages::Request;
use super::sources::{OWN, Sources};
use crate::storage::repair::{INCOMING, RepairContext, RepairError, check_disk_space, set_segment_aside};
use crate::storage::snapshots::SnapshotStore;

/// The size beyond which a member's copy is not read. It is above the largest segment, and bounds the memory for a copy.
const SEGMENT_BYTES_MAX: usize = 1 << 31;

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
        if reached != Some(end) {
            reached = reached.max(from_members(context, &segment, listed, sources).await?);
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

/// Replaces a segment with a member's, or else with the intact batches of all copies. Returns the end of its events. `listed` is the
/// segment according to the node's own snapshot.
async fn from_members(
    context: &RepairContext<'_>,
    segment: &DamagedSegment,
    listed: Option<SegmentExtent>,
    sources: &mut Sources,
) -> Result<Option<Offset>, RepairError> {
    let (disk, mut copies, mut reached) = (&*context.environment.disk, Vec::new(), None);
    for source in OWN + 1..sources.count() {
        let (mut copy, stream, base) = (Vec::new(), &segment.stream, segment.offsets.start);
        let request = |from: usize| Request::Segment {
            stream: stream.clone(),
            base,
            from: from as u64,
        };
        while copy.len() < SEGMENT_BYTES_MAX
            && let Some(chunk) = sources.call(source, &request(copy.len())).await
            && !chunk.is_empty()
        {
            copy.extend_from_slice(&chunk);
        }
        reached = reached.max(replace_with(context, segment, listed, &copy)?);
        if reached == Some(segment.offsets.end) {
            return Ok(reached);
        }
        copies.push(copy);
    }
    if reached.is_some() || copies.is_empty() {
        return Ok(reached);
    }
    if disk.exists(&segment.path)? {
        copies.insert(0, read_remains(disk, &segment.path)?);
    }
    replace_with(context, segment, listed, &segment.splice(&copies))
}

fn replace_with(
    context: &RepairContext<'_>,
    segment: &DamagedSegment,
    listed: Option<SegmentExtent>,
    copy: &[u8],
) -> Result<Option<Offset>, RepairError> {
    let (disk, path) = (&*context.environment.disk, temporary(context)?);
    check_disk_space(disk, &path)?;
    disk.open(&path)?.write_all_at(copy, 0)?;
    // The member may have the events of another history, or may have given up events that this node can read.
    let is_equal = listed.map_or(Ok(true), |listed| streams::holds(disk, &path, &listed))?
        && placeholders_after(copy, listed.map_or(0, |listed| listed.bytes)).is_empty();
    let reached = if is_equal { segment.replace(disk, &path)? } else { None };
    if reached.is_none() {
        disk.remove_file(&path)?;
    }
    Ok(reached)
}

/// Returns the error for segments that no source has. `applied` is the index of the node's checkpoint.
pub fn unavailable(data: &Path, missing: &[DamagedSegment], applied: Index, sources: &Sources) -> RepairError {
    let ranges = missing
        .iter()
        .take(3)
        .map(|segment| lost_events::of(&segment.stream, segment.offsets.clone()).to_string());
    let advice = match sources.unreachable().join("; ") {
        down if down.is_empty() => String::new(),
        down => format!("Start the members that are down, because they may have a copy ({down}). "),
    };
    RepairError::Peer(format!(
        "The rows are intact as of entry {applied}, but no other copy was found of {} damaged stream segment(s), with {}. {advice}If \
         no member and no backup has them, you can keep all rows and lose the unreadable events. Stop the member with the latest \
         entry, and run this there: seachange rebuild --accept-lost-events --data {}",
        missing.len(),
        Vec::from_iter(ranges).join(", "),
        data.display()
    ))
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
    disk.sync_dir(data)?;
    for segment in missing {
        let bytes = if disk.exists(&segment.path)? {
            read_remains(disk, &segment.path)?
        } else {
            Vec::new()
        };
        set_segment_aside(disk, data, (&segment.stream, segment.offsets.start), &bytes)?;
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
