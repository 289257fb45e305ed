//! What each fuzz target does with its bytes. A target fails by a panic, by a hang, or by taking too much memory.
//!
//! Checksums are put right before the bytes are read: whoever forges a file can do that too, and a fuzzer cannot.

#[path = "../../crates/edge/tests/edge/fake.rs"]
#[expect(dead_code, reason = "the edge's tests use all of it")]
mod fake;
mod files;
mod kafka_wire;
mod port;

pub use files::{backups, certificates, manifests, modules, recordings};
pub use kafka_wire::kafka;
pub use node::decoders::peer_frames;
pub use port::{client_frames, http};

#[cfg(test)]
mod tests;
