//! Decodes the Raft messages on a connection between nodes, so that oracles see each acknowledgement and vote at the
//! moment when a node sends it.
//!
//! The formats are those of `node::peer::frames` and `node::raft::codec`, which are released and do not change.

use std::collections::{BTreeMap, VecDeque};

use machine::log::codec::{Codec, Error, Reader};
use machine::{Index, NodeId, Term};

use super::Direction;

/// The first bytes of every connection between nodes.
pub(super) const MAGIC: &[u8] = b"SEAPEER1";
/// The size of a frame's header: the length, checksum, kind and id.
const HEADER_BYTES: usize = 4 + 4 + 1 + 8;
const APPEND: u8 = 10;
const VOTE: u8 = 11;
const APPEND_STREAM: u8 = 14;
const RESPONSE: u8 = 100;
const FAILED: u8 = 101;

/// A Raft message, at the moment when its sender has written its last byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Message {
    /// A leader sends entries.
    Append,
    /// A follower reports that its log matches the leader's.
    AppendSuccess {
        /// The leader's term.
        term: Term,
        /// The last matching entry; index 0 if there is none.
        matched: (Index, Term),
        /// Whether the request carried entries.
        has_entries: bool,
    },
    /// A node grants its vote.
    VoteGranted {
        /// The term of the election.
        term: Term,
        /// The candidate.
        candidate: NodeId,
    },
}

#[derive(Clone, Copy)]
enum Request {
    Append {
        term: Term,
        last: (Index, Term),
        has_entries: bool,
    },
    Vote {
        term: Term,
        candidate: NodeId,
    },
}

/// The decoder of one connection.
#[derive(Default)]
pub(super) struct Tap {
    /// Whether this is a connection between nodes, or `None` until the first bytes are sent.
    is_peers: Option<bool>,
    /// The incomplete frame in each direction.
    partial: [Vec<u8>; 2],
    /// Unanswered requests by id.
    calls: BTreeMap<u64, Request>,
    /// Unanswered requests of an append stream, which are answered in order. `None` on other connections.
    stream: Option<VecDeque<Request>>,
}

impl Tap {
    pub fn is_append_stream(&self) -> bool {
        self.stream.is_some()
    }

    /// Decodes bytes that one side has written, and reports each message that they complete.
    pub fn feed(&mut self, direction: Direction, bytes: &[u8], mut report: impl FnMut(Message)) {
        if self.is_peers == Some(false) {
            return;
        }
        let mut buffer = std::mem::take(&mut self.partial[direction.index()]);
        buffer.extend_from_slice(bytes);
        let mut at = 0;
        if self.is_peers.is_none() && direction == Direction::Out && buffer.len() >= MAGIC.len() {
            self.is_peers = Some(buffer.starts_with(MAGIC));
            at = MAGIC.len();
        }
        while self.is_peers == Some(true)
            && let Some((kind, id, body)) = frame(&buffer[at..])
        {
            at += HEADER_BYTES + body.len();
            let decoded = match direction {
                Direction::Out => self.request(kind, id, body),
                Direction::Back => self.response(kind, id, body),
            };
            // Ignoring a message that cannot be decoded would silently disable the oracles.
            if let Some(message) = decoded.expect("the tap decodes every Raft message") {
                report(message);
            }
        }
        buffer.drain(..at);
        self.partial[direction.index()] = buffer;
    }

    fn request(&mut self, kind: u8, id: u64, body: &[u8]) -> Result<Option<Message>, Error> {
        if !matches!(kind, APPEND | APPEND_STREAM | VOTE) {
            return Ok(None);
        }
        let reader = &mut Reader::new(body);
        let (term, candidate) = vote(reader)?;
        if kind == VOTE {
            self.calls.insert(id, Request::Vote { term, candidate });
            return Ok(None);
        }
        let mut last = Codec::decode(reader)?;
        let _committed: (Index, Term) = Codec::decode(reader)?;
        let count = reader.count()?;
        for _ in 0..count {
            last = Codec::decode(reader)?;
            let (_kind, _payload) = (u8::decode(reader)?, reader.bytes()?);
        }
        let has_entries = count > 0;
        let request = Request::Append {
            term,
            last,
            has_entries,
        };
        if kind == APPEND_STREAM {
            self.stream.get_or_insert_default().push_back(request);
        } else {
            self.calls.insert(id, request);
        }
        Ok(has_entries.then_some(Message::Append))
    }

    fn response(&mut self, kind: u8, id: u64, body: &[u8]) -> Result<Option<Message>, Error> {
        let request = match &mut self.stream {
            _ if !matches!(kind, RESPONSE | FAILED) => None,
            Some(stream) => stream.pop_front(),
            None => self.calls.remove(&id),
        };
        let reader = &mut Reader::new(body);
        match request.filter(|_| kind == RESPONSE) {
            None => Ok(None),
            Some(Request::Vote { term, candidate }) => {
                vote(reader)?;
                Ok(bool::decode(reader)?.then_some(Message::VoteGranted { term, candidate }))
            }
            Some(Request::Append {
                term,
                last,
                has_entries,
            }) => {
                let matched = match reader.byte()? {
                    1 => last,
                    2 => Codec::decode(reader)?,
                    _ => return Ok(None),
                };
                Ok(Some(Message::AppendSuccess {
                    term,
                    matched,
                    has_entries,
                }))
            }
        }
    }
}

/// Returns kind, id and body of the first frame, if it is complete.
fn frame(bytes: &[u8]) -> Option<(u8, u64, &[u8])> {
    let header = bytes.get(..HEADER_BYTES)?;
    let length = u32::from_le_bytes(header[..4].try_into().ok()?) as usize;
    let id = u64::from_le_bytes(header[9..].try_into().ok()?);
    Some((header[8], id, bytes.get(HEADER_BYTES..4 + length)?))
}

fn vote(reader: &mut Reader<'_>) -> Result<(Term, NodeId), Error> {
    let (term, node, _committed) = (u64::decode(reader)?, u64::decode(reader)?, bool::decode(reader)?);
    Ok((Term(term), NodeId(node)))
}
