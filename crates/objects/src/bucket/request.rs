//! Timeouts and error messages for requests to a bucket.

use std::error::Error as _;
use std::time::Duration;

use environment::objects::ObjectError;
use object_store::client::HttpError;

use crate::runtime::timeout;

/// The time that the server has for a response, or for the next bytes of a download.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The rate in bytes per second below which an upload times out. Eight concurrent uploads can share a link of 1 Mbit/s.
const UPLOAD_RATE_MIN: u64 = 8 << 10;
/// The length at which a message is cut off, since a proxy may respond with a whole web page.
const MESSAGE_BYTES_MAX: usize = 600;

pub(super) fn upload_timeout(bytes: usize) -> Duration {
    RESPONSE_TIMEOUT + Duration::from_secs(bytes as u64 / UPLOAD_RATE_MIN)
}

/// A failed request.
pub(super) struct Failure {
    pub error: ObjectError,
    /// Whether the same request may succeed later.
    pub is_outage: bool,
}

fn outage(error: ObjectError) -> Failure {
    Failure { error, is_outage: true }
}

/// Sends a request for which every error, including a 404, means that the storage is unavailable.
pub(super) async fn send<T>(
    limit: Duration,
    request: impl Future<Output = object_store::Result<T>>,
) -> Result<T, Failure> {
    timeout(limit, request)
        .await
        .map_err(outage)?
        .map_err(|error| unavailable(&error))
}

/// Sends a request about an existing object. A missing object is `NotFound`, but a missing bucket is not.
pub(super) async fn send_for_object<T>(request: impl Future<Output = object_store::Result<T>>) -> Result<T, Failure> {
    timeout(RESPONSE_TIMEOUT, request)
        .await
        .map_err(outage)?
        .map_err(|error| {
            let is_bucket_missing = ["NoSuchBucket", "ContainerNotFound"]
                .iter()
                .any(|code| error.to_string().contains(code));
            match error {
                object_store::Error::NotFound { .. } if !is_bucket_missing => Failure {
                    error: ObjectError::NotFound,
                    is_outage: false,
                },
                _ => unavailable(&error),
            }
        })
}

fn unavailable(error: &object_store::Error) -> Failure {
    Failure {
        error: ObjectError::Unavailable(describe(error)),
        is_outage: is_outage(error),
    }
}

/// The library's error type for responses is private, so their status is taken from its message.
fn status_in(message: &str) -> Option<u16> {
    message.split_once("non-2xx status code: ")?.1.get(..3)?.parse().ok()
}

/// Returns whether the message of an error says that a bucket has rejected the credentials.
#[must_use]
pub fn is_denial(message: &str) -> bool {
    // S3 and OAuth token endpoints send these codes with the status 400.
    let codes = ["ExpiredToken", "InvalidToken", "TokenRefreshRequired", "invalid_grant"];
    matches!(status_in(message), Some(401 | 403)) || codes.iter().any(|code| message.contains(code))
}

fn is_outage(error: &object_store::Error) -> bool {
    let message = error.to_string();
    let causes = || std::iter::successors(error.source(), |cause| (*cause).source());
    // S3 also sends these codes with the statuses 200 and 400.
    let codes = ["InternalError", "SlowDown", "ServiceUnavailable", "RequestTimeout"];
    matches!(status_in(&message), Some(408 | 429 | 500 | 502..=599))
        || codes
            .iter()
            .any(|code| message.contains(&format!("<Code>{code}</Code>")))
        || (causes().any(|cause| cause.is::<HttpError>())
            && !causes().any(|cause| cause.to_string().contains("invalid peer certificate")))
}

/// Formats an error on one line, with the causes that its own message omits, such as "Connection refused".
pub(super) fn describe(error: &object_store::Error) -> String {
    let mut message = match error {
        object_store::Error::Generic { source, .. } | object_store::Error::NotFound { source, .. } => {
            source.to_string()
        }
        _ => error.to_string(),
    };
    for cause in std::iter::successors(error.source(), |cause| (*cause).source()) {
        let cause = cause.to_string();
        if !message.contains(&cause) {
            message = format!("{message}: {cause}");
        }
    }
    // The library's own retry settings would contradict the configured period.
    if let Some((start, rest)) = message.split_once(", max_retries: ")
        && let Some((_, cause)) = rest.split_once(" - ")
    {
        message = format!("{start}: {cause}");
    }
    // After its code and message, an error document may repeat the request's headers, which include session tokens.
    if let Some((start, document)) = message.split_once("<?xml").or(message.split_once("<Error>")) {
        let element = |name: &str| document.split_once(&format!("<{name}>"))?.1.split('<').next();
        let parts: Vec<&str> = ["Code", "Message"].into_iter().filter_map(element).collect();
        message = format!("{start}{}", parts.join(": "));
    }
    message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
    message.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn echoed_request_is_left_out() {
        let response = "403: <?xml version=\"1.0\"?>\n<Error><Code>SignatureDoesNotMatch</Code><Message>Check your \
                        key.</Message><CanonicalRequest>x-amz-security-token:hunter2</CanonicalRequest></Error>";
        let error = object_store::Error::Generic {
            store: "S3",
            source: response.into(),
        };
        assert_eq!(describe(&error), "403: SignatureDoesNotMatch: Check your key.");
    }
}
