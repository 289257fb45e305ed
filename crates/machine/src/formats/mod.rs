//! The formats of a stream's events, and the readers that depend on them (docs/adr/0056).
//!
//! From level 5, a stream records which downcasts convert each of its offsets, so that a stored event does not depend on
//! the version that is active when it is read.

mod downcast_check;
mod lookups;
pub(crate) mod model;
mod readers;
mod recording;

pub use self::model::{
    Chain, Chains, ContinuedTopic, ContinuedTopics, FormatOptions, FormatRange, ImportedFormats, Replacement,
};
pub use self::readers::VersionedReader;
