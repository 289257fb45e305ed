//! `--summary`: four write loads, on Seachange, its baseline and the peers with the same durability.

use std::fmt::Write;

use anyhow::Context;

use super::{Arguments, Subject, measure_load, row};
use crate::load::{KEYS, Load, Work};
use crate::report::{Report, grouped, median};
use crate::systems::System;

/// The systems that sync on a quorum before they acknowledge a write.
pub const SYSTEMS: [System; 3] = [System::Seachange, System::Etcd, System::NatsSync];
/// The value sizes in bytes, each with its numbers of requests in flight.
const CASES: [(usize, &[usize]); 2] = [(256, &[1, 64, 1024]), (4096, &[256])];

/// Measures one round. Each value size has a new cluster, so that it does not pay for compacting the earlier writes.
pub async fn measure(arguments: &Arguments, subjects: &[Subject], report: &mut Report) -> anyhow::Result<()> {
    for (bytes, in_flights) in CASES {
        for subject in subjects {
            let started = subject.system.start(&subject.programs, &arguments.place).await;
            let cluster = started.with_context(|| format!("starting {}", subject.name))?;
            let connections = cluster.connect(arguments.connections, true).await?;
            for &in_flight in in_flights {
                let load = Load {
                    work: Work::Write { bytes, batch: 1 },
                    in_flight,
                    keys: KEYS,
                };
                measure_load(arguments, &subject.name, &cluster, &connections, load, report).await?;
            }
        }
    }
    Ok(())
}

/// Formats one line per load, with the median throughput of `ours` and its ratio to that of each other subject.
pub fn table(report: &Report, ours: &str, subjects: &[Subject]) -> String {
    let others: Vec<_> = subjects.iter().filter(|subject| subject.name != ours).collect();
    let mut text = format!("| workload | {ours}, per second |");
    for other in &others {
        let _ = write!(text, " ratio to {} (range of rounds) |", other.name);
    }
    let _ = writeln!(text, "\n|---|{}", "--:|".repeat(1 + others.len()));
    for (case, _) in report.rows.iter().filter(|(case, _)| case.system == ours) {
        let rates = |system: &str| report.rates(&row(&case.work, case.bytes, case.in_flight, system));
        let _ = write!(text, "| {}, {} in flight", case.work, case.in_flight);
        if case.bytes > 0 {
            let _ = write!(text, ", {} B", case.bytes);
        }
        let _ = write!(text, " | {} |", grouped(median(rates(ours))));
        for other in &others {
            let _ = write!(text, " {} |", ratio(&rates(ours), &rates(&other.name)));
        }
        text.push('\n');
    }
    text
}

/// Formats the ratio of the medians, and the lowest and highest ratio within a round.
fn ratio(ours: &[f64], theirs: &[f64]) -> String {
    if ours.is_empty() {
        return String::new();
    }
    let rounds = || ours.iter().zip(theirs).map(|(ours, theirs)| ours / theirs);
    format!(
        "{:.2}× ({:.2} to {:.2})",
        median(ours.to_vec()) / median(theirs.to_vec()),
        rounds().fold(f64::INFINITY, f64::min),
        rounds().fold(0.0, f64::max),
    )
}
