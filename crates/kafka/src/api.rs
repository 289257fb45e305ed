//! Every API that is spoken, in one table, and the frames around its messages.

use bytes::Bytes;

use crate::messages::*;
use crate::wire::{Error, Reader, Wire};

/// One API, and the versions of it that are spoken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Api {
    /// Its number.
    pub key: i16,
    /// Its name.
    pub name: &'static str,
    /// The oldest version.
    pub min: i16,
    /// The newest.
    pub max: i16,
}

/// A request as a client sees it.
pub trait Call: Wire {
    /// Its API.
    const API: Api;
    /// What answers it.
    type Response: Wire;
}

macro_rules! apis {
    ($($key:literal $name:ident $min:literal..=$max:literal => $response:ident;)*) => {
        /// All of them.
        pub const APIS: &[Api] = &[$($name::API),*];

        /// Any request.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Request {
            $(#[doc = concat!("API ", $key, ".")] $name($name),)*
        }

        impl Request {
            /// Reads what follows a header. Bytes behind the last field are ignored: some clients send them.
            ///
            /// # Errors
            /// See [`Error`].
            pub fn read(header: &Header, reader: &mut Reader) -> Result<Request, Error> {
                match (header.key, header.version) {
                    $(($key, version @ $min..=$max) => Wire::read(reader, version).map(Request::$name),)*
                    (key, version) => Err(Error::Unsupported(key, version)),
                }
            }

            /// Appends it, without a header.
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

// Produce and SaslHandshake begin at 0, though what those versions carry is refused: librdkafka neither compresses nor signs in
// where they are missing (KAFKA-18659).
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

/// What stands before each request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// See [`Api::key`].
    pub key: i16,
    /// The request's version, and its response's.
    pub version: i16,
    /// Comes back with the response.
    pub correlation: i32,
    /// What the client calls itself.
    pub client: String,
}

impl Header {
    /// Reads it.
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

    /// The frame of the response.
    #[must_use]
    pub fn answer(&self, response: &impl Wire) -> Vec<u8> {
        with_length(&self.correlation, response, self.version)
    }
}

/// The frame of a request in its newest version, for tests and benchmarks.
#[must_use]
pub fn frame<C: Call>(correlation: i32, request: &C) -> Vec<u8> {
    with_length(
        &((C::API.key, C::API.max), (correlation, String::new())),
        request,
        C::API.max,
    )
}

/// The correlation id and the response in a frame without its length.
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
