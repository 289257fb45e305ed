//! A Kafka client connection. Responses are sent in request order. Produce requests are pipelined, and any other
//! request waits for all earlier requests to complete.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use environment::channel::{OwnedSemaphorePermit, Semaphore, mpsc};
use environment::{BoxFuture, Stream, timeout};
use futures::FutureExt;
use futures::future::{Either, ready, select};
use kafka::limits::{REQUEST_BYTES_MAX, SIGN_IN_BYTES_MAX};
use kafka::messages::ApiVersions;
use kafka::{Api, Call, Header, Reader, Request, Wire};
use machine::kafka::{Code, KafkaError, Operation, Source};
use machine::{AclResource, Action, Caller, Catalog};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};

use super::Broker;
use super::leader_epoch::EpochPolicy;
use super::log::fetch_session::FetchSession;
use super::redirect::{Eviction, Purpose};
use crate::authenticator::{AuthenticatedClient, Sasl, TransportInfo};
use crate::limits::INPUT_BYTES;
use crate::server::error::ConnectionError;

/// A future that resolves to a response frame, which may be empty, or to the reason for closing the connection instead.
pub(super) type Response = BoxFuture<'static, Result<Vec<u8>, ConnectionError>>;

/// A pending response, and the buffer permit that its request holds until the response is written.
type PendingResponse = (Response, OwnedSemaphorePermit);

/// The state of a connection. The API handlers are methods of this type.
pub(super) struct Connection {
    pub broker: Arc<Broker>,
    pub id: machine::ConnectionId,
    /// The name of the additional listener that accepted the connection, or `None` for the main port.
    pub listener: Option<String>,
    pub transport: TransportInfo,
    pub client: AuthenticatedClient,
    /// The next expected SASL message, while authentication is in progress.
    pub sasl: Option<Sasl>,
    /// Whether SASL messages have no request header, as after version 0 of SaslHandshake.
    pub has_raw_sasl: bool,
    /// Whether authentication has failed. The connection closes after the error response is sent.
    pub is_refused: bool,
    pub fetches: FetchSession,
    pub epoch_policy: EpochPolicy,
    /// Member ids issued with `MEMBER_ID_REQUIRED` that the client has not joined with yet.
    pub offered: VecDeque<String>,
}

/// Serves a connection. An error contains the reason that the server closed it.
pub(crate) async fn serve(
    broker: &Arc<Broker>,
    listener: Option<String>,
    stream: Box<dyn Stream>,
    transport: TransportInfo,
) -> Result<(), ConnectionError> {
    let connection = Connection {
        broker: broker.clone(),
        id: broker.batcher.new_connection(),
        listener,
        has_raw_sasl: false,
        client: broker.authenticator.authenticate(&transport, None)?,
        transport,
        sasl: None,
        is_refused: false,
        fetches: FetchSession::default(),
        epoch_policy: EpochPolicy::default(),
        offered: VecDeque::new(),
    };
    let ((input, output), (responses, pending)) = (tokio::io::split(stream), mpsc::unbounded_channel());
    let reading = broker
        .stopping
        .unless_triggered(connection.read(BufReader::with_capacity(INPUT_BYTES, input), responses));
    match select(pin!(reading), pin!(write(BufWriter::new(output), pending))).await {
        Either::Left((read, writing)) => writing.await.and(read.unwrap_or(Ok(()))),
        Either::Right((written, _)) => written,
    }
}

/// Writes responses in order. A disconnect by the client is not an error.
async fn write(
    mut output: impl AsyncWrite + Unpin,
    mut pending: mpsc::UnboundedReceiver<PendingResponse>,
) -> Result<(), ConnectionError> {
    loop {
        let mut next = pin!(async {
            let (response, capacity) = pending.recv().await?;
            Some((response.await, capacity))
        });
        // Flush only if the next response is not ready, so that ready responses share one write.
        let next = match next.as_mut().now_or_never() {
            Some(next) => next,
            None if output.flush().await.is_err() => None,
            None => next.await,
        };
        match next {
            Some((Ok(frame), _permit)) => {
                if output.write_all(&frame).await.is_err() {
                    return Ok(());
                }
            }
            ended => {
                let _ = output.shutdown().await;
                return ended.map_or(Ok(()), |(reason, _)| reason.map(drop));
            }
        }
    }
}

impl Connection {
    async fn read(
        mut self,
        mut input: impl AsyncRead + Unpin,
        responses: mpsc::UnboundedSender<PendingResponse>,
    ) -> Result<(), ConnectionError> {
        let capacity = Arc::new(Semaphore::new(REQUEST_BYTES_MAX));
        let mut eviction = Eviction::default();
        while !self.is_refused
            && let Some(frame) = self.next_frame(&mut input).await?
        {
            let bytes = frame.len();
            if self.has_raw_sasl && self.sasl.is_some() {
                let response = Box::pin(ready(self.raw_sasl(&frame).await));
                let permit = capacity.clone().acquire_owned().await.map_err(std::io::Error::other)?;
                let _ = responses.send((response, permit));
                continue;
            }
            let Some((header, request)) = self.parse(frame)? else {
                break;
            };
            let permits = match request {
                Request::Produce(_) => bytes.max(REQUEST_BYTES_MAX / self.broker.limits.in_flight_max),
                _ => REQUEST_BYTES_MAX,
            };
            let permit = capacity
                .clone()
                .acquire_many_owned(permits as u32)
                .await
                .map_err(std::io::Error::other)?;
            let purpose = Purpose::of(&request);
            // A send error can be ignored, because this future is not polled again after the writer ends.
            let _ = responses.send((self.admit(header, request, bytes).await?, permit));
            if eviction.is_due(
                purpose,
                self.broker.has_successor(),
                self.broker.environment.clock.now(),
            ) {
                break;
            }
        }
        Ok(())
    }

    /// Decodes a request. Returns `None` if it is not supported, because the protocol has no response for that.
    fn parse(&self, frame: Bytes) -> Result<Option<(Header, Request)>, ConnectionError> {
        let (broker, bytes, mut reader) = (&self.broker, frame.len(), Reader::new(frame));
        let header = Header::read(&mut reader);
        let header = header.map_err(|error| ConnectionError::Protocol(format!("cannot parse a request: {error}")))?;
        let (key, version) = (header.key, header.version);
        let api = Api::of(key).map(|api| api.name).or_else(|| kafka::api_name(key));
        let client_id = &header.client[..header.client.floor_char_boundary(machine::limits::PRINCIPAL_BYTES_MAX)];
        tracing::debug!(api, version, bytes, "received a Kafka request");
        let request = match Request::read(&header, &mut reader) {
            // The body of ApiVersions is optional, because its version may be newer than any that this node knows.
            Err(_) if key == ApiVersions::API.key => Ok(Request::ApiVersions(ApiVersions::default())),
            request => request,
        };
        let api = api.unwrap_or("an unknown API");
        match request {
            Ok(request) => {
                broker.metrics.count_request(api);
                Ok(Some((header, request)))
            }
            Err(kafka::Error::Unsupported(..)) => {
                broker.metrics.unsupported.increment();
                if let Some(also) = broker.unsupported_log.happened(broker.environment.clock.now()) {
                    tracing::warn!(
                        peer = %self.transport.peer,
                        api,
                        key,
                        version,
                        ?client_id,
                        also_since_the_last_line = also,
                        "a Kafka client sent a request that is not supported, and its connection was closed"
                    );
                }
                Ok(None)
            }
            Err(error) => Err(ConnectionError::Protocol(format!(
                "cannot parse a request for version {version} of {api} from client {client_id:?}: {error}"
            ))),
        }
    }

    /// Reads the next request frame. Returns `None` if the client has disconnected or has been idle for too long.
    async fn next_frame(&self, input: &mut (impl AsyncRead + Unpin)) -> Result<Option<Bytes>, ConnectionError> {
        let Broker {
            environment,
            limits,
            authenticator,
            ..
        } = &*self.broker;
        let (silence_max, bytes_max) = if authenticator.is_admitted(&self.client) && self.sasl.is_none() {
            (limits.idle_time_max, REQUEST_BYTES_MAX)
        } else {
            (limits.head_time_max, SIGN_IN_BYTES_MAX)
        };
        let Ok(Ok(length)) = timeout(environment, silence_max, input.read_u32()).await else {
            return Ok(None);
        };
        let length = length as usize;
        if length > bytes_max {
            return Err(ConnectionError::Protocol(format!(
                "a request declares a size of {length} bytes, but the limit is {bytes_max}: check that the \
                     client uses the Kafka protocol"
            )));
        }
        // Grow the buffer as bytes arrive, instead of trusting the declared length.
        let mut frame = Vec::with_capacity(length.min(INPUT_BYTES)).limit(length);
        let rest = async { while frame.has_remaining_mut() && matches!(input.read_buf(&mut frame).await, Ok(1..)) {} };
        // The limit applies to each MiB, so that a large request can cross a slow link.
        timeout(environment, limits.frame_time_max * (1 + (length >> 20) as u32), rest)
            .await
            .map_err(|_| ConnectionError::TimedOut("the rest of a request"))?;
        Ok((!frame.has_remaining_mut()).then(|| frame.into_inner().into()))
    }

    /// Authorizes, rate-limits and dispatches a request. A client without any right can only negotiate versions
    /// and authenticate.
    async fn admit(&mut self, header: Header, request: Request, bytes: usize) -> Result<Response, ConnectionError> {
        if Purpose::of(&request) == Purpose::Handshake {
            return Ok(self.dispatch(header, request).await);
        }
        if self.sasl.is_some() {
            return Err(ConnectionError::Protocol(
                "the client has not completed SASL authentication".to_owned(),
            ));
        }
        let (authenticator, catalog) = (&self.broker.authenticator, self.broker.cluster.catalog());
        authenticator.require(&self.client, &Action::to_connect())?;
        authenticator.count_connection(&self.transport, &self.client)?;
        let permit = authenticator.quotas.acquire(&self.client, 1, bytes, &catalog).await?;
        Ok(Box::pin(self.dispatch(header, request).await.inspect(|_| drop(permit))))
    }

    async fn dispatch(&mut self, header: Header, request: Request) -> Response {
        let broker = self.broker.clone();
        macro_rules! respond {
            ($response:expr) => {
                broker.respond(&header, &$response)
            };
        }
        let frame = match request {
            Request::Produce(request) => return self.produce(header, request).await,
            Request::ApiVersions(request) => self.api_versions(header, &request),
            Request::SaslHandshake(request) => respond!(self.sasl_handshake(&header, &request)),
            Request::SaslAuthenticate(request) => {
                respond!(self.sasl_authenticate(&request.bytes).await)
            }
            Request::Metadata(request) => respond!(self.metadata(&header, request).await),
            Request::DescribeCluster(request) => respond!(self.describe_cluster(request).await),
            Request::DescribeLogDirs(request) => respond!(self.describe_log_dirs(request)),
            Request::FindCoordinator(request) => respond!(self.find_coordinator(request).await),
            Request::Fetch(request) => respond!(self.fetch(request).await),
            Request::ListOffsets(request) => respond!(self.list_offsets(request).await),
            Request::OffsetForLeaderEpoch(request) => {
                respond!(self.offset_for_leader_epoch(request).await)
            }
            Request::JoinGroup(request) => respond!(self.join_group(&header, request).await),
            Request::SyncGroup(request) => respond!(self.sync_group(request).await),
            Request::Heartbeat(request) => respond!(self.heartbeat(request).await),
            Request::LeaveGroup(request) => respond!(self.leave_group(request).await),
            Request::OffsetCommit(request) => respond!(self.offset_commit(request).await),
            Request::OffsetFetch(request) => respond!(self.offset_fetch(request).await),
            Request::OffsetDelete(request) => respond!(self.offset_delete(request).await),
            Request::ConsumerGroupHeartbeat(request) => respond!(self.consumer_heartbeat(&header, request).await),
            Request::ConsumerGroupDescribe(request) => respond!(self.describe_consumer_groups(request).await),
            Request::ShareGroupHeartbeat(_) => respond!(self.reject_share_group()),
            Request::DescribeProducers(request) => respond!(self.describe_producers(request).await),
            Request::ListGroups(request) => respond!(self.list_groups(request).await),
            Request::DescribeGroups(request) => respond!(self.describe_groups(&header, request).await),
            Request::DeleteGroups(request) => respond!(self.delete_groups(request).await),
            Request::InitProducerId(request) => respond!(self.init_producer_id(&header, request).await),
            Request::AddPartitionsToTxn(request) => {
                respond!(self.add_partitions(&header, request).await)
            }
            Request::AddOffsetsToTxn(request) => respond!(self.add_offsets(&header, request).await),
            Request::TxnOffsetCommit(request) => {
                respond!(self.txn_offset_commit(&header, request).await)
            }
            Request::EndTxn(request) => respond!(self.end_transaction(&header, request).await),
            Request::ListTransactions(request) => respond!(self.list_transactions(request).await),
            Request::DescribeTransactions(request) => {
                respond!(self.describe_transactions(request).await)
            }
            Request::CreateTopics(request) => respond!(self.create_topics(request).await),
            Request::CreatePartitions(request) => respond!(self.create_partitions(request).await),
            Request::DeleteTopics(request) => respond!(self.delete_topics(request).await),
            Request::DeleteRecords(request) => respond!(self.delete_records(request).await),
            Request::DescribeConfigs(request) => respond!(self.describe_configs(request).await),
            Request::AlterConfigs(request) => respond!(self.alter_configs(request).await),
            Request::IncrementalAlterConfigs(request) => {
                respond!(self.incremental_alter_configs(request).await)
            }
            Request::DescribeAcls(request) => respond!(self.describe_acls(request).await),
            Request::CreateAcls(request) => respond!(self.create_acls(request).await),
            Request::DeleteAcls(request) => respond!(self.delete_acls(request).await),
        };
        Box::pin(ready(Ok(frame)))
    }

    /// Checks that the client has a permission, and fails with the code `otherwise` if it does not.
    pub fn require(&self, permission: &Action<'_>, otherwise: Code) -> Result<(), KafkaError> {
        self.broker
            .authenticator
            .require(&self.client, permission)
            .map_err(|refusal| otherwise.with_reason(refusal.0.detail))
    }

    /// Checks that the client may view a resource.
    pub fn require_describe(&self, resource: AclResource, name: &str) -> Result<(), KafkaError> {
        let code = match resource {
            AclResource::Topic => Code::TOPIC_AUTHORIZATION_FAILED,
            AclResource::Group => Code::GROUP_AUTHORIZATION_FAILED,
            AclResource::Cluster => Code::CLUSTER_AUTHORIZATION_FAILED,
            AclResource::TransactionalId => Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        };
        self.require(&description(&self.broker.cluster.catalog(), resource, name), code)
    }

    /// Returns whether a list includes a resource. An omission is not recorded as a denial.
    pub fn may_describe(&self, resource: AclResource, name: &str) -> bool {
        self.broker.authenticator.is_still_allowed(
            &self.client,
            &description(&self.broker.cluster.catalog(), resource, name),
        )
    }

    pub fn caller(&self) -> Option<&Caller> {
        self.client.principal.caller.as_ref()
    }

    /// Returns a request to perform `operation` on behalf of the client.
    pub fn request(&self, operation: Operation) -> machine::kafka::Request {
        machine::kafka::Request {
            caller: self.client.principal.caller.clone(),
            operation,
        }
    }
}

/// Returns the permission to view a resource. The versions of a stream have the stream's permissions.
fn description<'a>(catalog: &'a Catalog, resource: AclResource, name: &'a str) -> Action<'a> {
    match (resource, catalog.source(name)) {
        (AclResource::Topic, Some(Source::Stream { stream, .. })) => Action::to_describe(resource, stream),
        _ => Action::to_describe(resource, name),
    }
}

/// Resolves a topic partition to the topic's source and the partition's stream name.
pub(super) fn find<'c>(
    catalog: &'c Catalog,
    topic: &'c str,
    partition: u32,
) -> Result<(Source<'c>, String), KafkaError> {
    let found = catalog
        .source(topic)
        .and_then(|source| Some((source, source.stream(partition)?)));
    found.ok_or(Code::UNKNOWN_TOPIC_OR_PARTITION.into())
}

impl Broker {
    /// Encodes the frame of a response, and counts its errors.
    pub(super) fn respond(&self, header: &Header, response: &impl Wire) -> Vec<u8> {
        let api = Api::of(header.key).map_or("", |api| api.name);
        response.visit_codes(&mut |code| self.metrics.count_error(api, code));
        header.response_frame(response)
    }
}
