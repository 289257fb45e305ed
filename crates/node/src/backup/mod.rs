//! Continuous backup to object storage, and point-in-time restore.
//!
//! Objects never change, and the bucket decides nothing: an index and a term identify a whole prefix of the log, so any
//! node may upload the entries that it has applied, without a lock. docs/development/file-layouts.md has the layout.

pub(crate) mod audit_task;
mod bucket;
pub mod catch_up;
mod contents;
mod entries;
mod error;
mod inventory;
mod names;
pub(crate) mod notes;
mod objects;
mod page_reader;
pub(crate) mod pause;
pub mod restore;
pub(crate) mod scrub;
mod unreferenced;
pub(crate) mod upload;

pub use bucket::Bucket;
pub use error::Error;
pub use inventory::{Inventory, Span};
pub use names::{Epoch, History, PageName, SnapshotName};
pub use objects::Page;
pub use page_reader::PageReader;
pub use pause::{MARKER_FILE as PAUSE_FILE, begin as begin_pause};
pub use upload::{DESTINATION_FILE, Options};
