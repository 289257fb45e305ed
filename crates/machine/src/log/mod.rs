//! Log entries and their binary encoding.

pub mod codec;
pub(crate) mod digest;
pub(crate) mod entry;
pub(crate) mod ids;
pub(crate) mod row;
