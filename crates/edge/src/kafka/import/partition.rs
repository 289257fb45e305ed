//! A node's knowledge of one partition that is being copied.

use std::ops::Range;
use std::time::Duration;

use environment::Instant;
use machine::kafka::{Config, Topic};
use machine::migration::model::kafka_import::ImportAppend;
use machine::migration::model::topics::Chunk;
use machine::{Index, Offset};

use super::decode::{DIVERGED, skip_to};
use super::source::Bounds;
use super::verify::Unmatched;

/// The time after which an error that a leader change could explain is reported.
pub(super) const TRANSIENT_TIME_MAX: Duration = Duration::from_secs(10);

/// The shortest time in which a source could truncate a partition, write it again and compact it.
const UNOBSERVED_TIME_MIN: Duration = Duration::from_secs(3);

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
    tombstone_time: Duration,
    /// Whether the topic's initial copy has been verified.
    is_complete: bool,
    pub local: Range<Offset>,
    pub remote: Option<Bounds>,
    /// The source's stable end when it was first listed.
    goal: Option<Offset>,
    /// A time and the source's stable end at that time, which the copy has yet to reach.
    pending: Option<(Instant, Offset)>,
    /// The last time as of which the copy is known to have all records.
    current_at: Option<Instant>,
    pub compared: Offset,
    /// The last value of `compared` at which no key was unmatched.
    pub verified: Offset,
    pub unmatched: Unmatched,
    /// The last compared record of a compacted partition. The markers after it cannot show a truncation.
    pub anchor: Option<Offset>,
    /// Whether this node has compared the last verified offset.
    is_anchored: bool,
    /// Whether that offset's batch filled the last response, so that the next comparison must start after it.
    skips_anchor: bool,
    compared_at: Option<Instant>,
    /// Whether a lost anchor has restarted the running verification, whose own anchors may be lost too.
    is_restarted: bool,
    /// Whether a lag can explain a key that differs. Otherwise, the source has lost records.
    pub has_lagged: bool,
    faults: [Option<Fault>; 3],
    /// The number of the request that last served each kind of work.
    pub turns: [u64; 3],
}

impl Partition {
    pub fn new(topic: &Topic, number: u32, verified: Offset) -> Partition {
        Partition {
            topic: (topic.name.clone(), topic.id),
            stream: topic.stream(number),
            number,
            is_compacted: topic.is_compacted(),
            compared: verified,
            verified,
            ..Partition::default()
        }
    }

    pub fn configure(&mut self, topic: &Topic, is_complete: bool) {
        (self.tombstone_time, self.is_complete) = (
            Duration::from_millis(topic.number(Config::TOMBSTONE_MS).unwrap_or(0)),
            is_complete,
        );
    }

    /// Records the source's offsets, which were requested at `now`.
    pub fn observe(&mut self, remote: Bounds, now: Instant) -> Result<(), Failure> {
        let end = self.local.end;
        self.remote = Some(remote);
        if remote.end < end {
            self.is_anchored = false;
            return Err(Failure::Permanent(DIVERGED.to_owned()));
        }
        // Kafka Streams deletes the records of these topics as soon as it has processed them.
        let is_purged = self.topic.0.ends_with("-repartition");
        if remote.start > end && !is_purged && (self.is_complete || !self.local.is_empty()) {
            return Err(Failure::Permanent(format!(
                "the source deleted the offsets {end} to {} before they were copied",
                remote.start.0 - 1
            )));
        }
        if self.goal.is_none() {
            // An earlier leader may have restarted the verification.
            (self.goal, self.has_lagged) = (Some(remote.stable), self.verified < end);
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
        if self.compared <= first {
            self.restart_verification(first);
        }
        Ok(())
    }

    fn restart_verification(&mut self, from: Offset) {
        (self.compared, self.verified, self.unmatched, self.is_anchored) = (from, from, Unmatched::default(), true);
        self.anchor = None;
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
            Work::Verify if self.compared < self.local.end || !self.is_anchored => {
                let repeats = !self.skips_anchor || !self.is_anchored;
                let last = self.anchor.unwrap_or(Offset(self.compared.0.saturating_sub(1)));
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

    /// Starts the verification again if the source may have replaced verified records, and then compacted the anchor.
    /// Returns whether it did.
    pub fn record_lost_anchor(&mut self, now: Instant) -> bool {
        let is_uncertain = self.compared < self.local.end
            && self.compared_at.is_none_or(|time| now - time >= UNOBSERVED_TIME_MIN)
            && !self.is_restarted;
        if is_uncertain {
            self.restart_verification(self.local.start);
            self.is_restarted = true;
        }
        is_uncertain
    }

    pub fn record_comparison(&mut self, next: Offset, now: Instant) -> Result<(), Failure> {
        self.compared_at = Some(now);
        self.is_restarted &= next < self.local.end;
        self.skips_anchor = next <= self.compared && self.compared < self.local.end;
        (self.compared, self.is_anchored) = (self.compared.max(next), true);
        if self.unmatched.is_empty() {
            self.verified = self.compared;
        }
        if !self.has_lagged && self.unmatched.is_stale(self.compared) {
            return Err(Failure::Permanent(DIVERGED.to_owned()));
        }
        self.has_lagged &= !self.is_verified();
        Ok(())
    }

    pub fn record(&mut self, work: Work, result: Result<(), Failure>, now: Instant) {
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
