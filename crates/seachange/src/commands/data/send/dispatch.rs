//! Decides which line to send next, with which session and sequence number, and which lines remain for a later run.
//! Performs no I/O.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use client::limits::{IN_FLIGHT_BYTES_MAX, SEQUENCE_SPREAD_MAX};
use client::wire::frames::Claim;

use super::selection::Selection;
use crate::commands::data::payloads::{InvalidPayload, Payload};

/// Maximum number of bytes in flight. It is half of the client's limit, so that no line is queued in the client and
/// overtaken by a later one.
const BYTES_MAX: usize = IN_FLIGHT_BYTES_MAX / 2;

/// The sending state of one file.
///
/// Invariant: a line's sequence number in the session is its line number, so a later run sends it with the same
/// idempotency key.
pub(super) struct Dispatch {
    selection: Selection,
    in_flight_max: usize,
    waiting: VecDeque<Payload>,
    session: Option<u64>,
    /// Whether the session has expired. A new session is opened once every line in flight has completed.
    has_expired: bool,
    /// Lines before this one may have been applied by an earlier run in the same session.
    in_doubt_below: u64,
    /// Lines at or after this one are not sent.
    stop_at: u64,
    /// Payload size of each line in flight. `bytes_in_flight` is their sum.
    in_flight: BTreeMap<u64, usize>,
    bytes_in_flight: usize,
    /// Lines that were definitely not applied because their session had expired. They are resent in the next session.
    to_resend: BTreeMap<u64, Bytes>,
    /// Lines whose outcome is unknown, or that no node accepted.
    unfinished: BTreeSet<u64>,
    is_in_doubt: bool,
    /// The highest line that was sent or rejected.
    last_dispatched: u64,
}

/// The action to take for the next line.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    Send(Claim, Bytes),
    /// The line does not contain a valid payload, or is not data. It is dispatched in order like any other line, so
    /// that exactly one run reports it.
    Reject(u64, InvalidPayload),
}

/// The lines that a later run must send.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Remainder {
    pub(super) lines: Selection,
    /// The session in which some of these lines may have been applied.
    pub(super) session: Option<u64>,
}

impl Dispatch {
    /// Creates a dispatcher for the selected lines. `session` is the session of an earlier run that left some outcomes
    /// unknown.
    pub(super) fn new(selection: Selection, session: Option<u64>, in_flight_max: usize) -> Dispatch {
        Dispatch {
            in_doubt_below: session.map_or(0, |_| selection.open_from()),
            selection,
            in_flight_max,
            waiting: VecDeque::new(),
            session,
            has_expired: false,
            stop_at: u64::MAX,
            in_flight: BTreeMap::new(),
            bytes_in_flight: 0,
            to_resend: BTreeMap::new(),
            unfinished: BTreeSet::new(),
            is_in_doubt: false,
            last_dispatched: 0,
        }
    }

    pub(super) fn set_in_flight_max(&mut self, in_flight_max: usize) {
        self.in_flight_max = in_flight_max;
    }

    pub(super) fn offer(&mut self, payloads: Vec<Payload>) {
        self.waiting.extend(payloads);
    }

    pub(super) fn wants_lines(&self) -> bool {
        self.waiting.is_empty() && self.to_resend.is_empty() && self.last_dispatched + 1 < self.stop_at
    }

    /// Returns whether a new session is needed to make progress.
    pub(super) fn wants_session(&self) -> bool {
        let may_go_on = self.stop_at == u64::MAX && !(self.waiting.is_empty() && self.to_resend.is_empty());
        (self.session.is_none() || self.has_expired) && self.in_flight.is_empty() && may_go_on
    }

    pub(super) fn opened(&mut self, session: u64) {
        self.session = Some(session);
        self.has_expired = false;
        self.in_doubt_below = 0;
        for (position, payload) in std::mem::take(&mut self.to_resend).into_iter().rev() {
            let content = Ok(payload.to_vec());
            self.waiting.push_front(Payload { position, content });
        }
    }

    /// Returns the next line, if it can be dispatched now.
    pub(super) fn next(&mut self) -> Option<Next> {
        let session = self.session.filter(|_| !self.has_expired)?;
        let next = self.waiting.front()?;
        let (line, bytes) = (next.position, next.content.as_ref().map_or(0, Vec::len));
        let settled = self.in_flight.first_key_value().map_or(line, |(first, _)| *first);
        let is_full = self.in_flight.len() >= self.in_flight_max
            || !self.in_flight.is_empty() && self.bytes_in_flight + bytes > BYTES_MAX
            || line - settled.min(line) >= SEQUENCE_SPREAD_MAX;
        if is_full || line >= self.stop_at {
            return None;
        }
        let content = self.waiting.pop_front()?.content;
        self.last_dispatched = self.last_dispatched.max(line);
        match content {
            Ok(payload) => {
                self.in_flight.insert(line, bytes);
                self.bytes_in_flight += bytes;
                let idempotency_key = Claim {
                    session,
                    sequence: line,
                    settled: settled.min(line),
                };
                Some(Next::Send(idempotency_key, payload.into()))
            }
            Err(reason) => Some(Next::Reject(line, reason)),
        }
    }

    /// Removes a completed line from the lines in flight.
    pub(super) fn complete(&mut self, line: u64) {
        self.bytes_in_flight -= self.in_flight.remove(&line).unwrap_or(0);
    }

    /// Records that no node replied for `line`. Stops sending, and leaves the line for a later run.
    pub(super) fn lost(&mut self, line: u64, in_doubt: bool) {
        self.complete(line);
        self.unfinished.insert(line);
        self.is_in_doubt |= in_doubt;
        self.stop();
    }

    /// Records that the session of `line` has expired.
    ///
    /// Returns `true` if it is no longer possible to tell whether the line was applied. In that case, only the
    /// remaining lines of the earlier run are still sent. Otherwise, the line is queued for the next session.
    pub(super) fn expired(&mut self, line: u64, payload: Bytes, in_doubt: bool) -> bool {
        self.complete(line);
        if in_doubt || line < self.in_doubt_below {
            self.stop_at = self.stop_at.min(self.in_doubt_below);
            return true;
        }
        self.has_expired = true;
        self.to_resend.insert(line, payload);
        false
    }

    /// Stops sending new lines. Lines in flight can still complete.
    pub(super) fn stop(&mut self) {
        self.stop_at = 0;
    }

    /// Stops waiting for the lines in flight, and marks their outcomes as unknown.
    pub(super) fn abandon(&mut self) {
        let lines = std::mem::take(&mut self.in_flight);
        self.is_in_doubt |= !lines.is_empty();
        self.unfinished.extend(lines.into_keys());
    }

    /// Returns the lines that remain to be sent, if any. `is_read` means that the file has no lines after those already
    /// offered.
    pub(super) fn remainder(&self, is_read: bool) -> Option<Remainder> {
        let left = self.unfinished.iter().chain(self.to_resend.keys()).copied().collect();
        let mut lines = Selection::of(&left);
        if !(is_read && self.waiting.is_empty()) {
            lines = lines.union(&self.selection.after(self.last_dispatched));
        }
        let is_in_doubt = self.is_in_doubt || lines.first()? < self.in_doubt_below;
        Some(Remainder {
            lines,
            session: self.session.filter(|_| is_in_doubt),
        })
    }
}

impl Remainder {
    /// Returns the flags that make a later run send these lines.
    pub(super) fn flags(&self) -> String {
        match self.session {
            None => self.lines.flag(),
            Some(session) => format!("--lines {} --session {session}", self.lines),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::data::payloads::Skipped;

    fn lines(positions: impl IntoIterator<Item = u64>) -> Vec<Payload> {
        let payload = |line| Payload {
            position: line,
            content: Ok(b"{}".to_vec()),
        };
        positions.into_iter().map(payload).collect()
    }

    fn dispatch(selection: &str, session: Option<u64>) -> Dispatch {
        Dispatch::new(selection.parse().unwrap(), session, 4)
    }

    fn sent(dispatch: &mut Dispatch) -> Vec<(u64, u64, u64)> {
        let sent = std::iter::from_fn(|| dispatch.next());
        sent.map(|next| match next {
            Next::Send(idempotency_key, _) => (
                idempotency_key.session,
                idempotency_key.sequence,
                idempotency_key.settled,
            ),
            Next::Reject(line, _) => (0, line, 0),
        })
        .collect()
    }

    #[test]
    fn line_keeps_sequence_number_across_runs() {
        let mut first = dispatch("1-", None);
        first.offer(lines([1, 2, 4, 5, 6, 7]));
        assert!(first.wants_session() && first.next().is_none());
        first.opened(17);
        assert_eq!(sent(&mut first), [(17, 1, 1), (17, 2, 1), (17, 4, 1), (17, 5, 1)]);
        first.complete(1);
        first.complete(4);
        assert_eq!(sent(&mut first), [(17, 6, 2), (17, 7, 2)]);
        first.complete(6);
        first.lost(2, true);
        first.lost(5, false);
        first.complete(7);
        assert!(!first.wants_lines());
        let rest = first.remainder(false).unwrap();
        assert_eq!(rest.flags(), "--lines 2,5,8- --session 17");

        let mut second = Dispatch::new(rest.lines, rest.session, 4);
        second.offer(lines([2, 5, 8]));
        assert!(!second.wants_session());
        assert_eq!(sent(&mut second), [(17, 2, 2), (17, 5, 2), (17, 8, 2)]);
        (2..=8).for_each(|line| second.complete(line));
        assert_eq!(second.remainder(true), None);
    }

    #[test]
    fn skipped_lines_belong_to_exactly_one_run() {
        let mut file = lines(1..=9);
        for at in [0, 2, 7] {
            file[at].content = Err(InvalidPayload::Skipped(Skipped::Empty));
        }
        let mut first = dispatch("1-", None);
        first.offer(file.clone());
        first.opened(17);
        let expected = [(0, 1, 0), (17, 2, 2), (0, 3, 0), (17, 4, 2), (17, 5, 2), (17, 6, 2)];
        assert_eq!(sent(&mut first), expected);
        first.lost(4, true);
        [2, 5, 6].into_iter().for_each(|line| first.complete(line));
        let rest = first.remainder(true).unwrap();
        assert_eq!(rest.flags(), "--lines 4,7- --session 17");

        file.retain(|payload| rest.lines.contains(payload.position));
        let mut second = Dispatch::new(rest.lines, rest.session, 4);
        second.offer(file);
        assert_eq!(sent(&mut second), [(17, 4, 4), (17, 7, 4), (0, 8, 0), (17, 9, 4)]);
    }

    #[test]
    fn unapplied_lines_resume_without_session() {
        let mut dispatch = dispatch("3-", None);
        dispatch.offer(lines([3, 4, 5]));
        dispatch.opened(17);
        sent(&mut dispatch);
        dispatch.complete(3);
        dispatch.lost(5, false);
        dispatch.lost(4, false);
        assert_eq!(dispatch.remainder(false).unwrap().flags(), "--from-line 4");
        assert_eq!(dispatch.remainder(true).unwrap().flags(), "--lines 4-5");
    }

    #[test]
    fn interruption_leaves_unsent_lines() {
        let mut dispatch = dispatch("1-", None);
        dispatch.offer(lines(1..=9));
        dispatch.opened(17);
        assert_eq!(sent(&mut dispatch).len(), 4);
        dispatch.stop();
        (1..=3).for_each(|line| dispatch.complete(line));
        assert_eq!(sent(&mut dispatch), []);
        let mut impatient = dispatch;
        impatient.abandon();
        assert_eq!(impatient.remainder(true).unwrap().flags(), "--lines 4,5- --session 17");
    }

    #[test]
    fn expired_lines_are_resent_in_next_session() {
        let mut dispatch = dispatch("1-", None);
        dispatch.offer(lines(1..=5));
        dispatch.opened(17);
        sent(&mut dispatch);
        let payload = || Bytes::from_static(b"{}");
        assert!(!dispatch.expired(2, payload(), false));
        assert!(!dispatch.wants_session() && dispatch.next().is_none());
        dispatch.complete(1);
        dispatch.complete(3);
        assert!(!dispatch.expired(4, payload(), false));
        assert!(dispatch.wants_session());
        dispatch.opened(18);
        assert_eq!(sent(&mut dispatch), [(18, 2, 2), (18, 4, 2), (18, 5, 2)]);
    }

    #[test]
    fn expired_earlier_session_makes_outcomes_unknown() {
        let mut dispatch = dispatch("2,5,8-", Some(17));
        dispatch.offer(lines([2, 5, 8, 9]));
        sent(&mut dispatch);
        let payload = || Bytes::from_static(b"{}");
        assert!(dispatch.expired(2, payload(), false));
        assert!(dispatch.expired(5, payload(), false));
        // These lines were sent for the first time, so they were definitely not applied.
        assert!(!dispatch.expired(8, payload(), false));
        assert!(!dispatch.expired(9, payload(), false));
        assert!(!dispatch.wants_session() && !dispatch.wants_lines());
        assert_eq!(dispatch.remainder(false).unwrap().flags(), "--from-line 8");
    }

    #[test]
    fn bytes_and_sequence_spread_are_bounded() {
        let mut dispatch = Dispatch::new(Selection::from_line(1), None, 1024);
        let large = (1..=20).map(|line| Payload {
            position: line,
            content: Ok(vec![b' '; 1 << 20]),
        });
        dispatch.offer(large.collect());
        dispatch.opened(17);
        assert_eq!(sent(&mut dispatch).len(), BYTES_MAX >> 20);
        let mut dispatch = Dispatch::new(Selection::from_line(1), None, 1024);
        dispatch.offer(lines([1, SEQUENCE_SPREAD_MAX, SEQUENCE_SPREAD_MAX + 1]));
        dispatch.opened(17);
        assert_eq!(sent(&mut dispatch).len(), 2);
        dispatch.complete(1);
        assert_eq!(sent(&mut dispatch).len(), 1);
    }
}
