use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use environment::channel::{mpsc, oneshot};
use environment::{Environment, Instant};

use crate::counters::Counters;
use crate::driver::{BatchOutcome, Call, Done, Driver, NewBatch, NewRequest, Operation, Response};
use crate::in_flight::{InFlightLimiter, response};
use crate::wire::frames::{Get, IdempotencyKey, Outcome, Reply, Row, Submit};
use crate::wire::{self, Code, CommandOutcome, CommandReply, Consistency, Problem};
use crate::{Counts, Error, Options, Recovery, limits};

/// A client that submits commands to a cluster with exactly-once semantics. Clones share the connections, session and
/// limits. Dropping the last clone closes the connections.
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
}

struct Inner {
    environment: Environment,
    options: Options,
    /// The channel to the driver. It is bounded by `limiter`, because every sender holds permits for its requests.
    requests: mpsc::UnboundedSender<Call>,
    limiter: InFlightLimiter,
    counters: Arc<Counters>,
}

/// One command for [`Client::submit_all`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// The name of the command in the application.
    pub name: Cow<'static, str>,
    /// The version of the payload.
    pub version: u16,
    /// The encoded payload.
    pub payload: Bytes,
}

/// The result of a submitted command, with its number of attempts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Traced {
    /// The result, as [`Client::submit`] returns it.
    pub result: Result<CommandReply, Error>,
    /// The number of times that the command was sent: 1 if there was no retry, and 0 if it was never sent.
    pub attempts: u32,
}

/// The result of [`Client::submit_with_key`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyedOutcome {
    /// The command was applied or refused, either by this call or by an earlier one with the same session and sequence
    /// number.
    Answered(CommandReply),
    /// The session has expired, or the cluster no longer has the result for this sequence number. Unless `in_doubt` is
    /// set, this call had no effect.
    SessionExpired {
        /// Whether an attempt made by this call got no response, in which case the command may have been applied.
        in_doubt: bool,
    },
}

impl fmt::Debug for Client {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Client")
            .field("options", &self.inner.options)
            .field("counts", &self.counts())
            .finish()
    }
}

impl Client {
    /// Creates a client for the cluster at the addresses in `options`. It connects and opens its session on first use.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if [`Options::check`] fails.
    pub fn connect(environment: Environment, options: Options) -> Result<Client, Error> {
        options.check()?;
        let (requests, callers) = mpsc::unbounded_channel();
        let counters = Arc::new(Counters::default());
        let driver = Driver::new(environment.clone(), options.clone(), counters.clone(), callers);
        environment.spawn("client", driver.run());
        let limiter = InFlightLimiter::new(environment.clone(), options.clone());
        Ok(Client {
            inner: Arc::new(Inner {
                environment,
                options,
                requests,
                limiter,
                counters,
            }),
        })
    }

    /// Submits a command, and retries it with the same session and sequence number until it gets a reply or the
    /// deadline passes. Dropping the future does not cancel the command.
    ///
    /// A refusal by the application is a reply, not an error.
    ///
    /// # Errors
    /// - [`Error::OutcomeUnknown`] if an attempt got no response, so the command may have been applied.
    /// - [`Error::Unavailable`] if the command is known not to have been applied.
    /// - [`Error::Problem`] if the application failed, which has no effect, or if no node can serve the request.
    pub async fn submit(
        &self,
        application: &str,
        command: &str,
        version: u16,
        payload: impl Into<Bytes>,
    ) -> Result<CommandReply, Error> {
        self.submit_traced(application, command, version, payload).await.result
    }

    /// Like [`Client::submit`], but also returns the number of attempts.
    pub async fn submit_traced(
        &self,
        application: &str,
        command: &str,
        version: u16,
        payload: impl Into<Bytes>,
    ) -> Traced {
        let submit = Submit {
            claim: None,
            application: application.to_owned(),
            command: command.to_owned(),
            version,
            payload: payload.into(),
        };
        let done = match check(application, command, &submit.payload) {
            Ok(()) => self.request(Operation::Submit(submit)).await,
            Err(error) => Done::unsent(error),
        };
        let result = done.result.and_then(into_reply).and_then(command_reply);
        self.count(&result);
        Traced {
            result,
            attempts: done.attempts,
        }
    }

    /// Submits many commands of one application, each with the same guarantees as [`Client::submit`]. This is much
    /// cheaper than separate calls, because the commands share one deadline and the caller is woken once, when all have
    /// completed. Returns the results in the order of the commands.
    ///
    /// The batch is not atomic. Commands enter the log in order unless an error occurs, and a command that is refused,
    /// fails or must be retried does not delay the others. Commands in excess of [`Options::in_flight_max`] wait until
    /// earlier ones have completed.
    ///
    /// # Errors
    /// Each result can have the errors of [`Client::submit`].
    pub async fn submit_all(&self, application: &str, commands: Vec<Command>) -> Vec<Result<CommandReply, Error>> {
        let checked: Vec<Result<(), Error>> = commands
            .iter()
            .map(|command| check(application, &command.name, &command.payload))
            .collect();
        let valid = commands.into_iter().zip(&checked);
        let valid = valid.filter_map(|(command, checked)| checked.is_ok().then_some(command));
        let mut outcomes = self.submit_batches(application, valid.collect()).await.into_iter();
        let results = checked.into_iter().map(|checked| {
            let response = checked.and_then(|()| outcomes.next().flatten().unwrap_or_else(|| Err(task_ended())));
            let result = response.and_then(into_reply).and_then(command_reply);
            self.count(&result);
            result
        });
        results.collect()
    }

    /// Submits a command with an idempotency key that the caller manages: a session from [`Client::open_session`] and a
    /// sequence number. The command is applied at most once however often it is sent, so the caller can retry it from
    /// another process. Each command must have its own sequence number.
    ///
    /// # Errors
    /// See [`Client::submit`].
    pub async fn submit_with_key(
        &self,
        idempotency_key: IdempotencyKey,
        application: &str,
        command: &str,
        version: u16,
        payload: impl Into<Bytes>,
    ) -> Result<KeyedOutcome, Error> {
        let submit = Submit {
            claim: Some(idempotency_key),
            application: application.to_owned(),
            command: command.to_owned(),
            version,
            payload: payload.into(),
        };
        let done = match check(application, command, &submit.payload) {
            Ok(()) => self.request(Operation::Forward(submit)).await,
            Err(error) => Done::unsent(error),
        };
        let in_doubt = done.in_doubt;
        let result = done.result.and_then(into_reply).and_then(|reply| match reply.outcome {
            Outcome::SessionExpired => Ok(KeyedOutcome::SessionExpired { in_doubt }),
            Outcome::Applied(_) | Outcome::Refused(_) | Outcome::Failed(_) => {
                command_reply(reply).map(KeyedOutcome::Answered)
            }
        });
        self.count(&result);
        result
    }

    /// Forwards another client's request to the leader unchanged. Nodes use this to forward requests. A request with an
    /// idempotency key is retried with that key. A request without one is never resent once it may have been received.
    ///
    /// # Errors
    /// See [`Client::submit`]. However, every reply from the cluster is returned as `Ok`, including one for an expired
    /// session.
    pub async fn forward(&self, submit: Submit) -> Result<Reply, Error> {
        check(&submit.application, &submit.command, &submit.payload)?;
        let done = self.request(Operation::Forward(submit)).await;
        let result = done.result.and_then(into_reply);
        self.count(&result);
        result
    }

    /// Opens a session for the caller to manage. The client opens its own session automatically.
    ///
    /// # Errors
    /// Returns [`Error::Unavailable`] or [`Error::Problem`].
    pub async fn open_session(&self) -> Result<u64, Error> {
        let result = match self.request(Operation::OpenSession).await.result {
            Ok(Response::Session(session)) => Ok(session),
            Ok(Response::Reply(_) | Response::Row(_)) => Err(mismatch()),
            Err(error) => Err(error),
        };
        self.count(&result);
        result
    }

    /// Reads one row by key from the leader. Returns the log index that the read reflects, and the document in the
    /// shape of the active version, or `None` if the row does not exist.
    ///
    /// The read is retried until it succeeds or the deadline passes. Many reads can be in flight on the same
    /// connection.
    ///
    /// # Errors
    /// Returns [`Error::Unavailable`], or [`Error::Problem`] if no node can serve the request, for example because the
    /// application or table is unknown.
    pub async fn get(
        &self,
        application: &str,
        table: &str,
        key: impl AsRef<[u8]>,
        consistency: Consistency,
    ) -> Result<(u64, Option<Bytes>), Error> {
        let get = Get {
            application: application.to_owned(),
            table: table.to_owned(),
            key: Bytes::copy_from_slice(key.as_ref()),
            stale: consistency == Consistency::Stale,
        };
        let names = [("application", application), ("table", table)];
        let result = match check_names(names).and_then(|()| check_key(&get.key)) {
            Ok(()) => self.request(Operation::Get(get)).await.result,
            Err(error) => Err(error),
        };
        let result = match result {
            // Copy the document, so that it does not retain the read buffer, which is usually many times larger.
            Ok(Response::Row(Row { index, document })) => {
                Ok((index, document.map(|document| Bytes::copy_from_slice(&document))))
            }
            Ok(Response::Reply(_) | Response::Session(_)) => Err(mismatch()),
            Err(error) => Err(error),
        };
        self.count(&result);
        result
    }

    /// Like [`Client::get`], but returns the document in the layout of the application version that the caller was built for.
    ///
    /// # Errors
    /// See [`Client::get`]. The code is `unknown_table` if that layout is no longer available. Nodes up to 0.3.0 reject this read.
    pub async fn get_for_version(
        &self,
        (application, version): (&str, u32),
        table: &str,
        key: impl AsRef<[u8]>,
        consistency: Consistency,
    ) -> Result<(u64, Option<Bytes>), Error> {
        self.get(application, &format!("{table}@{version}"), key, consistency)
            .await
    }

    /// Returns the counters of this client and all its clones.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.inner.counters.read()
    }

    /// Returns the cluster's latest recovery from a lost quorum, if one has occurred since this client first connected.
    /// In that case, commands that were acknowledged to this client may have been lost.
    #[must_use]
    pub fn recovery(&self) -> Option<Recovery> {
        self.inner.counters.recovery.last()
    }

    /// Returns the client's options.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.inner.options
    }

    async fn request(&self, operation: Operation) -> Done {
        let inner = &self.inner;
        inner.counters.requests.increment();
        let deadline = inner.environment.clock.now() + inner.options.deadline;
        let permits = match inner.limiter.reserve(1, operation.bytes(), deadline).await {
            Ok(permits) => permits,
            Err(error) => return Done::unsent(error),
        };
        let (responder, done) = oneshot::channel();
        let request = NewRequest {
            operation,
            deadline,
            permits,
            responder,
        };
        if inner.requests.send(Call::One(request)).is_err() {
            return Done::unsent(no_task());
        }
        response(done).await.unwrap_or_else(|| Done::unsent(task_ended()))
    }

    /// Submits commands in batches, and returns their outcomes in order.
    async fn submit_batches(&self, application: &str, commands: Vec<Command>) -> Vec<BatchOutcome> {
        let inner = &self.inner;
        inner.counters.requests.add(commands.len() as u64);
        let deadline = inner.environment.clock.now() + inner.options.deadline;
        let count_max = inner.options.in_flight_max.min(limits::TOGETHER_MAX);
        let mut commands = commands.into_iter().peekable();
        let mut waiting = Vec::new();
        while let Some(first) = commands.next() {
            let mut bytes = first.payload.len();
            let mut batch = vec![first];
            while batch.len() < count_max
                && let Some(next) =
                    commands.next_if(|next| bytes + next.payload.len() <= limits::IN_FLIGHT_BYTES_MAX / 4)
            {
                bytes += next.payload.len();
                batch.push(next);
            }
            waiting.push((
                batch.len(),
                self.enqueue_batch(application, batch, bytes, deadline).await,
            ));
        }
        let mut outcomes = Vec::new();
        for (count, waiting) in waiting {
            let before = outcomes.len();
            match waiting {
                Ok(waiting) => outcomes.extend(response(waiting).await.unwrap_or_default()),
                Err(error) => outcomes.extend((0..count).map(|_| Some(Err(error.clone())))),
            }
            outcomes.resize_with(before + count, || None);
        }
        outcomes
    }

    /// Waits for permits and passes one batch to the driver. Returns the receiver for its outcomes.
    async fn enqueue_batch(
        &self,
        application: &str,
        commands: Vec<Command>,
        bytes: usize,
        deadline: Instant,
    ) -> Result<oneshot::Receiver<Vec<BatchOutcome>>, Error> {
        let permits = self.inner.limiter.reserve(commands.len(), bytes, deadline).await?;
        let (responder, outcomes) = oneshot::channel();
        let batch = NewBatch {
            application: application.to_owned(),
            commands,
            deadline,
            permits,
            responder,
        };
        self.inner.requests.send(Call::Batch(batch)).map_err(|_| no_task())?;
        Ok(outcomes)
    }

    fn count<T>(&self, result: &Result<T, Error>) {
        if let Err(error) = result {
            self.inner.counters.failed.increment();
            if error.is_outcome_unknown() {
                self.inner.counters.unknown.increment();
            }
        }
    }
}

/// Rejects a command that exceeds the protocol's limits, so that it is not sent.
fn check(application: &str, command: &str, payload: &[u8]) -> Result<(), Error> {
    check_names([("application", application), ("command", command)])?;
    if payload.len() > wire::limits::COMMAND_BYTES_MAX {
        let text = format!(
            "the payload has {} bytes, which exceeds the limit of {} for a command: split it",
            payload.len(),
            wire::limits::COMMAND_BYTES_MAX
        );
        return Err(Error::problem(Code::TooLarge, text));
    }
    Ok(())
}

fn check_names(names: [(&str, &str); 2]) -> Result<(), Error> {
    for (what, name) in names {
        if name.len() > wire::limits::NAME_BYTES_MAX {
            let text = format!("the {what} name is too long: it has {} bytes", name.len());
            return Err(Error::problem(Code::TooLarge, text));
        }
    }
    Ok(())
}

fn check_key(key: &[u8]) -> Result<(), Error> {
    if key.len() <= wire::limits::COMMAND_BYTES_MAX {
        return Ok(());
    }
    let text = format!("the key is too long: it has {} bytes", key.len());
    Err(Error::problem(Code::TooLarge, text))
}

/// Returns the error for a driver that stopped before the request was sent.
fn no_task() -> Error {
    Error::Unavailable("the client's background task stopped because its runtime shut down".into())
}

/// Returns the error for a driver that stopped after the request may have been sent.
fn task_ended() -> Error {
    Error::OutcomeUnknown("the client's background task stopped because its runtime shut down".into())
}

fn mismatch() -> Error {
    Error::OutcomeUnknown("the response type does not match the request".into())
}

fn into_reply(response: Response) -> Result<Reply, Error> {
    match response {
        Response::Reply(reply) => Ok(reply),
        Response::Session(_) | Response::Row(_) => Err(mismatch()),
    }
}

fn command_reply(reply: Reply) -> Result<CommandReply, Error> {
    let (outcome, bytes) = match reply.outcome {
        Outcome::Applied(bytes) => (CommandOutcome::Applied, bytes),
        Outcome::Refused(bytes) => (CommandOutcome::Refused, bytes),
        Outcome::Failed(failure) => {
            let problem = Problem::new(failure.code, failure.detail).at(reply.index);
            return Err(Error::Problem(Box::new(problem)));
        }
        Outcome::SessionExpired => return Err(Error::OutcomeUnknown("the session has expired".into())),
    };
    // Copy the reply, so that it does not retain the read buffer, which is usually many times larger.
    Ok(CommandReply {
        index: reply.index,
        outcome,
        reply: Bytes::copy_from_slice(&bytes),
    })
}
