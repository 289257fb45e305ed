//! Chooses the protocol for commands. The binary protocol needs a connection to the leader, whereas a follower forwards
//! HTTP requests.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::wire::frames::IdempotencyKey;
use client::wire::{Code, CommandReply, SEQUENCE_HEADER, SESSION_HEADER, SessionOpened, Status};
use client::{Admin, Client, Error, HttpRequest, KeyedOutcome, RetryPolicy, escape};
use environment::Environment;
use futures::future::{Either, join_all, select};

use super::Arguments;
use crate::cli::connection::{ClusterFlags, status_of};

/// The time for which only the binary protocol is tried.
const FALLBACK_DELAY: Duration = Duration::from_millis(500);

/// A client that sends commands to the leader, or through a follower if the leader is unreachable.
#[derive(Clone)]
pub(super) struct Sender {
    pub client: Client,
    admin: Arc<Admin>,
    /// Whether commands are sent over HTTP, which does not preserve the order of concurrent requests.
    pub uses_follower: bool,
}

impl Sender {
    pub fn new(cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<Sender> {
        Ok(Sender {
            client: cluster.client(environment)?,
            admin: Arc::new(cluster.admin(environment)?),
            uses_follower: false,
        })
    }

    /// Opens a session, and chooses the protocol for its commands. If both protocols open one, the unused one expires.
    pub async fn open_session(&mut self, environment: &Environment) -> Result<u64, Error> {
        let (opened, uses_follower) = {
            let direct = pin!(self.client.open_session());
            let forwarded = pin!(open_through_follower(&self.admin, environment));
            match select(direct, forwarded).await {
                Either::Left((Err(error @ Error::Unavailable(_)), forwarded)) => (forwarded.await.ok_or(error), true),
                Either::Left((opened, _)) => (opened, false),
                Either::Right((Some(session), _)) => (Ok(session), true),
                Either::Right((None, direct)) => (direct.await, false),
            }
        };
        self.uses_follower = uses_follower && opened.is_ok();
        opened
    }

    /// Sends one command in a new session.
    pub async fn submit_one(
        &mut self,
        arguments: &Arguments,
        payload: Bytes,
        environment: &Environment,
    ) -> Result<CommandReply, Error> {
        let key = IdempotencyKey {
            session: self.open_session(environment).await?,
            sequence: 1,
            settled: 1,
        };
        match self.submit(arguments, key, payload.clone()).await? {
            KeyedOutcome::Answered(reply) => Ok(reply),
            // The client's own session is renewed automatically.
            KeyedOutcome::SessionExpired { in_doubt: false } => {
                let (app, command) = (&arguments.app, &arguments.command);
                self.client
                    .submit(app, command, arguments.payload_version, payload)
                    .await
            }
            KeyedOutcome::SessionExpired { in_doubt: true } => {
                Err(Error::OutcomeUnknown(format!("session {} has expired", key.session)))
            }
        }
    }

    /// Sends a command, which is applied at most once for its key.
    pub async fn submit(
        &self,
        arguments: &Arguments,
        key: IdempotencyKey,
        payload: Bytes,
    ) -> Result<KeyedOutcome, Error> {
        let (app, command, version) = (&arguments.app, &arguments.command, arguments.payload_version);
        if !self.uses_follower {
            return self.client.submit_with_key(key, app, command, version, payload).await;
        }
        let path = format!(
            "/v1/apps/{}/commands/{}?version={version}",
            escape(app),
            escape(command)
        );
        let request = HttpRequest::post(path, payload)
            .header("content-type", "application/octet-stream")
            .header(SESSION_HEADER, key.session.to_string())
            .header(SEQUENCE_HEADER, key.sequence.to_string());
        match self.admin.http().send(&request).await {
            Ok(response) => response.json().map(KeyedOutcome::Answered),
            // The response does not show whether an earlier attempt was applied.
            Err(error) if error.code() == Code::SessionExpired => Ok(KeyedOutcome::SessionExpired { in_doubt: true }),
            Err(error) => Err(error),
        }
    }
}

/// Returns a session if the cluster has a leader that this process cannot reach.
async fn open_through_follower(admin: &Admin, environment: &Environment) -> Option<u64> {
    environment.sleep(FALLBACK_DELAY).await;
    // The session is opened first, so that an election is not mistaken for an unreachable leader.
    let open = HttpRequest::post("/v1/sessions", "").repeat(RetryPolicy::Freely);
    let opened: SessionOpened = admin.http().send(&open).await.ok()?.json().ok()?;
    let addresses = &admin.http().options().addresses;
    let statuses = join_all(addresses.iter().map(|address| status_of(address, environment))).await;
    let statuses: Vec<Status> = statuses.into_iter().flatten().collect();
    let is_leader = |status: &Status| status.leader == Some(status.node);
    if statuses.iter().any(is_leader) {
        return None;
    }
    let leader = statuses.iter().flat_map(|it| &it.members).find(|it| it.leader)?;
    let response = status_of(&leader.http_address, environment).await;
    response.is_none().then_some(opened.session)
}
