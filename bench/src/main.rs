//! Benchmarks. `cargo xtask peers` compares Seachange with etcd and NATS JetStream on this machine in a single run.
//! `cargo xtask growth` measures how its cost scales with nodes, documents, applications and the log.

mod chart;
mod disk;
mod growth;
mod load;
mod peers;
mod processes;
mod report;
mod systems;

use clap::Parser;

/// Benchmarks for Seachange
#[derive(Debug, Parser)]
enum Chore {
    /// Compare Seachange with other systems over several rounds, each with three nodes on loopback
    Peers(peers::Arguments),
    /// Measure how cost scales with nodes, documents, applications and the log, and how fast streams are read
    Growth(growth::Arguments),
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match Chore::parse() {
        Chore::Peers(arguments) => peers::run(&arguments).await,
        Chore::Growth(arguments) => growth::run(&arguments).await,
    }
}
