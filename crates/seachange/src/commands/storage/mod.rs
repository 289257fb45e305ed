//! Commands that back up, restore, verify and replay stored data.

pub mod backup;
pub mod entry;
pub mod rebuild;
pub mod replay;
pub mod restore;
pub mod verify;
