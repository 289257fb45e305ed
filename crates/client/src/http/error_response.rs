//! Interprets responses that do not have a 2xx status.

use super::HttpResponse;
use super::exchange::Failed;
use crate::wire::{Code, ErrorBody, Health, Problem};

/// Parses the problem in an error response. If the body is not a problem, builds one from the status and the start of
/// the body.
///
/// # Errors
/// Fails if a proxy reports that it got no response from the node. The node may have received the request.
pub(super) fn read_problem(response: &HttpResponse) -> Result<ErrorBody, Failed> {
    if let Ok(problem) = serde_json::from_slice(&response.body) {
        return Ok(problem);
    }
    let (address, status) = (&response.address, response.status);
    if matches!(status, 502..=504) && response.json::<Health>().is_err() {
        return Err(Failed {
            sent: true,
            timed_out: false,
            reason: format!("{address}: a proxy responded with status {status} instead of the node"),
        });
    }
    let excerpt: String = String::from_utf8_lossy(&response.body).chars().take(200).collect();
    let detail = format!("{address} responded with status {status}: {excerpt}");
    Ok(Problem {
        status,
        ..Problem::new(Code::Unrecognised, detail)
    }
    .into())
}
