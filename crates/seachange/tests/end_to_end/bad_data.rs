//! Ports and data directories that a node must not use.

use std::path::{Path, PathBuf};

use seachange::demo::local_cluster::LocalCluster;

use crate::binary::{CommandLine, assert_mentions, cluster};
use crate::served::failed_start;

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), &to).unwrap();
        }
    }
}

/// Starts a single-node cluster that has written every kind of file.
async fn with_files() -> LocalCluster {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    for id in ["ada", "alan"] {
        let account = serde_json::json!({"id": id, "owner": "Ada Lovelace", "balance": 100});
        line.ok(&["send", "ledger", "open", &account.to_string()]);
    }
    line.ok(&[
        "send",
        "ledger",
        "transfer",
        r#"{"from":"ada","to":"alan","amount":50}"#,
    ]);
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn port_in_use_is_reported() {
    let (cluster, _environment) = cluster(1).await;
    let directory = tempfile::tempdir().unwrap();
    let (http, peer) = (cluster.nodes()[0].http(), cluster.nodes()[0].peer());
    for (arguments, address, flag) in [
        (["--http", http, "--peer", "127.0.0.1:0"], http, "--http"),
        (["--http", "127.0.0.1:0", "--peer", peer], peer, "--peer"),
    ] {
        let provided = failed_start(directory.path().join("data"), &arguments);
        assert_eq!(provided.code, 1, "{provided:?}");
        assert!(
            provided.err.contains(address) && provided.err.contains(flag),
            "{provided:?}"
        );
    }
    CommandLine::of(&cluster).ok(&["status", "--check"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_in_use_is_rejected() {
    let cluster = with_files().await;
    let provided = failed_start(cluster.nodes()[0].data(), &[]);
    assert_eq!(provided.code, 1, "{provided:?}");
    let in_use = node::StartError::InUse(cluster.nodes()[0].data());
    assert_mentions(&provided.err, &[&in_use.to_string()]);
    CommandLine::of(&cluster).ok(&["status", "--check"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_file_format_is_rejected_without_changes() {
    let mut cluster = with_files().await;
    cluster.stop_node(0).await.unwrap();
    let data = cluster.nodes()[0].data();
    let log = |name: &str| PathBuf::from("log").join(name);
    let stream = file_under(&data.join("streams"));
    let stream = stream.strip_prefix(&data).unwrap().to_path_buf();
    let segment = log("00000000000000000001.log");
    for (file, what, slots) in [
        (PathBuf::from("identity"), "identity", 1),
        (segment, "log segment", 1),
        (log("vote"), "vote", 2),
        (log("committed"), "committed position", 2),
        (stream, "stream segment", 1),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let copied = directory.path().join("data");
        copy(&data, &copied);
        let path = copied.join(&file);
        let mut bytes = std::fs::read(&path).unwrap();
        for slot in 0..slots {
            bytes[slot * 512 + 8] = 9;
            if slots == 2 {
                let checksum = crc32c::crc32c(&bytes[slot * 512..slot * 512 + 508]);
                bytes[slot * 512 + 508..slot * 512 + 512].copy_from_slice(&checksum.to_le_bytes());
            } else {
                // A header in which only the format number differs from what was written counts as damaged.
                bytes[12] ^= 1;
            }
        }
        std::fs::write(&path, &bytes).unwrap();
        let provided = failed_start(&copied, &[]);
        assert_eq!(provided.code, 1, "{file:?}: {provided:?}");
        assert_mentions(&provided.err, &[&path.display().to_string(), what, "format 9"]);
        assert_eq!(std::fs::read(&path).unwrap(), bytes, "{file:?} was changed");
    }
    // The original directory is unaffected.
    cluster.restart(0).await.unwrap();
    let line = CommandLine::of(&cluster);
    assert!(line.ok(&["get", "ledger", "accounts", "ada"]).contains("50"));
    cluster.stop().await;
}

/// Returns any file under a directory.
fn file_under(directory: &Path) -> PathBuf {
    let first = std::fs::read_dir(directory).unwrap().next();
    let path = first.expect("the directory is empty").unwrap().path();
    if path.is_file() { path } else { file_under(&path) }
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_data_directory_is_rejected() {
    let mut one = with_files().await;
    let mut other = with_files().await;
    let one_id = one.statuses().await.remove(0).unwrap().cluster;
    let other_id = other.statuses().await.remove(0).unwrap().cluster;
    one.stop_node(0).await.unwrap();
    let directory = tempfile::tempdir().unwrap();

    // Start a copy of the whole directory, and tell it to join the other, running cluster.
    let mine = directory.path().join("mine");
    copy(&one.nodes()[0].data(), &mine);
    let provided = failed_start(&mine, &["--join", other.nodes()[0].peer()]);
    assert_eq!(provided.code, 1, "{provided:?}");
    assert!(
        provided.err.contains("--join") && provided.err.contains("(--data)"),
        "{provided:?}"
    );

    // Mix parts of the directory into the other cluster's directory.
    other.stop_node(0).await.unwrap();
    for part in ["identity", "log"] {
        let mixed = directory.path().join(format!("mixed-{part}"));
        copy(&other.nodes()[0].data(), &mixed);
        let from = one.nodes()[0].data().join(part);
        if from.is_dir() {
            std::fs::remove_dir_all(mixed.join(part)).unwrap();
            copy(&from, &mixed.join(part));
        } else {
            std::fs::copy(from, mixed.join(part)).unwrap();
        }
        let provided = failed_start(&mixed, &[]);
        assert_eq!(provided.code, 1, "{part}: {provided:?}");
        assert!(
            provided.err.contains(&format!("of cluster {one_id}"))
                && provided.err.contains(&format!("of cluster {other_id}")),
            "{part}: {provided:?}"
        );
    }

    // Both original directories are unaffected.
    for cluster in [&mut one, &mut other] {
        cluster.restart(0).await.unwrap();
        CommandLine::of(cluster).ok(&["get", "ledger", "accounts", "ada"]);
    }
    one.stop().await;
    other.stop().await;
}
