//! Encoding of openraft's types for the log and the peer protocol. The format is our own and uses explicit tags, so
//! that a new release of the library cannot change the data on disk.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use machine::log::codec::{Codec, Error, Reader};
use machine::{GroupId, Index, NodeId, Term};
use openraft::EntryPayload;
use openraft::impls::{BasicNode, leader_id_std};
use openraft::raft::AppendError;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};
use store::log::Record;

use super::types::{Entry, LogId, Membership, Payload, Types, Vote, from_log_id, to_log_id};

/// Kinds of log records.
const KIND_BLANK: u8 = 0;
const KIND_MACHINE: u8 = 1;
const KIND_MEMBERSHIP: u8 = 2;

/// The maximum encoded size of an entry's index, term, kind and length.
const ENTRY_HEADER_BYTES_MAX: usize = 32;

/// Converts an entry to a log record.
pub fn to_record(entry: Entry) -> Record {
    let (index, term) = from_log_id(&entry.log_id);
    let (kind, payload) = match entry.payload {
        EntryPayload::Blank => (KIND_BLANK, Bytes::new()),
        EntryPayload::Normal(Payload(bytes)) => (KIND_MACHINE, bytes),
        EntryPayload::Membership(membership) => (KIND_MEMBERSHIP, encode_membership(&membership)),
    };
    Record {
        index,
        term,
        kind,
        group: GroupId::FIRST,
        payload,
    }
}

/// Returns whether a record contains a state machine entry.
pub fn is_machine_entry(record: &Record) -> bool {
    record.kind == KIND_MACHINE
}

/// Converts a log record to an entry.
pub fn from_record(record: Record) -> Result<Entry, Error> {
    let invalid = |what| Error::Invalid { at: 0, what };
    if record.group != GroupId::FIRST {
        return Err(invalid("the record belongs to an unknown Raft group"));
    }
    let log_id = to_log_id(record.index, record.term).ok_or(invalid("a record has index 0"))?;
    let payload = match record.kind {
        KIND_BLANK => EntryPayload::Blank,
        KIND_MACHINE => EntryPayload::Normal(Payload(record.payload)),
        KIND_MEMBERSHIP => EntryPayload::Membership(decode_membership(&record.payload)?),
        kind => {
            return Err(Error::Unknown {
                at: 0,
                what: "kind of log record",
                number: u64::from(kind),
            });
        }
    };
    Ok(Entry { log_id, payload })
}

fn encode_membership(membership: &Membership) -> Bytes {
    let mut out = Vec::new();
    membership.get_joint_config().clone().encode(&mut out);
    let nodes: BTreeMap<u64, String> = membership.nodes().map(|(id, node)| (*id, node.addr.clone())).collect();
    nodes.encode(&mut out);
    out.into()
}

fn decode_membership(bytes: &[u8]) -> Result<Membership, Error> {
    let mut reader = Reader::new(bytes);
    let configs: Vec<BTreeSet<u64>> = Codec::decode(&mut reader)?;
    let nodes: BTreeMap<u64, String> = Codec::decode(&mut reader)?;
    reader.end()?;
    let nodes: BTreeMap<u64, BasicNode> = nodes.into_iter().map(|(id, addr)| (id, BasicNode { addr })).collect();
    Membership::new(configs, nodes).map_err(|_| Error::Invalid {
        at: 0,
        what: "the membership is inconsistent",
    })
}

fn put_log_id(id: Option<&LogId>, out: &mut Vec<u8>) {
    let (index, term) = id.map(from_log_id).unwrap_or_default();
    index.encode(out);
    term.encode(out);
}

fn take_log_id(reader: &mut Reader<'_>) -> Result<Option<LogId>, Error> {
    let index = Codec::decode(reader)?;
    let term = Codec::decode(reader)?;
    Ok(to_log_id(index, term))
}

pub(super) fn put_vote(vote: &Vote, out: &mut Vec<u8>) {
    vote.leader_id.term.encode(out);
    vote.leader_id.voted_for.encode(out);
    vote.committed.encode(out);
}

fn take_vote(reader: &mut Reader<'_>) -> Result<Vote, Error> {
    let leader_id = leader_id_std::LeaderId {
        term: Codec::decode(reader)?,
        voted_for: Codec::decode(reader)?,
    };
    Ok(Vote {
        leader_id,
        committed: Codec::decode(reader)?,
    })
}

pub fn encode_append(request: AppendEntriesRequest<Types>) -> Vec<u8> {
    let bytes = |entry: &Entry| match &entry.payload {
        EntryPayload::Normal(Payload(payload)) => ENTRY_HEADER_BYTES_MAX + payload.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => ENTRY_HEADER_BYTES_MAX,
    };
    let mut out = Vec::with_capacity(256 + request.entries.iter().map(bytes).sum::<usize>());
    put_vote(&request.vote, &mut out);
    put_log_id(request.prev_log_id.as_ref(), &mut out);
    put_log_id(request.leader_commit.as_ref(), &mut out);
    (request.entries.len() as u64).encode(&mut out);
    for entry in request.entries {
        let record = to_record(entry);
        record.index.encode(&mut out);
        record.term.encode(&mut out);
        record.kind.encode(&mut out);
        record.payload.encode(&mut out);
    }
    out
}

/// Decodes an AppendEntries request. The payloads reference the frame's buffer without copying.
pub fn decode_append(frame: &Bytes) -> Result<AppendEntriesRequest<Types>, Error> {
    let mut reader = Reader::new(frame);
    let vote = take_vote(&mut reader)?;
    let prev_log_id = take_log_id(&mut reader)?;
    let leader_commit = take_log_id(&mut reader)?;
    let count = reader.count()?;
    let mut entries = Vec::with_capacity(count.min(1024));
    for _ in 0..count {
        entries.push(from_record(Record {
            index: Codec::decode(&mut reader)?,
            term: Codec::decode(&mut reader)?,
            kind: Codec::decode(&mut reader)?,
            group: GroupId::FIRST,
            payload: frame.slice_ref(reader.bytes()?),
        })?);
    }
    reader.end()?;
    Ok(AppendEntriesRequest {
        vote,
        prev_log_id,
        entries,
        leader_commit,
    })
}

/// A follower's response to an append request, in its wire form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendResponse {
    /// The log matches through the request's last entry.
    Success,
    /// The log matches through this entry.
    PartialSuccess(Option<LogId>),
    /// The log lacks the entry that precedes the request's entries.
    Conflict,
    HigherVote(Vote),
}

impl From<AppendError<Types>> for AppendResponse {
    fn from(error: AppendError<Types>) -> AppendResponse {
        match error {
            // Released nodes reject trailing bytes, so the hint is not sent.
            AppendError::Conflict { .. } => AppendResponse::Conflict,
            AppendError::HigherVote(vote) => AppendResponse::HigherVote(vote),
        }
    }
}

pub fn encode_append_response(response: &AppendResponse) -> Vec<u8> {
    let mut out = Vec::new();
    match response {
        AppendResponse::Success => out.push(1),
        AppendResponse::PartialSuccess(id) => {
            out.push(2);
            put_log_id(id.as_ref(), &mut out);
        }
        AppendResponse::Conflict => out.push(3),
        AppendResponse::HigherVote(vote) => {
            out.push(4);
            put_vote(vote, &mut out);
        }
    }
    out
}

pub fn decode_append_response(bytes: &[u8]) -> Result<AppendResponse, Error> {
    let mut reader = Reader::new(bytes);
    let response = match reader.byte()? {
        1 => AppendResponse::Success,
        2 => AppendResponse::PartialSuccess(take_log_id(&mut reader)?),
        3 => AppendResponse::Conflict,
        4 => AppendResponse::HigherVote(take_vote(&mut reader)?),
        number => return Err(reader.unknown("append response", u64::from(number))),
    };
    reader.end()?;
    Ok(response)
}

pub fn encode_vote(request: &VoteRequest<Types>) -> Vec<u8> {
    let mut out = Vec::new();
    put_vote(&request.vote, &mut out);
    put_log_id(request.last_log_id.as_ref(), &mut out);
    request.leadership_transfer_from.is_some().encode(&mut out);
    out
}

/// Decodes a vote request at a node whose vote is `own`.
///
/// The request only has a flag for a leadership transfer, whereas openraft needs the vote of the leader that authorized it. The
/// target of a transfer campaigns in the next term, and a term has one leader, so the term identifies that vote.
pub fn decode_vote(bytes: &[u8], own: Vote) -> Result<VoteRequest<Types>, Error> {
    let mut reader = Reader::new(bytes);
    let mut request = VoteRequest::<Types>::new(take_vote(&mut reader)?, take_log_id(&mut reader)?);
    let is_transfer: bool = Codec::decode(&mut reader)?;
    let follows_own = own.committed && own.leader_id.term.checked_add(1) == Some(request.vote.leader_id.term);
    request.leadership_transfer_from = (is_transfer && follows_own).then_some(own);
    reader.end()?;
    Ok(request)
}

pub fn encode_vote_response(response: &VoteResponse<Types>) -> Vec<u8> {
    let mut out = Vec::new();
    put_vote(&response.vote, &mut out);
    response.vote_granted.encode(&mut out);
    put_log_id(response.last_log_id.as_ref(), &mut out);
    out
}

pub fn decode_vote_response(bytes: &[u8]) -> Result<VoteResponse<Types>, Error> {
    let mut reader = Reader::new(bytes);
    let vote = take_vote(&mut reader)?;
    let granted = Codec::decode(&mut reader)?;
    let last = take_log_id(&mut reader)?;
    reader.end()?;
    Ok(VoteResponse::new(vote, last, granted))
}

/// Returns a pre-vote request for term 0. It changes nothing at the receiver, and every release responds with its vote.
pub fn term_probe(node: NodeId) -> Vec<u8> {
    encode_vote(&VoteRequest::new(Vote::new(0, node.0), None))
}

/// A member's response to a [`term_probe`].
pub struct Probed {
    pub term: Term,
    /// The leader of that term, if the member has accepted one.
    pub leader: Option<NodeId>,
    /// The last entry in the member's log.
    pub last: Index,
}

pub fn probed(response: &[u8]) -> Option<Probed> {
    let VoteResponse { vote, last_log_id, .. } = decode_vote_response(response).ok()?;
    Some(Probed {
        term: Term(vote.leader_id.term),
        leader: vote.committed.then_some(NodeId(vote.leader_id.voted_for)),
        last: last_log_id.map(|id| from_log_id(&id).0).unwrap_or_default(),
    })
}

pub fn encode_transfer(request: &TransferLeaderRequest<Types>) -> Vec<u8> {
    let mut out = Vec::new();
    put_vote(request.from_leader(), &mut out);
    request.to_node_id().encode(&mut out);
    put_log_id(request.last_log_id(), &mut out);
    out
}

pub fn decode_transfer(bytes: &[u8]) -> Result<TransferLeaderRequest<Types>, Error> {
    let mut reader = Reader::new(bytes);
    let from = take_vote(&mut reader)?;
    let to = Codec::decode(&mut reader)?;
    let last = take_log_id(&mut reader)?;
    reader.end()?;
    Ok(TransferLeaderRequest::new(from, to, last))
}

/// Decodes the bytes as each kind of Raft message. See [`crate::decoders`].
pub fn decode_as_each(bytes: &Bytes) {
    let _ = decode_append(bytes);
    let _ = decode_append_response(bytes);
    let _ = decode_vote(bytes, Vote::new_committed(1, 1));
    let _ = decode_vote_response(bytes);
    let _ = decode_transfer(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfer_overrides_only_its_leaders_lease() {
        let leader = Vote::new_committed(5, 1);
        let mut request = VoteRequest::new(Vote::new(6, 2), None);
        let authority = |request: &_, own| {
            decode_vote(&encode_vote(request), own)
                .unwrap()
                .leadership_transfer_from
        };
        assert_eq!(authority(&request, leader), None);
        request.leadership_transfer_from = Some(leader);
        assert_eq!(encode_vote(&request), [6, 2, 0, 0, 0, 1]);
        assert_eq!(authority(&request, leader), Some(leader));
        assert_eq!(authority(&request, Vote::new_committed(4, 3)), None);
        assert_eq!(authority(&request, Vote::new_committed(6, 3)), None);
    }
}
