//! Benchmarks. `cargo xtask peers` compares Seachange with etcd, NATS JetStream and PostgreSQL in a single run.
//! `cargo xtask growth` measures how its cost scales, and its failover, tail latency and background work. Both
//! can measure a baseline binary in the same run.

mod binaries;
mod chart;
mod disk;
mod growth;
mod load;
mod peers;
mod processes;
mod report;
mod systems;
mod usage;

use clap::Parser;

/// Benchmarks for Seachange
#[derive(Debug, Parser)]
enum Benchmark {
    /// Compare Seachange with other systems over several rounds, each with three nodes on loopback
    Peers(Box<peers::Arguments>),
    /// Measure scaling, stream reads, failover, tail latency, background work and the effect of network delay
    Growth(Box<growth::Arguments>),
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match Benchmark::parse() {
        Benchmark::Peers(arguments) => peers::run(&arguments).await,
        Benchmark::Growth(arguments) => growth::run(&arguments).await,
    }
}
