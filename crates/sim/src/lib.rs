//! Deterministic simulation of complete nodes. A cluster, its clients and its operator run in one thread, with a
//! simulated clock, network and disks. The nodes are built by the same `assemble` function as in production.
//!
//! A seed determines a plan ([`plan`]), and a plan determines a run ([`run`]), byte for byte. No other crate depends on
//! this one, and the nodes contain no simulation-specific code.

pub mod burst;
pub mod clients;
pub mod explore;
pub mod fleet;
pub mod follower;
pub mod history;
pub mod operator;
pub mod oracles;
pub mod plan;
pub mod reader;
pub mod run;
pub mod script;
pub mod shrink;
pub mod workloads;

pub use sim_world as world;
