//! Snapshots. A snapshot is one file with the whole state at one index. It refers to the streams' segments by their
//! digests.
//!
//! | Part | Layout in bytes |
//! |---|---|
//! | Magic and format number | 12 |
//! | A sequence of blocks | Length (u32), CRC-32C of the kind and body (u32), kind (u8), body |
//!
//! The integers of a block's head are little-endian, and bodies use the state machine's codec. The first block is the
//! [`Header`]. It is followed by the rows, ordered by table and key. The last block contains their count and checksums,
//! and a file without it is invalid.
//!
//! In a *file snapshot*, the header is followed only by a [`FileList`].
//!
//! A data directory stores snapshots under `snapshots`, named after their 20-digit index. The streams' segments are not
//! copied there. A *bundle* is a directory with a file named `snapshot` and, under `streams`, the segments that its
//! recipient lacks.

mod block;
mod directory;
mod error;
mod export;
mod files;
mod header;
mod reader;
mod verifier;
mod writer;

pub use directory::{SNAPSHOT_FILE, STREAMS_DIRECTORY, Snapshots};
pub use error::Error;
pub use export::RowExport;
pub use files::FileList;
pub use header::{Header, SegmentExtent, StreamExtent};
pub use reader::Reader;
pub use verifier::{InvalidSnapshot, Verifier};
pub use writer::{write, write_within};

#[cfg(test)]
mod tests;
