//! The header that carries a request's principal to its handler and to other nodes.

use axum::http::{HeaderMap, HeaderName};
use data_encoding::HEXLOWER;
use machine::Requester;
use machine::log::codec::Codec;

/// The header that names the principal. Authentication sets it for the handlers on this node. An incoming value is
/// trusted only from cluster members.
pub(crate) const PRINCIPAL_HEADER: HeaderName = HeaderName::from_static("seachange-asker");

/// Returns the principal of a request that has been authenticated.
pub(crate) fn principal_of(headers: &HeaderMap) -> Requester {
    let claimed = headers.get(PRINCIPAL_HEADER).and_then(|claimed| claimed.to_str().ok());
    let principal = claimed.and_then(decode_principal);
    principal.unwrap_or_else(|| Requester {
        caller: None,
        from: String::new(),
    })
}

/// Encodes a principal in hexadecimal, for a header that only nodes read.
pub(crate) fn encode_principal(principal: &Requester) -> String {
    HEXLOWER.encode(&principal.to_bytes())
}

pub(crate) fn decode_principal(text: &str) -> Option<Requester> {
    let digits = text.as_bytes().chunks(2).map(|pair| {
        let pair = std::str::from_utf8(pair).ok()?;
        u8::from_str_radix(pair, 16).ok()
    });
    let bytes: Option<Vec<u8>> = digits.collect();
    Requester::from_bytes(&bytes?).ok()
}
