//! The driver's handling of responses.

use environment::Instant;

use super::link::LinkId;
use super::pending::{Kind, Response, Ticket};
use super::{Driver, Route};
use crate::Error;
use crate::wire::frames::{ErrorAnswer, FromServer, Outcome, Reply};
use crate::wire::{Code, Problem, Retry};

impl Driver {
    pub(super) fn handle_responses(&mut self, id: LinkId, responses: Vec<(u64, FromServer)>, now: Instant) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        link.record_responses(responses.len(), now);
        for (ticket, response) in responses {
            // Ignore a response to a request that has already finished, and a duplicate response.
            let Some(pending) = self
                .requests
                .get_mut(&ticket)
                .filter(|pending| pending.link == Some(id))
            else {
                continue;
            };
            let kind = pending.kind;
            let is_session = matches!(kind, Kind::SessionForClient | Kind::SessionForCaller);
            let is_command = matches!(kind, Kind::Own | Kind::Forwarded);
            match response {
                FromServer::Reply(reply) if is_command => self.handle_reply(id, ticket, reply, now),
                FromServer::SessionOpened(session) if is_session => self.session_opened(id, ticket, kind, session),
                FromServer::Row(row) if kind == Kind::Read => {
                    self.record_success(id);
                    self.finish(ticket, Ok(Response::Row(row)));
                }
                FromServer::Error(error) => {
                    pending.link = None;
                    self.handle_error(id, ticket, error, now);
                }
                FromServer::Reply(_)
                | FromServer::SessionOpened(_)
                | FromServer::Row(_)
                | FromServer::HelloAnswer(_) => {
                    return self.lost(id, "the response type does not match the request".into(), now);
                }
            }
        }
        let is_abandoned = self.route != Route::Linked(id);
        if is_abandoned && self.links.get(&id).is_some_and(|link| link.outstanding == 0) {
            self.links.remove(&id);
        }
    }

    /// Resets the failure state after the current connection has served a request.
    fn record_success(&mut self, id: LinkId) {
        if self.route == Route::Linked(id)
            && let Some(link) = self.links.get(&id)
        {
            self.failures = 0;
            self.hops = 0;
            self.last_error.clear();
            self.addresses.record_success(&link.address);
        }
    }

    fn handle_reply(&mut self, id: LinkId, ticket: Ticket, reply: Reply, now: Instant) {
        self.record_success(id);
        match reply.outcome {
            Outcome::SessionExpired => self.handle_expired_session(ticket, reply, now),
            Outcome::Applied(_) | Outcome::Refused(_) | Outcome::Failed(_) => {
                self.finish(ticket, Ok(Response::Reply(reply)));
            }
        }
    }

    fn session_opened(&mut self, id: LinkId, ticket: Ticket, kind: Kind, session: u64) {
        self.record_success(id);
        if kind == Kind::SessionForClient {
            self.counters.sessions.increment();
            self.sessions.opened(session);
            self.opening = None;
        }
        self.finish(ticket, Ok(Response::Session(session)));
    }

    /// Handles an expired session. The cluster did not apply this attempt, and has no record of earlier ones. If no
    /// earlier attempt has an unknown outcome, the request was never applied, so it is retried in a new session.
    fn handle_expired_session(&mut self, ticket: Ticket, reply: Reply, now: Instant) {
        let Some(pending) = self.requests.get_mut(&ticket) else {
            return;
        };
        pending.link = None;
        let Some(slot) = pending.slot else {
            // The session belongs to the caller, which must decide what to do.
            return self.finish(ticket, Ok(Response::Reply(reply)));
        };
        self.sessions.expired(slot.session);
        if pending.in_doubt {
            let session = slot.session;
            let text = format!("session {session} has expired, and an earlier attempt got no response");
            return self.finish(ticket, Err(Error::OutcomeUnknown(text)));
        }
        self.sessions.finished(slot);
        pending.slot = None;
        self.delay(ticket, now);
    }

    fn handle_error(&mut self, id: LinkId, ticket: Ticket, error: ErrorAnswer, now: Instant) {
        if error.code == Code::SessionExpired {
            let (index, outcome) = (0, Outcome::SessionExpired);
            return self.handle_expired_session(ticket, Reply { index, outcome }, now);
        }
        self.last_error = crate::compat::describe_response(error.code, &error.detail);
        if error.code == Code::Unauthenticated && self.abandon_if_outdated(id, now) {
            return self.make_ready(ticket);
        }
        let pending = self.requests.get(&ticket);
        let may_be_applied = pending.is_some_and(|pending| pending.is_in_doubt());
        match error.code.retry() {
            Retry::No if may_be_applied && error.code.can_differ_between_attempts() => {
                let text = format!(
                    "an earlier attempt got no response, and this one was rejected: {}",
                    self.last_error
                );
                self.finish(ticket, Err(Error::OutcomeUnknown(text)));
            }
            // For `NoLeader` and `ReadUnconfirmed`, try another node instead of backing off. A node without a leader
            // has already waited for one, and a node that cannot confirm a read may be lagging.
            Retry::Later if !matches!(error.code, Code::NoLeader | Code::ReadUnconfirmed) => self.delay(ticket, now),
            Retry::Later | Retry::Elsewhere => {
                self.switch_node(id, &error, now);
                self.make_ready(ticket);
            }
            Retry::SameClaim => {
                let Some(pending) = self.requests.get_mut(&ticket) else {
                    return;
                };
                pending.in_doubt = true;
                if pending.is_idempotent() {
                    self.delay(ticket, now);
                } else {
                    self.finish(ticket, Err(Error::OutcomeUnknown(self.last_error.clone())));
                }
            }
            Retry::No => {
                if self.opening == Some(ticket) {
                    self.session_refused(&error);
                }
                self.finish(ticket, Err(problem(error)));
            }
        }
    }

    /// Fails all requests that wait for a session, after the cluster refused to open one. The next request tries again.
    fn session_refused(&mut self, error: &ErrorAnswer) {
        self.opening = None;
        for ticket in self.unclaimed.clone() {
            self.finish(ticket, Err(problem(error.clone())));
        }
    }

    /// Switches to another node. The connection stays open until its outstanding responses arrive, because closing it
    /// would make their outcomes unknown.
    fn switch_node(&mut self, id: LinkId, error: &ErrorAnswer, now: Instant) {
        if self.route != Route::Linked(id) {
            return;
        }
        let address = self.links.get(&id).map(|link| link.address.clone()).unwrap_or_default();
        self.addresses.unusable(&address, now);
        if let Some(leader) = &error.leader_http
            && *leader != address
            && self.addresses.follow(leader, now)
        {
            self.counters.leader_moves.increment();
        }
        self.fail_route(format!("{address}: {} ({})", error.detail, error.code), now);
    }
}

fn problem(error: ErrorAnswer) -> Error {
    Error::Problem(Box::new(
        Problem::new(error.code, error.detail).with_leader(error.leader_http),
    ))
}
