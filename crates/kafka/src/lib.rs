//! Kafka's wire format: requests and responses in their non-flexible versions, and record batches.
//!
//! This crate only encodes and decodes. It performs no I/O and implements no broker logic. It never allocates on the
//! basis of a length field before the corresponding bytes are present.

mod api;
pub mod batch;
pub mod compression;
pub mod limits;
pub mod messages;
mod wire;

pub use api::{APIS, Api, Call, Header, Request, frame, response};
pub use wire::{Error, Reader, Wire};
