//! Encoding and decoding of request batches without allocating a value for each request.

use std::sync::Arc;

use bytes::Bytes;

use super::{ENTRY_FORMAT, Entry, IdempotencyKey, Request, callers};
use crate::log::codec::{Codec, Error, Reader, put_varint};
use crate::{Caller, TimeMs};

/// The numbers of the two entry kinds that contain requests. They must match the table in [`Body`](crate::Body).
const REQUESTS: u64 = 2;
const REQUESTS_BY: u64 = 48;
/// The first byte of a request that has a request key. Other requests start with the tag of an `Option`, 0 or 1.
pub(super) const HAS_REQUEST_KEY: u8 = 2;

/// The maximum number of requests to preallocate for. The count in an entry is not trusted.
const REQUESTS_EXPECTED: usize = 1024;

/// Requests in their entry encoding. They are encoded once, when they are received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackedRequests {
    count: usize,
    bytes: Bytes,
    /// The caller of each request. Empty if all requests are anonymous.
    callers: Vec<Option<Arc<Caller>>>,
}

impl PackedRequests {
    /// Returns the number of requests.
    #[must_use]
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns the size of the requests in an entry, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes.len()
            + self
                .callers
                .iter()
                .flatten()
                .map(|caller| caller.bytes())
                .sum::<usize>()
    }

    /// Returns the requests, without their callers. Each has its part of [`PackedRequests::bytes`].
    pub fn sized(&self) -> impl Iterator<Item = (RequestView<'_>, usize)> {
        let mut reader = Reader::new(&self.bytes);
        self.callers().map_while(move |caller| {
            let before = reader.left();
            let request = RequestView::read(&mut reader).ok()?;
            Some((
                request,
                before - reader.left() + caller.map_or(0, |caller| caller.bytes()),
            ))
        })
    }

    /// Removes and returns the first `count` requests.
    #[must_use]
    pub fn split_to(&mut self, count: usize) -> PackedRequests {
        let mut reader = Reader::new(&self.bytes);
        let count = (0..count).map_while(|_| RequestView::read(&mut reader).ok()).count();
        let end = self.bytes.len() - reader.left();
        self.count -= count;
        PackedRequests {
            count,
            bytes: self.bytes.split_to(end),
            callers: self.callers.drain(..count.min(self.callers.len())).collect(),
        }
    }

    fn callers(&self) -> impl Iterator<Item = Option<&Arc<Caller>>> + Clone {
        (0..self.count).map(|position| self.callers.get(position)?.as_ref())
    }
}

impl From<&[Request]> for PackedRequests {
    fn from(requests: &[Request]) -> Self {
        let mut out = Vec::with_capacity(requests.iter().map(Request::encoded_bytes_max).sum());
        for request in requests {
            request.encode(&mut out);
        }
        let has_callers = requests.iter().any(|request| request.caller.is_some());
        let callers = requests.iter().filter(|_| has_callers);
        PackedRequests {
            count: requests.len(),
            bytes: out.into(),
            callers: callers.map(|request| request.caller.clone()).collect(),
        }
    }
}

/// Builds an entry from encoded requests. The result is identical to the encoding of [`Body::Requests`].
#[must_use]
pub fn pack<'a>(time: TimeMs, requests: impl Iterator<Item = &'a PackedRequests> + Clone) -> Vec<u8> {
    let (mut bytes, mut count) = (0, 0);
    for packed in requests.clone() {
        bytes += packed.bytes();
        count += packed.count();
    }
    let has_callers = requests.clone().any(|packed| !packed.callers.is_empty());
    let mut out = Vec::with_capacity(bytes + 32);
    out.push(ENTRY_FORMAT);
    put_varint(if has_callers { REQUESTS_BY } else { REQUESTS }, &mut out);
    time.encode(&mut out);
    put_varint(count as u64, &mut out);
    for packed in requests.clone() {
        out.extend_from_slice(&packed.bytes);
    }
    if has_callers {
        callers::put(requests.flat_map(PackedRequests::callers), &mut out);
    }
    out
}

/// An upper bound of the size of a mark, which has no contents but may name its caller.
const MARK_BYTES_MAX: usize = 4096;

impl Entry {
    /// Returns whether an encoded entry is a mark. It decodes no commands.
    #[must_use]
    pub fn is_mark(payload: &[u8]) -> bool {
        matches!(Head::read(&mut Reader::new(payload)), Ok(None))
            && payload.len() <= MARK_BYTES_MAX
            && Entry::from_bytes(payload).is_ok_and(|entry| matches!(entry.body.bare(), crate::Body::MarkDigest))
    }

    /// Returns the kind number of an encoded entry, as listed in [`Body`](crate::Body), or `None` if the number cannot
    /// be decoded.
    #[must_use]
    pub fn kind_of(payload: &[u8]) -> Option<u64> {
        let mut reader = Reader::new(payload);
        let is_known = reader.byte().ok()? == ENTRY_FORMAT;
        reader.varint().ok().filter(|_| is_known)
    }
}

/// The header that precedes the requests of an entry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Head {
    pub time: TimeMs,
    pub count: usize,
    /// Whether the requests are followed by their callers.
    has_callers: bool,
}

impl Head {
    /// Reads the header of a request entry. Returns `None` for any other kind of entry.
    pub fn read(reader: &mut Reader<'_>) -> Result<Option<Head>, Error> {
        if reader.byte()? != ENTRY_FORMAT {
            return Ok(None);
        }
        let are_called = match reader.varint()? {
            REQUESTS => false,
            REQUESTS_BY => true,
            _ => return Ok(None),
        };
        Ok(Some(Head {
            time: TimeMs::decode(reader)?,
            count: reader.count()?,
            has_callers: are_called,
        }))
    }

    /// Reads the requests that follow the header.
    pub fn requests<'a>(self, reader: &mut Reader<'a>) -> Result<Vec<RequestView<'a>>, Error> {
        let mut requests = Vec::with_capacity(self.count.min(REQUESTS_EXPECTED));
        let mut names = ["", ""];
        for _ in 0..self.count {
            let request = RequestView::read_after(reader, names)?;
            names = [request.application, request.command];
            requests.push(request);
        }
        if self.has_callers {
            let callers = callers::read(reader, self.count)?;
            for (request, caller) in requests.iter_mut().zip(callers) {
                request.caller = caller;
            }
        }
        Ok(requests)
    }
}

/// A request that borrows its strings and payload from an encoded entry.
#[derive(Debug)]
pub struct RequestView<'a> {
    /// See [`Request::caller`].
    pub caller: Option<Arc<Caller>>,
    /// See [`Request::idempotency_key`].
    pub idempotency_key: Option<IdempotencyKey>,
    /// See [`Request::request_key`].
    pub request_key: Option<&'a str>,
    /// See [`Request::application`].
    pub application: &'a str,
    /// See [`Request::command`].
    pub command: &'a str,
    /// See [`Request::version`].
    pub version: u16,
    /// See [`Request::payload`].
    pub payload: &'a [u8],
}

impl<'a> RequestView<'a> {
    /// Returns the requests of an entry in apply order, or `None` for any other kind of entry.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn all(payload: &'a [u8]) -> Result<Option<Vec<Self>>, Error> {
        // Raft's own entries, such as the first entry of a new leader, have an empty payload.
        if payload.is_empty() {
            return Ok(None);
        }
        let mut reader = Reader::new(payload);
        match Head::read(&mut reader)? {
            Some(head) => head.requests(&mut reader).map(Some),
            None => Ok(None),
        }
    }

    /// Returns whether `payload` is an entry that contains requests.
    #[must_use]
    pub fn is_request_entry(payload: &[u8]) -> bool {
        matches!(Head::read(&mut Reader::new(payload)), Ok(Some(_)))
    }

    /// Reads the next request.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn read(reader: &mut Reader<'a>) -> Result<Self, Error> {
        RequestView::read_after(reader, ["", ""])
    }

    /// Like [`RequestView::read`], given the previous request's application and command. They usually repeat.
    #[inline(always)]
    fn read_after(reader: &mut Reader<'a>, [application, command]: [&'a str; 2]) -> Result<Self, Error> {
        let (idempotency_key, request_key) = read_keys(reader)?;
        Ok(RequestView {
            caller: None,
            idempotency_key,
            request_key,
            application: reader.text_like(application)?,
            command: reader.text_like(command)?,
            version: Codec::decode(reader)?,
            payload: reader.bytes()?,
        })
    }

    /// Copies the view into an owned request.
    #[must_use]
    pub fn to_request(&self) -> Request {
        Request {
            caller: self.caller.clone(),
            idempotency_key: self.idempotency_key,
            request_key: self.request_key.map(Box::from),
            application: self.application.to_owned(),
            command: self.command.to_owned(),
            version: self.version,
            payload: Bytes::copy_from_slice(self.payload),
        }
    }
}

/// Reads a request's position in its session, or its request key.
#[inline(always)]
pub(super) fn read_keys<'a>(reader: &mut Reader<'a>) -> Result<(Option<IdempotencyKey>, Option<&'a str>), Error> {
    match reader.byte()? {
        0 => Ok((None, None)),
        1 => Ok((Some(Codec::decode(reader)?), None)),
        HAS_REQUEST_KEY => Ok((None, Some(reader.text()?))),
        _ => Err(reader.invalid("a request has an unknown kind of key")),
    }
}
