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
use kafka::messages::{ApiRange, ApiVersions, ApiVersionsResponse};
use kafka::{APIS, Call, Header, Reader, Request};
use machine::kafka::{Code, KafkaError, Operation, Source};
use machine::{Action, Catalog, Right};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};

use super::Broker;
use super::fetch_session::FetchSession;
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
    pub transport: TransportInfo,
    pub client: AuthenticatedClient,
    /// The next expected SASL message, while authentication is in progress.
    pub sasl: Option<Sasl>,
    /// Whether authentication has failed. The connection closes after the error response is sent.
    pub is_refused: bool,
    pub fetches: FetchSession,
    /// Member ids issued with `MEMBER_ID_REQUIRED` that the client has not joined with yet.
    pub offered: VecDeque<String>,
}

/// Serves a connection. An error contains the reason that the server closed it.
pub(crate) async fn serve(
    broker: &Arc<Broker>,
    stream: Box<dyn Stream>,
    transport: TransportInfo,
) -> Result<(), ConnectionError> {
    let connection = Connection {
        broker: broker.clone(),
        client: broker.authenticator.authenticate(&transport, None)?,
        transport,
        sasl: None,
        is_refused: false,
        fetches: FetchSession::default(),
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
        let unreadable = |error| ConnectionError::Protocol(format!("cannot parse a request: {error}"));
        let mut eviction = Eviction::default();
        while !self.is_refused
            && let Some(frame) = self.next_frame(&mut input).await?
        {
            let (bytes, mut reader) = (frame.len(), Reader::new(frame));
            let header = Header::read(&mut reader).map_err(unreadable)?;
            tracing::debug!(
                api = header.key,
                version = header.version,
                bytes,
                "received a Kafka request"
            );
            let request = if header.key == ApiVersions::API.key {
                Request::ApiVersions(ApiVersions {})
            } else {
                Request::read(&header, &mut reader).map_err(unreadable)?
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
        timeout(environment, limits.frame_time_max, rest)
            .await
            .map_err(|_| ConnectionError::TimedOut("the rest of a request"))?;
        Ok((!frame.has_remaining_mut()).then(|| frame.into_inner().into()))
    }

    /// Authorizes, rate-limits and dispatches a request. A client without the `See` right can only negotiate versions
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
        authenticator.require(&self.client, &Action::to(Right::See))?;
        authenticator.count_connection(&self.transport, &self.client)?;
        let permit = authenticator.quotas.acquire(&self.client, 1, bytes, &catalog).await?;
        Ok(Box::pin(self.dispatch(header, request).await.inspect(|_| drop(permit))))
    }

    async fn dispatch(&mut self, header: Header, request: Request) -> Response {
        let frame = match request {
            Request::Produce(request) => return self.produce(header, request).await,
            Request::ApiVersions(_) => api_versions(header),
            Request::SaslHandshake(request) => header.response_frame(&self.sasl_handshake(&header, &request)),
            Request::SaslAuthenticate(request) => header.response_frame(&self.sasl_authenticate(&request).await),
            Request::Metadata(request) => header.response_frame(&self.metadata(&header, request).await),
            Request::JoinGroup(request) => header.response_frame(&self.join_group(&header, request).await),
            Request::Fetch(request) => header.response_frame(&self.fetch(request).await),
            Request::ListOffsets(request) => header.response_frame(&self.list_offsets(request).await),
            Request::OffsetCommit(request) => header.response_frame(&self.offset_commit(request).await),
            Request::OffsetFetch(request) => header.response_frame(&self.offset_fetch(request).await),
            Request::FindCoordinator(request) => header.response_frame(&self.find_coordinator(request).await),
            Request::Heartbeat(request) => header.response_frame(&self.heartbeat(request).await),
            Request::LeaveGroup(request) => header.response_frame(&self.leave_group(request).await),
            Request::SyncGroup(request) => header.response_frame(&self.sync_group(request).await),
            Request::DescribeGroups(request) => header.response_frame(&self.describe_groups(request).await),
            Request::ListGroups(_) => header.response_frame(&self.list_groups().await),
            Request::CreateTopics(request) => header.response_frame(&self.create_topics(request).await),
            Request::DeleteTopics(request) => header.response_frame(&self.delete_topics(request).await),
            Request::DeleteRecords(request) => header.response_frame(&self.delete_records(request).await),
            Request::InitProducerId(request) => header.response_frame(&self.init_producer_id(request).await),
            Request::OffsetForLeaderEpoch(request) => {
                header.response_frame(&self.offset_for_leader_epoch(request).await)
            }
            Request::DescribeAcls(request) => header.response_frame(&self.describe_acls(request).await),
            Request::CreateAcls(request) => header.response_frame(&self.create_acls(request).await),
            Request::DeleteAcls(request) => header.response_frame(&self.delete_acls(request).await),
            Request::DescribeConfigs(request) => header.response_frame(&self.describe_configs(request).await),
            Request::AlterConfigs(request) => header.response_frame(&self.alter_configs(request).await),
            Request::CreatePartitions(request) => header.response_frame(&self.create_partitions(request).await),
            Request::DeleteGroups(request) => header.response_frame(&self.delete_groups(request).await),
            Request::IncrementalAlterConfigs(request) => {
                header.response_frame(&self.incremental_alter_configs(request).await)
            }
            Request::OffsetDelete(request) => header.response_frame(&self.offset_delete(request).await),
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

    /// Returns a request to perform `operation` on behalf of the client.
    pub fn request(&self, operation: Operation) -> machine::kafka::Request {
        machine::kafka::Request {
            caller: self.client.principal.caller.clone(),
            operation,
        }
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

/// Builds the ApiVersions response. For an unsupported request version, it responds in version 0 so that the client can
/// retry (KIP-511).
fn api_versions(mut header: Header) -> Vec<u8> {
    let apis = APIS.iter().map(|api| ApiRange {
        key: api.key,
        min: api.min,
        max: api.max,
    });
    let mut response = ApiVersionsResponse {
        apis: apis.collect(),
        ..Default::default()
    };
    if !(0..=ApiVersions::API.max).contains(&header.version) {
        (header.version, response.code) = (0, Code::UNSUPPORTED_VERSION);
    }
    header.response_frame(&response)
}
