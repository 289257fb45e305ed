//! Tiered storage: the replicated record of the stream segments that are stored in a bucket.
//!
//! Every upload is recorded before its first object is written, and passes through these stages:
//!
//! ```text
//! uploading ─▶ stored ─▶ retired ─▶ forgotten
//!     └───────────────────▲
//! ```
//!
//! Only a stored segment is read, only a retired segment's objects are deleted, and no stage is entered twice. A late
//! request of a deposed leader therefore cannot delete an object that is in use.

mod apply;
pub(crate) mod model;
mod policy;

pub use model::{Block, KEY_PREFIX, Offloaded, Report, Retired, Segment, State, Step};
pub use policy::LocalRetention;
