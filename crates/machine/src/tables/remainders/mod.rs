//! Remainders, which make conversions and moves reversible.
//!
//! Commands maintain the records (`command::remainders`). This module creates and removes their stores as changes
//! progress, and lists their contents.

mod copies;
mod discards;
pub(crate) mod fields;
pub(crate) mod foreign;
mod group_transfer;
mod listing;
mod removal;
pub(crate) mod stores;
pub(crate) mod transfer;

pub use super::model::remainders::discards::{Discarded, Discards};
pub use super::model::remainders::listing::{Page, Purpose, Request, Summary, Value};
pub use super::model::remainders::rows::Totals;
pub use super::model::remainders::{Contents, PurgeRemainders, Store};
pub(crate) use listing::serve;
pub use transfer::CLIENT_STATE_PREFIX;
