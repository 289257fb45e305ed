//! On-disk storage: the log, the state, the streams, snapshots, and their format numbers.
//!
//! This crate stores records, rows and events as opaque data. It does not know what an entry means or who submitted it.
//! It accesses files only through [`environment::Disk`], except for the storage engine of the state, which opens its
//! own. It makes no decisions based on a clock, although the log measures its syncs. It never panics on corrupt data,
//! and instead returns an error that names the file and the offset.
//!
//! Rows use write-behind caching. A write is visible immediately, and becomes durable with the next checkpoint.
//! ```
//! use std::sync::Arc;
//!
//! use machine::{Row, Shape, StateRead, TableId};
//! use store::state::{MemoryBackend, State, StateOptions};
//!
//! let backend = Arc::new(MemoryBackend::default());
//! let mut state = State::open(backend.clone(), StateOptions::default());
//! let row = Row { shape: Shape(1), document: "{}".into() };
//! state.put(TableId(16), b"ada", row.clone());
//! assert_eq!(state.get(TableId(16), b"ada"), Ok(Some(row.clone())));
//!
//! // Writes since the last checkpoint are lost in a crash, and are restored by replaying the log.
//! let after_crash = State::open(backend.clone(), StateOptions::default());
//! assert_eq!(after_crash.get(TableId(16), b"ada"), Ok(None));
//!
//! let written = state.freeze().expect("no checkpoint is in progress").write()?;
//! drop(state.finish(written));
//! let after_checkpoint = State::open(backend, StateOptions::default());
//! assert_eq!(after_checkpoint.get(TableId(16), b"ada"), Ok(Some(row)));
//! # Ok::<(), store::state::Error>(())
//! ```

pub mod durable;
mod entry_txn;
pub mod format;
pub mod limits;
pub mod log;
pub mod snapshot;
pub mod state;
pub mod streams;

pub use entry_txn::EntryTxn;

#[cfg(test)]
mod crash_disk;

#[cfg(test)]
#[path = "../../../testing/allocations.rs"]
mod allocations;
#[cfg(test)]
mod fuzz_tests;
#[cfg(test)]
#[path = "../../../testing/mutations.rs"]
mod mutations;
