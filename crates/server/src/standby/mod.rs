//! The return of a node after a promotion of the standbys has replaced its history.

mod line;
pub mod lost;
mod records;
pub mod rejoin;
