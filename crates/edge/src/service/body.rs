//! Buffering of request bodies, with size and time limits.

use axum::body::Body;
use axum::http::{HeaderMap, header};
use bytes::{Bytes, BytesMut};
use client::wire::Code;
use environment::timeout;
use futures::FutureExt;
use http_body_util::BodyExt;
use kafka::compression::{self, Budget};

use super::Api;
use crate::codes::ApiError;
use crate::limits;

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
    let mut arrived = BodyBuffer::default();
    let mut before = 0;
    let ended = loop {
        // A small body usually arrives with the request's head, and then needs no timer.
        if before == 0
            && let Some(ended) = arrived.collect(&mut body, bytes_max).now_or_never()
        {
            break Ok(ended);
        }
        match timeout(environment, limits.body_time_max, arrived.collect(&mut body, bytes_max)).await {
            // Extend the timeout as long as a slow client makes enough progress.
            Err(_) if arrived.bytes() - before >= limits::BODY_BYTES_MIN => before = arrived.bytes(),
            ended => break ended,
        }
    };
    match ended {
        // No accepted format starts with the gzip magic bytes, so a gzip body can be detected without
        // `Content-Encoding`.
        Ok(Ok(())) => match arrived.into_bytes() {
            bytes if is_gzip || (!as_is && bytes.starts_with(&GZIP_MAGIC)) => {
                decompress(api, bytes, bytes_max, what).await
            }
            bytes => Ok(bytes),
        },
        Ok(Err(BodyError::Broken(reason))) => Err(ApiError::malformed(format!(
            "the body could not be read: {reason}; the request had no effect"
        ))),
        Ok(Err(BodyError::TooLarge(read))) => {
            // Drain the body, because closing a socket with unread data could make the client miss the error response.
            let rest = discard(&mut body, limits::DISCARD_BYTES_MAX.saturating_sub(read));
            let _ = timeout(environment, limits::DISCARD_TIME_MAX, rest).await;
            Err(too_large(what, bytes_max))
        }
        Err(_) => Err(ApiError::malformed(format!(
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
    let mut time_left = limits::DECOMPRESSION_TIME_MAX;
    let plain = api.workers.run_within(&mut time_left, move |is_expired| {
        compression::gunzip(&compressed, bytes_max, Budget::for_client(is_expired))
    });
    plain.await.map(Bytes::from).map_err(|error| {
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
}

/// The part of a body that has been received so far.
#[derive(Default)]
struct BodyBuffer {
    /// The first chunk. Most bodies have only one chunk, which then needs no copy.
    first: Bytes,
    joined: BytesMut,
}

impl BodyBuffer {
    fn bytes(&self) -> usize {
        self.first.len() + self.joined.len()
    }

    fn into_bytes(self) -> Bytes {
        if self.joined.is_empty() {
            self.first
        } else {
            self.joined.freeze()
        }
    }

    /// Reads the rest of the body. This method is cancel-safe.
    async fn collect(&mut self, body: &mut Body, bytes_max: usize) -> Result<(), BodyError> {
        while let Some(frame) = body.frame().await {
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
        Ok(())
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
