//! The CPU time per command of each of the leader's threads, and a model of the throughput on a machine with enough
//! cores for all of them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::ensure;

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, FULL_LOAD, NODES, without_errors, writes};
use crate::load;
use crate::processes::Thread;
use crate::systems::{Cluster, seachange};

/// The interval at which the threads are sampled. A thread's CPU time is not available after it has exited.
const POLL: Duration = Duration::from_millis(50);
/// The start of the names of the async runtime's threads, whose number grows with the number of cores.
const RUNTIME: &str = "tokio";
/// The share of the CPU time below which a thread is not listed.
const SHARE_MIN: f64 = 0.002;

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    for in_flight in [64, FULL_LOAD] {
        let title = format!("Pipeline stages of the leader: {in_flight} in flight");
        compare(arguments, &title, async |binary| {
            let programs = binary.programs(&arguments.application);
            on_cluster(arguments, &programs, NODES, async |cluster| {
                measure(arguments, cluster, in_flight).await
            })
            .await
        })
        .await?;
    }
    Ok(())
}

async fn measure(arguments: &Arguments, cluster: &Cluster, in_flight: usize) -> anyhow::Result<Figures> {
    let connections = cluster.connect(CONNECTIONS, true).await?;
    let term = seachange::term(cluster.addresses()).await?;
    let leader = &cluster.nodes[cluster.leader().await?];
    let (mut first, mut last) = (BTreeMap::new(), BTreeMap::new());
    let (mut total_seconds, mut length) = (0.0, Duration::ZERO);
    let measured = load::run(writes(in_flight), Duration::ZERO, &connections, async || {
        let (began, before) = (Instant::now(), leader.processor_seconds());
        first = leader.threads();
        while began.elapsed() < arguments.length() {
            tokio::time::sleep(POLL).await;
            last.extend(leader.threads());
        }
        (total_seconds, length) = (leader.processor_seconds() - before, began.elapsed());
    })
    .await?;
    without_errors(&measured)?;
    ensure!(
        seachange::term(cluster.addresses()).await? == term,
        "the leader changed during the measurement"
    );
    let stages = busy_seconds(&first, &last);
    ensure!(
        !stages.is_empty(),
        "this kernel does not report CPU time in /proc/PID/task/TID/schedstat"
    );

    let commands = measured.per_second * length.as_secs_f64();
    let mut figures = Figures::default();
    figures.add("measured commands per second", measured.per_second);
    if let Some((_, seconds)) = stages.first() {
        figures.add(
            "model: commands per second with one core per thread name",
            commands / seconds,
        );
    }
    if let Some((_, seconds)) = stages.iter().find(|(name, _)| !name.starts_with(RUNTIME)) {
        figures.add(
            "model: the same if the async runtime scales with its cores",
            commands / seconds,
        );
    }
    figures.add("all threads, µs per command", total_seconds * 1e6 / commands);
    for (name, seconds) in stages
        .iter()
        .filter(|(_, seconds)| *seconds >= total_seconds * SHARE_MIN)
    {
        figures.add(format!("`{name}`, µs per command"), seconds * 1e6 / commands);
    }
    let unsampled = total_seconds - stages.iter().map(|(_, seconds)| seconds).sum::<f64>();
    figures.add(
        "threads that exited between samples, µs per command",
        unsampled.max(0.0) * 1e6 / commands,
    );
    Ok(figures)
}

/// Returns the CPU seconds between two samples by thread name, busiest first. Idle threads are omitted.
fn busy_seconds(first: &BTreeMap<u32, Thread>, last: &BTreeMap<u32, Thread>) -> Vec<(String, f64)> {
    let mut by_name = BTreeMap::<String, Duration>::new();
    for (id, thread) in last {
        let before = first.get(id).map_or(Duration::ZERO, |thread| thread.busy);
        *by_name.entry(thread.name.clone()).or_default() += thread.busy.saturating_sub(before);
    }
    let mut stages: Vec<_> = by_name.into_iter().filter(|(_, busy)| !busy.is_zero()).collect();
    stages.sort_by_key(|(_, busy)| std::cmp::Reverse(*busy));
    stages
        .into_iter()
        .map(|(name, busy)| (name, busy.as_secs_f64()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_are_summed_by_name() {
        let sample = |threads: &[(u32, &str, u64)]| {
            let thread = |&(id, name, seconds): &(u32, &str, u64)| {
                let (name, busy) = (name.to_owned(), Duration::from_secs(seconds));
                (id, Thread { name, busy })
            };
            threads.iter().map(thread).collect()
        };
        let first = sample(&[(1, "applier", 10), (2, "checkpoint", 1), (3, "reader", 4)]);
        let last = sample(&[
            (1, "applier", 12),
            (2, "checkpoint", 2),
            (3, "reader", 4),
            (4, "checkpoint", 2),
        ]);
        assert_eq!(
            busy_seconds(&first, &last),
            [("checkpoint".to_owned(), 3.0), ("applier".to_owned(), 2.0)]
        );
    }
}
