//! Kills nodes repeatedly under load while the log is purged. Some nodes catch up from the log and some from a
//! snapshot. No acknowledged command may be lost or applied twice.

use std::process::{Command, Stdio};
use std::time::Duration;

use seachange::demo::local_cluster::LocalCluster;
use serde_json::Value;

use crate::binary::{CommandLine, program};
use crate::wait::wait_until;

/// Number of times that the file of 2,000 flights is sent.
const ROUNDS: usize = 60;
/// Number of times that each node is killed.
const KILLS: usize = 2;
/// Flags that retain very little of the log, so that a node needs a snapshot after a short outage.
const FLAGS: [&str; 4] = ["--snapshot-log-bytes", "60000", "--log-keep-entries", "10"];

#[tokio::test(flavor = "multi_thread")]
async fn repeated_kills_lose_and_duplicate_nothing() {
    let environment = environment::real::environment();
    let started = LocalCluster::start_with(program(), 3, &FLAGS, environment.clone()).await;
    let mut cluster = started.unwrap();
    let line = CommandLine::of(&cluster);
    line.install("flights-1");
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("flights.ndjson");
    let flights = include_str!("../data/flights-2k.ndjson");
    std::fs::write(&file, flights.repeat(ROUNDS)).unwrap();
    let mut sender = Command::new(program())
        .args(["send", "flights", "flight", "--json", "--timeout", "60", "--file"])
        .arg(&file)
        .env("SEACHANGE_AT", cluster.addresses().join(","))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    for number in (0..3).cycle().take(3 * KILLS) {
        // Wait until the entries that the node lacks have been purged. The log is purged in steps of 64 entries.
        let before = committed(&cluster).await;
        cluster.kill(number).unwrap();
        wait_until(&environment, async || {
            sender.try_wait().unwrap().is_some() || committed(&cluster).await >= before + 100
        })
        .await;
        cluster.restart(number).await.unwrap();
    }
    let sent = sender.wait_with_output().unwrap();
    assert!(sent.status.success(), "{}", String::from_utf8_lossy(&sent.stdout));
    let sent: Value = serde_json::from_slice(&sent.stdout).unwrap();
    let all = 2000 * ROUNDS as u64;
    assert_eq!(sent["applied"], all, "{sent}");
    let last = sent["last_index"].as_u64().unwrap();
    let statuses = cluster.wait_until_equal(last, Duration::from_secs(60)).await.unwrap();
    assert!(statuses.iter().all(|status| status.digest == statuses[0].digest));
    let rows = line.ok(&["scan", "flights", "airports", "--all"]);
    let counted: u64 = rows
        .lines()
        .filter_map(|row| serde_json::from_str::<Value>(row.split('\t').nth(1)?).ok()?["flights"].as_u64())
        .sum();
    assert_eq!(counted, all);
    for address in cluster.addresses() {
        line.ok(&["verify", "--at", &address]);
    }
    // Installing a snapshot creates a state directory with a later generation number.
    let installed = |data: std::path::PathBuf| {
        let names = std::fs::read_dir(data).unwrap();
        names
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
            .any(|name| name.starts_with("state-"))
    };
    assert!(cluster.nodes().iter().any(|node| installed(node.data())));
    cluster.stop().await;
}

/// Returns the highest commit index that any responding node reports.
async fn committed(cluster: &LocalCluster) -> u64 {
    let statuses = cluster.statuses().await;
    statuses
        .into_iter()
        .flatten()
        .map(|status| status.committed)
        .max()
        .unwrap_or(0)
}
