//! Checks that nodes do not act on stale state: a leader that is replaying its log proposes no background work, and a
//! takeover that has completed never fences a cluster again.

use std::collections::BTreeMap;

use ::machine::{Body, Catalog, ChangeId, ClusterId, Entry, Index, Role, Serving, Status, Term};
use machine::log::codec::Codec;
use store::log::Log;

use super::watch::Finding;
use crate::fleet::{Machine, Number};

/// The maximum number of bytes read from the log at once.
const READ_BYTES: usize = 1 << 20;

/// The history of all clusters, as far as the invariants need it.
#[derive(Default)]
pub struct Staleness {
    /// The highest applied index that was checked, by cluster.
    applied: BTreeMap<ClusterId, Index>,
    /// For each pair of clusters, the id of the last change in which the first cluster handed over to the second.
    handed_over: BTreeMap<(ClusterId, ClusterId), ChangeId>,
    /// The term and last index at which each node's log was checked.
    checked: BTreeMap<Number, (Term, Index)>,
    /// Whether a cluster has been recovered. A recovery can lose entries, after which change ids may repeat.
    recovered: bool,
}

impl Staleness {
    /// Checks a node after one of its steps.
    ///
    /// # Errors
    ///
    /// Reports a violated invariant.
    pub fn check(&mut self, machine: &Machine) -> Result<(), Finding> {
        let shown = machine.observed.lock();
        let (Some(cluster), Some(log)) = (&shown.cluster, &shown.log) else {
            return Ok(());
        };
        let status = cluster.status();
        if status.role == Role::Leader && log.term_at(status.applied) != Some(status.term) {
            self.check_proposals(machine.number, &status, log)?;
        }
        let applied = self.applied.entry(status.cluster).or_default();
        if status.applied <= *applied {
            return Ok(());
        }
        *applied = status.applied;
        self.check_fence(&cluster.catalog())
    }

    /// Checks the entries that a leader appended before it applied an entry of its own term.
    fn check_proposals(&mut self, number: Number, status: &Status, log: &Log) -> Result<(), Finding> {
        let Some((last, _)) = log.last().filter(|(_, term)| *term == status.term) else {
            return Ok(());
        };
        let before = self.checked.insert(number, (status.term, last));
        let checked = before.filter(|(term, _)| *term == status.term);
        let mut index = last;
        while Some(index) > checked.map(|(_, index)| index) && log.term_at(index) == Some(status.term) {
            let records = log.read(index, index.next(), READ_BYTES).unwrap_or_default();
            let entry = records
                .first()
                .and_then(|record| Entry::from_bytes(&record.payload).ok());
            if entry.is_some_and(|entry| is_background_work(&entry.body)) {
                let applied = status.applied;
                let what = format!("node {number} proposed entry {index} while it was replaying entry {applied}");
                return Err(("leader tasks use current state", what));
            }
            index = Index(index.0 - 1);
        }
        Ok(())
    }

    fn check_fence(&mut self, catalog: &Catalog) -> Result<(), Finding> {
        self.recovered |= catalog.epoch() > 1;
        let (fence, is_complete) = match &catalog.cluster.service.serving {
            Serving::Fenced { fence } => (fence, false),
            Serving::HandedOver { fence, .. } => (fence, true),
            Serving::Here | Serving::TakingOver { .. } | Serving::Unresolved { .. } => return Ok(()),
        };
        let clusters = (catalog.cluster.id, fence.to);
        let is_stale = |last: &&ChangeId| fence.change < **last || (fence.change == **last && !is_complete);
        if let Some(last) = self.handed_over.get(&clusters).filter(is_stale)
            && !self.recovered
        {
            let change = fence.change;
            let what = format!("a cluster accepted a fence of takeover {change} after takeover {last} had completed");
            return Err(("no stale fence", what));
        }
        if is_complete {
            self.handed_over.insert(clusters, fence.change);
        }
        Ok(())
    }
}

/// Returns whether this is a kind of entry that, in a simulation, only the leader's background tasks propose.
fn is_background_work(body: &Body) -> bool {
    matches!(
        body,
        Body::StepTakeover(_)
            | Body::ImportRows(_)
            | Body::ImportEvents(_)
            | Body::ImportFormattedEvents(_)
            | Body::ConvertRows(_)
            | Body::FillIndex(_)
            | Body::FillTable(_)
            | Body::OpenWindow(_)
            | Body::RunTimers(_)
            | Body::CleanTopics(_)
            | Body::Tick
    )
}
