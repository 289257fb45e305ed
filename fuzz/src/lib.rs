//! The bodies of the fuzz targets. A target fails if it panics, hangs or uses too much memory.
//!
//! Checksums are corrected before the input is parsed, because an attacker who forges a file can compute them but a
//! fuzzer cannot.

#[path = "../../crates/edge/tests/edge/fake.rs"]
#[expect(dead_code, reason = "the edge's tests use all of it")]
mod fake;
/// The fake cluster excludes its own allocations from a count, which fuzz targets do not keep.
mod allocations {
    pub fn uncounted<T>(work: impl FnOnce() -> T) -> T {
        work()
    }
}
mod files;
mod kafka_wire;
mod port;

pub use files::{backups, certificates, manifests, modules, recordings};
pub use kafka_wire::kafka;
pub use node::decoders::peer_frames;
pub use port::{client_frames, http};

#[cfg(test)]
mod tests;
