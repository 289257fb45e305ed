//! Chooses tiered compactions.
//!
//! Each of three stages owns two levels. Runs collect in the even level, and are merged into the single run of the odd one, which then
//! moves to the next stage. The last stage also merges into the base, where tombstones are dropped. Rows only ever move to the next
//! non-empty level, so a newer entry always precedes an older one.
//!
//! Unlike the library's leveled strategy, this merges whole levels. The output's size is therefore known in advance.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::{Version, relocation};
use crate::state::Size;

pub(super) const STAGES: usize = 3;
/// The last level.
pub(super) const BASE: usize = 2 * STAGES;
/// The number of runs at which a level accepts no more. The manifest stores that number in one byte.
pub(super) const RUNS_MAX: usize = 32;
/// The number of runs that are merged at once.
const FAN_IN: usize = 4;
/// The number of runs in one level from which compactions are urgent.
const RUNS_URGENT: usize = 12;
/// The size at which the run of the first and the second stage moves on.
const MOVE_BYTES: [u64; STAGES - 1] = [16 << 20, 128 << 20];
/// The bytes that can be merged in about the time that a scan needs to seek in one run.
const BYTES_PER_SEEK: u64 = 1 << 10;
/// The approximate space that a table needs for a row, in addition to its live size.
const ROW_OVERHEAD_BYTES: u64 = 10;
/// The amount of garbage that never justifies a compaction.
const GARBAGE_BYTES_MIN: u64 = 1 << 20;
/// The same while there is enough disk space.
const ROUTINE_GARBAGE_BYTES_MIN: u64 = 8 << 20;
/// The number of tombstones that never justifies a compaction.
const TOMBSTONES_MIN: u64 = 10_000;
/// The size of the tables that are rewritten to drop one tombstone, at most.
const BYTES_PER_TOMBSTONE: u64 = 256;
/// The space in which blob files can be relocated, a few at a time.
pub(super) const RELOCATION_BYTES: u64 = 128 << 20;
/// The age at which files are rewritten, which bounds how long they contain deleted values.
const FILE_AGE_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Merges the first level into the second. The levels between them must be empty.
    Merge(usize, usize),
    /// Moves the single run of a level to the next.
    Move(usize),
    /// Merges all levels into the base.
    MergeAll,
}

/// The circumstances that determine how much garbage is tolerated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Load {
    Busy,
    Quiet,
    LowOnSpace,
}

pub(super) fn table_bytes(version: &Version, levels: RangeInclusive<usize>) -> u64 {
    version.levels[levels]
        .iter()
        .flatten()
        .flatten()
        .map(|file| file.stat.len())
        .sum()
}

pub(super) fn is_behind(version: &Version) -> bool {
    version.levels.iter().any(|runs| runs.len() >= RUNS_URGENT)
}

/// Returns the number of runs that a stage's merge would eliminate.
pub(super) fn surplus_runs(version: &Version, stage: usize) -> u64 {
    (version.levels[2 * stage].len() + version.levels[2 * stage + 1].len()).saturating_sub(1) as u64
}

/// Returns the next routine step of a stage. `seeks` is the number of recent seeks in its surplus runs.
pub(super) fn next_step(version: &Version, stage: usize, seeks: u64) -> Option<Step> {
    let (inbox, merged) = (2 * stage, 2 * stage + 1);
    let (runs, bytes) = (version.levels[inbox].len(), |level| table_bytes(version, level..=level));
    match MOVE_BYTES.get(stage) {
        Some(limit) if bytes(merged) >= *limit && can_move(version, merged) => return Some(Step::Move(merged)),
        None if bytes(merged) > 0 && bytes(BASE) == 0 && can_move(version, merged) => return Some(Step::Move(merged)),
        None if bytes(merged) > bytes(BASE) => return Some(Step::Merge(merged, BASE)),
        Some(_) | None => {}
    }
    let is_worthwhile =
        runs >= FAN_IN && bytes(inbox) * FAN_IN as u64 >= bytes(merged).saturating_sub(MOVE_BYTES[0] / 4);
    // The library deletes a blob file only in the merge after the one that dropped its last pointer.
    let frees_blobs = stage == 0 && version.blobs.values().any(|blobs| blobs.referenced_bytes == 0);
    // Filters do not help scans, so merge early once the scans have cost as much as the merge.
    let slows_scans = runs > 0 && seeks.saturating_mul(BYTES_PER_SEEK) > bytes(inbox) + bytes(merged);
    (is_worthwhile || runs >= 2 * FAN_IN || frees_blobs || slows_scans).then_some(Step::Merge(inbox, merged))
}

/// Returns whether a level can move. The library would join several overlapping runs into one.
pub(super) fn can_move(version: &Version, level: usize) -> bool {
    version.levels[level].len() == 1 && version.levels[level + 1].len() < RUNS_MAX
}

pub(super) fn is_old(stat: &std::fs::Metadata) -> bool {
    stat.modified()
        .is_ok_and(|time| time.elapsed().is_ok_and(|age| age > FILE_AGE_MAX))
}

/// Returns whether all levels are to be merged into the base.
pub(super) fn is_reclaim_due(version: &Version, load: Load) -> bool {
    let Some(live) = version.live() else {
        return false;
    };
    let tolerated = match load {
        Load::Busy => live.bytes.max(8 * ROUTINE_GARBAGE_BYTES_MIN),
        Load::Quiet => (live.bytes / 2).max(ROUTINE_GARBAGE_BYTES_MIN),
        Load::LowOnSpace => (live.bytes / 16).max(GARBAGE_BYTES_MIN),
    };
    let (tables, blobs) = (table_bytes(version, 0..=BASE), || {
        version.referenced_blobs().map(|blobs| &blobs.stat)
    });
    let garbage =
        (tables + blobs().map(std::fs::Metadata::len).sum::<u64>()).saturating_sub(retained_bytes(version, live, load));
    // Tombstones take little space, but slow down scans.
    let tombstones: u64 = version.tables().map(|file| file.table.tombstone_count()).sum();
    garbage > tolerated
        || tombstones > live.rows.max(TOMBSTONES_MIN).max(tables / BYTES_PER_TOMBSTONE)
        || version.tables().map(|file| &*file.stat).chain(blobs()).any(is_old)
}

fn nominal_bytes(size: Size) -> u64 {
    size.bytes.saturating_add(size.rows.saturating_mul(ROW_OVERHEAD_BYTES))
}

/// Estimates the stored size after reclaiming. The base calibrates the estimate, so that it is exact without newer runs.
fn retained_bytes(version: &Version, live: Size, load: Load) -> u64 {
    let (now, then) = (nominal_bytes(live), version.base_size.map_or(0, nominal_bytes));
    if then == 0 {
        return now;
    }
    let blobs = version.referenced_blobs().filter(|blobs| blobs.level == BASE);
    let blobs = blobs.map(|it| {
        if relocation::is_due(it, load) {
            it.live_bytes()
        } else {
            it.stat.len()
        }
    });
    let base = table_bytes(version, BASE..=BASE) + blobs.sum::<u64>();
    ((u128::from(base) * u128::from(now.min(then)) / u128::from(then)) as u64).saturating_add(now.saturating_sub(then))
}

/// Returns the free space that reclaiming needs.
pub(super) fn working_bytes(version: &Version) -> u64 {
    output_bytes(version, Step::MergeAll)
        + version
            .referenced_blobs()
            .map(|blobs| blobs.live_bytes())
            .sum::<u64>()
            .min(RELOCATION_BYTES)
}

/// Estimates the size of the tables that a step writes.
pub(super) fn output_bytes(version: &Version, step: Step) -> u64 {
    match step {
        Step::Move(_) => 0,
        Step::Merge(from, to) => table_bytes(version, from..=to),
        Step::MergeAll => {
            let live = version
                .live()
                .map_or(u64::MAX, |live| (nominal_bytes(live) / 8).saturating_mul(9));
            live.min(table_bytes(version, 0..=BASE))
        }
    }
}
