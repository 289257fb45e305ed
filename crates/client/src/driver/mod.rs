//! The driver: the single task that owns a client's requests, sessions and connections. Callers and connections send it
//! events. It never waits for anything other than those events and its timer.

mod batch;
mod link;
mod pending;
mod renewal;
mod responses;
mod sessions;
mod silence;

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use environment::channel::mpsc;
use environment::{BoxFuture, Environment, Instant};

use crate::addresses::Addresses;
use crate::counters::Counters;
use crate::wire::frames::{self, FromClient, FromServer, Hello, Secret};
use crate::wire::{Code, Problem};
use crate::{Error, Options, limits};

use batch::Batch;
use link::{Established, Link, LinkId};
use pending::{Caller, Kind, Pending, Ticket};
use renewal::Credentials;
use sessions::Sessions;

pub(crate) use batch::{BatchOutcome, NewBatch};
pub(crate) use pending::{Call, Done, NewRequest, Operation, Response};

/// An event that wakes the driver.
enum Event {
    /// A caller has made a request.
    Called(Call),
    /// Every client handle has been dropped.
    CallersGone,
    /// A connection has completed its handshake.
    Connected(LinkId, Established),
    /// A connection could not be established, or has closed.
    Lost(LinkId, String),
    /// The node rejected this client's credentials, so retrying is pointless.
    Rejected(LinkId, Box<Problem>),
    /// Responses, with their correlation ids.
    Responses(LinkId, Vec<(u64, FromServer)>),
}

/// The connection on which new requests are sent.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Route {
    /// There is no connection. The next attempt to connect starts no earlier than this time.
    None(Instant),
    /// A connection to this address is being established.
    Connecting(LinkId, String),
    /// This connection is established.
    Linked(LinkId),
}

pub(crate) struct Driver {
    environment: Environment,
    options: Options,
    counters: Arc<Counters>,
    callers: mpsc::UnboundedReceiver<Call>,
    events: mpsc::Receiver<Event>,
    events_sender: mpsc::Sender<Event>,
    timer: Option<(Instant, BoxFuture<'static, ()>)>,

    addresses: Addresses,
    cluster: Option<u64>,
    route: Route,
    /// The time at which the latest attempt to connect began.
    connect_started: Instant,
    /// The credentials of the current connection, and the time at which they were last compared with the network's.
    credentials: Credentials,
    credentials_checked: Instant,
    /// The current connection, and earlier ones that still have outstanding responses.
    links: BTreeMap<LinkId, Link>,
    link_next: u64,
    /// The number of consecutive times that the connection for new requests has failed.
    failures: u32,
    /// The number of consecutive redirects during handshakes.
    hops: u32,
    /// The reason for the most recent failure.
    last_error: String,
    /// The address of the last connection that was dropped for its silence, and the limit for the next one.
    last_silent: Option<(String, silence::Silence)>,

    sessions: Sessions,
    /// The pending request that opens the client's own session, if any.
    opening: Option<Ticket>,
    /// All unfinished requests. They are boxed because the map moves its values.
    requests: BTreeMap<Ticket, Box<Pending>>,
    /// The unfinished batches, by the ticket of their first command.
    batches: BTreeMap<Ticket, Batch>,
    ticket_next: Ticket,
    /// Requests that have no sequence number yet.
    unclaimed: BTreeSet<Ticket>,
    /// Requests to send as soon as a connection is available.
    ready: BTreeSet<Ticket>,
    /// Requests that are backing off, with their retry times.
    delayed: BTreeSet<(Instant, Ticket)>,
    /// One deadline per caller. A batch is identified by its first ticket.
    deadlines: BTreeSet<(Instant, Ticket)>,
}

impl Driver {
    pub(crate) fn new(
        environment: Environment,
        options: Options,
        counters: Arc<Counters>,
        callers: mpsc::UnboundedReceiver<Call>,
    ) -> Self {
        let (events_sender, events) = mpsc::channel(limits::EVENTS_MAX);
        Driver {
            addresses: Addresses::new(&options.addresses),
            environment,
            options,
            counters,
            callers,
            events,
            events_sender,
            timer: None,
            cluster: None,
            route: Route::None(Instant::default()),
            connect_started: Instant::default(),
            credentials: Credentials::default(),
            credentials_checked: Instant::default(),
            links: BTreeMap::new(),
            link_next: 1,
            failures: 0,
            hops: 0,
            last_error: String::new(),
            last_silent: None,
            sessions: Sessions::default(),
            opening: None,
            requests: BTreeMap::new(),
            batches: BTreeMap::new(),
            ticket_next: 1,
            unclaimed: BTreeSet::new(),
            ready: BTreeSet::new(),
            delayed: BTreeSet::new(),
            deadlines: BTreeSet::new(),
        }
    }

    /// Runs until every client handle has been dropped.
    pub(crate) async fn run(mut self) {
        let mut batch = Vec::new();
        loop {
            self.wait(&mut batch).await;
            let now = self.environment.clock.now();
            for event in batch.drain(..) {
                match event {
                    Event::Called(Call::One(request)) => self.accept(request),
                    Event::Called(Call::Batch(request)) => self.accept_batch(request),
                    Event::CallersGone => return,
                    Event::Connected(id, established) => self.connected(id, established, now),
                    Event::Lost(id, reason) => self.lost(id, reason, now),
                    Event::Rejected(id, problem) => self.handle_rejection(id, &problem, now),
                    Event::Responses(id, responses) => self.handle_responses(id, responses, now),
                }
            }
            self.expire(now);
            self.drop_silent_links(now);
            self.wake_delayed(now);
            self.drop_outdated_link(now);
            self.connect_if_needed(now);
            self.assign_slots();
            self.send_ready(now);
        }
    }

    /// Waits for events, or until the next timer is due.
    async fn wait(&mut self, batch: &mut Vec<Event>) {
        let mut requests = Vec::new();
        poll_fn(|context| {
            match self.callers.poll_recv_many(context, &mut requests, limits::BATCH_MAX) {
                Poll::Ready(0) => batch.push(Event::CallersGone),
                Poll::Ready(_) => batch.extend(requests.drain(..).map(Event::Called)),
                Poll::Pending => {}
            }
            let _ = self.events.poll_recv_many(context, batch, limits::EVENTS_MAX);
            if !batch.is_empty() {
                return Poll::Ready(());
            }
            let Some(due) = self.next_due() else {
                return Poll::Pending;
            };
            let clock = &self.environment.clock;
            let (at, mut timer) = match self.timer.take() {
                Some((at, timer)) if at <= due => (at, timer),
                Some(_) | None => (due, clock.sleep_until(due)),
            };
            match timer.as_mut().poll(context) {
                Poll::Ready(()) => Poll::Ready(()),
                Poll::Pending => {
                    self.timer = Some((at, timer));
                    Poll::Pending
                }
            }
        })
        .await;
    }

    fn next_due(&self) -> Option<Instant> {
        let deadline = self.deadlines.first().map(|(at, _)| *at);
        let delayed = self.delayed.first().map(|(at, _)| *at);
        let silent = self.links.values().filter_map(Link::dead_at).min();
        let connect = match &self.route {
            Route::None(at) if !self.deadlines.is_empty() => Some(*at),
            Route::None(_) | Route::Connecting(..) | Route::Linked(_) => None,
        };
        [deadline, delayed, silent, connect].into_iter().flatten().min()
    }

    fn accept(&mut self, request: NewRequest) {
        let ticket = self.new_ticket();
        self.deadlines.insert((request.deadline, ticket));
        let pending = Pending::new(request);
        self.requests.insert(ticket, Box::new(pending));
        self.make_ready(ticket);
    }

    fn accept_batch(&mut self, request: NewBatch) {
        let first = self.ticket_next;
        let batch = Batch::new(request, first);
        self.deadlines.insert((batch.deadline(), first));
        let tickets = batch.tickets();
        self.ticket_next = tickets.end;
        self.batches.insert(first, batch);
        for ticket in tickets {
            // Most commands get a sequence number immediately, and can bypass the queue.
            let slot = if self.unclaimed.is_empty() {
                self.sessions.take()
            } else {
                None
            };
            match slot {
                Some(_) => self.ready.insert(ticket),
                None => self.unclaimed.insert(ticket),
            };
            self.requests.insert(ticket, Box::new(Pending::in_batch(first, slot)));
        }
    }

    fn new_ticket(&mut self) -> Ticket {
        let ticket = self.ticket_next;
        self.ticket_next += 1;
        ticket
    }

    /// Queues a request for its next step, which is either to get a sequence number or to be sent.
    fn make_ready(&mut self, ticket: Ticket) {
        match self.requests.get(&ticket) {
            Some(pending) if pending.kind == Kind::Own && pending.slot.is_none() => self.unclaimed.insert(ticket),
            Some(_) => self.ready.insert(ticket),
            None => false,
        };
    }

    fn connect_if_needed(&mut self, now: Instant) {
        match &self.route {
            Route::None(at) if *at <= now && !self.deadlines.is_empty() => {}
            Route::None(_) | Route::Connecting(..) | Route::Linked(_) => return,
        }
        let id = LinkId(self.link_next);
        self.link_next += 1;
        let address = self.addresses.choose();
        let limit = self.addresses.connect_timeout(&address, self.options.deadline);
        self.credentials = Credentials::current(&self.environment);
        (self.connect_started, self.credentials_checked) = (now, now);
        let hello = Hello {
            token: self.credentials.token.as_ref().map(|token| Secret(token.to_string())),
            version_min: frames::VERSION_MIN,
            version_max: frames::VERSION_MAX,
            cluster: self.cluster,
            name: self.options.name.clone(),
            binary: env!("CARGO_PKG_VERSION").into(),
        };
        let events = self.events_sender.clone();
        let connect = link::run_connect(self.environment.clone(), id, address.clone(), hello, limit, events);
        self.environment.spawn("client-connect", connect);
        self.route = Route::Connecting(id, address);
    }

    fn connected(&mut self, id: LinkId, established: Established, now: Instant) {
        let address = match &self.route {
            Route::Connecting(connecting, address) if *connecting == id => address.clone(),
            Route::Connecting(..) | Route::None(_) | Route::Linked(_) => return,
        };
        self.addresses
            .record_connect(&address, now - self.connect_started, true);
        self.counters.connects.increment();
        if self.cluster.is_some_and(|cluster| cluster != established.hello.cluster) {
            self.addresses.unusable(&address, now);
            return self.fail_route(format!("{address} now belongs to a different cluster"), now);
        }
        self.cluster = Some(established.hello.cluster);
        self.counters.recovery.observe(&established.hello);
        self.addresses.learn(&established.hello.members_http);
        if let Some(leader) = &established.hello.leader_http
            && *leader != address
            && self.hops < limits::HOPS_MAX
            && self.addresses.follow(leader, now)
        {
            // Redirect to the leader now, which is cheaper than having requests rejected first.
            self.hops += 1;
            self.counters.leader_moves.increment();
            self.route = Route::None(now);
            return;
        }
        let mut link = Link::start(&self.environment, id, address, established, &self.events_sender);
        if let Some((_, silence)) = self.last_silent.take_if(|(address, _)| *address == link.address) {
            link.silence = silence;
        }
        self.links.insert(id, link);
        self.route = Route::Linked(id);
    }

    /// Abandons the current route and schedules the next connection attempt: immediately after the first failure, and
    /// with backoff after further ones.
    fn fail_route(&mut self, reason: String, now: Instant) {
        tracing::debug!(client = %self.options.name, %reason, failures = self.failures, "looking for another node");
        self.failures += 1;
        self.last_error = reason;
        self.route = Route::None(now + limits::pause(self.failures));
    }

    fn lost(&mut self, id: LinkId, reason: String, now: Instant) {
        if let Route::Connecting(connecting, address) = &self.route
            && *connecting == id
        {
            self.addresses
                .record_connect(address, now - self.connect_started, false);
            self.addresses.unreachable(address, now);
            return self.fail_route(format!("{address}: {reason}"), now);
        }
        let Some(link) = self.links.remove(&id) else {
            return;
        };
        let reason = format!("{}: {reason}", link.address);
        if self.route == Route::Linked(id) {
            if link.outstanding > 0 {
                self.counters.disconnects.increment();
            }
            self.addresses.unreachable(&link.address, now);
            self.fail_route(reason.clone(), now);
        }
        let waiting: Vec<Ticket> = self
            .requests
            .iter()
            .filter(|(_, pending)| pending.link == Some(id))
            .map(|(ticket, _)| *ticket)
            .collect();
        for ticket in waiting {
            self.attempt_lost(ticket, &reason);
        }
    }

    /// Fails all pending requests after a node rejected the credentials. A request that an earlier attempt may have
    /// applied fails with an unknown outcome.
    fn handle_rejection(&mut self, id: LinkId, problem: &Problem, now: Instant) {
        self.lost(id, problem.detail.clone(), now);
        for (_, ticket) in std::mem::take(&mut self.deadlines) {
            for ticket in self.tickets_of_caller(ticket) {
                if self.requests.get(&ticket).is_some_and(|pending| pending.is_in_doubt()) {
                    self.finish(ticket, Err(Error::OutcomeUnknown(problem.detail.clone())))
                } else {
                    self.finish(ticket, Err(Error::Problem(Box::new(problem.clone()))))
                }
            }
        }
    }

    /// Returns the tickets of the batch that begins with `first`, or else only that ticket.
    fn tickets_of_caller(&self, first: Ticket) -> std::ops::Range<Ticket> {
        self.batches.get(&first).map_or(first..first + 1, Batch::tickets)
    }

    /// Handles an attempt that ended without a response.
    fn attempt_lost(&mut self, ticket: Ticket, reason: &str) {
        let Some(pending) = self.requests.get_mut(&ticket) else {
            return;
        };
        pending.link = None;
        pending.in_doubt = true;
        if pending.is_idempotent() {
            self.make_ready(ticket);
        } else {
            let reason = format!("{reason}; the request has no session, so it is not retried");
            self.finish(ticket, Err(Error::OutcomeUnknown(reason)));
        }
    }

    fn drop_silent_links(&mut self, now: Instant) {
        let silent: Vec<LinkId> = self
            .links
            .iter()
            .filter(|(_, link)| link.dead_at().is_some_and(|at| at <= now))
            .map(|(id, _)| *id)
            .collect();
        for id in silent {
            let Some(link) = self.links.get(&id) else { continue };
            let silence = link.silence;
            self.last_silent = Some((link.address.clone(), silence.doubled(now, self.options.deadline)));
            self.lost(id, format!("no response for {} ms", silence.limit.as_millis()), now);
        }
    }

    fn expire(&mut self, now: Instant) {
        while let Some((at, ticket)) = self.deadlines.first().copied()
            && at <= now
        {
            self.deadlines.remove(&(at, ticket));
            let mut reason = format!("no response within {} ms", self.options.deadline.as_millis());
            if !self.last_error.is_empty() {
                reason = format!("{reason}; the last error was: {}", self.last_error);
            }
            for ticket in self.tickets_of_caller(ticket) {
                self.time_out(ticket, reason.clone());
            }
        }
    }

    /// Fails a request whose deadline has passed, unless it has already finished.
    fn time_out(&mut self, ticket: Ticket, reason: String) {
        let error = if self.requests.get(&ticket).is_some_and(|pending| pending.is_in_doubt()) {
            Error::OutcomeUnknown(reason)
        } else {
            Error::Unavailable(reason)
        };
        self.finish(ticket, Err(error));
    }

    fn delay(&mut self, ticket: Ticket, now: Instant) {
        if let Some(pending) = self.requests.get_mut(&ticket) {
            pending.backoffs += 1;
            // The node asked for a delay, so back off even before the first retry.
            let until = now + limits::pause(pending.backoffs + 1);
            pending.delayed = Some(until);
            self.delayed.insert((until, ticket));
        }
    }

    fn wake_delayed(&mut self, now: Instant) {
        while let Some((at, ticket)) = self.delayed.first().copied()
            && at <= now
        {
            self.delayed.remove(&(at, ticket));
            if let Some(pending) = self.requests.get_mut(&ticket) {
                pending.delayed = None;
            }
            self.make_ready(ticket);
        }
    }

    /// Assigns sequence numbers to waiting requests, and requests a session if none is open.
    fn assign_slots(&mut self) {
        while let Some(ticket) = self.unclaimed.first().copied()
            && let Some(slot) = self.sessions.take()
        {
            self.unclaimed.remove(&ticket);
            match self.requests.get_mut(&ticket) {
                Some(pending) => {
                    pending.slot = Some(slot);
                    self.ready.insert(ticket);
                }
                None => self.sessions.finished(slot),
            }
        }
        if !self.unclaimed.is_empty() && !self.sessions.is_open() && self.opening.is_none() {
            let ticket = self.new_ticket();
            self.requests.insert(ticket, Box::new(Pending::open_own_session()));
            self.opening = Some(ticket);
            self.ready.insert(ticket);
        }
    }

    fn send_ready(&mut self, now: Instant) {
        let Route::Linked(id) = self.route else {
            return;
        };
        let mut too_large = Vec::new();
        if let Some(link) = self.links.get_mut(&id) {
            for ticket in std::mem::take(&mut self.ready) {
                let Some(pending) = self.requests.get_mut(&ticket) else {
                    continue;
                };
                let idempotency_key = pending.slot.map(|slot| self.sessions.idempotency_key(slot));
                let sent = match (pending.frame.as_deref_mut(), &pending.caller) {
                    (Some(frame), _) => {
                        if let (Some(idempotency_key), FromClient::Submit(submit)) = (idempotency_key, &mut *frame) {
                            submit.claim = Some(idempotency_key);
                        }
                        link.send(now, |out| frame.encode(ticket, out))
                    }
                    (None, Some(Caller::Batch(first))) => {
                        let batch = self.batches.get(first);
                        let Some(submit) = batch.and_then(|batch| batch.submit(ticket, idempotency_key)) else {
                            continue;
                        };
                        link.send(now, |out| submit.encode(ticket, out))
                    }
                    (None, Some(Caller::Single { .. }) | None) => continue,
                };
                if let Err(error) = sent {
                    too_large.push((ticket, error));
                    continue;
                }
                pending.link = Some(id);
                if pending.caller.is_some() {
                    self.counters.attempts.increment();
                    if pending.attempts > 0 {
                        self.counters.retries.increment();
                    }
                }
                pending.attempts += 1;
            }
            link.flush();
        }
        for (ticket, error) in too_large {
            self.finish(ticket, Err(Error::problem(Code::TooLarge, error.to_string())));
        }
    }

    /// Completes a request and notifies its caller.
    fn finish(&mut self, ticket: Ticket, result: Result<Response, Error>) {
        let Some(pending) = self.requests.remove(&ticket) else {
            return;
        };
        self.unclaimed.remove(&ticket);
        self.ready.remove(&ticket);
        if let Some(until) = pending.delayed {
            self.delayed.remove(&(until, ticket));
        }
        if let Some(slot) = pending.slot {
            self.sessions.finished(slot);
        }
        match pending.caller {
            Some(Caller::Single {
                deadline, responder, ..
            }) => {
                self.deadlines.remove(&(deadline, ticket));
                // The caller may have dropped its future.
                let _ = responder.send(Done {
                    result,
                    attempts: pending.attempts,
                    in_doubt: pending.in_doubt,
                });
            }
            Some(Caller::Batch(first)) => self.finish_batch_command(first, ticket, result),
            None => {}
        }
    }

    fn finish_batch_command(&mut self, first: Ticket, ticket: Ticket, result: Result<Response, Error>) {
        let all_ended = self
            .batches
            .get_mut(&first)
            .is_some_and(|batch| batch.finish(ticket, result));
        if all_ended && let Some(batch) = self.batches.remove(&first) {
            self.deadlines.remove(&(batch.deadline(), first));
            batch.complete();
        }
    }
}
