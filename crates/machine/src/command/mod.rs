//! Execution of one command or query: its context, its session and its effects. The features use this module to run
//! application code.

pub(crate) mod context;
pub(crate) mod internal;
pub(crate) mod run;
mod space;
mod stored;
pub(crate) mod transform;
