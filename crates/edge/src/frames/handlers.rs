//! Request handlers for the binary client protocol.

use std::time::Duration;

use client::wire::Code;
use client::wire::frames::{Failure, FromServer, Get, Outcome, Reply, Row};
use client::wire::limits::LEADER_WAIT_MS_MAX;
use environment::{Instant, timeout};
use machine::{
    Action, BatchError, Body, ConnectionId, Consistency, Decision, Feature, Index, NodeId, Read, ReadValue, Request,
    Right, SubmitError,
};

use super::batcher::{Commands, Job};
use super::{Frames, SUBMIT};
use crate::authenticator::AuthenticatedClient;
use crate::codes::{self, ApiError};
use crate::routing::successor;
use crate::server::error::error_frame;
use crate::service::layouts::ClientVersion;
use crate::telemetry::CompletedCommand;

/// Responses, each paired with the correlation id of its request.
pub(super) type Responses = Vec<(u64, FromServer)>;

impl Frames {
    /// Executes a request or batch of commands, and returns the responses.
    pub(super) async fn handle(&self, job: Job, connection: ConnectionId, client: &AuthenticatedClient) -> Responses {
        let received = self.router.observer.now();
        let is_data_request = !matches!(job, Job::OpenSession(_) | Job::SecondHello(_));
        let (correlation, result, metrics) = match job {
            Job::Batch(commands) => {
                let (allowed, mut responses) = self.authorize_commands(commands, client);
                if !allowed.requests.is_empty() {
                    responses.append(&mut self.submit(allowed, connection, client, received).await);
                }
                self.count_data_requests(&responses, received);
                return responses;
            }
            Job::TooLarge(correlation, reason) => {
                let refusal = ApiError::from(SubmitError::TooLarge(reason));
                (correlation, Err(refusal), &self.submits)
            }
            Job::OpenSession(correlation) => (correlation, self.open_session(client).await, &self.sessions),
            Job::Get(correlation, get) => (correlation, self.get(get, client).await, &self.gets),
            Job::SecondHello(correlation) => {
                let refusal = ApiError::malformed("received a second Hello: send only one per connection");
                (correlation, Err(refusal), &self.sessions)
            }
        };
        let status = result.as_ref().map_or_else(|refusal| refusal.0.status, |_| 200);
        tracing::debug!(correlation, status, "responding");
        metrics.record(status, self.router.observer.now() - received);
        let responses = vec![(correlation, result.unwrap_or_else(|refusal| error_frame(&refusal)))];
        if is_data_request {
            self.count_data_requests(&responses, received);
        }
        responses
    }

    /// Checks a permission. Expired credentials give a retryable error, because the client may have renewed them since
    /// the handshake.
    fn require(&self, client: &AuthenticatedClient, permission: &Action<'_>) -> Result<(), ApiError> {
        self.authenticator.require(client, permission).map_err(|refusal| {
            if !self.server.security.has_expired(client.expires) {
                return refusal;
            }
            let detail = "the credentials of this connection have expired, so the request had no effect: reconnect with \
                 renewed credentials";
            ApiError::new(Code::Unavailable, detail)
        })
    }

    fn count_data_requests(&self, responses: &Responses, received: Instant) {
        let statuses = responses.iter().filter_map(|(_, response)| match response {
            // The client repeats the request at the leader, which counts it.
            FromServer::Error(error) if error.code == Code::NotLeader => None,
            FromServer::Error(error) => Some(error.code.http_status()),
            FromServer::HelloAnswer(_) | FromServer::Reply(_) | FromServer::SessionOpened(_) | FromServer::Row(_) => {
                Some(200)
            }
        });
        let took = self.router.observer.now() - received;
        self.router.data_requests.record(statuses, took);
    }

    /// Splits `commands` into the authorized commands and error responses for the rest. Denied commands never reach the
    /// log.
    fn authorize_commands(&self, mut commands: Commands, client: &AuthenticatedClient) -> (Commands, Responses) {
        let (mut refused, mut is_allowed) = (Responses::new(), Vec::with_capacity(commands.requests.len()));
        let (catalog, caller) = (self.cluster.catalog(), client.principal.caller.as_ref());
        for equal in commands.requests.chunk_by(Request::needs_same_permission) {
            let (application, command) = (equal[0].application.as_str(), equal[0].command.as_str());
            let permission = catalog.permission_to_send(caller, application, command, &equal[0].payload);
            let verdict = self.require(client, &permission.action());
            if let Err(refusal) = &verdict {
                tracing::debug!(
                    commands = equal.len(),
                    code = refusal.code().name(),
                    "commands were denied"
                );
                let correlations = &commands.correlations[is_allowed.len()..][..equal.len()];
                refused.extend(correlations.iter().map(|each| (*each, error_frame(refusal))));
                self.submits
                    .record_batch(equal.len() as u64, refusal.0.status, Duration::ZERO);
            }
            is_allowed.extend(std::iter::repeat_n(verdict.is_ok(), equal.len()));
        }
        if !refused.is_empty() {
            let all = commands.correlations.into_iter().zip(commands.requests).zip(is_allowed);
            (commands.correlations, commands.requests) = all.filter_map(|(one, is)| is.then_some(one)).unzip();
        }
        (commands, refused)
    }

    /// Submits a batch of commands after the connection's earlier ones.
    async fn submit(
        &self,
        commands: Commands,
        connection: ConnectionId,
        client: &AuthenticatedClient,
        received: Instant,
    ) -> Responses {
        let Commands {
            correlations,
            mut requests,
        } = commands;
        let catalog = self.cluster.catalog();
        let bytes = requests.iter().map(|request| request.payload.len()).sum();
        let quotas = &self.authenticator.quotas;
        // The permit is held until the responses are ready.
        let _permit = match quotas.acquire(client, requests.len(), bytes, &catalog).await {
            Ok(permit) => permit,
            Err(refusal) => {
                let refused = correlations.into_iter().map(|each| (each, error_frame(&refusal)));
                return refused.collect();
            }
        };
        if !catalog.has(Feature::Access) {
            requests.iter_mut().for_each(|request| request.caller = None);
        }
        let (replies, error) = match self.cluster.submit_batch(connection, &requests).await {
            Ok(replies) => (replies, None),
            Err(BatchError { replies, error }) => (replies, Some(error)),
        };
        let replied = requests.iter().zip(replies).map(|(request, reply)| {
            self.observe(received, request, reply.index);
            FromServer::Reply(reply_of(reply))
        });
        let mut responses: Responses = correlations.iter().copied().zip(replied).collect();
        let mut status = 200;
        if let Some(error) = error {
            let (rest, correlations) = (&requests[responses.len()..], &correlations[responses.len()..]);
            let claimed = rest.iter().all(|request| request.idempotency_key.is_some());
            let bytes = rest.iter().map(Request::encoded_bytes_max).sum();
            let refusal = Box::pin(self.redirect(error, claimed, bytes)).await;
            responses.extend(correlations.iter().map(|each| (*each, error_frame(&refusal))));
            status = refusal.0.status;
        }
        let took = self.router.observer.now() - received;
        tracing::debug!(
            commands = requests.len(),
            status,
            ?took,
            "responding to a batch of commands"
        );
        self.submits.record_batch(requests.len() as u64, status, took);
        responses
    }

    fn observe(&self, received: Instant, request: &Request, index: Index) {
        let completed = CompletedCommand {
            route: SUBMIT,
            application: &request.application,
            command: &request.command,
            status: 200,
            index: Some(index),
            requested_by_peer: false,
            leader: None,
        };
        self.router.observer.command_completed(received, None, completed);
    }

    async fn open_session(&self, client: &AuthenticatedClient) -> Result<FromServer, ApiError> {
        self.require(client, &Action::to(Right::See))?;
        let catalog = self.cluster.catalog();
        let _permit = self.authenticator.quotas.acquire(client, 1, 0, &catalog).await?;
        let body = if catalog.has(Feature::Access) {
            Body::OpenSession.requested_by(client.principal.clone())
        } else {
            Body::OpenSession
        };
        match self.cluster.propose(body).await {
            Ok(Decision::SessionOpened { session, .. }) => Ok(FromServer::SessionOpened(session.0)),
            Ok(Decision::Refused { code, reason }) => Err(codes::from_rejection(code, &reason)),
            Ok(
                decision @ (Decision::Done { .. }
                | Decision::Planned(_)
                | Decision::Registered(_)
                | Decision::Completed(_)
                | Decision::Deferred { .. }),
            ) => Err(codes::unexpected(&decision)),
            // Retrying is safe, because an unused session expires automatically.
            Err(error) => Err(Box::pin(self.redirect(error, true, 0)).await),
        }
    }

    /// Reads one row. If no leader can confirm the read, it fails immediately and the client retries here or on another
    /// node.
    async fn get(&self, get: Get, client: &AuthenticatedClient) -> Result<FromServer, ApiError> {
        let (table, version) = ClientVersion::split(&get.table, &client.principal);
        let permission = Action::within(Right::Read, &get.application, table);
        self.require(client, &permission)?;
        let quotas = &self.authenticator.quotas;
        let _permit = quotas.acquire(client, 1, 0, &self.cluster.catalog()).await?;
        let is_stale = get.stale;
        let consistency = if is_stale {
            Consistency::Stale
        } else {
            Consistency::Linearizable
        };
        let read = version.in_layout(Read::Get {
            application: get.application.clone(),
            table: table.to_owned(),
            key: get.key,
        });
        let limit = self.server.limits.request_time_max;
        let catalog = || self.cluster.catalog();
        let job = async {
            if is_stale || !successor::is_possible(&catalog().cluster.service) {
                return self.cluster.read(read, consistency).await;
            }
            loop {
                // During a takeover, the local state may lack writes that clients made in the source cluster.
                if catalog().cluster.service.may_lack_writes() {
                    self.cluster.decided().await;
                }
                let fences = catalog().cluster.service.fences;
                let response = self.cluster.read(read.clone(), consistency).await;
                let service = &catalog().cluster.service;
                if response.is_err() || service.is_latest(fences) || service.successor().is_some() {
                    return response;
                }
            }
        };
        let response = timeout(&self.server.environment, limit, job).await;
        self.authenticator.recheck(client, &permission)?;
        if let Ok(Ok(_)) = response {
            let (readers, environment) = (&self.layout_readers, &self.server.environment);
            version.record(readers, &*self.cluster, (&get.application, table), environment);
        }
        match response {
            // The read may have started after another cluster took over, but before this node learned of the takeover.
            Ok(Ok(_)) if catalog().cluster.service.successor().is_some() => Err(handed_over()),
            Ok(Ok(response)) => match response.value {
                ReadValue::Document(document) => Ok(FromServer::Row(Row {
                    index: response.index.0,
                    document,
                })),
                ReadValue::Pairs { .. }
                | ReadValue::Usage(_)
                | ReadValue::Feed { .. }
                | ReadValue::Remainders(_)
                | ReadValue::Reply(_)
                | ReadValue::Refused(_) => Err(codes::wrong_value()),
            },
            Ok(Err(error)) => Err(error.into()),
            Err(_) => Err(ApiError::new(
                Code::Timeout,
                format!("the read timed out after {limit:?}: retry here or on another node"),
            )),
        }
    }

    /// Builds the error for a failed submission, with the leader's address if the client may retry. Waits briefly for a
    /// leader to be known, because a client without an address could only poll.
    async fn redirect(&self, error: SubmitError, repeatable: bool, bytes: usize) -> ApiError {
        let leader: Option<NodeId> = match &error {
            SubmitError::NotLeader { leader } => *leader,
            SubmitError::OutcomeUnknown(_) if repeatable => None,
            SubmitError::OutcomeUnknown(_)
            | SubmitError::Overloaded(_)
            | SubmitError::TooLarge(_)
            | SubmitError::DiskFull(_)
            | SubmitError::Unavailable(_) => return error.into(),
        };
        // An unknown outcome must stay unknown, so that the client never assumes that the request had no effect.
        let in_doubt = matches!(error, SubmitError::OutcomeUnknown(_));
        let limit = self
            .server
            .limits
            .hold_max
            .min(Duration::from_millis(LEADER_WAIT_MS_MAX));
        let _ = timeout(&self.server.environment, limit, self.cluster.decided()).await;
        if self.cluster.catalog().cluster.service.successor().is_some() && !in_doubt {
            return handed_over();
        }
        match self.router.leader_http(leader, bytes, limit).await {
            Ok(address @ Some(_)) => ApiError::from(error).with_leader(address),
            Ok(None) | Err(_) if in_doubt => error.into(),
            Ok(None) => self.router.no_leader(),
            Err(refusal) => refusal,
        }
    }
}

fn handed_over() -> ApiError {
    ApiError::new(
        Code::Unavailable,
        "another cluster has taken over, so the request had no effect: reconnect to reach that cluster",
    )
}

fn reply_of(reply: machine::Reply) -> Reply {
    Reply {
        index: reply.index.0,
        outcome: match reply.outcome {
            machine::Outcome::Applied(bytes) => Outcome::Applied(bytes),
            machine::Outcome::Refused(bytes) => Outcome::Refused(bytes),
            machine::Outcome::Failed(failure) => Outcome::Failed(Failure {
                code: codes::from_failure_code(failure.code()),
                detail: failure.message(),
            }),
            machine::Outcome::SessionExpired => Outcome::SessionExpired,
        },
    }
}
