//! A node's knowledge of one partition that is being copied.

use std::ops::Range;
use std::time::Duration;

use environment::Instant;
use kafka::fetched::CommittedRecords;
use machine::kafka::{Config, Record, Topic};
use machine::migration::model::kafka_import::{ImportAppend, ImportedTopic};
use machine::migration::model::topics::Chunk;
use machine::{Catalog, Feature, Index, Offset};

use super::decode::{DIVERGED, skip_to};
use super::source::Bounds;
use super::verify::{Anchor, Unmatched};

/// The time after which an error that a leader change could explain is reported.
pub(super) const TRANSIENT_TIME_MAX: Duration = Duration::from_secs(10);

/// The shortest time in which a source could truncate a partition, write it again and compact it.
const UNOBSERVED_TIME_MIN: Duration = Duration::from_secs(3);

/// Returns whether Kafka Streams deletes a topic's records as soon as it has processed them.
pub(super) fn is_purged(topic: &str) -> bool {
    topic.ends_with("-repartition")
}

/// The kinds of request to the source. Each has its own last error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Work {
    List,
    Copy,
    Verify,
}

pub(super) enum Failure {
    Transient(String),
    /// The source's records cannot be copied as they are.
    Permanent(String),
}

struct Fault {
    failure: Failure,
    since: Instant,
    retry_at: Instant,
}

#[derive(Default)]
pub(super) struct Partition {
    /// The name and the id of the copy.
    pub topic: (String, Index),
    pub stream: String,
    pub number: u32,
    pub is_compacted: bool,
    /// Whether the copy moves past the offsets that the source deletes before they are copied.
    may_skip: bool,
    tombstone_time: Duration,
    /// Whether the topic's initial copy has been verified.
    is_complete: bool,
    pub local: Range<Offset>,
    pub remote: Option<Bounds>,
    /// The source's start offset when the migration first listed it.
    pub initial_start: Option<Offset>,
    /// The source's stable end when this node first listed it.
    goal: Option<Offset>,
    /// A time and the source's stable end at that time, which the copy has yet to reach.
    pending: Option<(Instant, Offset)>,
    /// The last time as of which the copy is known to have all records.
    current_at: Option<Instant>,
    pub compared: Offset,
    /// The last value of `compared` at which no key was unmatched.
    pub verified: Offset,
    unmatched: Unmatched,
    anchor: Option<Anchor>,
    /// Whether the anchor has yet to be read from the copy.
    pub needs_anchor: bool,
    /// Whether the last append restarted the verification, which then waits for the end of the source's compacted part.
    is_deferred: bool,
    /// The offset whose fetches have all been empty, and the time of the first of them.
    empty_since: Option<(Offset, Instant)>,
    /// Whether this node has compared the last verified offset.
    is_anchored: bool,
    /// Whether that offset's batch filled the last response, so that the next comparison must start after it.
    skips_anchor: bool,
    compared_at: Option<Instant>,
    /// Whether a lost anchor has restarted the running verification, whose own anchors may be lost too.
    is_restarted: bool,
    /// Whether a lag can explain a key that differs. Otherwise, the source has lost records.
    pub has_lagged: bool,
    /// See [`ImportedTopic::has_diverged`].
    pub has_diverged: bool,
    /// Whether the search is next. It alternates with the comparisons, which must keep checking the anchor.
    is_search_next: bool,
    faults: [Option<Fault>; 3],
    /// The number of the request that last served each kind of work.
    pub turns: [u64; 3],
}

impl Partition {
    pub fn new(topic: &Topic, copy: &ImportedTopic, number: u32) -> Partition {
        let verified = copy.verified[number as usize];
        Partition {
            initial_start: copy.initial_starts.get(number as usize).copied(),
            has_lagged: copy.lagged.contains(&number),
            topic: (topic.name.clone(), topic.id),
            stream: topic.stream(number),
            number,
            is_compacted: topic.is_compacted(),
            needs_anchor: topic.is_compacted(),
            compared: verified,
            verified,
            ..Partition::default()
        }
    }

    pub fn configure(&mut self, catalog: &Catalog, topic: &Topic, copy: &ImportedTopic) {
        self.tombstone_time = Duration::from_millis(topic.number(Config::TOMBSTONE_MS).unwrap_or(0));
        self.has_diverged |= copy.has_diverged;
        self.is_complete = copy.is_complete;
        self.may_skip = catalog.has(Feature::SparseImports) || is_purged(&copy.source_name);
    }

    /// Records the source's offsets, which were requested at `now`.
    pub fn observe(&mut self, remote: Bounds, now: Instant) -> Result<(), Failure> {
        let end = self.local.end;
        self.remote = Some(remote);
        if remote.end < end {
            (self.is_anchored, self.has_diverged) = (false, true);
            return Err(Failure::Permanent(DIVERGED.to_owned()));
        }
        self.goal.get_or_insert(remote.stable);
        let initial_start = *self.initial_start.get_or_insert(remote.start);
        let next = if self.is_complete || !self.local.is_empty() {
            end
        } else {
            end.max(initial_start)
        };
        if remote.start > next && !self.may_skip {
            return Err(Failure::Permanent(format!(
                "the source deleted the offsets {next} to {} before they were copied. Skipping them requires cluster level 5",
                remote.start.0 - 1
            )));
        }
        if remote.end == self.compared && self.is_observed(now) {
            self.compared_at = Some(now);
        }
        self.current_at = self
            .pending
            .take_if(|(_, stable)| *stable <= end)
            .map(|(time, _)| time)
            .max(self.current_at);
        if end < remote.stable {
            self.pending.get_or_insert((now, remote.stable));
        }
        if end >= remote.stable || self.local.is_empty() {
            self.current_at = Some(now);
        }
        let first = self.local.start.max(remote.start).min(end);
        if self.compared < first
            || self.compared == first && (!self.unmatched.is_repeating() || self.unmatched.search.is_some())
        {
            self.restart_verification(first);
        }
        if let Some(search) = self.unmatched.search.as_mut().filter(|it| it.end <= first) {
            *search = first..self.compared;
        }
        Ok(())
    }

    fn restart_verification(&mut self, from: Offset) {
        (self.compared, self.verified, self.unmatched, self.is_anchored) = (from, from, Unmatched::default(), true);
        (self.anchor, self.needs_anchor) = (None, false);
        if from == self.local.end {
            self.faults[Work::Verify as usize] = None;
        }
    }

    /// Returns the offset at which to fetch, if that work is due.
    pub fn position(&self, work: Work, now: Instant) -> Option<Offset> {
        let remote = self.remote.filter(|_| self.faults[Work::List as usize].is_none())?;
        let (from, end) = match work {
            _ if self.faults[work as usize]
                .as_ref()
                .is_some_and(|fault| now < fault.retry_at) =>
            {
                return None;
            }
            Work::Copy if self.faults[Work::Verify as usize].is_none() => (self.local.end, remote.stable),
            Work::Verify if self.is_deferred && self.local.end < remote.stable => return None,
            Work::Verify if self.is_searching() => self
                .unmatched
                .search
                .as_ref()
                .map(|it| (it.start.max(self.local.start), it.end))?,
            Work::Verify if self.compared < self.local.end || !self.is_anchored => {
                let repeats = !self.skips_anchor || !self.is_anchored;
                let last = self
                    .anchor
                    .map_or(Offset(self.compared.0.saturating_sub(1)), |it| it.offset);
                (
                    if repeats { last } else { self.compared }.max(self.local.start),
                    self.local.end,
                )
            }
            _ => return None,
        };
        Some(from.max(remote.start)).filter(|from| *from < end)
    }

    /// Returns the update that follows the source's start offset, if one is due and needs no records.
    pub fn trim(&mut self) -> Option<ImportAppend> {
        let remote = self.remote.filter(|_| self.faults[Work::List as usize].is_none())?;
        let chunk = (self.local.end < remote.start && remote.start == remote.stable)
            .then(|| skip_to(remote.start, self.is_compacted));
        (chunk.is_some() || self.local.start < remote.start.min(self.local.end)).then(|| self.append(chunk, false))
    }

    /// Returns whether the source may have removed a tombstone before it was copied. The margin allows for the source's clocks.
    pub fn may_lack_tombstone(&self, now: Instant) -> bool {
        self.current_at.is_none_or(|time| now - time >= self.tombstone_time / 2)
    }

    pub fn append(&mut self, chunk: Option<Chunk>, invalidates: bool) -> ImportAppend {
        self.is_deferred = invalidates;
        if invalidates {
            self.has_lagged = true;
            self.restart_verification(self.local.start);
        }
        ImportAppend {
            topic: self.topic.0.clone(),
            partition: self.number,
            chunk,
            start: self.remote.unwrap_or_default().start,
            invalidates,
        }
    }

    /// Continues an earlier verification. `last` is the last stored record that it covered.
    pub fn resume_from(&mut self, last: Option<Anchor>) {
        (self.anchor, self.needs_anchor) = (last, false);
        // Unverified records may have replaced a later one, without which a truncation would go unnoticed.
        if self.compared < self.local.end && last.is_none_or(|it| it.offset.0 + 1 < self.compared.0) {
            self.restart_verification(self.local.start);
        }
    }

    /// Makes the next comparison check the anchor, because the source may have changed in the meantime.
    pub fn interrupt(&mut self) {
        (self.compared_at, self.is_restarted, self.skips_anchor) = (None, false, false);
    }

    fn is_searching(&self) -> bool {
        self.unmatched.search.is_some() && (self.is_search_next || self.is_anchored && self.compared >= self.local.end)
    }

    fn is_observed(&self, now: Instant) -> bool {
        self.compared_at.is_some_and(|time| now - time < UNOBSERVED_TIME_MIN)
    }

    /// Compares the records of a compacted partition from `offsets.start` on, and returns the offset up to which it did.
    /// Neither cluster had a record at or after `offsets.end`.
    pub fn compare_rows(
        &mut self,
        theirs: CommittedRecords,
        ours: Vec<(Offset, Record)>,
        offsets: Range<Offset>,
        now: Instant,
    ) -> Result<Offset, Failure> {
        let next = theirs.next;
        if self.is_searching() {
            self.unmatched.search_in(&theirs.records, &ours);
            return Ok(next);
        }
        if let Some(anchor) = self.anchor.filter(|it| (offsets.start..next).contains(&it.offset)) {
            match theirs.records.iter().find(|(offset, _)| *offset == anchor.offset) {
                Some(record) if Anchor::of(record) != anchor => return Err(Failure::Permanent(DIVERGED.to_owned())),
                None if !theirs.has_gap => return Err(Failure::Permanent(DIVERGED.to_owned())),
                // The source may have replaced verified records, and then compacted the evidence.
                None if self.compared < offsets.end && !self.is_observed(now) && !self.is_restarted => {
                    self.restart_verification(self.local.start);
                    self.is_restarted = true;
                    return Ok(self.compared);
                }
                Some(_) | None => {}
            }
        }
        let last = ours.last().map(Anchor::of).max(theirs.records.last().map(Anchor::of));
        self.unmatched
            .compare(theirs, ours, self.compared..offsets.end)
            .map_err(Failure::Permanent)?;
        self.anchor = self.anchor.max(last);
        Ok(next)
    }

    pub fn record_comparison(&mut self, next: Offset, now: Instant) -> Result<(), Failure> {
        if self.is_searching() {
            self.is_search_next = false;
            self.unmatched.advance_search(next);
        } else {
            self.compared_at = Some(now);
            self.skips_anchor = next <= self.compared && self.compared < self.local.end;
            (self.compared, self.is_anchored) = (self.compared.max(next), true);
            self.is_search_next = true;
        }
        self.unmatched.search_if_due(self.compared);
        if let Some(verified) = self.unmatched.end_pass(self.verified, self.compared) {
            (self.verified, self.compared) = (verified, verified);
            self.anchor.take_if(|it| it.offset >= verified);
        }
        self.is_restarted &= self.compared < self.local.end || self.unmatched.search.is_some();
        if self.unmatched.is_stale(self.compared) && !self.needs_new_copy() {
            return Err(Failure::Permanent(DIVERGED.to_owned()));
        }
        self.has_lagged &= !self.is_verified();
        Ok(())
    }

    /// Returns whether the copy has keys whose tombstones it may have missed.
    pub fn needs_new_copy(&self) -> bool {
        self.has_lagged
            && !self.has_diverged
            && self.unmatched.is_stale(self.compared)
            && !self.unmatched.lacks_record(self.compared)
    }

    pub fn record(&mut self, work: Work, result: Result<(), Failure>, now: Instant) {
        if work == Work::List && result.is_err() {
            self.interrupt();
        }
        self.has_diverged |= matches!((work, &result), (Work::Verify, Err(Failure::Permanent(_))));
        self.is_deferred &= work != Work::Verify;
        let fault = &mut self.faults[work as usize];
        let since = fault.as_ref().map_or(now, |fault| fault.since);
        *fault = result.err().map(|failure| {
            let delay = Duration::from_millis(if matches!(failure, Failure::Transient(_)) {
                200
            } else {
                5000
            });
            Fault {
                failure,
                since,
                retry_at: now + delay,
            }
        });
        if self.remote.is_some_and(|remote| remote.stable <= self.local.end) {
            self.faults[Work::Copy as usize] = None;
        }
    }

    /// Records whether a fetch was empty, and returns whether that has persisted. A new leader can also send such a response.
    pub fn stays_empty(&mut self, from: Offset, is_empty: bool, now: Instant) -> bool {
        self.empty_since = is_empty.then(|| {
            self.empty_since
                .filter(|(offset, _)| *offset == from)
                .unwrap_or((from, now))
        });
        self.empty_since
            .is_some_and(|(_, since)| now - since >= TRANSIENT_TIME_MAX)
    }

    pub fn transient_error(&self) -> Option<&String> {
        self.faults.iter().flatten().find_map(|fault| match &fault.failure {
            Failure::Transient(reason) => Some(reason),
            Failure::Permanent(_) => None,
        })
    }

    pub fn problem(&self, now: Instant) -> Option<String> {
        let (number, name) = (self.number, &self.topic.0);
        self.faults.iter().flatten().find_map(|fault| match &fault.failure {
            Failure::Transient(reason) => {
                (now - fault.since >= TRANSIENT_TIME_MAX).then(|| format!("partition {number}: {reason}"))
            }
            Failure::Permanent(reason) => Some(format!(
                "partition {number}: {reason}. Exclude it, or start over with `seachange topic delete {name}`"
            )),
        })
    }

    pub fn has_reached_goal(&self) -> bool {
        self.goal.is_some_and(|goal| self.verified >= goal)
    }

    /// Returns whether this node has compared the end of the copy with the source.
    pub fn is_verified(&self) -> bool {
        self.is_anchored && self.verified == self.local.end && self.unmatched.is_empty()
    }

    pub fn lag(&self, now: Instant) -> Duration {
        self.pending
            .filter(|(_, stable)| *stable > self.local.end)
            .map_or(Duration::ZERO, |(time, _)| now - time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a record with that key, a capital letter is a tombstone, a dot is a removed record, and `|` is a marker.
    fn records(text: &str, offsets: Range<Offset>) -> Vec<(Offset, Record)> {
        let record = |key: u8| Record {
            key: Some(vec![key.to_ascii_lowercase()].into()),
            value: key.is_ascii_lowercase().then(bytes::Bytes::new),
            ..Record::default()
        };
        (0..)
            .map(Offset)
            .zip(text.bytes())
            .filter(|(at, key)| key.is_ascii_alphabetic() && offsets.contains(at))
            .map(|(at, key)| (at, record(key)))
            .collect()
    }

    fn bounds(start: u64, end: u64) -> Bounds {
        Bounds {
            start: Offset(start),
            stable: Offset(end),
            end: Offset(end),
        }
    }

    /// Runs all comparisons that are due, and returns whether the partition has no fault.
    fn verify(partition: &mut Partition, theirs: &str, ours: &str, second: u64) -> bool {
        let (now, remote) = (
            Instant::default() + Duration::from_secs(second),
            bounds(0, theirs.len() as u64),
        );
        partition.local.end = Offset(ours.len() as u64);
        let mut result = partition.observe(remote, now);
        while result.is_ok()
            && let Some(from) = partition.position(Work::Verify, now)
        {
            let next = partition.local.end.min(Offset(from.0 + 4));
            let page = CommittedRecords {
                records: records(theirs, from..next),
                next,
                has_gap: theirs[from.0 as usize..].contains('.'),
                ..CommittedRecords::default()
            };
            result = partition
                .compare_rows(page, records(ours, from..next), from..remote.end, now)
                .and_then(|next| partition.record_comparison(next, now));
        }
        result.is_ok()
    }

    #[test]
    fn only_latest_values_must_match() {
        for (theirs, ours, expected) in [
            (".ba", "aba", Some(false)),
            ("aba", ".ba", Some(false)),
            ("..b", "aAb", Some(false)),
            ("..b", "a.b", Some(true)),
            ("a.b", "..b", None),
            ("abc", "abd", None),
            ("ab.x", ".bAx", None),
            ("ab.x", "abAx", None),
            ("abcdef.x", "abcdefAx", None),
            ("ab.a", "abAa", Some(false)),
            ("aA.b", "aAAb", Some(false)),
            (".Ab", "..b", Some(false)),
            ("aAb", "..b", Some(false)),
            ("aAb", "a.b", Some(true)),
        ] {
            let mut partition = Partition {
                has_lagged: true,
                ..Partition::default()
            };
            assert_eq!(
                verify(&mut partition, theirs, ours, 0).then(|| partition.needs_new_copy()),
                expected,
                "{theirs} {ours}"
            );
            assert_eq!(partition.is_verified(), expected == Some(false), "{theirs} {ours}");
        }
    }

    #[test]
    fn compacted_anchor_hides_no_truncation() {
        for (theirs, expected) in [("ab.c", true), ("ax.c", false), ("abxc", false), ("a..c", false)] {
            let mut partition = Partition::default();
            assert!(verify(&mut partition, "abc", "abc", 0));
            assert_eq!(verify(&mut partition, theirs, "ab.c", 60), expected, "{theirs}");
        }
    }

    #[test]
    fn new_leader_distrusts_an_earlier_anchor() {
        let mut partition = Partition {
            local: Offset(0)..Offset(5),
            compared: Offset(3),
            verified: Offset(3),
            ..Partition::default()
        };
        partition.resume_from(records("a", partition.local.clone()).last().map(Anchor::of));
        assert_eq!(partition.verified, Offset(0));
    }

    #[test]
    fn replacement_can_be_compacted_too() {
        let mut partition = Partition::default();
        for (theirs, ours) in [("x", "x"), ("x.ba", "xab"), ("x.b.ca", "xab.c"), ("x.b.ca", "xab.ca")] {
            assert!(verify(&mut partition, theirs, ours, 0), "{theirs} {ours}");
        }
        assert!(partition.is_verified());
    }

    #[test]
    fn deletion_before_first_copy_is_reported() {
        let mut partition = Partition::default();
        assert_eq!(
            [5, 6].map(|start| partition.observe(bounds(start, 9), Instant::default()).is_ok()),
            [true, false]
        );
    }

    #[test]
    fn marker_cannot_replace_the_anchor() {
        let mut partition = Partition::default();
        assert!(verify(&mut partition, "abc", "abc", 0));
        assert!(!verify(&mut partition, "ax|c", "abcc", 0));
    }

    #[test]
    fn only_lagging_copy_is_discarded() {
        assert!(!verify(
            &mut Partition {
                has_lagged: true,
                has_diverged: true,
                ..Partition::default()
            },
            "a..c",
            "ab.c",
            0
        ));
        assert!(!verify(&mut Partition::default(), "a..c", "ab.c", 0));
    }

    #[test]
    fn lost_tombstone_of_verified_value_is_reported() {
        let mut partition = Partition::default();
        assert!(verify(&mut partition, "abcdef", "abcdef", 0));
        assert!(!verify(&mut partition, "abcdef.x", ".bcdefAx", 0));
    }

    #[test]
    fn many_unmatched_keys_take_several_passes() {
        let keys = "abcdefghij";
        for lost in "abcdefghijz".chars() {
            let (later, mut partition) = (keys.replace(lost, "x"), Partition::default());
            let is_equal = verify(
                &mut partition,
                &format!("{keys}{later}"),
                &format!("..........{later}"),
                0,
            );
            assert_eq!([is_equal, partition.is_verified()], [lost == 'z'; 2], "{lost}");
        }
    }
}
