//! Tests of complete nodes in one process, with real sockets and files. They cover members that join, leave, diverge,
//! lag, and lose data.

mod collection;
mod connections;
mod copy;
mod damage;
mod every_file;
mod expiry;
mod forwarding;
mod founding;
mod full_disk;
mod identity;
mod leadership;
mod membership;
mod observe;
mod quarantine;
mod readiness;
mod recovery;
mod replay;
mod safeguards;
mod snapshots;
#[path = "../support/state.rs"]
mod state;
mod tasks;
mod timers;
mod world;
