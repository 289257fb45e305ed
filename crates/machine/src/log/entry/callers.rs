//! Encoding of the callers of an entry's requests. The callers are listed once, after all requests, because many
//! requests share a caller.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Request;
use crate::log::codec::{Codec, Error, Reader, put_varint};
use crate::{Body, Caller, Requester};

/// A batch of requests, at least one of which has an authenticated caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestsBy(pub Vec<Request>);

impl Codec for RequestsBy {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
        put(self.0.iter().map(|request| request.caller.as_ref()), out);
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let mut requests: Vec<Request> = Codec::decode(reader)?;
        let callers = read(reader, requests.len())?;
        for (request, caller) in requests.iter_mut().zip(callers) {
            request.caller = caller;
        }
        Ok(RequestsBy(requests))
    }
}

/// A request that is encoded together with its caller, for forwarding between nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestWithCaller(pub Request);

impl Codec for RequestWithCaller {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
        self.0.caller.is_some().encode(out);
        if let Some(caller) = &self.0.caller {
            caller.encode(out);
        }
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let request = Request::decode(reader)?;
        let caller: Option<Caller> = Codec::decode(reader)?;
        let caller = caller.map(Arc::new);
        Ok(RequestWithCaller(Request { caller, ..request }))
    }
}

/// Appends the list of distinct callers, followed by each request's 1-based index into that list. An anonymous request
/// has index 0.
pub(super) fn put<'a>(callers: impl Iterator<Item = Option<&'a Arc<Caller>>> + Clone, out: &mut Vec<u8>) {
    let mut positions = BTreeMap::new();
    let mut listed = Vec::new();
    for caller in callers.clone().flatten() {
        positions.entry(caller).or_insert_with(|| {
            listed.push(caller);
            listed.len() as u64
        });
    }
    put_varint(listed.len() as u64, out);
    listed.iter().for_each(|caller| caller.encode(out));
    for caller in callers {
        put_varint(caller.map_or(0, |caller| positions[caller]), out);
    }
}

/// Decodes the callers of `count` requests. This is the inverse of [`put`].
pub(super) fn read(reader: &mut Reader<'_>, count: usize) -> Result<Vec<Option<Arc<Caller>>>, Error> {
    let listed: Vec<Caller> = Codec::decode(reader)?;
    let listed: Vec<Arc<Caller>> = listed.into_iter().map(Arc::new).collect();
    let one = |reader: &mut Reader<'_>| {
        let position = usize::try_from(reader.varint()?).unwrap_or(usize::MAX);
        let Some(position) = position.checked_sub(1) else {
            return Ok(None);
        };
        let caller = listed.get(position).cloned();
        caller
            .map(Some)
            .ok_or_else(|| reader.invalid("a request refers to a caller that is not listed"))
    };
    (0..count).map(|_| one(reader)).collect()
}

/// An entry body together with its requester.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attributed {
    /// The requester.
    pub by: Requester,
    /// The requested operation.
    pub body: Body,
}
