//! The byte layout of Kafka record batches, format v2: <https://kafka.apache.org/documentation/#recordbatch>.
//!
//! A batch is a fixed-size [`Header`] followed by its records. Streams are stored in this format, and both the Kafka
//! listener and the Rust client receive it. This crate checks only the syntax. It does not decompress records, and each
//! caller decides which attributes, offsets and record headers it accepts. Decoding never panics or allocates.
//!
//! The functions are marked `#[inline]` because the store calls them for every event.

mod header;
mod marker;
mod record;

pub use header::{HEADER_BYTES, Header, magic, seal, total_size};
pub use marker::{Gap, Marker};
pub use record::{Record, RecordHeader, RecordHeaders, put_record};

/// A description of why a batch is malformed.
pub type Error = &'static str;

/// The key of the record header in which Seachange stores the version of an event's value, in decimal. Events of the
/// first version have no such header.
pub const VERSION_HEADER: &[u8] = b"version";

const TRUNCATED: Error = "batch is truncated";
