//! The binary client protocol. A connection can have many commands in flight, and their responses arrive in any order.
//!
//! One task serves each connection. It reads the available requests, submits them to the cluster, and writes all ready
//! responses at once. A log round that completes a thousand commands therefore costs one wake-up and one write.

mod answer;
mod exchange;
mod pipe;
mod together;

use std::pin::pin;
use std::sync::Arc;

use client::wire::Code;
use client::wire::frames::{
    ErrorAnswer, FromClient, FromServer, Hello, HelloAnswer, Secret, VERSION_MAX, VERSION_MIN, negotiate,
};
use client::wire::limits::HELLO_ADDRESSES_MAX;
use environment::{Environment, Stream, timeout};
use futures::future::{Either, select};
use machine::{Cluster, ClusterId, Fence, Right, Wish};

use crate::codes::Refusal;
use crate::edge::EdgeOptions;
use crate::entrance::{self, Doorkeeper, Guest, Shown};
use crate::limits::{CATCH_UP_TIME_MAX, Limits};
use crate::observe::RouteMeasures;
use crate::router::Router;
use crate::stop::Stop;
use crate::successor;
use pipe::Pipe;

/// The interval for rechecking the credentials of a client whose connection is proxied to another cluster.
const LOOK_AGAIN: std::time::Duration = std::time::Duration::from_secs(1);

/// The correlation id of frames that apply to the whole connection.
const CONNECTION: u64 = 0;

/// The route labels of the request types, for metrics and traces.
const SUBMIT: &str = "frames/submit";
const OPEN_SESSION: &str = "frames/open_session";
const GET: &str = "frames/get";

/// The server for the binary client protocol.
pub(crate) struct Frames {
    environment: Environment,
    cluster: Arc<dyn Cluster>,
    router: Arc<Router>,
    doorkeeper: Arc<Doorkeeper>,
    limits: Limits,
    stopping: Stop,
    binary: String,
    is_gateway: bool,
    /// The metrics for commands, session requests and reads.
    submits: Arc<RouteMeasures>,
    sessions: Arc<RouteMeasures>,
    gets: Arc<RouteMeasures>,
}

impl Frames {
    pub fn new(
        environment: Environment,
        cluster: Arc<dyn Cluster>,
        (router, doorkeeper): (Arc<Router>, Arc<Doorkeeper>),
        options: &EdgeOptions,
        stopping: Stop,
    ) -> Self {
        let measures = &router.observer.measures;
        Frames {
            submits: measures.route(SUBMIT),
            sessions: measures.route(OPEN_SESSION),
            gets: measures.route(GET),
            environment,
            cluster,
            router,
            doorkeeper,
            limits: options.limits.clone(),
            stopping,
            binary: options.binary.clone(),
            is_gateway: options.is_gateway,
        }
    }

    /// Serves a connection whose magic bytes have been read.
    ///
    /// # Errors
    /// Returns the reason, for logging, if the connection ended before the client closed it.
    pub async fn serve(&self, stream: Box<dyn Stream>, shown: Shown) -> Result<(), String> {
        let mut pipe = Pipe::new(stream);
        let greeted = match timeout(
            &self.environment,
            self.limits.frame_time_max,
            self.greet(&mut pipe, &shown),
        )
        .await
        {
            Ok(greeted) => greeted,
            Err(_) => Err("timed out waiting for the first frame".to_owned()),
        };
        let ended = match greeted {
            Ok((mut hello, guest)) => {
                let _connected = self.router.observer.measures.clients.hold(&hello.binary);
                let catalog = self.cluster.catalog();
                match catalog.cluster.service.successor() {
                    Some(fence) => {
                        // Forward the identity from the client's certificate. Otherwise the successor would treat the
                        // client as this node.
                        let own = hello.token.take().filter(|token| !entrance::is_passed_on(&token.0));
                        let said = || Secret(entrance::in_place_of_token(&guest.asker));
                        hello.token = Some(own.unwrap_or_else(said));
                        return self.lead_on(pipe, (hello, &guest), fence).await;
                    }
                    None => self.exchange(&mut pipe, &guest).await,
                }
            }
            Err(reason) => Err(reason),
        };
        // The remaining output explains why the connection ends. The timeout bounds the wait for a peer that does not
        // read it.
        let _ = timeout(&self.environment, self.limits.frame_time_max, pipe.close()).await;
        ended
    }

    /// Proxies the connection to the successor cluster if the client sends more data. A client that can follow the
    /// redirect in the handshake disconnects instead.
    async fn lead_on(&self, mut pipe: Pipe, (hello, guest): (Hello, &Guest), fence: &Fence) -> Result<(), String> {
        let more = {
            let more = pin!(timeout(&self.environment, self.limits.idle_time_max, pipe.more()));
            match select(more, pin!(self.stopping.said())).await {
                Either::Left((Ok(Ok(count)), _)) => count,
                Either::Left(_) | Either::Right(_) => 0,
            }
        };
        match more {
            0 => Ok(()),
            // The client reconnects, and is then served here.
            _ if !self.still_has_successor().await => Ok(()),
            _ => {
                successor::join(
                    &self.environment,
                    (fence, self.is_gateway),
                    (hello, pipe.into_parts()),
                    self.while_fresh(guest),
                )
                .await
            }
        }
    }

    /// Catches up for a limited time, and returns whether another cluster still serves. A replaying node may show a handover that
    /// was reverted since. The protocol has no hop count, so the two clusters would forward a connection to each other endlessly.
    async fn still_has_successor(&self) -> bool {
        let _ = timeout(&self.environment, CATCH_UP_TIME_MAX, self.cluster.fresh()).await;
        self.cluster.catalog().cluster.service.successor().is_some()
    }

    /// Completes when the node stops or the client's credentials become invalid. This node must check them, because the
    /// successor never sees the client's certificate.
    async fn while_fresh(&self, guest: &Guest) {
        let fresh = async {
            while self.doorkeeper.require_fresh(guest).is_ok() {
                self.environment.sleep(LOOK_AGAIN).await;
            }
        };
        self.stopping.unless_said(fresh).await;
    }

    async fn greet(&self, pipe: &mut Pipe, shown: &Shown) -> Result<(Hello, Guest), String> {
        let first = match pipe.next_frame().await {
            Ok(Some(frame)) => FromClient::decode(&frame),
            Ok(None) => return Err("the connection ended before its first frame".into()),
            Err(pipe::Error::Frame(error)) => Err(error),
            Err(pipe::Error::Io(error)) => return Err(error.to_string()),
        };
        let refusal = match first {
            Ok(FromClient::Hello(hello)) => match self.let_in(&hello, shown).await {
                Ok((answer, guest)) => {
                    pipe.push(CONNECTION, &FromServer::HelloAnswer(answer));
                    pipe.flush().await.map_err(|error| error.to_string())?;
                    return Ok((hello, guest));
                }
                Err(refusal) => refusal,
            },
            Ok(FromClient::Submit(_) | FromClient::OpenSession | FromClient::Get(_)) => {
                Refusal::malformed("the first frame must be a Hello, which specifies the client's protocol version")
            }
            Err(error) => Refusal::malformed(error.to_string()),
        };
        pipe.push(CONNECTION, &error_answer(&refusal));
        Err(refusal.0.detail)
    }

    /// Authenticates and authorizes a handshake. A gateway leaves authorization to the upstream cluster.
    async fn let_in(&self, hello: &Hello, shown: &Shown) -> Result<(HelloAnswer, Guest), Refusal> {
        let token = hello.token.as_ref().map(|token| token.0.as_str());
        if self.is_gateway {
            let guest = self
                .doorkeeper
                .at_gateway(shown, token.and_then(entrance::relayed_caller), None)?;
            shown.has_signed_in();
            return Ok((self.welcome(hello)?, guest));
        }
        self.doorkeeper.catch_up_for_token(token).await?;
        let (guest, wish) = (self.doorkeeper.greeted(shown, token)?, Wish::to(Right::See));
        self.doorkeeper.catch_up_for_right(&guest, &wish).await?;
        self.doorkeeper.require(&guest, &wish)?;
        self.doorkeeper.seat(shown, &guest)?;
        Ok((self.welcome(hello)?, guest))
    }

    fn welcome(&self, hello: &Hello) -> Result<HelloAnswer, Refusal> {
        let Some(version) = negotiate(hello.version_min, hello.version_max) else {
            return Err(Refusal::new(
                Code::VersionUnsupported,
                format!(
                    "the client supports versions {} to {} of the client protocol, but this node supports \
                         {VERSION_MIN} to {VERSION_MAX}: use a client of this node's release ({})",
                    hello.version_min, hello.version_max, self.binary
                ),
            ));
        };
        let status = self.cluster.status();
        if status.cluster.0 == 0 {
            return Err(Refusal::new(
                Code::Unavailable,
                "this node is not part of a cluster yet: wait until it has joined one, or connect to another node",
            ));
        }
        let catalog = self.cluster.catalog();
        let predecessors = &catalog.cluster.service.predecessors;
        let is_its =
            |cluster: u64| self.is_gateway || cluster == status.cluster.0 || predecessors.contains(&ClusterId(cluster));
        if let Some(wanted) = hello.cluster.filter(|wanted| !is_its(*wanted)) {
            return Err(Refusal::new(
                Code::WrongCluster,
                format!(
                    "the client belongs to cluster {wanted:016x}, but this node belongs to {:016x}: check the \
                         address",
                    status.cluster.0
                ),
            ));
        }
        // A gateway does not redirect its clients to the upstream nodes.
        let successor = catalog.cluster.service.successor().filter(|_| !self.is_gateway);
        let members = match successor {
            Some(fence) => fence.addresses.clone(),
            None => {
                let members = status.members.iter();
                members.filter_map(|member| self.router.address(member.node)).collect()
            }
        };
        let leader = match successor {
            Some(fence) => Some(successor::any_address(&self.environment, fence)),
            None => status.leader.and_then(|leader| self.router.address(leader)),
        };
        let recoveries = &catalog.cluster.members.recoveries;
        Ok(HelloAnswer {
            version,
            // Echo the client's cluster id, so that a client of a predecessor cluster accepts this node.
            cluster: hello.cluster.unwrap_or(status.cluster.0),
            node: status.node.0,
            binary: self.binary.clone(),
            leader_http: leader,
            members_http: members.into_iter().take(HELLO_ADDRESSES_MAX).collect(),
            epoch: catalog.epoch(),
            lost_behind: recoveries.last().map_or(0, |last| last.how.held.0),
        })
    }
}

/// Encodes the rejection of a connection as its first and only frame.
pub(crate) fn bare(refusal: &Refusal) -> Vec<u8> {
    let mut frame = Vec::new();
    // A short message always fits in a frame. If encoding failed, the connection would close without an explanation.
    let _ = error_answer(refusal).encode(CONNECTION, &mut frame);
    frame
}

fn error_answer(refusal: &Refusal) -> FromServer {
    FromServer::Error(ErrorAnswer {
        code: refusal.0.code,
        detail: refusal.0.detail.clone(),
        leader_http: refusal.0.leader_http.clone(),
    })
}
