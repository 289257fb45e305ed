//! JSON pointers (RFC 6901).

/// Returns the unescaped reference tokens of a pointer, or `None` if it is malformed.
pub fn tokens(pointer: &str) -> Option<Vec<String>> {
    let mut parts = pointer.split('/');
    let has_valid_escapes = pointer.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']));
    let unescape = |token: &str| token.replace("~1", "/").replace("~0", "~");
    (parts.next() == Some("") && has_valid_escapes).then(|| parts.map(unescape).collect())
}

/// Returns `pointer` with one more reference token.
pub fn join(pointer: &str, token: &str) -> String {
    [pointer, "/", &token.replace('~', "~0").replace('/', "~1")].concat()
}

/// Parses an array index, which has no sign and no leading zeros.
pub fn index(token: &str) -> Option<usize> {
    let is_canonical = token == "0" || token.starts_with(|first: char| matches!(first, '1'..='9'));
    token.parse().ok().filter(|_| is_canonical)
}
