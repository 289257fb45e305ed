//! The header that carries a request's principal to its handler and to other nodes.

use axum::http::header::InvalidHeaderValue;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use data_encoding::HEXLOWER;
use machine::Requester;
use machine::log::codec::Codec;
use parking_lot::Mutex;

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
    let pairs = text.as_bytes().chunks(2);
    let mut bytes = Vec::with_capacity(pairs.len());
    for pair in pairs {
        bytes.push(u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()?);
    }
    Requester::from_bytes(&bytes).ok()
}

/// The last principal that was encoded for a connection. This saves only the encoding: every request is authenticated.
#[derive(Debug, Default)]
pub(crate) struct PrincipalEncoder(Mutex<Option<(Requester, HeaderValue)>>);

impl PrincipalEncoder {
    /// Returns the value of [`PRINCIPAL_HEADER`].
    pub fn encode(&self, principal: &Requester) -> Result<HeaderValue, InvalidHeaderValue> {
        let mut last = self.0.lock();
        if let Some((_, value)) = last.as_ref().filter(|(known, _)| known == principal) {
            return Ok(value.clone());
        }
        let value = HeaderValue::try_from(encode_principal(principal))?;
        *last = Some((principal.clone(), value.clone()));
        Ok(value)
    }
}
