//! The driver, a loop that batches client requests into entries and proposes them.
//!
//! Batching provides the throughput. All requests that arrived since the previous proposal go into one entry.

mod window;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use environment::Environment;
use environment::channel::{mpsc, oneshot};
use machine::log::codec::Codec;
use machine::{Body, Decision, Entry, Output, PackedRequests, Reply, SubmitError, Term, limits as log_limits, pack};
use tracing::{Instrument, Span, debug, debug_span};

use self::window::Window;
use crate::limits::{ENTRY_PACK_BYTES, REQUESTS_WAITING_MAX};
use crate::metrics::Metrics;
use crate::metrics::debug_log::{COMMAND, VariantName};
use crate::raft::{Applied, Group, GroupError, Proposal};
use crate::state::applied_state::AppliedState;
use crate::state::clocks::Clocks;

/// An input to the driver loop.
pub enum Event {
    /// Client requests to propose.
    Submit(Submission),
    /// A control entry to propose.
    Propose(Box<Body>, oneshot::Sender<Result<Decision, SubmitError>>),
    /// An in-flight entry has completed.
    Settled { commands: usize, latency: Duration },
    /// The node is stopping.
    Stop,
}

/// The term and fence count at which requests were accepted. The requests are proposed only if both are unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LeaderTerm {
    /// The term in which this node is the leader.
    pub term: Term,
    /// Number of fences so far ([`machine::Service::fences`]). Requests after a fence are void, so a request that was
    /// accepted before a fence must not be proposed later.
    pub fences: u64,
}

/// Requests that are proposed in the same entry, with the channel for their replies.
pub struct Submission {
    requests: PackedRequests,
    leader_term: LeaderTerm,
    replies: oneshot::Sender<Result<Vec<Reply>, SubmitError>>,
    _permit: AdmissionPermit,
    /// Held until the reply, if a full node has accepted the requests.
    pub(crate) credit: Option<super::reads::trials::Credit>,
}

impl Submission {
    /// Returns the number of requests and their size in bytes.
    fn size(&self) -> (usize, usize) {
        (self.requests.count(), self.requests.bytes())
    }

    pub(crate) fn reject(self, error: SubmitError) {
        // The client may have stopped waiting.
        self.replies.send(Err(error)).ok();
    }
}

/// The receiver for the replies to one submission.
pub type Replies = oneshot::Receiver<Result<Vec<Reply>, SubmitError>>;

/// Admission control, which bounds the number and size of queued requests.
#[derive(Clone)]
pub struct Admission(Arc<Waiting>);

#[derive(Default)]
struct Waiting {
    requests: AtomicUsize,
    bytes: AtomicUsize,
    bytes_max: usize,
}

/// A reservation in the request queue, released when dropped.
struct AdmissionPermit {
    admission: Admission,
    requests: usize,
    bytes: usize,
}

impl Drop for AdmissionPermit {
    fn drop(&mut self) {
        self.admission.0.requests.fetch_sub(self.requests, Ordering::Relaxed);
        self.admission.0.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Admission {
    /// Creates an empty queue for requests with a total size of at most `bytes_max`.
    pub fn new(bytes_max: usize) -> Admission {
        Admission(Arc::new(Waiting {
            bytes_max,
            ..Waiting::default()
        }))
    }

    /// Returns the number of queued requests and their total size in bytes.
    pub fn waiting(&self) -> (usize, usize) {
        let waiting = &self.0;
        (
            waiting.requests.load(Ordering::Relaxed),
            waiting.bytes.load(Ordering::Relaxed),
        )
    }

    /// Admits requests, and returns their submission and the receiver for their replies.
    ///
    /// # Errors
    /// Returns [`SubmitError::Overloaded`] if the queue is full.
    pub fn admit(&self, packed: PackedRequests, leader_term: LeaderTerm) -> Result<(Submission, Replies), SubmitError> {
        let (count, bytes) = (packed.count(), packed.bytes());
        let requests = self.0.requests.fetch_add(count, Ordering::Relaxed) + count;
        let total = self.0.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let permit = AdmissionPermit {
            admission: self.clone(),
            requests: count,
            bytes,
        };
        if requests > REQUESTS_WAITING_MAX || total > self.0.bytes_max {
            let text =
                format!("{requests} requests totaling {total} bytes are queued: send fewer at once, or try again");
            return Err(SubmitError::Overloaded(text));
        }
        let (replies, wait) = oneshot::channel();
        let submission = Submission {
            requests: packed,
            leader_term,
            replies,
            _permit: permit,
            credit: None,
        };
        Ok((submission, wait))
    }
}

/// Batches requests into entries and proposes them.
pub struct Driver {
    environment: Environment,
    group: Group,
    events: mpsc::UnboundedReceiver<Event>,
    event_sender: mpsc::UnboundedSender<Event>,
    waiting: Vec<Submission>,
    window: Window,
    /// Number of proposals so far. It identifies a proposal in log events until its index is known.
    proposals: u64,
    stopped: bool,
    clocks: Clocks,
    applied_state: Arc<AppliedState>,
    metrics: Arc<Metrics>,
}

impl Driver {
    /// Starts the driver task, and returns the sender for its events.
    pub fn spawn(
        environment: &Environment,
        group: Group,
        clocks: Clocks,
        applied_state: Arc<AppliedState>,
        metrics: Arc<Metrics>,
    ) -> mpsc::UnboundedSender<Event> {
        let (event_sender, events) = mpsc::unbounded_channel();
        let driver = Driver {
            environment: environment.clone(),
            group,
            events,
            event_sender: event_sender.clone(),
            waiting: Vec::new(),
            window: Window::default(),
            proposals: 0,
            stopped: false,
            clocks,
            applied_state,
            metrics,
        };
        environment.spawn_permanent("driver", driver.run());
        event_sender
    }

    /// Runs the driver until the node stops.
    async fn run(mut self) {
        while let Some(event) = self.events.recv().await {
            self.handle_event(event).await;
            while self.waiting.len() < log_limits::ENTRY_COMMANDS_MAX
                && let Ok(event) = self.events.try_recv()
            {
                self.handle_event(event).await;
            }
            if self.stopped {
                return;
            }
            while self.window.admits(self.waiting.iter().map(Submission::size)) {
                self.propose_waiting().await;
            }
        }
    }

    async fn handle_event(&mut self, event: Event) {
        match event {
            Event::Submit(submission) => self.waiting.push(submission),
            Event::Propose(body, decision) => self.propose_control(*body, decision).await,
            Event::Settled { commands, latency } => {
                self.window.settle(commands, latency);
                self.metrics.driver.in_flight.set(self.window.entries as u64);
            }
            Event::Stop => self.stopped = true,
        }
    }

    async fn propose_waiting(&mut self) {
        let Some(leader_term) = self.waiting.first().map(|first| first.leader_term) else {
            return;
        };
        let same_term = self
            .waiting
            .iter()
            .take_while(|submission| submission.leader_term == leader_term);
        let count = how_many_fit(same_term.map(Submission::size));
        let rest = self.waiting.split_off(count.min(self.waiting.len()));
        let now = std::mem::replace(&mut self.waiting, rest);
        let packed = self.metrics.clock.now();
        let payload = pack(
            self.clocks.log_time(),
            now.iter().map(|submission| &submission.requests),
        );
        let commands: usize = now.iter().map(|submission| submission.requests.count()).sum();
        self.metrics.driver.entry_commands.size(commands);
        let span = self.proposal_span();
        debug!(target: COMMAND, parent: &span, term = %leader_term.term, commands, "proposing commands");
        let proposed = if self.applied_state.catalog().cluster.service.fences == leader_term.fences {
            self.group.propose_in(leader_term.term, payload.into()).await
        } else {
            Err(GroupError::NotLeader)
        };
        match proposed {
            Ok(proposal) => {
                self.window.add(commands);
                self.metrics.driver.in_flight.set(self.window.entries as u64);
                let (group, settled, metrics) = (self.group.clone(), self.event_sender.clone(), self.metrics.clone());
                let replies = async move {
                    let waiting = now
                        .into_iter()
                        .map(|waiting| (waiting.requests.count(), waiting.replies));
                    super::replies::deliver(proposal, waiting, &group, &metrics, packed).await;
                    let latency = metrics.clock.now() - packed;
                    settled.send(Event::Settled { commands, latency }).ok();
                };
                self.environment.spawn_essential("replies", replies.instrument(span));
            }
            Err(error) => {
                let error = submit_error(error, &self.group);
                debug!(target: COMMAND, parent: &span, %error, "proposal failed");
                for submission in now {
                    submission.replies.send(Err(error.clone())).ok();
                }
            }
        }
    }

    fn proposal_span(&mut self) -> Span {
        self.proposals += 1;
        debug_span!(target: COMMAND, "proposal", node = %self.metrics.node, id = self.proposals)
    }

    /// Proposes a control entry on its own, after all requests that were submitted before it.
    async fn propose_control(&mut self, body: Body, decision: oneshot::Sender<Result<Decision, SubmitError>>) {
        while !self.waiting.is_empty() {
            self.propose_waiting().await;
        }
        let span = self.proposal_span();
        debug!(target: COMMAND, parent: &span, kind = %VariantName(body.bare()), "proposing a control entry");
        let time = self.clocks.log_time();
        let payload = Entry { time, body }.to_bytes();
        match self.group.propose(payload.into()).await {
            Ok(proposal) => {
                let group = self.group.clone();
                let deciding = async move {
                    let decided = decided(proposal, &group).await;
                    decision.send(decided).ok();
                };
                self.environment.spawn("decision", deciding.instrument(span));
            }
            Err(error) => drop(decision.send(Err(submit_error(error, &self.group)))),
        }
    }
}

/// Returns how many submissions fit in one entry, given the request count and size of each. The result is at least one.
fn how_many_fit(sizes: impl Iterator<Item = (usize, usize)>) -> usize {
    let (mut requests, mut bytes) = (0, 0);
    let fitting = sizes.take_while(|(of_requests, of_bytes)| {
        requests += of_requests;
        bytes += of_bytes;
        requests <= log_limits::ENTRY_COMMANDS_MAX && bytes <= ENTRY_PACK_BYTES
    });
    fitting.count().max(1)
}

async fn decided(proposal: Proposal, group: &Group) -> Result<Decision, SubmitError> {
    match proposal.outcome().await {
        Ok((index, Applied::Output(Output::Decision(decision)))) => {
            debug!(target: COMMAND, %index, decision = %VariantName(&decision), "control entry decided");
            Ok(decision)
        }
        Ok((_, Applied::Output(Output::Replies(_) | Output::Void) | Applied::Nothing | Applied::Unknown(_))) => Err(
            SubmitError::OutcomeUnknown("the control entry produced an unexpected kind of result".to_owned()),
        ),
        Err(error) => {
            debug!(target: COMMAND, %error, "proposal failed");
            Err(submit_error(error, group))
        }
    }
}

/// Converts a [`GroupError`] to a [`SubmitError`].
pub fn submit_error(error: GroupError, group: &Group) -> SubmitError {
    match error {
        GroupError::NotLeader => SubmitError::NotLeader {
            leader: group.other_leader(),
        },
        GroupError::Unknown(reason) => SubmitError::OutcomeUnknown(reason),
        GroupError::Refused(reason) => SubmitError::Unavailable(reason),
    }
}

#[cfg(test)]
mod tests;
