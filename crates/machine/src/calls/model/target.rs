//! Checks that a call's path and headers cannot lead it outside the URL that the operator has configured.

use crate::limits;

/// Headers that the node sets, or that change how a server or a proxy frames or routes the request.
const RESERVED_HEADERS: [&str; 13] = [
    "connection",
    "content-length",
    "expect",
    "forwarded",
    "host",
    "idempotency-key",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "x-original-url",
    "x-rewrite-url",
];
const RESERVED_HEADER_PREFIXES: [&str; 2] = ["proxy-", "x-forwarded-"];

/// The number of times that a path is percent-decoded to find dot segments. Each proxy may decode it once.
const DECODINGS_MAX: usize = 4;

pub(super) fn check_path(path: &str) -> Result<(), String> {
    if path.len() > limits::CALL_PATH_BYTES_MAX {
        return Err(format!("`path` exceeds {} bytes", limits::CALL_PATH_BYTES_MAX));
    }
    if !(path.is_empty() || path.starts_with(['/', '?'])) || path.starts_with("//") {
        return Err("`path` must be empty, or start with one `/` or with `?`".to_owned());
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/?%[]".contains(&byte);
    if !path.bytes().all(is_allowed) {
        return Err("`path` contains a character that must be percent-encoded".to_owned());
    }
    let mut decoded = path.split('?').next().unwrap_or_default().as_bytes().to_vec();
    for _ in 0..=DECODINGS_MAX {
        if has_dot_segment(&decoded) {
            break;
        }
        let next = percent_decoded(&decoded);
        if next == decoded {
            return Ok(());
        }
        decoded = next;
    }
    Err("`path` must not contain a `.` or `..` segment, even if it is percent-encoded".to_owned())
}

/// Some servers treat a backslash as a slash, and end a segment at a semicolon, a space or a control character.
fn has_dot_segment(path: &[u8]) -> bool {
    path.split(|byte| b"/\\".contains(byte)).any(|segment| {
        let name = segment.split(|byte| b";?#".contains(byte) || *byte <= b' ').next();
        matches!(name, Some(b"." | b".."))
    })
}

fn percent_decoded(mut text: &[u8]) -> Vec<u8> {
    let digit = |byte: Option<&u8>| char::from(*byte?).to_digit(16);
    let mut decoded = Vec::with_capacity(text.len());
    while let Some((first, rest)) = text.split_first() {
        text = match (first, digit(rest.first()), digit(rest.get(1))) {
            (b'%', Some(high), Some(low)) => {
                decoded.push((high << 4 | low) as u8);
                &rest[2..]
            }
            _ => {
                decoded.push(*first);
                rest
            }
        };
    }
    decoded
}

/// Returns a header's name in lowercase, if it is an HTTP token.
pub(super) fn header_name(name: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    if name.is_empty() || name.len() > limits::NAME_BYTES_MAX || !name.bytes().all(is_allowed) {
        return Err(format!(
            "a header name must be an HTTP token of at most {} bytes",
            limits::NAME_BYTES_MAX
        ));
    }
    Ok(name.to_ascii_lowercase())
}

/// Checks a request header, whose name is in lowercase.
pub(super) fn check_header(name: &str, value: &str) -> Result<(), String> {
    // CGI and its successors do not distinguish underscores from hyphens.
    let normalized = name.replace('_', "-");
    let has_prefix = |prefix: &&str| normalized.starts_with(prefix);
    if RESERVED_HEADERS.contains(&&*normalized) || RESERVED_HEADER_PREFIXES.iter().any(has_prefix) {
        return Err(format!("a call cannot set the header {name}"));
    }
    if !value.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
        return Err(format!("the value of the header {name} must be printable ASCII"));
    }
    Ok(())
}
