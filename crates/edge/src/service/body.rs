//! Buffering of request bodies, with limits on size, time and memory.

use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, header};
use bytes::{Bytes, BytesMut};
use client::wire::Code;
use environment::timeout;
use futures::FutureExt;
use http_body_util::BodyExt;
use kafka::compression::{self, Budget};

use super::Api;
use super::body_budget::{Charge, Pool};
use crate::codes::ApiError;
use crate::limits;

/// The size up to which a body is not charged. The connection's own buffer is larger.
const UNCHARGED_BYTES: usize = 8 << 10;
/// The declared size up to which a body uses the reserve.
const SMALL_BODY_BYTES: usize = 64 << 10;
/// The declared size up to which a body does not share the pool of the largest ones.
const MEDIUM_BODY_BYTES: usize = 1 << 20;
/// The time without enough progress after which an upload ends, if others wait for its memory.
pub(crate) const CONTENDED_STALL_MAX: Duration = Duration::from_secs(5);

/// The options for reading a request body.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BodyOptions<'w> {
    /// The maximum size, in bytes.
    pub bytes_max: usize,
    /// A description of the body for error messages, such as "a command's payload".
    pub what: &'w str,
    /// Whether to disable gzip auto-detection, because the body may itself be a gzip file.
    pub as_is: bool,
}

/// Reads an entire body, and decompresses it if necessary.
pub(crate) async fn read(
    api: &Api,
    headers: &HeaderMap,
    mut body: Body,
    BodyOptions { bytes_max, what, as_is }: BodyOptions<'_>,
) -> Result<Bytes, ApiError> {
    let (environment, limits) = (&api.environment, &api.limits);
    let declared = headers
        .get(header::CONTENT_LENGTH)
        .and_then(|value| value.to_str().ok())
        .and_then(|text| text.parse::<usize>().ok());
    // A client that sent `Expect` has not sent the body yet, so reject the request immediately.
    if declared.is_some_and(|bytes| bytes > bytes_max) && headers.contains_key(header::EXPECT) {
        return Err(too_large(what, bytes_max));
    }
    let is_gzip = is_gzip_encoded(headers)?;
    let is_bulk = bytes_max > limits::DOCUMENT_BODY_BYTES_MAX
        && !api.is_operator_request
        && declared.is_none_or(|bytes| bytes > SMALL_BODY_BYTES);
    let pool = match declared {
        _ if !is_bulk => &api.bodies.reserve,
        Some(..=MEDIUM_BODY_BYTES) => &api.bodies.medium,
        Some(_) | None => &api.bodies.bulk,
    };
    let mut arrived = BodyBuffer {
        declared: declared.filter(|bytes| *bytes <= bytes_max),
        ..BodyBuffer::default()
    };
    let ended = arrived.receive(api, &mut body, bytes_max, pool).await;
    match ended {
        // No accepted format starts with the gzip magic bytes, so a gzip body can be detected without
        // `Content-Encoding`.
        Ok(()) => match arrived.into_bytes() {
            bytes if is_gzip || (!as_is && bytes.starts_with(&GZIP_MAGIC)) => {
                decompress(api, bytes, bytes_max, what).await
            }
            bytes => Ok(bytes),
        },
        Err(BodyError::Broken(reason)) => Err(ApiError::malformed(format!(
            "the body could not be read: {reason}; the request had no effect"
        ))),
        Err(BodyError::TooLarge(read)) => {
            // Drain the body, because closing a socket with unread data could make the client miss the error response.
            let rest = discard(&mut body, limits::DISCARD_BYTES_MAX.saturating_sub(read));
            let _ = timeout(environment, limits::DISCARD_TIME_MAX, rest).await;
            Err(too_large(what, bytes_max))
        }
        Err(BodyError::NoMemory) => Err(no_memory()),
        Err(BodyError::Displaced) => Err(ApiError::new(
            Code::Overloaded,
            "the body has stalled while other requests need its memory, so the request had no effect: send it again",
        )),
        Err(BodyError::Stalled) => Err(ApiError::malformed(format!(
            "the body did not arrive within {} s, so the request had no effect: send it again",
            limits.body_time_max.as_secs()
        ))),
    }
}

/// The gzip magic bytes (RFC 1952, section 2.3.1).
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Returns whether `Content-Encoding` names gzip, and rejects any other encoding or combination.
fn is_gzip_encoded(headers: &HeaderMap) -> Result<bool, ApiError> {
    let mut is_gzip = false;
    for encoding in headers.get_all(header::CONTENT_ENCODING) {
        match encoding.as_bytes().to_ascii_lowercase().as_slice() {
            b"" | b"identity" => {}
            b"gzip" | b"x-gzip" if !is_gzip => is_gzip = true,
            _ => {
                let reason = format!(
                    "the content encoding {encoding:?} is not supported, so the request had no effect: send the \
                         body uncompressed, or compressed once with gzip"
                );
                return Err(ApiError::new(Code::UnsupportedMediaType, reason));
            }
        }
    }
    Ok(is_gzip)
}

/// Decompresses on a worker thread. The output has the same size limit as an uncompressed body.
async fn decompress(api: &Api, compressed: Bytes, bytes_max: usize, what: &str) -> Result<Bytes, ApiError> {
    let mut charge = Charge::default();
    let has_memory = charge.grow_to(bytes_max, &api.bodies.decompressed);
    timeout(&api.environment, api.limits.body_time_max, has_memory)
        .await
        .map_err(|_| no_memory())?;
    let mut time_left = limits::DECOMPRESSION_TIME_MAX;
    let plain = api.workers.run_within(&mut time_left, move |is_expired| {
        compression::gunzip(&compressed, bytes_max, Budget::for_client(is_expired))
    });
    plain
        .await
        .map(|plain| charge.attach_to(plain.into()))
        .map_err(|error| {
            let (code, advice) = match error {
                compression::Error::TooLarge(_) => return too_large(what, bytes_max),
                compression::Error::TooManyMembers => (Code::TooLarge, ": compress it as one member"),
                // A timeout can also mean that the node is short of CPU time, so the client may retry.
                compression::Error::Expired => (Code::Overloaded, ": retry, or send it uncompressed"),
                compression::Error::Corrupt(_) => (Code::Malformed, ""),
            };
            let reason = format!("the gzip body cannot be decompressed: {error}; the request had no effect{advice}");
            ApiError::new(code, reason)
        })
}

enum BodyError {
    Broken(String),
    TooLarge(usize),
    Stalled,
    /// The body has stalled briefly while others wait for memory.
    Displaced,
    NoMemory,
}

fn no_memory() -> ApiError {
    let reason = "other requests use the memory for request bodies, so the request had no effect: send fewer at once";
    ApiError::new(Code::Overloaded, reason)
}

/// The part of a body that has been received so far.
#[derive(Default)]
struct BodyBuffer {
    /// The first chunk. Most bodies have only one chunk, which then needs no copy.
    first: Bytes,
    joined: BytesMut,
    declared: Option<usize>,
    charge: Charge,
    /// Whether the next chunk is not read until there is memory for the previous one.
    awaits_memory: bool,
}

impl BodyBuffer {
    fn bytes(&self) -> usize {
        self.first.len() + self.joined.len()
    }

    fn into_bytes(self) -> Bytes {
        let bytes = if self.joined.is_empty() {
            self.first
        } else {
            self.joined.freeze()
        };
        self.charge.attach_to(bytes)
    }

    /// Reads the body for as long as it makes enough progress.
    async fn receive(&mut self, api: &Api, body: &mut Body, bytes_max: usize, pool: &Pool) -> Result<(), BodyError> {
        // A small body usually arrives with the request's head, and then needs no timer.
        if let Some(ended) = self.collect(body, bytes_max, pool).now_or_never() {
            return ended;
        }
        let interval = api.limits.body_time_max.min(CONTENDED_STALL_MAX);
        let mut stalled = Duration::ZERO;
        let mut before = 0;
        loop {
            let has_waited = self.awaits_memory;
            if let Ok(ended) = timeout(&api.environment, interval, self.collect(body, bytes_max, pool)).await {
                return ended;
            }
            stalled += interval;
            if self.bytes() - before >= limits::BODY_BYTES_MIN {
                before = self.bytes();
                stalled = Duration::ZERO;
            } else if stalled >= api.limits.body_time_max {
                return Err(if self.awaits_memory {
                    BodyError::NoMemory
                } else {
                    BodyError::Stalled
                });
            } else if !has_waited && !self.awaits_memory && self.bytes() > UNCHARGED_BYTES && pool.is_contended() {
                return Err(BodyError::Displaced);
            }
        }
    }

    /// Reads the rest of the body. This method is cancel-safe.
    async fn collect(&mut self, body: &mut Body, bytes_max: usize, pool: &Pool) -> Result<(), BodyError> {
        loop {
            if self.bytes() > UNCHARGED_BYTES {
                self.awaits_memory = true;
                // If many large bodies were charged in steps, each would wait with a part, and only one could stall at a time.
                let declared = self.declared.filter(|_| self.bytes() > SMALL_BODY_BYTES).unwrap_or(0);
                self.charge.grow_to(self.bytes().max(declared), pool).await;
                self.awaits_memory = false;
            }
            let Some(frame) = body.frame().await else {
                return Ok(());
            };
            let frame = frame.map_err(|error| BodyError::Broken(error.to_string()))?;
            let Ok(data) = frame.into_data() else {
                continue; // trailers
            };
            let bytes = self.bytes() + data.len();
            if bytes > bytes_max {
                return Err(BodyError::TooLarge(bytes));
            }
            if self.bytes() == 0 {
                self.first = data;
                continue;
            }
            if self.joined.is_empty() {
                self.joined.extend_from_slice(&self.first);
                self.first = Bytes::new();
            }
            self.joined.extend_from_slice(&data);
        }
    }
}

async fn discard(body: &mut Body, bytes_max: usize) {
    let mut bytes = 0;
    while bytes <= bytes_max {
        match body.frame().await {
            Some(Ok(frame)) => bytes += frame.data_ref().map_or(0, Bytes::len),
            Some(Err(_)) | None => return,
        }
    }
}

pub(super) fn too_large(what: &str, bytes_max: usize) -> ApiError {
    let detail = format!("{what} must not exceed {bytes_max} bytes; the request had no effect");
    ApiError::new(Code::TooLarge, detail)
}
