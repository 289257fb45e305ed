//! Checks the promotions of standbys: who may write one, what it keeps, and which nodes it stops.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use client::wire::PromotionReport;
use machine::standby::{Era, Promotion};
use machine::{AUDIT_STREAM, Catalog, Index, NodeId, Offset, Setting, Subject, Term};
use store::log::Log;

use super::durability::Durability;
use super::forks::{is_forced, promotion_of};
use super::watch::Finding;
use crate::fleet::{FIRST, Fleet, Machine, Number, data};
use crate::world::{Nanos, SECOND};

pub(super) const PROMOTED_STATE: &str = "a promoted state equals the old log's state at one index";
pub(super) const ONE_HISTORY: &str = "promotions give one history";
const PROMISES: &str = "a majority has promised";
const WINNER: &str = "the latest log wins";
const NO_EFFECT: &str = "a refused promotion has no effect";
const STOPS: &str = "only a committed promotion stops a member";
const ERA: &str = "old voters stay in their era";
const BOUND: &str = "the bound stops the old region";

/// The kind of log record that holds an entry of the state machine.
const KIND_MACHINE: u8 = 1;
/// A time within which no request for a promise times out.
const PROMPT: Nanos = SECOND;
const PROMISES_BYTES_MAX: usize = 1 << 16;

/// The responses that the operator has received.
#[derive(Default)]
pub struct Responses {
    /// The reasons of the requests that were refused. Each request has its own.
    pub refused: BTreeSet<String>,
    pub reports: Vec<PromotionReport>,
    /// The nodes that have acknowledged a write, each with the time at which it was sent.
    pub served: Vec<(Number, Nanos)>,
}

/// A node's state, apart from its rows, which the digests cover.
struct State {
    catalog: Arc<Catalog>,
    stream_ends: Vec<(String, Offset)>,
}

/// The observations of the first cluster's promotions.
#[derive(Default)]
pub struct Promotions {
    /// The promotions that any log has had.
    pub appended: BTreeMap<Era, Promotion>,
    /// The promotions that are committed, oldest first.
    pub committed: Vec<Promotion>,
    /// The running members that a committed promotion has removed, each with the time of that commit.
    pub superseded: BTreeMap<Number, Nanos>,
    /// Whether the operator has asked the old region to remove the standbys.
    pub may_dismiss: bool,
    /// The time of each promise of an era to a candidate, and the process that made it.
    promised: BTreeMap<(Number, Era, NodeId), (Nanos, Promiser)>,
    states: BTreeMap<(Index, Term), State>,
    /// Whether the latest promoted state has a bound on the loss.
    is_bounded: bool,
}

/// Identifies the process that made a promise.
type Promiser = (u64, u64);

/// Returns the eras of the promises on a machine's disk, each with its candidate.
#[must_use]
pub fn durable_promises(machine: &Machine) -> Vec<(Era, NodeId)> {
    let text = machine.disk.with_durable(|disk| {
        let mut files = disk.files(&data()).into_iter();
        let (_, file) = files.find(|(path, _)| path.ends_with(node::PROMISES_FILE))?;
        String::from_utf8(disk.read(file, 0..PROMISES_BYTES_MAX).into_owned()).ok()
    });
    let promise = |line: &str| {
        let mut numbers = line.split(' ').map_while(|word| word.parse().ok());
        let number = numbers.next()?;
        Some((Era { number }, NodeId(numbers.next()?)))
    };
    text.unwrap_or_default().lines().filter_map(promise).collect()
}

/// Identifies a machine's process, and its internal restarts.
fn process(machine: &Machine) -> (u64, u64) {
    (machine.incarnations, machine.observed.lock().starts)
}

impl Promotions {
    /// Returns the era of the latest committed promotion.
    #[must_use]
    pub fn era(&self) -> Era {
        self.committed.last().map(|promotion| promotion.era).unwrap_or_default()
    }

    /// Returns whether a running node has made a new promise.
    pub fn note_promise(&mut self, machine: &Machine, now: Nanos) -> bool {
        // A node records an era that it has entered without a promise with the candidate 0.
        let last = durable_promises(machine).pop().filter(|(_, candidate)| candidate.0 > 0);
        let key = last.map(|(era, candidate)| (machine.number, era, candidate));
        key.is_some_and(|key| *self.promised.entry(key).or_insert((now, process(machine))) == (now, process(machine)))
    }

    /// Returns whether the candidate must have received a machine's promise, because no timeout or restart intervened.
    fn is_received(&self, machine: &Machine, promotion: &Promotion, now: Nanos) -> bool {
        let promise = (promotion.era, promotion.recovery.survivor);
        let mut all = self
            .promised
            .iter()
            .filter(|((_, era, candidate), _)| (*era, *candidate) == promise);
        let own = self.promised.get(&(machine.number, promise.0, promise.1));
        all.all(|(_, (at, _))| now < at + PROMPT)
            && machine.status().is_some()
            && own.is_some_and(|(_, maker)| *maker == process(machine))
    }

    /// Returns whether a node's log ends with a new promotion, which it checks against the disks of all standbys.
    ///
    /// # Errors
    /// Fails unless a majority has promised, and has no later log.
    pub fn check_appended(
        &mut self,
        log: &Log,
        fleet: &Fleet,
        disks: &mut Durability,
        now: Nanos,
    ) -> Result<bool, Finding> {
        let is_new = |(_, term): &(Index, Term)| is_forced(*term) && !self.appended.contains_key(&Era::of(*term));
        let Some((last, _)) = log.last().filter(is_new) else {
            return Ok(false);
        };
        let from = Index(last.0 - 1).max(log.first());
        let records = log.read(from, last.next(), usize::MAX).unwrap_or_default();
        let mut found = records.iter().filter_map(promotion_of);
        let Some(promotion) = found.find(|promotion| !self.appended.contains_key(&promotion.era)) else {
            return Ok(false);
        };
        let (era, rank) = (promotion.era, (promotion.held_term, promotion.recovery.held));
        let (mut promised, mut later) = (BTreeSet::new(), BTreeSet::new());
        let mut is_outranked = false;
        for machine in fleet.of_cluster(FIRST) {
            let log = disks.log(machine);
            let node = log.node.filter(|node| promotion.counted.contains(node));
            if durable_promises(machine).contains(&(era, promotion.recovery.survivor)) {
                promised.extend(node);
                // A standby that has entered this era or a later one may have extended its log since.
                let is_later = Era::of(log.vote.0) < era && log.rank() > rank;
                later.extend(node.filter(|_| is_later));
                is_outranked |= is_later && self.is_received(machine, &promotion, now);
            }
        }
        let is_majority = |count: usize| 2 * count > promotion.counted.len();
        if !is_majority(promised.len()) {
            return Err((PROMISES, format!("only {promised:?} have promised {promotion:?}")));
        }
        if is_outranked || !is_majority(promised.len() - later.len()) {
            return Err((WINNER, format!("{later:?} have later logs than {promotion:?}")));
        }
        self.appended.insert(era, promotion);
        Ok(true)
    }

    /// Records a promotion that has just been committed.
    pub fn commit(&mut self, promotion: Promotion, fleet: &Fleet, disks: &mut Durability, now: Nanos) {
        for machine in fleet.of_cluster(FIRST) {
            let node = disks.log(machine).node;
            if node.is_some_and(|node| promotion.recovery.dead.contains(&node)) {
                self.superseded.entry(machine.number).or_insert(now);
            }
        }
        self.committed.push(promotion);
    }

    /// Checks a node after one of its steps.
    ///
    /// # Errors
    /// Fails if an old voter has learned a new term, or if a promotion has changed more than the members.
    pub fn check_node(&mut self, machine: &Machine, log: &Log) -> Result<(), Finding> {
        let Some(cluster) = machine.cluster() else {
            return Ok(());
        };
        let (number, status) = (machine.number, cluster.status());
        let removes = |promotion: &&Promotion| promotion.recovery.dead.contains(&status.node);
        if let Some(promotion) = self.committed.iter().find(removes)
            && Era::of(status.term) >= promotion.era
        {
            return Err((ERA, format!("node {number} is in term {}", status.term)));
        }
        let position = log.term_at(status.applied).map(|term| (status.applied, term));
        let Some(position) = position.filter(|position| !self.states.contains_key(position)) else {
            return Ok(());
        };
        let streams = cluster.streams().into_iter().filter(|(name, _)| name != AUDIT_STREAM);
        let state = State {
            catalog: cluster.catalog(),
            stream_ends: streams.map(|(name, stream)| (name, stream.end)).collect(),
        };
        if Era::of(position.1) >= self.era() {
            self.is_bounded = state.catalog.setting(Setting::StandbyLagMaxMs).is_some();
        }
        if let Some(old) = self.state_before_promotion(log, position)
            && let Some(part) = old.difference(&state)
        {
            return Err((PROMOTED_STATE, format!("node {number} has other {part}")));
        }
        self.states.insert(position, state);
        Ok(())
    }

    /// Returns the state that was promoted, if the promotion is the last entry of the state machine up to `position`.
    fn state_before_promotion(&self, log: &Log, position: (Index, Term)) -> Option<&State> {
        let promotion = self.committed.last().filter(|last| Era::of(position.1) >= last.era)?;
        let old = self.states.get(&(promotion.recovery.held, promotion.held_term))?;
        let is_raft_record = |index: u64| {
            let records = log.read(Index(index), Index(index + 1), usize::MAX).unwrap_or_default();
            records.first().is_some_and(|record| record.kind != KIND_MACHINE)
        };
        let mut later = promotion.recovery.held.0 + 2..=position.0.0;
        later.all(is_raft_record).then_some(old)
    }

    /// Checks the operator's responses against the logs.
    ///
    /// # Errors
    /// Reports the first response that is untrue.
    pub fn check_responses(&self, responses: &mut Responses) -> Result<(), Finding> {
        let is_refused = |promotion: &&Promotion| responses.refused.contains(&promotion.recovery.reason);
        if let Some(promotion) = self.appended.values().find(is_refused) {
            return Err((NO_EFFECT, format!("a log has {promotion:?}")));
        }
        for report in responses.reports.drain(..) {
            let held = self.committed.last().map(|promotion| promotion.recovery.held);
            if held != Some(Index(report.complete_index)) {
                let what = format!("the cluster continues after {held:?}, but has reported {report:?}");
                return Err((ONE_HISTORY, what));
            }
        }
        for (number, sent) in responses.served.drain(..) {
            let is_bounded = self.is_bounded && !self.may_dismiss;
            if is_bounded && self.superseded.get(&number).is_some_and(|since| sent > *since) {
                let what = format!("node {number} acknowledged a write that was sent after the promotion's commit");
                return Err((BOUND, what));
            }
        }
        Ok(())
    }

    /// Returns whether a superseded machine now serves as another member, which `--rejoin` does without an exit.
    pub fn note_new_identity(&mut self, number: Number, node: NodeId) -> bool {
        let mut promotions = self.committed.iter();
        !promotions.any(|promotion| promotion.recovery.dead.contains(&node))
            && self.superseded.remove(&number).is_some()
    }

    /// Checks a member that has exited because it was removed.
    ///
    /// # Errors
    /// Fails unless a committed promotion has removed it, or the operator has and it takes no part in a promotion.
    pub fn check_removal(&mut self, number: Number, node: NodeId, reason: &str) -> Result<(), Finding> {
        let is_promoted = self.committed.last().is_some_and(|last| last.voters.contains(&node));
        if self.superseded.remove(&number).is_some() || self.may_dismiss && !is_promoted {
            return Ok(());
        }
        Err((STOPS, format!("node {number} has stopped: {reason}")))
    }
}

impl State {
    /// Returns a part that differs, although a promotion does not concern it.
    fn difference(&self, other: &State) -> Option<&'static str> {
        let (old, new) = (&*self.catalog, &*other.catalog);
        let stages = |catalog: &Catalog| {
            let changes = catalog.changes.iter();
            let changes = changes.filter(|(_, change)| !matches!(change.subject, Subject::Members(_)));
            Vec::from_iter(changes.map(|(id, change)| (*id, change.stage)))
        };
        let parts = [
            ("applications", old.applications == new.applications),
            ("modules", old.modules == new.modules),
            ("changes", stages(old) == stages(new)),
            ("indexes", old.indexes == new.indexes),
            ("moves", old.moves == new.moves),
            ("conversions", old.conversions == new.conversions),
            ("remainders", old.remainders == new.remainders),
            ("removed applications", old.removed == new.removed),
            ("topics", old.topics == new.topics),
            ("streams", self.stream_ends == other.stream_ends),
        ];
        parts.into_iter().find(|(_, is_equal)| !is_equal).map(|(part, _)| part)
    }
}
