//! Commands for event streams and their consumers.

pub mod bookmark;
pub mod consumer;
mod formats;
pub mod stream;
pub mod tail;
