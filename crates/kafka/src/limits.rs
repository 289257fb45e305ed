//! The limits on requests from Kafka clients.

/// The maximum size of a request.
pub const REQUEST_BYTES_MAX: usize = 32 << 20;
/// The maximum total number of array elements in a request. It also limits the records and headers of a batch that is
/// decoded.
pub const ELEMENTS_MAX: usize = 100_000;
/// The maximum size of a batch after decompression.
pub const DECOMPRESSED_BYTES_MAX: usize = 24 << 20;
/// The maximum number of members in a gzip-compressed HTTP body or record batch.
pub const GZIP_MEMBERS_MAX: usize = 4096;
/// The maximum size of a request from a client that has not yet authenticated.
pub const SIGN_IN_BYTES_MAX: usize = 64 << 10;
/// The maximum size of the records in a fetch response. The first batch may exceed it.
pub const FETCH_BYTES_MAX: usize = 8 << 20;
/// The maximum size of the metadata of a committed offset, as in Kafka.
pub const OFFSET_METADATA_BYTES_MAX: usize = 4096;
/// The range of session timeouts that a member may request.
pub const SESSION_MS: std::ops::RangeInclusive<u32> = 1000..=30 * 60 * 1000;
/// The maximum number of commands in a batch, all of which run in one entry. It matches librdkafka's default limit on
/// the records in a batch.
pub const COMMANDS_MAX: usize = 10_000;
