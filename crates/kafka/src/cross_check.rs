//! Compares every version of every message with the `kafka-protocol` crate, which is generated from Kafka's own
//! specification.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use bytes::{Buf, Bytes};
use record_batch::Marker;

use crate::messages::*;
use crate::wire::sample::{FIRST_NUMBER, Numbers, Sample};
use crate::{APIS, Call, Header, Wire, frame_in};

/// Returns the name of the field that precedes each sample number in the `Debug` output of a message.
fn fields(debug: &str) -> BTreeMap<u8, String> {
    let (mut fields, mut field) = (BTreeMap::new(), "");
    for word in debug.split(|it: char| !it.is_ascii_alphanumeric() && !"_:-".contains(it)) {
        match (word.strip_suffix(':'), word.parse()) {
            (Some(name), _) => field = name,
            (None, Ok(number @ FIRST_NUMBER..128)) => drop(fields.insert(number, field.to_owned())),
            (None, _) => {}
        }
    }
    fields
}

/// Decodes a frame of the given version with the other implementation. Returns the frame as that implementation encodes
/// it, and the `Debug` output of the message.
type Other = fn(i16, Bytes) -> (Vec<u8>, String);

macro_rules! other {
    ($library:ident, $header:ident, $message:ident) => {
        |version: i16, mut frame: Bytes| {
            use $library::messages::{$header, $message};
            use $library::protocol::{Decodable, Encodable, HeaderVersion};
            let header_version = $message::header_version(version);
            let header = $header::decode(&mut frame, header_version).unwrap();
            let message = $message::decode(&mut frame, version).unwrap();
            assert!(
                frame.is_empty(),
                "{} {version} has trailing bytes",
                stringify!($message)
            );
            let mut out = Vec::new();
            header.encode(&mut out, header_version).unwrap();
            message.encode(&mut out, version).unwrap();
            (out, format!("{message:?}"))
        }
    };
}

/// For each API, the names of our fields that differ from those of the other implementation.
type Names = BTreeMap<&'static str, BTreeSet<String>>;

fn compare<C: Call + Sample + Debug>(version: i16, [request, response]: [Other; 2], names: &mut Names)
where
    C::Response: Sample + Debug,
{
    let header = Header {
        key: C::API.key,
        version,
        correlation: 7,
        client: String::new(),
    };
    let mut check = |other: Other, frame: Vec<u8>, ours: String| {
        let mut frame = Bytes::from(frame);
        assert_eq!(frame.get_u32() as usize, frame.len());
        let (encoded, theirs) = other(version, frame.clone());
        assert_eq!(encoded, frame, "{} {version}", C::API.name);
        let ours = fields(&ours);
        let pairs = fields(&theirs).into_iter().map(|(number, name)| (&ours[&number], name));
        let renamed = pairs.filter(|(ours, theirs)| *ours != theirs);
        let renamed = renamed.map(|(ours, theirs)| format!("{ours}={theirs}"));
        names.entry(C::API.name).or_default().extend(renamed);
    };
    let sample = C::sample(&mut Numbers(FIRST_NUMBER));
    check(request, frame_in(version, 7, &sample), format!("{sample:?}"));
    assert_decodes(&sample, C::API.version(version));
    let sample = C::Response::sample(&mut Numbers(FIRST_NUMBER));
    check(response, header.response_frame(&sample), format!("{sample:?}"));
    assert_decodes(&sample, C::API.version(version));
}

/// Checks that decoding consumes exactly the encoded bytes, and loses none of them.
fn assert_decodes<T: Wire>(sample: &T, version: crate::Version) {
    let (mut once, mut twice) = (Vec::new(), Vec::new());
    sample.write_whole(&mut once, version);
    let mut reader = crate::Reader::new(once.clone().into());
    let decoded = T::read_whole(&mut reader, version).unwrap();
    decoded.write_whole(&mut twice, version);
    assert!(reader.is_empty() && once == twice);
}

macro_rules! compare_all {
    ($names:ident: $($ours:ident $request:ident $response:ident $(or $old:ident)?,)*) => {$(
        for version in $ours::API.min..=$ours::API.max {
            #[allow(unused_mut, reason = "only some APIs have removed versions")]
            let mut other: [Other; 2] = [
                other!(kafka_protocol, RequestHeader, $request),
                other!(kafka_protocol, ResponseHeader, $response),
            ];
            $(if version < <kafka_protocol::messages::$request as kafka_protocol::protocol::Message>::VERSIONS.min {
                other = [other!($old, RequestHeader, $request), other!($old, ResponseHeader, $response)];
            })?
            compare::<$ours>(version, other, &mut $names);
        }
    )*};
}

#[test]
fn every_version_matches_an_independent_implementation() {
    use kafka_protocol_3 as old;
    let mut names = Names::new();
    compare_all! {
        names:
        Produce ProduceRequest ProduceResponse or old,
        Fetch FetchRequest FetchResponse,
        ListOffsets ListOffsetsRequest ListOffsetsResponse or old,
        Metadata MetadataRequest MetadataResponse,
        OffsetCommit OffsetCommitRequest OffsetCommitResponse or old,
        OffsetFetch OffsetFetchRequest OffsetFetchResponse or old,
        FindCoordinator FindCoordinatorRequest FindCoordinatorResponse,
        JoinGroup JoinGroupRequest JoinGroupResponse,
        Heartbeat HeartbeatRequest HeartbeatResponse,
        LeaveGroup LeaveGroupRequest LeaveGroupResponse,
        SyncGroup SyncGroupRequest SyncGroupResponse,
        DescribeGroups DescribeGroupsRequest DescribeGroupsResponse,
        ListGroups ListGroupsRequest ListGroupsResponse,
        SaslHandshake SaslHandshakeRequest SaslHandshakeResponse,
        ApiVersions ApiVersionsRequest ApiVersionsResponse,
        CreateTopics CreateTopicsRequest CreateTopicsResponse or old,
        DeleteTopics DeleteTopicsRequest DeleteTopicsResponse or old,
        DeleteRecords DeleteRecordsRequest DeleteRecordsResponse,
        InitProducerId InitProducerIdRequest InitProducerIdResponse,
        OffsetForLeaderEpoch OffsetForLeaderEpochRequest OffsetForLeaderEpochResponse or old,
        AddPartitionsToTxn AddPartitionsToTxnRequest AddPartitionsToTxnResponse,
        AddOffsetsToTxn AddOffsetsToTxnRequest AddOffsetsToTxnResponse,
        EndTxn EndTxnRequest EndTxnResponse,
        TxnOffsetCommit TxnOffsetCommitRequest TxnOffsetCommitResponse,
        DescribeAcls DescribeAclsRequest DescribeAclsResponse or old,
        CreateAcls CreateAclsRequest CreateAclsResponse or old,
        DeleteAcls DeleteAclsRequest DeleteAclsResponse or old,
        DescribeConfigs DescribeConfigsRequest DescribeConfigsResponse or old,
        AlterConfigs AlterConfigsRequest AlterConfigsResponse,
        DescribeLogDirs DescribeLogDirsRequest DescribeLogDirsResponse or old,
        SaslAuthenticate SaslAuthenticateRequest SaslAuthenticateResponse,
        CreatePartitions CreatePartitionsRequest CreatePartitionsResponse,
        DeleteGroups DeleteGroupsRequest DeleteGroupsResponse,
        IncrementalAlterConfigs IncrementalAlterConfigsRequest IncrementalAlterConfigsResponse,
        OffsetDelete OffsetDeleteRequest OffsetDeleteResponse,
        DescribeCluster DescribeClusterRequest DescribeClusterResponse,
        DescribeProducers DescribeProducersRequest DescribeProducersResponse,
        ConsumerGroupHeartbeat ConsumerGroupHeartbeatRequest ConsumerGroupHeartbeatResponse,
        ConsumerGroupDescribe ConsumerGroupDescribeRequest ConsumerGroupDescribeResponse,
        ShareGroupHeartbeat ShareGroupHeartbeatRequest ShareGroupHeartbeatResponse,
        DescribeTransactions DescribeTransactionsRequest DescribeTransactionsResponse,
        ListTransactions ListTransactionsRequest ListTransactionsResponse,
    }
    assert_eq!(names.len(), APIS.len());
    // Equal bytes do not reveal two swapped fields of the same type. This file does, once it has been reviewed.
    let line = |(api, pairs): (&str, BTreeSet<String>)| format!("{api}: {}\n", Vec::from_iter(pairs).join(" "));
    expect_test::expect_file!["cross_check.txt"].assert_eq(&names.into_iter().map(line).collect::<String>());
}

#[test]
fn marker_matches_an_independent_implementation() {
    for is_commit in [false, true] {
        let marker = Marker {
            producer_id: 11,
            producer_epoch: 12,
            is_commit,
        };
        let batch = marker.to_batch(13, 14);
        assert_eq!(Marker::parse(&batch), Some(marker));
        let decoded = kafka_protocol::records::RecordBatchDecoder::decode(&mut Bytes::from(batch)).unwrap();
        let [record] = &decoded.records[..] else {
            panic!("{decoded:?}");
        };
        assert!(record.control && record.transactional);
        let numbers = (
            record.producer_id,
            record.producer_epoch,
            record.offset,
            record.timestamp,
        );
        assert_eq!(numbers, (11, 12, 13, 14));
        assert_eq!(record.key.as_deref(), Some(&[0, 0, 0, u8::from(is_commit)][..]));
    }
}
