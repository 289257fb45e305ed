//! Kafka's wire format: requests, responses and record batches.
//!
//! This crate only encodes and decodes. It performs no I/O and implements no broker logic. It never allocates on the
//! basis of a length field before the corresponding bytes are present.

mod acl;
mod api;
mod api_names;
pub mod batch;
pub mod compression;
#[cfg(all(test, feature = "cross-check"))]
mod cross_check;
pub mod fetched;
pub mod limits;
pub mod messages;
mod wire;

pub use api::{APIS, Api, Call, Header, Request, frame, frame_in, reencode_response, response, response_in};
pub use api_names::api_name;
pub use wire::{Error, Nested, Reader, Uuid, Version, Wire};
