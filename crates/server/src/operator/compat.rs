//! Recognizes the messages of releases up to 0.3.0, whose errors have no `reason` field.

/// Returns whether a message already shows its reason, as in `… (version_not_newer)`. Nodes still append it, for the
/// sake of released clients.
pub(super) fn ends_with_reason(message: &str) -> bool {
    let is_reason = |word: &str| word.contains('_') && word.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'_'));
    let parts = message.strip_suffix(')').and_then(|rest| rest.rsplit_once(" ("));
    parts.is_some_and(|(_, word)| is_reason(word))
}
