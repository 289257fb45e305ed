//! Rehearsals, which run a new version on live commands before its switch: their plans and their results.
//!
//! A rehearsal proceeds in windows, which are ranges of the log. The leader opens each window with an entry that names
//! the nodes that rehearse in it. Each of these nodes reports its findings once the next window has opened. A window's
//! findings count towards the rehearsal's result when all of its nodes have reported the same digest.

mod schedule;
mod trial;
mod windows;

pub use windows::next_window;
pub(in crate::apps) use windows::{blockers, choose, is_ready};
pub(crate) use windows::{open_window, record_findings};
