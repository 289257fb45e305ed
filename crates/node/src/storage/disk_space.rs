//! Free disk space. A node that fills its disk fails in the middle of an operation. A node therefore rejects writes
//! while it still has enough space for the work that it has accepted, and resumes when space is freed. Entries that
//! free space or end a change are accepted for longer, so that a change that a full disk has blocked can still be
//! reverted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use environment::Instant;
use machine::log::codec::Codec;
use machine::{Body, Entry, Index, Request, RequestsBy, SubmitError};
use parking_lot::Mutex;
use tracing::{info, warn};

use crate::limits::{DISK_START_BYTES_MIN, RESERVE_ENTRY_BYTES_MAX};
use crate::peer::report::{Report, Space};

/// The number of times that the data of an entry is assumed to be stored: in the log, and in a table or stream.
const COPIES_PER_ENTRY: u64 = 2;

/// The purpose of an entry, which determines whether it is accepted when disk space is low.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// The entry frees space, ends a change, or reports a node's findings. It may use the reserve.
    MayUseReserve,
    /// Any other entry.
    Normal,
}

impl Purpose {
    /// Classifies an entry of `bytes` bytes. A large entry may never use the reserve.
    pub fn of(body: &Body, bytes: usize) -> Purpose {
        if let Body::Requests(requests) | Body::RequestsBy(RequestsBy(requests)) = body {
            return Purpose::of_requests(requests);
        }
        if bytes <= RESERVE_ENTRY_BYTES_MAX && body.may_use_reserve() {
            Purpose::MayUseReserve
        } else {
            Purpose::Normal
        }
    }

    /// Classifies commands without running them. Only the deletion of documents is known to free space.
    fn of_requests(requests: &[Request]) -> Purpose {
        let deletes =
            |request: &Request| request.payload.len() <= RESERVE_ENTRY_BYTES_MAX && request.only_deletes_documents();
        if !requests.is_empty() && requests.iter().all(deletes) {
            Purpose::MayUseReserve
        } else {
            Purpose::Normal
        }
    }

    /// Classifies an encoded entry.
    pub fn in_log(payload: &[u8]) -> Purpose {
        match Entry::from_bytes(payload) {
            Ok(entry) => Purpose::of(&entry.body, payload.len()),
            // An entry that this binary cannot decode cannot be assumed to free space.
            Err(_) => Purpose::Normal,
        }
    }
}

/// A node's free disk space and its reserve. Clones share the same state.
#[derive(Clone)]
pub struct DiskSpace(Arc<Shared>);

struct Shared {
    reserve: u64,
    free: AtomicU64,
    /// The space that is held back for compactions, in addition to the reserve.
    headroom: AtomicU64,
    full_member_applied: AtomicU64,
    /// The last time at which another member reported a lack of space.
    peer_short_at: Mutex<Option<Instant>>,
    /// The budget in which the last snapshot did not fit.
    insufficient_budget: Mutex<Option<u64>>,
    /// The free space below which row deletions wait for a job that reclaims space.
    deletion_floor: AtomicU64,
    /// The free space that this node would lack if the level rose to that of file snapshots.
    level_shortfall: AtomicU64,
    /// The maintenance that is waiting for space.
    blocked_work: Mutex<Option<String>>,
    /// The space of the best available quorum, and the names of the voters that limit it. It is `None` if the space is ample.
    quorum: Mutex<Option<(Space, String)>>,
    /// The free space below which this node, as a follower, rejects ordinary entries.
    floor: AtomicU64,
}

impl DiskSpace {
    /// Creates a tracker with a reserve of `reserve` bytes. Space is assumed to be available until the first
    /// measurement.
    pub fn new(reserve: u64) -> DiskSpace {
        DiskSpace(Arc::new(Shared {
            reserve,
            free: AtomicU64::new(u64::MAX),
            quorum: Mutex::default(),
            blocked_work: Mutex::default(),
            headroom: AtomicU64::new(0),
            full_member_applied: AtomicU64::new(u64::MAX),
            peer_short_at: Mutex::default(),
            insufficient_budget: Mutex::default(),
            deletion_floor: AtomicU64::new(0),
            level_shortfall: AtomicU64::new(0),
            floor: AtomicU64::new(reserve / 2),
        }))
    }

    /// Records the free space, and logs when it crosses the reserve.
    pub fn record(&self, free: u64) {
        self.record_with_working_space(free, 0);
    }

    /// Like [`DiskSpace::record`], and holds back `working` bytes for background jobs. Half of the reserve counts towards them.
    pub fn record_with_working_space(&self, free: u64, working: u64) {
        let was_low = self.is_low();
        self.0.free.store(free, Ordering::Relaxed);
        self.0
            .headroom
            .store(working.saturating_sub(self.0.reserve / 2), Ordering::Relaxed);
        let reserve = self.reserved();
        if !was_low && free < reserve {
            warn!(
                free,
                reserve, "the disk is almost full: rejecting writes until space is available"
            );
        }
        if was_low && free >= reserve {
            info!(free, reserve, "disk space is available again: accepting writes");
        }
    }

    /// Returns the free space below which ordinary writes are rejected.
    pub fn reserved(&self) -> u64 {
        self.0.reserve.saturating_add(self.0.headroom.load(Ordering::Relaxed))
    }

    /// Returns the number of bytes that a snapshot may write.
    pub fn snapshot_budget(&self) -> u64 {
        store::state::write_budget(self.free(), self.0.reserve, true)
    }

    /// Records the result of an attempt to create a snapshot of at most `bytes` bytes.
    pub fn record_snapshot(&self, is_created: bool, bytes: u64) {
        *self.0.insufficient_budget.lock() =
            Some(self.snapshot_budget()).filter(|budget| !is_created && bytes > *budget);
    }

    pub fn lacks_snapshot_space(&self) -> bool {
        self.0
            .insufficient_budget
            .lock()
            .is_some_and(|budget| self.snapshot_budget() / 5 * 4 <= budget)
    }

    /// Returns the space that is held back for the log entries and tombstones of deletions, given the size of the state.
    pub fn deletion_bytes(&self, stored_bytes: u64) -> u64 {
        self.0.reserve.min(stored_bytes) / 2
    }

    /// Records whether the only voter is running a job that needs the space that is held back.
    pub fn record_reclaiming(&self, is_reclaiming: bool) {
        let floor = if is_reclaiming {
            self.reserved() - self.0.reserve / 8
        } else {
            0
        };
        self.0.deletion_floor.store(floor, Ordering::Relaxed);
    }

    /// Returns whether further row deletions would take the space in which the earlier ones are being reclaimed.
    pub fn delays_deletions(&self) -> bool {
        self.free() < self.0.deletion_floor.load(Ordering::Relaxed)
    }

    /// Records the `working` space that the next level would hold back. A node that is already full loses nothing by the raise.
    pub fn record_level_need(&self, working: u64) {
        let shortfall = if self.is_low() {
            0
        } else {
            (working + self.0.reserve / 2).saturating_sub(self.free())
        };
        self.0.level_shortfall.store(shortfall, Ordering::Relaxed);
    }

    pub fn level_shortfall(&self) -> u64 {
        self.0.level_shortfall.load(Ordering::Relaxed)
    }

    pub fn record_blocked_work(&self, work: Option<String>) {
        *self.0.blocked_work.lock() = work;
    }

    /// Describes the maintenance for which the disk has no space, if there is any.
    pub fn blocked_work(&self) -> Option<String> {
        let log_grows = self.lacks_snapshot_space() && !self.is_low();
        let work = self.0.blocked_work.lock().clone();
        work.or_else(|| log_grows.then(|| "a snapshot, so its log keeps growing".to_owned()))
    }

    /// Returns whether the free space is below the reserve.
    pub fn is_low(&self) -> bool {
        self.free() < self.reserved()
    }

    /// Returns whether the configured reserve is free, even if the space for compactions is not.
    pub fn has_reserve(&self) -> bool {
        self.free() >= self.0.reserve
    }

    /// Returns the free space that is not reserved.
    pub fn above_reserve(&self) -> u64 {
        self.free().saturating_sub(self.reserved())
    }

    /// Returns the reason why this node would reject writes as the leader, if there is one.
    pub fn shortage(&self) -> Option<String> {
        let (free, reserve) = (self.free(), self.reserved());
        (free < reserve).then(|| {
            format!(
                "{free} bytes are free on its disk, and {reserve} are reserved: free some disk space, and it resumes \
                 automatically"
            )
        })
    }

    /// Checks whether the leader may accept a new entry.
    ///
    /// # Errors
    /// Returns [`SubmitError::DiskFull`], with advice for the client.
    pub fn check(&self, purpose: Purpose) -> Result<(), SubmitError> {
        let (free, reserve) = (self.free(), self.reserved());
        match purpose {
            Purpose::Normal if free < reserve => Err(SubmitError::DiskFull(format!(
                "{free} bytes are free on the leader's disk, and {reserve} are reserved: writes resume \
                 automatically once the node has reclaimed space; if this persists, free some disk space; until then \
                 you can still abort or revert a change, trim a stream or, from level 4, delete rows \
                 in requests of at most 64 KiB"
            ))),
            Purpose::MayUseReserve if free < self.hard_minimum() => Err(SubmitError::DiskFull(format!(
                "{free} bytes are free on the leader's disk, but even a request that frees space or ends a \
                     change needs {}: delete other files on that disk, or enlarge it",
                self.hard_minimum()
            ))),
            Purpose::Normal | Purpose::MayUseReserve => self.check_quorum(purpose),
        }
    }

    /// Like [`DiskSpace::check`], for a control entry of `bytes` bytes. Returns the entry's purpose.
    pub fn admit(&self, body: &Body, bytes: usize) -> Result<Purpose, SubmitError> {
        let purpose = match body.bare() {
            // A timer may delete rows, and a client needs a session to do so.
            Body::RunTimers(_) | Body::OpenSession if self.is_in_first_quarter() => Purpose::MayUseReserve,
            // Only from this level do deletions free space. The conversion writes about one checkpoint.
            Body::RaiseLevel(super::FILE_SNAPSHOT_LEVEL) if self.is_low() && self.free() >= self.0.reserve / 2 => {
                Purpose::MayUseReserve
            }
            _ => Purpose::of(body, bytes),
        };
        self.check(purpose).map(|()| purpose)
    }

    /// Returns whether the node uses its reserve, but at most a quarter of it. Entries that can repeat without freeing space stop
    /// there, so that they cannot block a purge. Followers accept ordinary entries beyond that point.
    fn is_in_first_quarter(&self) -> bool {
        self.is_low() && self.free() >= self.reserved() - self.0.reserve / 4
    }

    fn check_quorum(&self, purpose: Purpose) -> Result<(), SubmitError> {
        match (&*self.0.quorum.lock(), purpose) {
            (Some((Space::Exhausted, names)), _) => Err(SubmitError::DiskFull(format!(
                "no quorum has disk space, even for a request that frees space or ends a change: delete other files on \
                 the disks of {names}, or enlarge them"
            ))),
            (Some((_, names)), Purpose::Normal) => Err(SubmitError::DiskFull(format!(
                "no quorum has more disk space than its reserve: free some on {names}, and writes resume automatically; \
                 until then you can still abort or revert a change, trim a stream or, from level 4, delete rows \
                 in requests of at most 64 KiB"
            ))),
            (Some(_), Purpose::MayUseReserve) | (None, _) => Ok(()),
        }
    }

    /// Records the space of the best available quorum, unless it is ample, with the names of the voters that limit it.
    pub fn record_quorum(&self, shortage: Option<(Space, String)>) {
        *self.0.quorum.lock() = shortage;
    }

    /// Records the lowest applied index of the responding members that have less free space than their reserve, if there are any.
    pub fn record_full_member(&self, applied: Option<Index>) {
        self.0
            .full_member_applied
            .store(applied.map_or(u64::MAX, |index| index.0), Ordering::Relaxed);
    }

    pub fn record_peer_shortage(&self, now: Instant) {
        *self.0.peer_short_at.lock() = Some(now);
    }

    pub fn peer_short_at(&self) -> Option<Instant> {
        *self.0.peer_short_at.lock()
    }

    pub fn full_member_applied(&self) -> Option<Index> {
        Some(Index(self.0.full_member_applied.load(Ordering::Relaxed))).filter(|index| index.0 < u64::MAX)
    }

    /// Returns the entries that this node can store as a follower.
    pub fn space(&self) -> Space {
        match self.free() {
            free if free < self.hard_minimum() / 2 => Space::Exhausted,
            free if free < self.reserved() => Space::Reserve,
            _ => Space::Ample,
        }
    }

    /// Decides how much of the reserve ordinary entries may use, given the leader's report. Entries are stored in order, so an
    /// ordinary entry that is rejected also blocks a later one that would free space.
    pub fn follow(&self, leader: Option<&Report>) {
        let reserve = self.0.reserve;
        let fits = |bytes: u64| self.free().saturating_sub(bytes.saturating_mul(COPIES_PER_ENTRY)) >= reserve / 4;
        let floor = match leader {
            // The leader admits no further ordinary entries, so the amount is bounded.
            Some(report) if report.needs_reserve => self.hard_minimum() / 2,
            Some(report) if report.bytes_until_freed.is_some_and(fits) => reserve / 4,
            Some(_) | None => self.reserved() - reserve.div_ceil(2),
        };
        self.0.floor.store(floor, Ordering::Relaxed);
    }

    /// Returns whether a follower may store entries that the leader has accepted. Its thresholds are half of the
    /// leader's, so that a follower with the same free space does not fail first. `purpose` is called only if it
    /// affects the result.
    pub fn can_replicate(&self, bytes: u64, purpose: impl FnOnce() -> Purpose) -> bool {
        let free = self.free();
        let fits = free >= self.0.floor.load(Ordering::Relaxed)
            || free >= self.hard_minimum() / 2 && purpose() == Purpose::MayUseReserve;
        if fits && free < self.0.reserve {
            // A backlog could use up the reserve before the next measurement.
            self.0
                .free
                .fetch_min(free.saturating_sub(bytes * COPIES_PER_ENTRY), Ordering::Relaxed);
        }
        fits
    }

    fn free(&self) -> u64 {
        self.0.free.load(Ordering::Relaxed)
    }

    /// Returns the part of the reserve that no entry may use. With less space, the node could not write its next
    /// checkpoint.
    fn hard_minimum(&self) -> u64 {
        DISK_START_BYTES_MIN.min(self.0.reserve / 4)
    }
}

#[cfg(test)]
mod tests {
    use machine::{ChangeId, ChangeStep, TimeMs};

    use machine::Step;

    use super::*;

    fn step(step: Step, reason_bytes: usize) -> Body {
        Body::ChangeStep(ChangeStep {
            change: ChangeId(1),
            step,
            reason: "x".repeat(reason_bytes),
        })
    }

    fn in_log(body: Body) -> Purpose {
        Purpose::in_log(&Entry { time: TimeMs(1), body }.to_bytes())
    }

    #[test]
    fn writes_are_rejected_below_reserve() {
        let plenty = DiskSpace::new(0);
        plenty.record(0);
        assert_eq!(plenty.check(Purpose::Normal), Ok(()));
        let never = DiskSpace::new(1000);
        assert_eq!(
            never.check(Purpose::Normal),
            Ok(()),
            "the free space has not been measured yet"
        );
        never.record(499);
        assert!(matches!(never.check(Purpose::Normal), Err(SubmitError::DiskFull(_))));
        assert!(never.shortage().is_some());
        assert_eq!(plenty.shortage(), None);
        assert!(!never.can_replicate(0, || Purpose::Normal));
    }

    #[test]
    fn reserve_is_usable_down_to_hard_minimum() {
        let disk_space = DiskSpace::new(1000);
        for (free, leader, follower) in [
            (250, true, true),
            (249, false, true),
            (125, false, true),
            (124, false, false),
        ] {
            disk_space.record(free);
            assert_eq!(disk_space.check(Purpose::MayUseReserve).is_ok(), leader, "{free}");
            assert_eq!(
                disk_space.can_replicate(0, || Purpose::MayUseReserve),
                follower,
                "{free}"
            );
        }
        assert!(
            disk_space
                .check(Purpose::MayUseReserve)
                .is_err_and(|error| error.to_string().contains("needs 250"))
        );
        let large = DiskSpace::new(u64::MAX);
        large.record(DISK_START_BYTES_MIN);
        assert_eq!(large.check(Purpose::MayUseReserve), Ok(()));
    }

    #[test]
    fn only_document_deletions_may_use_reserve() {
        let purpose = |application: &str, second: &str| {
            let payload = format!(r#"{{"writes":[{{"id":"a","how":"delete"}},{{"id":"b","how":"{second}"}}]}}"#).into();
            let (application, command) = (application.to_owned(), "write".to_owned());
            in_log(Body::Requests(vec![Request {
                caller: None,
                request_key: None,
                idempotency_key: None,
                application,
                command,
                version: 1,
                payload,
            }]))
        };
        assert_eq!(purpose("documents", "delete"), Purpose::MayUseReserve);
        assert_eq!(
            [purpose("documents", "replace"), purpose("ledger", "delete")],
            [Purpose::Normal; 2]
        );
    }

    #[test]
    fn timers_and_sessions_use_quarter_of_reserve() {
        let disk_space = DiskSpace::new(1000);
        for (free, is_allowed) in [(999, true), (750, true), (749, false)] {
            disk_space.record(free);
            for body in [
                Body::OpenSession,
                Body::RunTimers(machine::RunTimers {
                    due: Default::default(),
                }),
            ] {
                assert_eq!(disk_space.admit(&body, 0).is_ok(), is_allowed, "{free}");
            }
        }
    }

    #[test]
    fn oversized_snapshot_is_reported() {
        let disk_space = DiskSpace::new(1000);
        disk_space.record(2000);
        for (is_created, bytes, is_reported) in [(false, 1600, true), (true, 1600, false), (false, 1400, false)] {
            disk_space.record_snapshot(is_created, bytes);
            assert_eq!(disk_space.blocked_work().is_some(), is_reported);
        }
    }

    #[test]
    fn working_space_is_held_back() {
        let disk_space = DiskSpace::new(1000);
        disk_space.record_with_working_space(5000, 4500);
        assert!(disk_space.check(Purpose::Normal).is_ok());
        disk_space.record_with_working_space(4999, 4500);
        assert!(disk_space.check(Purpose::Normal).is_err() && disk_space.check(Purpose::MayUseReserve).is_ok());
    }

    #[test]
    fn ending_a_change_may_use_reserve() {
        for ends in [Step::Abort, Step::Revert, Step::Finalize, Step::Confirm] {
            assert_eq!(in_log(step(ends, 10)), Purpose::MayUseReserve, "{ends:?}");
            assert_eq!(in_log(step(ends, RESERVE_ENTRY_BYTES_MAX)), Purpose::Normal, "{ends:?}");
        }
        assert_eq!(in_log(step(Step::Switch, 0)), Purpose::Normal);
        assert_eq!(in_log(Body::OpenSession), Purpose::Normal);
        assert_eq!(
            Purpose::in_log(&[0xff]),
            Purpose::Normal,
            "an entry that cannot be decoded"
        );
    }
}
