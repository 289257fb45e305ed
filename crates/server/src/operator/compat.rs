//! Interprets the messages in a released [`client::Error`], which has no field for the information.

/// Returns whether a message already shows its reason, as in `… (version_not_newer)`. Nodes still append it, for the
/// sake of released clients.
pub(super) fn ends_with_reason(message: &str) -> bool {
    let is_reason = |word: &str| word.contains('_') && word.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'_'));
    let parts = message.strip_suffix(')').and_then(|rest| rest.rsplit_once(" ("));
    parts.is_some_and(|(_, word)| is_reason(word))
}

/// Returns whether a client that has received no response failed because of a certificate. The released variant
/// [`client::Error::Unavailable`] has only the text of the TLS handshake's error.
pub(super) fn is_certificate_failure(error: &client::Error) -> bool {
    error.to_string().contains("certificate")
}
