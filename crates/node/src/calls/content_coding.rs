//! Decodes the responses of servers that compress although the request did not ask for it.

use std::io::Read;

use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use machine::calls::Response;
use machine::limits::CALL_RESPONSE_BYTES_MAX;

const CODING_CHARS_MAX: usize = 32;

/// Replaces the body with its content. The body of an unknown coding retains its header, and a damaged one counts as truncated.
pub(super) fn decode(coding: &[u8], response: &mut Response) {
    let body = &response.body[..];
    let decoder: Box<dyn Read> = match (&coding.to_ascii_lowercase()[..], body) {
        (b"gzip" | b"x-gzip", [0x1f, 0x8b, ..]) => Box::new(MultiGzDecoder::new(body)),
        (b"deflate", [method, ..]) if method & 0x0f == 8 => Box::new(ZlibDecoder::new(body)),
        // Some servers omit the zlib wrapper (RFC 9110, section 8.4.1.2).
        (b"deflate", [_, ..]) => Box::new(DeflateDecoder::new(body)),
        (b"gzip" | b"x-gzip" | b"identity", _) | (_, []) => return,
        (unknown, _) => {
            let name = String::from_utf8_lossy(unknown)
                .chars()
                .take(CODING_CHARS_MAX)
                .collect();
            return drop(response.headers.insert("content-encoding".to_owned(), name));
        }
    };
    let mut content = Vec::new();
    let read = decoder
        .take(CALL_RESPONSE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut content);
    response.is_truncated |= read.is_err() || content.len() > CALL_RESPONSE_BYTES_MAX;
    content.truncate(CALL_RESPONSE_BYTES_MAX);
    response.body = content.into();
}

#[cfg(test)]
mod tests {
    use flate2::bufread::{DeflateEncoder, GzEncoder, ZlibEncoder};

    use super::*;

    fn check(coding: &str, mut encoded: impl Read, content: &[u8], is_truncated: bool) {
        let mut body = Vec::new();
        encoded.read_to_end(&mut body).unwrap();
        let mut response = Response {
            status: 200,
            headers: Default::default(),
            body: body.into(),
            is_truncated: false,
        };
        decode(coding.as_bytes(), &mut response);
        assert_eq!(
            (response.body == content, response.is_truncated),
            (true, is_truncated),
            "{coding}"
        );
    }

    #[test]
    fn content_is_decoded_within_the_limit() {
        let (text, large, level) = (
            &b"paid"[..],
            vec![0; CALL_RESPONSE_BYTES_MAX + 1],
            flate2::Compression::fast(),
        );
        check("GZIP", GzEncoder::new(text, level), text, false);
        check("deflate", ZlibEncoder::new(text, level), text, false);
        check("deflate", DeflateEncoder::new(text, level), text, false);
        check("gzip", GzEncoder::new(&large[..], level), &large[1..], true);
        check("gzip", GzEncoder::new(text, level).take(5), b"", true);
        check("gzip", text, text, false);
    }
}
