//! Interprets the messages in released types that have no field for the information.

use crate::wire::Code;

/// Appends a response's code to its message, for [`response_code`]. The released variant
/// [`Error::Unavailable`](crate::Error::Unavailable) cannot gain a field for it.
pub(crate) fn describe_response(code: Code, detail: &str) -> String {
    format!("{detail} ({code})")
}

/// Returns the code that [`describe_response`] has appended to a message.
pub(crate) fn response_code(message: &str) -> Option<Code> {
    Code::from_name(message.strip_suffix(')')?.rsplit_once(" (")?.1)
}

/// Returns whether the message of an `events_trimmed` error reports lost events. Nodes also send a `reason`, but the
/// released [`Problem`](crate::wire::Problem) cannot gain a field for it.
pub(crate) fn reports_lost_events(message: &str) -> bool {
    message.contains("were lost")
}

/// Returns whether a member is not ready because of the problem `cause`. Nodes report both only as text, and can append
/// a second reason.
pub(crate) fn is_caused_by(not_ready: &str, cause: &str) -> bool {
    not_ready.starts_with(cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appended_code_is_recovered() {
        let message = describe_response(Code::NoLeader, "no leader is known (node 2)");
        assert_eq!(response_code(&message), Some(Code::NoLeader));
        assert_eq!(response_code("connection refused (os error 111)"), None);
    }
}
