//! Checks of the client history and the nodes' final state. Each oracle is a function of these that reports violations,
//! and has a test that shows that it detects them.

pub mod logs;
pub mod transfers;
