//! The binary client protocol, version 1. It shares its port with HTTP: a connection uses this protocol if its first
//! eight bytes are [`MAGIC`].
//!
//! After the magic bytes, the client sends [`FromClient::Hello`]. The server responds with [`FromServer::HelloAnswer`],
//! or with a [`FromServer::Error`] of `version_unsupported` or `wrong_cluster` and then closes the connection. After
//! the handshake, many requests can be in flight, and responses can arrive in any order. A frame has this layout:
//!
//! ```text
//! u32le length of what follows | u8 kind | u64le correlation id | body
//! ```
//!
//! A response has the correlation id of its request. The client chooses the ids, and must not reuse one that is still
//! in flight on the connection. Id 0 is reserved for the Hello, and for an error that applies to the whole connection,
//! after which the server closes it.
//!
//! In bodies, integers are little-endian varints (LEB128), strings and byte strings have a length prefix, and optional
//! values have a prefix of 0 or 1. The body of a Submit is encoded exactly like a request in a log entry, so that a
//! server can store the bytes unchanged.
//!
//! Hello and its response have the same layout in every version. Later versions may append fields, and readers ignore
//! any data after the fields that they know. No other body may have trailing data.

mod error;
mod from_client;
mod from_server;
mod raw;
mod reader;

pub use error::FrameError;
pub(crate) use from_client::SubmitRef;
pub use from_client::{FromClient, Get, Hello, IdempotencyKey, Secret, Submit};
pub use from_server::{ErrorAnswer, Failure, FromServer, HelloAnswer, Outcome, Reply, Row};
pub use raw::{RawFrame, decode, encode};

// The name of release 0.2.0.
#[doc(hidden)]
#[deprecated(note = "use the new name of this type")]
pub use from_client::IdempotencyKey as Claim;

/// The first bytes of every connection that uses this protocol.
pub const MAGIC: &[u8; 8] = b"SEACHNG1";
/// The lowest protocol version that this binary supports.
pub const VERSION_MIN: u16 = 1;
/// The highest protocol version that this binary supports.
pub const VERSION_MAX: u16 = 1;

/// Returns the highest protocol version in the offered range that this binary supports, if any.
#[must_use]
pub fn negotiate(min: u16, max: u16) -> Option<u16> {
    let highest = max.min(VERSION_MAX);
    (highest >= min.max(VERSION_MIN)).then_some(highest)
}

/// The frame kinds. A number is never reused.
mod kind {
    pub(super) const HELLO: u8 = 1;
    pub(super) const HELLO_ANSWER: u8 = 2;
    pub(super) const SUBMIT: u8 = 3;
    pub(super) const OPEN_SESSION: u8 = 4;
    pub(super) const REPLY: u8 = 5;
    pub(super) const SESSION_OPENED: u8 = 6;
    pub(super) const ERROR: u8 = 7;
    pub(super) const GET: u8 = 8;
    pub(super) const ROW: u8 = 9;
}

#[cfg(test)]
mod tests;
