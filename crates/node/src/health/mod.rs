//! Evidence that this node makes progress, and the reactions to its absence (docs/adr/0039).
//!
//! Only `disk_probe` uses the disk, and nothing here takes the state lock, because either can hang.

pub(crate) mod disk_probe;
mod links;
mod quorum_space;
mod stall;
mod vitals;
pub(crate) mod watchdog;

pub(crate) use vitals::Vitals;
