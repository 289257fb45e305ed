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
use machine::kafka::{Code, Operation, Refusal, Source};
use machine::{Catalog, Right, Wish};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};

use super::Broker;
use super::fetch_session::FetchSession;
use crate::entrance::{Guest, Sasl, Shown};
use crate::limits::INPUT_BYTES;

/// A future that resolves to a response frame, which may be empty, or to the reason for closing the connection instead.
pub(super) type Response = BoxFuture<'static, Result<Vec<u8>, String>>;

/// A pending response, and the buffer permit that its request holds until the response is written.
type Turn = (Response, OwnedSemaphorePermit);

/// The state of a connection. The API handlers are methods of this type.
pub(super) struct Connection {
    pub broker: Arc<Broker>,
    pub shown: Shown,
    pub guest: Guest,
    /// The next expected SASL message, while authentication is in progress.
    pub sasl: Option<Sasl>,
    /// Whether authentication has failed. The connection closes after the error response is sent.
    pub is_refused: bool,
    pub fetches: FetchSession,
    /// Member ids issued with `MEMBER_ID_REQUIRED` that the client has not joined with yet.
    pub offered: VecDeque<String>,
}

/// Serves a connection. An error contains the reason that the server closed it.
pub(crate) async fn serve(broker: &Arc<Broker>, stream: Box<dyn Stream>, shown: Shown) -> Result<(), String> {
    let connection = Connection {
        broker: broker.clone(),
        guest: broker.doorkeeper.know(&shown, None).map_err(closes)?,
        shown,
        sasl: None,
        is_refused: false,
        fetches: FetchSession::default(),
        offered: VecDeque::new(),
    };
    let ((input, output), (turns, due)) = (tokio::io::split(stream), mpsc::unbounded_channel());
    let reading = broker
        .stopping
        .unless_said(connection.read(BufReader::with_capacity(INPUT_BYTES, input), turns));
    match select(pin!(reading), pin!(write(BufWriter::new(output), due))).await {
        Either::Left((read, writing)) => writing.await.and(read.unwrap_or(Ok(()))),
        Either::Right((written, _)) => written,
    }
}

/// Writes responses in order. A disconnect by the client is not an error.
async fn write(mut output: impl AsyncWrite + Unpin, mut due: mpsc::UnboundedReceiver<Turn>) -> Result<(), String> {
    loop {
        let mut next = pin!(async {
            let (response, room) = due.recv().await?;
            Some((response.await, room))
        });
        // Flush only if the next response is not ready, so that ready responses share one write.
        let next = match next.as_mut().now_or_never() {
            Some(next) => next,
            None if output.flush().await.is_err() => None,
            None => next.await,
        };
        match next {
            Some((Ok(frame), _room)) => {
                if output.write_all(&frame).await.is_err() {
                    return Ok(());
                }
            }
            ended => {
                let _ = output.shutdown().await;
                return ended.map_or(Ok(()), |(why, _)| why.map(drop));
            }
        }
    }
}

fn closes(refusal: crate::codes::Refusal) -> String {
    refusal.0.detail
}

impl Connection {
    async fn read(
        mut self,
        mut input: impl AsyncRead + Unpin,
        turns: mpsc::UnboundedSender<Turn>,
    ) -> Result<(), String> {
        let room = Arc::new(Semaphore::new(REQUEST_BYTES_MAX));
        let unreadable = |error| format!("cannot parse a request: {error}");
        while !self.is_refused
            && let Some(frame) = self.next_frame(&mut input).await?
        {
            let (bytes, mut reader) = (frame.len(), Reader::new(frame));
            let header = Header::read(&mut reader).map_err(unreadable)?;
            let request = match header.key == ApiVersions::API.key {
                true => Request::ApiVersions(ApiVersions {}),
                false => Request::read(&header, &mut reader).map_err(unreadable)?,
            };
            let takes = match request {
                Request::Produce(_) => bytes.max(REQUEST_BYTES_MAX / self.broker.limits.in_flight_max),
                _ => REQUEST_BYTES_MAX,
            };
            let taken = room
                .clone()
                .acquire_many_owned(takes as u32)
                .await
                .map_err(|error| error.to_string())?;
            // A send error can be ignored, because this future is not polled again after the writer ends.
            let _ = turns.send((self.admit(header, request, bytes).await?, taken));
        }
        Ok(())
    }

    /// Reads the next request frame. Returns `None` if the client has disconnected or has been idle for too long.
    async fn next_frame(&self, input: &mut (impl AsyncRead + Unpin)) -> Result<Option<Bytes>, String> {
        let Broker {
            environment,
            limits,
            doorkeeper,
            ..
        } = &*self.broker;
        let (silence_max, bytes_max) = match doorkeeper.lets_in(&self.guest) {
            true if self.sasl.is_none() => (limits.idle_time_max, REQUEST_BYTES_MAX),
            true | false => (limits.head_time_max, SIGN_IN_BYTES_MAX),
        };
        let Ok(Ok(length)) = timeout(environment, silence_max, input.read_u32()).await else {
            return Ok(None);
        };
        let length = length as usize;
        if length > bytes_max {
            return Err(format!(
                "a request declares a size of {length} bytes, but the limit is {bytes_max}: check that the \
                     client uses the Kafka protocol"
            ));
        }
        // Grow the buffer as bytes arrive, instead of trusting the declared length.
        let mut frame = Vec::with_capacity(length.min(INPUT_BYTES)).limit(length);
        let rest = async { while frame.has_remaining_mut() && matches!(input.read_buf(&mut frame).await, Ok(1..)) {} };
        timeout(environment, limits.frame_time_max, rest)
            .await
            .map_err(|_| "timed out while reading a request")?;
        Ok((!frame.has_remaining_mut()).then(|| frame.into_inner().into()))
    }

    /// Authorizes, rate-limits and dispatches a request. A client without the `See` right can only negotiate versions
    /// and authenticate.
    async fn admit(&mut self, header: Header, request: Request, bytes: usize) -> Result<Response, String> {
        if matches!(
            request,
            Request::ApiVersions(_) | Request::SaslHandshake(_) | Request::SaslAuthenticate(_)
        ) {
            return Ok(self.answer(header, request).await);
        }
        if self.sasl.is_some() {
            return Err("the client has not completed SASL authentication".to_owned());
        }
        let (doorkeeper, catalog) = (&self.broker.doorkeeper, self.broker.cluster.catalog());
        doorkeeper.require(&self.guest, &Wish::to(Right::See)).map_err(closes)?;
        doorkeeper.seat(&self.shown, &self.guest).map_err(closes)?;
        let share = doorkeeper
            .shares
            .ask(&self.guest, (1, bytes), &catalog)
            .await
            .map_err(closes)?;
        Ok(Box::pin(self.answer(header, request).await.inspect(|_| drop(share))))
    }

    async fn answer(&mut self, header: Header, request: Request) -> Response {
        let frame = match request {
            Request::Produce(request) => return self.produce(header, request).await,
            Request::ApiVersions(_) => api_versions(header),
            Request::SaslHandshake(request) => header.answer(&self.sasl_handshake(&header, &request)),
            Request::SaslAuthenticate(request) => header.answer(&self.sasl_authenticate(&request).await),
            Request::Metadata(request) => header.answer(&self.metadata(&header, request).await),
            Request::JoinGroup(request) => header.answer(&self.join_group(&header, request).await),
            Request::Fetch(request) => header.answer(&self.fetch(request).await),
            Request::ListOffsets(request) => header.answer(&self.list_offsets(request).await),
            Request::OffsetCommit(request) => header.answer(&self.offset_commit(request).await),
            Request::OffsetFetch(request) => header.answer(&self.offset_fetch(request).await),
            Request::FindCoordinator(request) => header.answer(&self.find_coordinator(request).await),
            Request::Heartbeat(request) => header.answer(&self.heartbeat(request).await),
            Request::LeaveGroup(request) => header.answer(&self.leave_group(request).await),
            Request::SyncGroup(request) => header.answer(&self.sync_group(request).await),
            Request::DescribeGroups(request) => header.answer(&self.describe_groups(request).await),
            Request::ListGroups(_) => header.answer(&self.list_groups().await),
            Request::CreateTopics(request) => header.answer(&self.create_topics(request).await),
            Request::DeleteTopics(request) => header.answer(&self.delete_topics(request).await),
            Request::DeleteRecords(request) => header.answer(&self.delete_records(request).await),
            Request::InitProducerId(request) => header.answer(&self.init_producer_id(request).await),
            Request::OffsetForLeaderEpoch(request) => header.answer(&self.offset_for_leader_epoch(request).await),
            Request::DescribeAcls(request) => header.answer(&self.describe_acls(request).await),
            Request::CreateAcls(request) => header.answer(&self.create_acls(request).await),
            Request::DeleteAcls(request) => header.answer(&self.delete_acls(request).await),
            Request::DescribeConfigs(request) => header.answer(&self.describe_configs(request).await),
            Request::AlterConfigs(request) => header.answer(&self.alter_configs(request).await),
            Request::CreatePartitions(request) => header.answer(&self.create_partitions(request).await),
            Request::DeleteGroups(request) => header.answer(&self.delete_groups(request).await),
            Request::IncrementalAlterConfigs(request) => header.answer(&self.incremental_alter_configs(request).await),
            Request::OffsetDelete(request) => header.answer(&self.offset_delete(request).await),
        };
        Box::pin(ready(Ok(frame)))
    }

    /// Checks that the client has a permission, and fails with the code `otherwise` if it does not.
    pub fn require(&self, wish: &Wish<'_>, otherwise: Code) -> Result<(), Refusal> {
        self.broker
            .doorkeeper
            .require(&self.guest, wish)
            .map_err(|refusal| otherwise.because(refusal.0.detail))
    }

    /// Returns a request to perform `operation` on behalf of the client.
    pub fn request(&self, operation: Operation) -> machine::kafka::Request {
        machine::kafka::Request {
            caller: self.guest.asker.caller.clone(),
            operation,
        }
    }
}

/// Resolves a topic partition to the topic's source and the partition's stream name.
pub(super) fn find<'c>(catalog: &'c Catalog, topic: &'c str, partition: u32) -> Result<(Source<'c>, String), Refusal> {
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
    header.answer(&response)
}
