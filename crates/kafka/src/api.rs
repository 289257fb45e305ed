//! The table of supported APIs, and the framing of their messages.

use bytes::Bytes;

use crate::messages::*;
use crate::wire::{Error, Reader, Version, Wire, put_tagged_fields};

/// An API and its supported versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Api {
    /// The API key.
    pub key: i16,
    pub name: &'static str,
    /// The lowest supported version.
    pub min: i16,
    /// The highest supported version.
    pub max: i16,
    /// The first flexible version, which may be above `max`.
    pub flexible: i16,
}

impl Api {
    /// Returns the supported API that has the given key.
    #[must_use]
    pub fn of(key: i16) -> Option<&'static Api> {
        APIS.iter().find(|api| api.key == key)
    }

    /// Returns the encoding of the given version.
    #[must_use]
    pub fn version(&self, number: i16) -> Version {
        Version {
            number,
            is_flexible: number >= self.flexible,
        }
    }

    /// Returns the last version that is not flexible, which release 0.2.0 also supports if it has the API.
    #[must_use]
    pub fn last_fixed(&self) -> i16 {
        (self.flexible - 1).max(self.min)
    }

    /// Returns whether tagged fields follow the correlation id of a response. ApiVersions has none, because a client
    /// must read that response before it knows the broker's versions.
    fn has_tagged_response_header(&self, number: i16) -> bool {
        number >= self.flexible && self.key != ApiVersions::API.key
    }
}

/// A request type, with its API and its response type.
pub trait Call: Wire {
    const API: Api;
    type Response: Wire;
}

macro_rules! apis {
    ($($key:literal $name:ident $min:literal..=$max:literal flexible $flexible:literal => $response:ident;)*) => {
        /// All supported APIs.
        pub const APIS: &[Api] = &[$($name::API),*];

        /// A request of any supported API.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Request {
            $(#[doc = concat!("API ", $key, ".")] $name($name),)*
        }

        impl Request {
            /// Decodes the request that follows `header`. Trailing bytes are ignored, because some clients send them.
            ///
            /// # Errors
            /// See [`Error`].
            pub fn read(header: &Header, reader: &mut Reader) -> Result<Request, Error> {
                match (header.key, header.version) {
                    $(($key, number @ $min..=$max) => {
                        Wire::read_whole(reader, $name::API.version(number)).map(Request::$name)
                    })*
                    (key, version) => Err(Error::Unsupported(key, version)),
                }
            }

            /// Appends the encoded request, without a header.
            pub fn write(&self, out: &mut Vec<u8>, version: i16) {
                match self {
                    $(Request::$name(request) => request.write_whole(out, $name::API.version(version)),)*
                }
            }
        }

        /// Decodes a response to the request that has `header`, and encodes it again. Only fuzzing uses this.
        ///
        /// # Errors
        /// See [`Error`].
        pub fn reencode_response(header: &Header, reader: &mut Reader) -> Result<Vec<u8>, Error> {
            let mut out = Vec::new();
            match (header.key, header.version) {
                $(($key, number @ $min..=$max) => {
                    let version = $name::API.version(number);
                    $response::read_whole(reader, version)?.write_whole(&mut out, version);
                })*
                (key, version) => return Err(Error::Unsupported(key, version)),
            }
            Ok(out)
        }

        $(impl Call for $name {
            const API: Api = Api { key: $key, name: stringify!($name), min: $min, max: $max, flexible: $flexible };
            type Response = $response;
        })*
    };
}

// Produce advertises versions 0 to 2, although their record formats are rejected. Otherwise, librdkafka does not compress
// (KAFKA-18659). Only brokers use the versions of AddPartitionsToTxn after 3. ShareGroupHeartbeat only returns an error.
apis! {
    0 Produce 0..=13 flexible 9 => ProduceResponse;
    1 Fetch 4..=18 flexible 12 => FetchResponse;
    2 ListOffsets 0..=10 flexible 6 => ListOffsetsResponse;
    3 Metadata 0..=13 flexible 9 => MetadataResponse;
    8 OffsetCommit 0..=9 flexible 8 => OffsetCommitResponse;
    9 OffsetFetch 0..=9 flexible 6 => OffsetFetchResponse;
    10 FindCoordinator 0..=6 flexible 3 => FindCoordinatorResponse;
    11 JoinGroup 0..=9 flexible 6 => JoinGroupResponse;
    12 Heartbeat 0..=4 flexible 4 => HeartbeatResponse;
    13 LeaveGroup 0..=5 flexible 4 => LeaveGroupResponse;
    14 SyncGroup 0..=5 flexible 4 => SyncGroupResponse;
    15 DescribeGroups 0..=6 flexible 5 => DescribeGroupsResponse;
    16 ListGroups 0..=5 flexible 3 => ListGroupsResponse;
    17 SaslHandshake 0..=1 flexible 2 => SaslHandshakeResponse;
    18 ApiVersions 0..=4 flexible 3 => ApiVersionsResponse;
    19 CreateTopics 0..=7 flexible 5 => CreateTopicsResponse;
    20 DeleteTopics 0..=6 flexible 4 => DeleteTopicsResponse;
    21 DeleteRecords 0..=2 flexible 2 => DeleteRecordsResponse;
    22 InitProducerId 0..=5 flexible 2 => InitProducerIdResponse;
    23 OffsetForLeaderEpoch 0..=4 flexible 4 => OffsetForLeaderEpochResponse;
    24 AddPartitionsToTxn 0..=3 flexible 3 => AddPartitionsToTxnResponse;
    25 AddOffsetsToTxn 0..=4 flexible 3 => AddOffsetsToTxnResponse;
    26 EndTxn 0..=5 flexible 3 => EndTxnResponse;
    28 TxnOffsetCommit 0..=5 flexible 3 => TxnOffsetCommitResponse;
    29 DescribeAcls 0..=3 flexible 2 => DescribeAclsResponse;
    30 CreateAcls 0..=3 flexible 2 => CreateAclsResponse;
    31 DeleteAcls 0..=3 flexible 2 => DeleteAclsResponse;
    32 DescribeConfigs 0..=4 flexible 4 => DescribeConfigsResponse;
    33 AlterConfigs 0..=2 flexible 2 => AlterConfigsResponse;
    35 DescribeLogDirs 0..=4 flexible 2 => DescribeLogDirsResponse;
    36 SaslAuthenticate 0..=2 flexible 2 => SaslAuthenticateResponse;
    37 CreatePartitions 0..=3 flexible 2 => CreatePartitionsResponse;
    42 DeleteGroups 0..=2 flexible 2 => DeleteGroupsResponse;
    44 IncrementalAlterConfigs 0..=1 flexible 1 => AlterConfigsResponse;
    47 OffsetDelete 0..=0 flexible 1 => OffsetDeleteResponse;
    60 DescribeCluster 0..=2 flexible 0 => DescribeClusterResponse;
    61 DescribeProducers 0..=0 flexible 0 => DescribeProducersResponse;
    65 DescribeTransactions 0..=0 flexible 0 => DescribeTransactionsResponse;
    66 ListTransactions 0..=2 flexible 0 => ListTransactionsResponse;
    68 ConsumerGroupHeartbeat 0..=1 flexible 0 => ConsumerGroupHeartbeatResponse;
    69 ConsumerGroupDescribe 0..=1 flexible 0 => ConsumerGroupDescribeResponse;
    76 ShareGroupHeartbeat 1..=1 flexible 0 => ConsumerGroupHeartbeatResponse;
}

/// The header of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// See [`Api::key`].
    pub key: i16,
    /// The version of the request and of its response.
    pub version: i16,
    /// The correlation id, which the response echoes.
    pub correlation: i32,
    /// The client id.
    pub client: String,
}

impl Header {
    /// Decodes a header. If the API or version is not supported, its tagged fields remain unread.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn read(reader: &mut Reader) -> Result<Header, Error> {
        let ((key, version), (correlation, client)) = Wire::read(reader, Version::FIXED)?;
        if Api::of(key).is_some_and(|api| (api.flexible..=api.max).contains(&version)) {
            reader.tagged_fields(|_, _| Ok(()))?;
        }
        Ok(Header {
            key,
            version,
            correlation,
            client,
        })
    }

    /// Encodes the frame of the response to this request.
    #[must_use]
    pub fn response_frame(&self, response: &impl Wire) -> Vec<u8> {
        let api = Api::of(self.key);
        let has_tags = api.is_some_and(|api| api.has_tagged_response_header(self.version));
        let version = api.map_or(Version::FIXED, |api| api.version(self.version));
        with_length(&self.correlation, has_tags, response, version)
    }
}

/// Encodes the frame of a request in the last version that is not flexible, for tests, demos and benchmarks.
#[must_use]
pub fn frame<C: Call>(correlation: i32, request: &C) -> Vec<u8> {
    frame_in(C::API.last_fixed(), correlation, request)
}

/// Encodes the frame of a request in the given version.
#[must_use]
pub fn frame_in<C: Call>(version: i16, correlation: i32, request: &C) -> Vec<u8> {
    let (head, version) = (
        ((C::API.key, version), (correlation, String::new())),
        C::API.version(version),
    );
    with_length(&head, version.is_flexible, request, version)
}

/// Decodes the correlation id and the response to a request from [`frame`]. The length prefix must have been removed.
///
/// # Errors
/// See [`Error`].
pub fn response<C: Call>(frame: Bytes) -> Result<(i32, C::Response), Error> {
    response_in::<C>(C::API.last_fixed(), frame)
}

/// Decodes the correlation id and the response to a request from [`frame_in`].
///
/// # Errors
/// See [`Error`].
pub fn response_in<C: Call>(version: i16, frame: Bytes) -> Result<(i32, C::Response), Error> {
    let mut reader = Reader::of_response(frame);
    let correlation = Wire::read(&mut reader, Version::FIXED)?;
    if C::API.has_tagged_response_header(version) {
        reader.tagged_fields(|_, _| Ok(()))?;
    }
    Ok((correlation, Wire::read_whole(&mut reader, C::API.version(version))?))
}

fn with_length(head: &impl Wire, head_has_tags: bool, body: &impl Wire, version: Version) -> Vec<u8> {
    let mut out = vec![0; 4];
    head.write(&mut out, Version::FIXED);
    if head_has_tags {
        put_tagged_fields(&[], &mut out);
    }
    body.write_whole(&mut out, version);
    let length = (out.len() - 4) as u32;
    out[..4].copy_from_slice(&length.to_be_bytes());
    out
}
