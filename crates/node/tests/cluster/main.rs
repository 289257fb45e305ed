//! Tests of complete nodes in one process. They cover members that join, leave, diverge, lag, and lose data.
//!
//! The clock, the scheduler and the network are simulated. So is the disk, unless a test needs real files or the storage engine.

mod collection;
mod compression;
mod connections;
mod copy;
mod damage;
mod erasure;
mod every_file;
mod expiry;
mod file_snapshots;
mod forwarding;
mod founding;
mod full_disk;
mod identity;
mod leadership;
mod lost_entries;
mod membership;
mod observe;
mod prefetch;
mod quarantine;
mod readiness;
mod recovery;
mod replay;
mod safeguards;
mod simulation;
mod snapshots;
mod standby;
mod streams;
mod supervision;
mod tasks;
mod tiering;
mod timers;
mod topology;
mod world;
