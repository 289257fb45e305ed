//! Detects a connection's protocol from its first bytes, because HTTP and the binary protocol share a port.

use std::io;

use bytes::{Bytes, BytesMut};
use client::wire::frames::MAGIC;
use credentials::TLS_FIRST_BYTE;
use environment::Stream;
use tokio::io::AsyncReadExt;

/// The protocol that the first bytes indicate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// The binary client protocol. Its magic number has been read.
    Frames,
    /// HTTP, or something similar enough for the HTTP parser to report the error.
    Http,
    /// TLS, which wraps one of the other protocols.
    Secure,
    /// An unrecognized protocol, with a description for the error message.
    Unknown(&'static str),
    /// The connection closed before it sent any data.
    Nothing,
}

/// Reads until the protocol is known, and returns it with the bytes that were consumed.
///
/// # Errors
/// Returns any error from reading the connection.
pub(crate) async fn sniff(stream: &mut dyn Stream) -> io::Result<(Protocol, Bytes)> {
    let mut read = BytesMut::with_capacity(MAGIC.len());
    loop {
        if let Some(protocol) = detect(&read) {
            return Ok((protocol, read.freeze()));
        }
        let missing = MAGIC.len() - read.len();
        let mut buffer = [0; MAGIC.len()];
        let count = stream.read(&mut buffer[..missing]).await?;
        if count == 0 {
            let protocol = if read.is_empty() {
                Protocol::Nothing
            } else {
                Protocol::Unknown("it closed before sending eight bytes")
            };
            return Ok((protocol, read.freeze()));
        }
        read.extend_from_slice(&buffer[..count]);
    }
}

/// Returns the protocol as soon as the bytes determine it, so that invalid input is rejected without waiting for eight
/// bytes.
pub(crate) fn detect(read: &[u8]) -> Option<Protocol> {
    let magic_so_far = MAGIC.starts_with(read);
    if read.len() == MAGIC.len() && magic_so_far {
        return Some(Protocol::Frames);
    }
    if read.first() == Some(&TLS_FIRST_BYTE) {
        return Some(Protocol::Secure);
    }
    let family = &MAGIC[..MAGIC.len() - 1];
    if read.len() == MAGIC.len() && read.starts_with(family) {
        return Some(Protocol::Unknown(
            "it uses a version of Seachange's client protocol that this binary does not support",
        ));
    }
    let method = read.split(|byte| *byte == b' ').next().unwrap_or_default();
    let is_method = method.iter().all(|byte| byte.is_ascii_alphabetic() || *byte == b'-');
    if !read.is_empty() && (method.is_empty() || !is_method) {
        return Some(Protocol::Unknown(
            "it does not begin with an HTTP request or with Seachange's client protocol",
        ));
    }
    (read.len() == MAGIC.len()).then_some(Protocol::Http)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_protocol_as_early_as_possible() {
        let check = |bytes: &[u8], expected: Option<&str>| {
            let judged = detect(bytes).map(|protocol| match protocol {
                Protocol::Frames => "frames",
                Protocol::Http => "http",
                Protocol::Secure => "secure",
                Protocol::Unknown(_) => "unknown",
                Protocol::Nothing => "nothing",
            });
            assert_eq!(judged, expected, "{bytes:?}");
        };
        check(b"", None);
        check(b"SEACHNG", None);
        check(b"SEACHNG1", Some("frames"));
        check(b"SEACHNG2", Some("unknown"));
        check(b"GET / HT", Some("http"));
        check(b"PROPFIND", Some("http"));
        check(b"M-SEARCH", Some("http"));
        check(b"GE", None);
        check(b" GET / H", Some("unknown"));
        check(b"\x16\x03", Some("secure"));
        check(b"\0", Some("unknown"));
        check(b"GET{/ HT", Some("unknown"));
    }
}
