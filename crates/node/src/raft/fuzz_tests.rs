//! Fuzz tests for the decoders of Raft messages and log records.

use bytes::Bytes;
use openraft::EntryPayload;
use proptest::prelude::*;
use store::log::Record;

use super::codec::*;
use super::types::{Entry, Membership, Payload, Types, Vote, to_log_id};
use crate::allocations::peak_bytes;
use crate::mutations::{cases, hostile};
use machine::{GroupId, Index, Term};
use openraft::impls::BasicNode;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};

/// Returns the maximum memory that a decoder may use. An openraft entry takes a few hundred bytes, and at most 1,024
/// are preallocated.
fn allocation_limit(bytes: usize) -> usize {
    (512 << 10) + 256 * bytes
}

fn vote() -> Vote {
    Vote::new_committed(300, 2)
}

fn entries() -> Vec<Entry> {
    let nodes = [1, 2, 3].map(|id| (id, BasicNode::new(format!("127.0.0.1:{id}"))));
    let membership = Membership::new(
        vec![[1, 2, 3].into(), [1, 2].into()],
        std::collections::BTreeMap::from(nodes),
    );
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(Payload(Bytes::from_static(b"an entry of the machine"))),
        EntryPayload::Membership(membership.expect("the membership is valid")),
    ];
    let entry = |(index, payload)| Entry {
        log_id: to_log_id(Index(index), Term(300)).expect("an index"),
        payload,
    };
    (300..).zip(payloads).map(entry).collect()
}

fn append() -> Vec<u8> {
    let id = to_log_id(Index(299), Term(2));
    encode_append(AppendEntriesRequest::<Types> {
        vote: vote(),
        prev_log_id: id,
        entries: entries(),
        leader_commit: id,
    })
}

fn responses() -> Vec<Vec<u8>> {
    let id = to_log_id(Index(299), Term(2));
    let responses: [AppendResponse; 4] = [
        AppendResponse::Success,
        AppendResponse::PartialSuccess(id),
        AppendResponse::Conflict,
        AppendResponse::HigherVote(vote()),
    ];
    responses.iter().map(encode_append_response).collect()
}

fn votes() -> Vec<Vec<u8>> {
    let id = to_log_id(Index(299), Term(2));
    vec![
        encode_vote(&VoteRequest::new(vote(), id)),
        encode_vote_response(&VoteResponse::new(vote(), id, true)),
        encode_transfer(&TransferLeaderRequest::new(vote(), 3, id)),
    ]
}

fn records() -> Vec<Vec<u8>> {
    entries()
        .into_iter()
        .map(|entry| to_record(entry).payload.to_vec())
        .collect()
}

proptest! {
    #![proptest_config(cases(2000))]

    #[test]
    fn fuzz_append_request_decoder(bytes in hostile(vec![append()])) {
        let bytes = Bytes::from(bytes);
        let (decoded, peak) = peak_bytes(|| decode_append(&bytes));
        prop_assert!(peak <= allocation_limit(bytes.len()), "{peak} for {}", bytes.len());
        if let Ok(request) = decoded {
            let again = Bytes::from(encode_append(request));
            let twice = decode_append(&again).expect("the encoded value decodes");
            prop_assert_eq!(encode_append(twice), again);
        }
    }

    #[test]
    fn fuzz_append_response_decoder(bytes in hostile(responses())) {
        if let Ok(response) = decode_append_response(&bytes) {
            let again = encode_append_response(&response);
            let twice = decode_append_response(&again).expect("the encoded value decodes");
            prop_assert_eq!(encode_append_response(&twice), again);
        }
    }

    #[test]
    fn fuzz_vote_and_transfer_decoders(bytes in hostile(votes())) {
        if let Ok(request) = decode_vote(&bytes, vote()) {
            let again = encode_vote(&request);
            prop_assert_eq!(encode_vote(&decode_vote(&again, vote()).expect("read")), again);
        }
        if let Ok(response) = decode_vote_response(&bytes) {
            let again = encode_vote_response(&response);
            prop_assert_eq!(encode_vote_response(&decode_vote_response(&again).expect("read")), again);
        }
        if let Ok(request) = decode_transfer(&bytes) {
            let again = encode_transfer(&request);
            prop_assert_eq!(encode_transfer(&decode_transfer(&again).expect("read")), again);
        }
    }

    #[test]
    fn fuzz_log_record_decoder(payload in hostile(records()), index in 0..3_u64, kind in 0..5_u8) {
        let record = Record {
            index: Index(index),
            term: Term(1),
            kind,
            group: GroupId::FIRST,
            payload: payload.into(),
        };
        if let Ok(entry) = from_record(record) {
            let again = to_record(entry);
            let twice = from_record(again.clone()).expect("the encoded value decodes");
            prop_assert_eq!(to_record(twice), again);
        }
    }
}
