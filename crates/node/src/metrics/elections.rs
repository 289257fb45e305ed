//! Counts recent elections, other than those of planned leadership transfers.

use std::collections::VecDeque;
use std::time::Duration;

use environment::Instant;
use machine::Term;
use parking_lot::Mutex;

use crate::limits::{ELECTIONS_MAX, ELECTIONS_WINDOW};

/// The time after this node was found unfit to lead during which its transfers are not planned ones.
const UNFIT_TRANSFER: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct Elections(Mutex<History>);

#[derive(Debug, Default)]
struct History {
    /// Recent terms, with their start times. Each is an election, whether or not it produced a leader.
    terms: VecDeque<(Term, Instant)>,
    /// The terms that a leadership transfer has announced. The announcement can arrive after the term has started.
    planned: VecDeque<Term>,
    unfit_at: Option<Instant>,
}

fn push<T>(recent: &mut VecDeque<T>, value: T) {
    recent.push_back(value);
    if recent.len() > ELECTIONS_MAX {
        recent.pop_front();
    }
}

impl Elections {
    /// Records the start of a term.
    pub fn record(&self, term: Term, now: Instant) {
        push(&mut self.0.lock().terms, (term, now));
    }

    /// Records that the leader of term `ending` hands over. Only that leader knows whether it is unfit.
    pub fn record_transfer(&self, ending: Term, now: Instant) {
        let mut history = self.0.lock();
        if history.unfit_at.is_none_or(|at| now - at >= UNFIT_TRANSFER) {
            push(&mut history.planned, Term(ending.0.saturating_add(1)));
        }
    }

    /// Records that this node is about to hand over because it is unfit to lead.
    pub fn record_unfitness(&self, now: Instant) {
        self.0.lock().unfit_at = Some(now);
    }

    /// Returns whether this node was unfit to lead within the last `ELECTIONS_WINDOW`.
    pub fn was_unfit(&self, now: Instant) -> bool {
        self.0.lock().unfit_at.is_some_and(|at| now - at < ELECTIONS_WINDOW)
    }

    /// Returns the number of unplanned elections within the last `ELECTIONS_WINDOW`.
    pub fn recent_count(&self, now: Instant) -> u64 {
        let history = self.0.lock();
        let recent = history.terms.iter().filter(|(_, at)| now - *at < ELECTIONS_WINDOW);
        recent.filter(|(term, _)| !history.planned.contains(term)).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_are_counted_within_window() {
        let elections = Elections::default();
        for _ in 0..=ELECTIONS_MAX {
            elections.record(Term(1), Instant::default());
        }
        let just = Instant::default() + ELECTIONS_WINDOW;
        elections.record(Term(2), just);
        assert_eq!(elections.recent_count(Instant::default()), ELECTIONS_MAX as u64);
        assert_eq!(elections.recent_count(just), 1);
    }

    #[test]
    fn only_planned_transfers_are_omitted() {
        let (elections, now) = (Elections::default(), Instant::default());
        elections.record(Term(2), now);
        elections.record_transfer(Term(1), now);
        assert_eq!(elections.recent_count(now), 0);
        elections.record_unfitness(now);
        elections.record_transfer(Term(2), now);
        elections.record(Term(3), now);
        assert_eq!(elections.recent_count(now), 1);
        assert!(elections.was_unfit(now) && !elections.was_unfit(now + ELECTIONS_WINDOW));
    }
}
