//! The counterparts of the example applications, which the demo and the simulator share.

pub mod ledger;
pub mod receiver;
