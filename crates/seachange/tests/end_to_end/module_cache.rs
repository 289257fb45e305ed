//! The cache of compiled modules in a node's data directory.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use environment::Environment;
use node::MODULE_CACHE_DIRECTORY;
use seachange::cli::connection::metrics_of;
use seachange::demo::local_cluster::LocalCluster;

use crate::binary::{CommandLine, cluster, log_line};
use crate::served::NodeProcess;
use crate::wait::until_some;

/// Waits until a node has looked up a module, and returns the results of its lookups.
async fn lookups(address: &str, environment: &Environment) -> Vec<String> {
    let nonzero = |line: &str| {
        let sample = line.strip_prefix("seachange_module_cache_lookups_total{result=\"")?;
        let (result, count) = sample.split_once("\"} ")?;
        (count != "0").then(|| format!("{count} {result}"))
    };
    until_some(environment, "a module lookup", async || {
        let page = metrics_of(address, environment).await?;
        let results: Vec<String> = page.lines().filter_map(nonzero).collect();
        (!results.is_empty()).then_some(results)
    })
    .await
}

/// Returns the files under a directory that are cache entries, whatever their names are.
fn entries(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(entries(&path));
        } else if fs::read(&path).unwrap().starts_with(b"SEACODE\n") {
            found.push(path);
        }
    }
    found
}

/// Returns the only file in a node's cache.
fn cache_file(data: &Path) -> PathBuf {
    let [file] = entries(&data.join(MODULE_CACHE_DIRECTORY)).try_into().unwrap();
    file
}

/// Starts a cluster in which every node has cached the ledger.
async fn with_ledger(nodes: usize) -> (LocalCluster, Environment) {
    let (cluster, environment) = cluster(nodes).await;
    CommandLine::of(&cluster).install("ledger-1");
    for node in cluster.nodes() {
        assert_eq!(lookups(node.http(), &environment).await, ["1 miss"]);
    }
    (cluster, environment)
}

/// Kills and restarts a node, and returns the results of its lookups.
async fn restart(cluster: &mut LocalCluster, node: usize, environment: &Environment) -> Vec<String> {
    cluster.kill(node).unwrap();
    cluster.restart(node).await.unwrap();
    lookups(cluster.nodes()[node].http(), environment).await
}

fn open_account(cluster: &LocalCluster, id: &str) {
    let account = serde_json::json!({"id": id, "owner": "Ada Lovelace", "balance": 100});
    CommandLine::of(cluster).ok(&["send", "ledger", "open", &account.to_string()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_compiles_only_damaged_modules() {
    let (mut cluster, environment) = with_ledger(1).await;
    let file = cache_file(&cluster.nodes()[0].data());
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(restart(&mut cluster, 0, &environment).await, ["1 hit"]);
    open_account(&cluster, "cached");

    let intact = fs::read(&file).unwrap();
    let mut flipped = intact.clone();
    flipped[intact.len() / 2] ^= 1;
    for (id, damaged) in [("flipped", &flipped[..]), ("truncated", &intact[..4096])] {
        fs::write(&file, damaged).unwrap();
        // The running node does not depend on the file, and a scrub does not take it for data.
        CommandLine::of(&cluster).ok(&["verify"]);
        assert_eq!(restart(&mut cluster, 0, &environment).await, ["1 damaged"]);
        open_account(&cluster, id);
    }
    log_line(&cluster.nodes()[0], &["WARN", &file.display().to_string()]).await;
    assert_eq!(restart(&mut cluster, 0, &environment).await, ["1 hit"]);

    fs::remove_dir_all(file.parent().unwrap()).unwrap();
    assert_eq!(restart(&mut cluster, 0, &environment).await, ["1 miss"]);
    assert!(file.exists());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_from_a_peer_is_not_loaded() {
    let (mut cluster, environment) = with_ledger(2).await;
    let [first, second] = [0, 1].map(|node| cache_file(&cluster.nodes()[node].data()));
    fs::copy(first, second).unwrap();
    assert_eq!(restart(&mut cluster, 1, &environment).await, ["1 stale"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_and_restores_have_no_cache() {
    let (mut cluster, environment) = with_ledger(1).await;
    let (line, data) = (CommandLine::of(&cluster), cluster.nodes()[0].data());
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name).display().to_string();
    line.ok(&["backup", "--to", &at("backup")]);
    line.ok(&["restore", "--from", &at("backup"), "--data", &at("from-backup")]);
    cluster.stop_node(0).await.unwrap();
    let source = data.display().to_string();
    line.ok(&["restore", "--from", &source, "--data", &at("from-node")]);
    assert_eq!(entries(directory.path()), Vec::<PathBuf>::new());
    assert!(cache_file(&data).exists());

    let flags = ["--log-segment-bytes", "8MiB"];
    let restored = NodeProcess::start_with(Path::new(&at("from-node")), "r", &flags);
    assert_eq!(lookups(restored.http(), &environment).await, ["1 miss"]);
}
