use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use client::wire::{BATCH_MEDIA_TYPE, BatchAnswer, Code};
use environment::channel::mpsc;
use environment::{BoxFuture, timeout};
use futures::future::{Either, poll_fn, select};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};

use crate::codes::ApiError;
use crate::http::feed;
use crate::limits::BATCH_CHUNK_BYTES;
use crate::service::Api;
use crate::service::body::CONTENDED_STALL_MAX;

/// The streaming response body of a batch. Polling the body drives the batch. If the client disconnects, commands that
/// are already in the log still run, but no further attempts are made.
pub(super) struct ResultStream {
    submission: Option<BoxFuture<'static, ()>>,
    waiting: mpsc::Receiver<Result<BatchAnswer, ApiError>>,
}

impl ResultStream {
    pub fn new(
        submission: impl Future<Output = ()> + Send + 'static,
        waiting: mpsc::Receiver<Result<BatchAnswer, ApiError>>,
    ) -> Self {
        ResultStream {
            submission: Some(Box::pin(submission)),
            waiting,
        }
    }

    /// Starts the response when the first outcome is known. Returns an error if the batch failed before producing any
    /// result. `holder` is given if the batch's body is charged to a pool for large uploads.
    pub async fn response(mut self, holder: Option<Api>) -> Result<Response, ApiError> {
        let missing = || {
            ApiError::new(
                Code::Internal,
                "the batch ended without a result: please report this bug",
            )
        };
        let first = poll_fn(|context| self.poll_chunk(context))
            .await
            .ok_or_else(missing)??;
        let rest = stream::unfold(self, |mut results| async move {
            let chunk = poll_fn(|context| results.poll_chunk(context)).await?;
            Some((chunk, results))
        });
        let rest = match holder {
            Some(api) => release_if_unread(api, rest.boxed()).boxed(),
            None => rest.boxed(),
        };
        let first = stream::once(async { Ok(first) });
        // An error response is possible only before the first result. A later error aborts the connection.
        let chunks = first.chain(rest);
        let headers = [
            (header::CONTENT_TYPE, BATCH_MEDIA_TYPE),
            (header::CACHE_CONTROL, "no-store"),
        ];
        Ok((headers, [feed::UNBUFFERED], Body::from_stream(chunks)).into_response())
    }

    /// Returns the results that are currently available, as NDJSON lines.
    fn poll_chunk(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, ApiError>>> {
        let mut chunk = Vec::new();
        loop {
            if let Some(submission) = &mut self.submission
                && Pin::new(submission).poll(context).is_ready()
            {
                self.submission = None;
            }
            let before = chunk.len();
            let ended = loop {
                match self.waiting.poll_recv(context) {
                    Poll::Ready(Some(Ok(result))) => {
                        if let Err(error) = serde_json::to_writer(&mut chunk, &result) {
                            return Poll::Ready(Some(Err(ApiError::new(Code::Internal, error.to_string()))));
                        }
                        chunk.push(b'\n');
                        if chunk.len() >= BATCH_CHUNK_BYTES {
                            return Poll::Ready(Some(Ok(chunk.into())));
                        }
                    }
                    Poll::Ready(Some(Err(error))) => return Poll::Ready(Some(Err(error))),
                    Poll::Ready(None) => break true,
                    Poll::Pending => break false,
                }
            };
            // Draining the channel may have unblocked the batch, so poll it again.
            if !ended && chunk.len() > before {
                continue;
            }
            return match (chunk.is_empty(), ended) {
                (false, _) => Poll::Ready(Some(Ok(chunk.into()))),
                (true, true) => Poll::Ready(None),
                (true, false) => Poll::Pending,
            };
        }
    }
}

type Chunk = Result<Bytes, ApiError>;

/// Ends a batch whose client does not read the results while other uploads wait for its memory. A task drives the batch,
/// because the server does not poll a response that it cannot write.
fn release_if_unread(api: Api, mut chunks: BoxStream<'static, Chunk>) -> impl Stream<Item = Chunk> {
    let (sender, receiver) = mpsc::channel::<Option<Chunk>>(1);
    api.environment.clone().spawn("batch-results", async move {
        loop {
            let place = match timeout(&api.environment, CONTENDED_STALL_MAX, sender.reserve()).await {
                Ok(Ok(place)) => place,
                Err(_) if !(api.bodies.bulk.is_contended() || api.bodies.medium.is_contended()) => continue,
                Ok(Err(_)) | Err(_) => return,
            };
            let Either::Left((chunk, _)) = select(chunks.next(), pin!(sender.closed())).await else {
                return;
            };
            let is_last = chunk.is_none();
            place.send(chunk);
            if is_last {
                return;
            }
        }
    });
    stream::unfold(Some(receiver), |receiver| async move {
        let mut receiver = receiver?;
        match receiver.recv().await {
            Some(chunk) => Some((chunk?, Some(receiver))),
            None => Some((Err(ApiError::new(Code::Overloaded, "the results were not read")), None)),
        }
    })
}
