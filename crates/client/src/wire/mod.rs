//! The wire formats of the public API: JSON bodies ([`v1`], re-exported here), problems, and the binary client protocol
//! ([`frames`]).
//!
//! The types are used only for the API. Servers convert their internal types to them, and their encoding stays stable
//! for as long as their API version is supported. Clients ignore unknown fields in responses. Servers reject unknown
//! fields in requests where ignoring them could do harm, such as manifests and plans.

mod code;
mod compat;
pub mod frames;
pub mod limits;
mod problem;
mod toml_text;
pub mod v1;

pub use code::{Code, Retry};
pub use problem::{ErrorBody, PROBLEM_MEDIA_TYPE, Problem};
pub use v1::*;
