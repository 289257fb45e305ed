//! Routing of a batch. The batch runs locally or on the leader, waits while there is no leader, and resumes at the
//! first command without a result.

use bytes::Bytes;
use client::Lines;
use client::wire::{BatchAnswer, BatchOutcome, Code};
use environment::channel::mpsc;
use environment::timeout;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use machine::{NodeId, Outcome, Pending, Reply, Request, SubmitError};

use super::parse::Batch;
use crate::codes::{self, ApiError};
use crate::routing::forward::{BatchForwarded, Destination, Forward};
use crate::routing::router::{Router, replaced, too_slow};
use crate::routing::{forward, successor};
use crate::service::Api;

/// A batch in progress.
pub(super) struct Submission {
    api: Api,
    batch: Batch,
    request: Forward,
    results: mpsc::Sender<Result<BatchAnswer, ApiError>>,
    /// The number of commands whose results have been sent. These commands are always a prefix of the batch.
    done: usize,
}

/// The outcome of one command in one attempt.
enum CommandResult {
    /// The command has a definite outcome.
    Completed(BatchAnswer),
    /// The command may have been applied, or may be applied later.
    Unknown(String),
    /// This attempt will apply neither this command nor any later one. They can be retried on another node.
    NotLocal,
    /// This attempt will apply neither this command nor any later one, and a retry on another node would not help.
    Rejected(ApiError),
}

/// The result of an attempt, for the commands that still have no outcome.
enum AttemptResult {
    /// The remaining commands were not applied, and can be retried on another node.
    NotLocal,
    /// The remaining commands may have been applied, but their session makes a retry safe.
    InDoubt(String),
    /// The remaining commands fail with this error.
    Rejected(ApiError),
}

impl Submission {
    pub fn new(api: Api, batch: Batch, request: Forward, results: mpsc::Sender<Result<BatchAnswer, ApiError>>) -> Self {
        Submission {
            api,
            batch,
            request,
            results,
            done: 0,
        }
    }

    /// Runs until every command has a result, or the entire batch is rejected.
    pub async fn run(mut self) {
        let Err(error) = self.route().await else {
            return;
        };
        if self.done == 0 {
            // A send error means that the client has disconnected.
            let _ = self.results.send(Err(error)).await;
            return;
        }
        while !self.is_done() {
            self.send_result(error.to_batch_result(0)).await;
        }
    }

    fn is_done(&self) -> bool {
        self.done == self.batch.commands.len()
    }

    /// Sends the result of the next command, with that command's line number.
    async fn send_result(&mut self, result: BatchAnswer) {
        self.done += 1;
        let line = self.done as u64;
        let _ = self.results.send(Ok(BatchAnswer { line, ..result })).await;
    }

    async fn route(&mut self) -> Result<(), ApiError> {
        let api = self.api.clone();
        let router = &api.router;
        let mut retry = router.begin();
        loop {
            let before = self.done;
            let successor = router.successor(&self.request);
            let mut ended = match &successor {
                Some(fence) => {
                    let address = successor::address(fence, retry.holds());
                    let to = Destination::Successor(fence.to);
                    self.forward(&api, None, to, address).await
                }
                None => self.submit_locally(&api).await,
            };
            if self.is_done() {
                return Ok(());
            }
            let mut avoid = None;
            let status = api.cluster.status();
            let leader = status.leader.filter(|leader| *leader != status.node);
            if matches!(ended, AttemptResult::NotLocal) && successor.is_none() {
                if self.request.from_peer {
                    return Err(retry.final_error(router.not_leader(leader)));
                }
                if let Some((node, address)) = leader.and_then(|node| Some((node, router.address(node)?))) {
                    if router.can_use_peer_connection(&self.request) {
                        ended = self.submit_to_leader(&api, node).await;
                    }
                    if matches!(ended, AttemptResult::NotLocal) && !self.is_done() {
                        ended = self.forward(&api, Some(node), Destination::Leader, &address).await;
                    }
                    avoid = Some(node);
                }
            }
            if self.is_done() {
                return Ok(());
            }
            if self.done > before {
                // The deadline belonged to commands that are now complete. An earlier attempt may still have applied the others.
                let maybe_applied = retry.maybe_applied.take();
                retry = router.begin();
                retry.maybe_applied = maybe_applied;
            }
            match ended {
                AttemptResult::NotLocal => {}
                AttemptResult::InDoubt(reason) => retry.maybe_applied = Some(reason),
                AttemptResult::Rejected(error) => return Err(retry.final_error(error)),
            }
            if self.request.from_peer {
                // The forwarding node tracks which results it has received, and retries the rest itself.
                let error = router.not_leader(leader);
                return Err(retry.final_error(error));
            }
            let bytes = self.rest_bytes();
            router.hold(&mut retry, bytes, avoid).await?;
        }
    }

    fn rest_bytes(&self) -> usize {
        let rest = &self.batch.commands[self.done..];
        rest.iter().map(|command| command.line.len() + 1).sum()
    }

    /// Submits the remaining commands on this node.
    async fn submit_locally(&mut self, api: &Api) -> AttemptResult {
        let rest = &self.batch.commands[self.done..];
        let requests: Vec<Request> = rest.iter().map(|command| command.request.clone()).collect();
        let pending = api.cluster.submit_in_order(requests);
        let lines = stream::iter(pending).then(|result| async move { read_reply(result.await) });
        self.consume_results(api, lines.boxed()).await
    }

    /// Submits the remaining commands to the leader over the existing peer connection.
    async fn submit_to_leader(&mut self, api: &Api, leader: NodeId) -> AttemptResult {
        let rest = &self.batch.commands[self.done..];
        let requests: Vec<Request> = rest.iter().map(|command| command.request.clone()).collect();
        let pending = api.cluster.submit_in_order_to(leader, requests);
        let lines = lines_while_leading(pending, &api.router, leader, self.batch.repeatable);
        self.consume_results(api, lines).await
    }

    /// Forwards the remaining commands as an HTTP request, for cases in which the peer connection cannot be used
    /// ([`Router::can_use_peer_connection`]).
    async fn forward(&mut self, api: &Api, leader: Option<NodeId>, to: Destination, address: &str) -> AttemptResult {
        let rest = &self.batch.commands[self.done..];
        let mut body = Vec::with_capacity(self.rest_bytes());
        for command in rest {
            body.extend_from_slice(&command.line);
            body.push(b'\n');
        }
        let first = rest.first().and_then(|command| command.request.idempotency_key);
        let request = self.request.part(body.into(), first.map(|key| key.sequence.0));
        let limit = api.limits.request_time_max;
        let forwarded = forward::forward_batch(&api.environment, limit, to, address, &request);
        let forwarded = api.router.while_leading(leader, self.batch.repeatable, forwarded).await;
        match forwarded.unwrap_or_else(|| BatchForwarded::Unknown(replaced(leader.unwrap_or_default()))) {
            BatchForwarded::Streaming(lines) => {
                let lines = lines_of_leader(lines, rest.len(), &api.router, leader, self.batch.repeatable);
                self.consume_results(api, lines).await
            }
            BatchForwarded::NotApplied(reason) => {
                tracing::debug!(address, reason, "a forwarded batch was not accepted");
                AttemptResult::NotLocal
            }
            BatchForwarded::Rejected(error) => AttemptResult::Rejected(error),
            BatchForwarded::Unknown(reason) if self.batch.repeatable => AttemptResult::InDoubt(reason),
            BatchForwarded::Unknown(reason) => AttemptResult::Rejected(unknown(reason)),
        }
    }

    /// Consumes the outcomes of one attempt, and sends the results that are final.
    async fn consume_results(&mut self, api: &Api, mut lines: BoxStream<'_, CommandResult>) -> AttemptResult {
        let limit = api.limits.request_time_max;
        let mut unknown_reason: Option<String> = None;
        loop {
            let line = match timeout(&api.environment, limit, lines.next()).await {
                Ok(Some(line)) => line,
                Ok(None) => break,
                Err(_) => return AttemptResult::Rejected(too_slow(limit)),
            };
            match line {
                // The retry starts at the earlier command with an unknown outcome, and returns this result again.
                CommandResult::Completed(_) if self.batch.repeatable && unknown_reason.is_some() => {}
                CommandResult::Completed(result) => self.send_result(result).await,
                CommandResult::Unknown(reason) => {
                    if !self.batch.repeatable {
                        self.send_result(unknown(reason.clone()).to_batch_result(0)).await;
                    }
                    unknown_reason.get_or_insert(reason);
                }
                CommandResult::NotLocal | CommandResult::Rejected(_)
                    if self.batch.repeatable && unknown_reason.is_some() =>
                {
                    break;
                }
                // A retry now could apply this command before an earlier one that may still be applied.
                CommandResult::NotLocal | CommandResult::Rejected(_) if unknown_reason.is_some() => {
                    return AttemptResult::Rejected(blocked_by_unknown_outcome());
                }
                CommandResult::NotLocal => return AttemptResult::NotLocal,
                CommandResult::Rejected(error) => return AttemptResult::Rejected(error),
            }
        }
        match unknown_reason {
            Some(reason) => AttemptResult::InDoubt(reason),
            None => AttemptResult::NotLocal,
        }
    }
}

fn unknown(reason: String) -> ApiError {
    SubmitError::OutcomeUnknown(reason).into()
}

fn blocked_by_unknown_outcome() -> ApiError {
    ApiError::new(
        Code::Unavailable,
        "the command was not attempted, because an earlier command in the batch has an unknown outcome and must \
             not be overtaken; check the application's state, then send the command again",
    )
}

fn read_reply(result: Result<Reply, SubmitError>) -> CommandResult {
    let reply = match result {
        Ok(reply) => reply,
        Err(SubmitError::NotLeader { .. }) => return CommandResult::NotLocal,
        Err(SubmitError::OutcomeUnknown(reason)) => return CommandResult::Unknown(reason),
        Err(
            error @ (SubmitError::Overloaded(_)
            | SubmitError::TooLarge(_)
            | SubmitError::DiskFull(_)
            | SubmitError::Unavailable(_)),
        ) => return CommandResult::Rejected(error.into()),
    };
    let completed = |outcome, reply_bytes: Bytes| BatchAnswer {
        line: 0,
        outcome,
        index: Some(reply.index.0),
        reply: reply_bytes,
        code: None,
        detail: String::new(),
    };
    CommandResult::Completed(match reply.outcome {
        Outcome::Applied(bytes) => completed(BatchOutcome::Applied, bytes),
        Outcome::Refused(bytes) => completed(BatchOutcome::Refused, bytes),
        Outcome::Failed(failure) => codes::from_failure(&failure, reply.index).to_batch_result(0),
        Outcome::SessionExpired => codes::session_expired().to_batch_result(0),
    })
}

/// Streams the leader's replies. Once the leader is replaced, all remaining outcomes are unknown.
fn lines_while_leading<'a>(
    pending: Vec<Pending<'a, Result<Reply, SubmitError>>>,
    router: &'a Router,
    leader: NodeId,
    repeatable: bool,
) -> BoxStream<'a, CommandResult> {
    stream::unfold(
        (pending.into_iter(), false),
        move |(mut pending, is_replaced)| async move {
            let result = pending.next()?;
            let result = if is_replaced {
                None
            } else {
                router.while_leading(leader, repeatable, result).await
            };
            let is_replaced = result.is_none();
            let line = result.map_or_else(|| CommandResult::Unknown(replaced(leader)), read_reply);
            Some((line, (pending, is_replaced)))
        },
    )
    .boxed()
}

/// Streams the leader's HTTP results for `count` commands. Missing results have an unknown outcome.
fn lines_of_leader(
    lines: Lines,
    count: usize,
    router: &Router,
    leader: Option<NodeId>,
    repeatable: bool,
) -> BoxStream<'_, CommandResult> {
    stream::unfold((Some(lines), 0), move |(lines, received)| async move {
        if received == count {
            return None;
        }
        let lost = |reason: &str| format!("the leader's response was lost ({reason})");
        let reason = match lines {
            None => lost("it ended early"),
            Some(mut lines) => {
                let next = router.while_leading(leader, repeatable, lines.next()).await;
                match next {
                    Some(Ok(Some(line))) => return Some((read_line(&line), (Some(lines), received + 1))),
                    Some(Ok(None)) => lost("it ended early"),
                    Some(Err(error)) => lost(&error.to_string()),
                    None => replaced(leader.unwrap_or_default()),
                }
            }
        };
        Some((CommandResult::Unknown(reason), (None, received + 1)))
    })
    .boxed()
}

fn read_line(line: &[u8]) -> CommandResult {
    let result: BatchAnswer = match serde_json::from_slice(line) {
        Ok(result) => result,
        Err(error) => return CommandResult::Unknown(format!("the leader's response could not be parsed ({error})")),
    };
    // A result with a log index or without an error code is final.
    let Some(code) = result.code.filter(|_| result.index.is_none()) else {
        return CommandResult::Completed(result);
    };
    match code {
        Code::SessionExpired => CommandResult::Completed(result),
        code if code.outcome_unknown() => CommandResult::Unknown(result.detail),
        code if forward::is_reroutable(code) => CommandResult::NotLocal,
        code => CommandResult::Rejected(ApiError::new(code, result.detail)),
    }
}
