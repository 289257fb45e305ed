//! The table of supported APIs, and the framing of their messages.

use bytes::Bytes;

use crate::messages::*;
use crate::wire::{Error, Reader, Wire};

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
}

/// A request type, with its API and its response type.
pub trait Call: Wire {
    const API: Api;
    type Response: Wire;
}

macro_rules! apis {
    ($($key:literal $name:ident $min:literal..=$max:literal => $response:ident;)*) => {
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
                    $(($key, version @ $min..=$max) => Wire::read(reader, version).map(Request::$name),)*
                    (key, version) => Err(Error::Unsupported(key, version)),
                }
            }

            /// Appends the encoded request, without a header.
            pub fn write(&self, out: &mut Vec<u8>, version: i16) {
                match self {
                    $(Request::$name(request) => request.write(out, version),)*
                }
            }
        }

        $(impl Call for $name {
            const API: Api = Api { key: $key, name: stringify!($name), min: $min, max: $max };
            type Response = $response;
        })*
    };
}

// Produce and SaslHandshake advertise version 0, although such requests are rejected. Unless version 0 is advertised,
// librdkafka neither compresses nor authenticates (KAFKA-18659).
apis! {
    0 Produce 0..=8 => ProduceResponse;
    1 Fetch 4..=11 => FetchResponse;
    2 ListOffsets 1..=5 => ListOffsetsResponse;
    3 Metadata 0..=8 => MetadataResponse;
    8 OffsetCommit 2..=7 => OffsetCommitResponse;
    9 OffsetFetch 1..=5 => OffsetFetchResponse;
    10 FindCoordinator 0..=2 => FindCoordinatorResponse;
    11 JoinGroup 0..=5 => JoinGroupResponse;
    12 Heartbeat 0..=3 => HeartbeatResponse;
    13 LeaveGroup 0..=3 => LeaveGroupResponse;
    14 SyncGroup 0..=3 => SyncGroupResponse;
    15 DescribeGroups 0..=4 => DescribeGroupsResponse;
    16 ListGroups 0..=2 => ListGroupsResponse;
    17 SaslHandshake 0..=1 => SaslHandshakeResponse;
    18 ApiVersions 0..=2 => ApiVersionsResponse;
    19 CreateTopics 2..=4 => CreateTopicsResponse;
    20 DeleteTopics 1..=3 => DeleteTopicsResponse;
    21 DeleteRecords 0..=1 => DeleteRecordsResponse;
    22 InitProducerId 0..=1 => InitProducerIdResponse;
    23 OffsetForLeaderEpoch 2..=3 => OffsetForLeaderEpochResponse;
    29 DescribeAcls 1..=1 => DescribeAclsResponse;
    30 CreateAcls 1..=1 => CreateAclsResponse;
    31 DeleteAcls 1..=1 => DeleteAclsResponse;
    32 DescribeConfigs 1..=2 => DescribeConfigsResponse;
    33 AlterConfigs 0..=1 => AlterConfigsResponse;
    36 SaslAuthenticate 0..=1 => SaslAuthenticateResponse;
    37 CreatePartitions 0..=1 => CreatePartitionsResponse;
    42 DeleteGroups 0..=1 => DeleteGroupsResponse;
    44 IncrementalAlterConfigs 0..=0 => AlterConfigsResponse;
    47 OffsetDelete 0..=0 => OffsetDeleteResponse;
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
    /// Decodes a header.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn read(reader: &mut Reader) -> Result<Header, Error> {
        let ((key, version), (correlation, client)) = Wire::read(reader, 0)?;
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
        with_length(&self.correlation, response, self.version)
    }
}

/// Encodes the frame of a request in its highest supported version, for tests and benchmarks.
#[must_use]
pub fn frame<C: Call>(correlation: i32, request: &C) -> Vec<u8> {
    with_length(
        &((C::API.key, C::API.max), (correlation, String::new())),
        request,
        C::API.max,
    )
}

/// Decodes the correlation id and the response from a frame without its length prefix.
///
/// # Errors
/// See [`Error`].
pub fn response<C: Call>(frame: Bytes) -> Result<(i32, C::Response), Error> {
    Wire::read(&mut Reader::new(frame), C::API.max)
}

fn with_length(head: &impl Wire, body: &impl Wire, version: i16) -> Vec<u8> {
    let mut out = vec![0; 4];
    head.write(&mut out, version);
    body.write(&mut out, version);
    let length = (out.len() - 4) as u32;
    out[..4].copy_from_slice(&length.to_be_bytes());
    out
}
