//! Commands that back up, restore, verify and replay stored data.

pub mod entry;
pub mod rebuild;
pub mod replay;
pub mod verify;
