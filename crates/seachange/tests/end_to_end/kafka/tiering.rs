//! Tiered storage: topics and streams that are larger than their local retention, and their copies.

use std::path::{Path, PathBuf};
use std::process::Command;

use machine::kafka::Code;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;
use crate::binary::{assert_mentions, run};
use crate::s3_server::S3Server;
use crate::served::NodeProcess;

const SEGMENT_BYTES: u64 = 16 << 10;
const LOCAL_BYTES: u64 = 32 << 10;
/// The number of records, each of 1 KiB and with its offset as its timestamp.
const RECORDS: u64 = 10 * (LOCAL_BYTES >> 10) + 16;
const BATCH_RECORDS: u64 = 4;

fn value(offset: u64) -> String {
    format!("{offset:0>1024}")
}

async fn until(what: &str, met: impl FnMut() -> bool) {
    crate::wait::until(&environment::real::environment(), what, met).await;
}

/// Returns all files below a directory, in order.
fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let below = |path: PathBuf| if path.is_dir() { files(&path) } else { vec![path] };
    let mut found: Vec<PathBuf> = entries.flat_map(|entry| below(entry.path())).collect();
    found.sort();
    found
}

/// Returns the size of a node's segment files of the streams whose names contain `stream`.
fn local_bytes(data: &Path, stream: &str) -> u64 {
    let is_of_stream = |path: &Path| path.file_name().unwrap().to_string_lossy().contains(stream);
    let is_segment = |path: &PathBuf| path.extension().unwrap() == "segment" && is_of_stream(path.parent().unwrap());
    let segments = files(&data.join("streams")).into_iter().filter(is_segment);
    segments.filter_map(|path| Some(path.metadata().ok()?.len())).sum()
}

async fn get(address: &str, path: &str) -> client::HttpResponse {
    let options = client::Options::new([address.to_owned()]);
    let http = client::Http::new(environment::real::environment(), options).unwrap();
    http.send_to(address, &client::HttpRequest::get(path)).await.unwrap()
}

async fn downloaded_bytes(address: &str) -> u64 {
    let metrics = String::from_utf8(get(address, "/metrics").await.body.to_vec()).unwrap();
    let mut lines = metrics.lines();
    let sample = lines.find_map(|line| line.strip_prefix("seachange_tiering_downloaded_bytes_total "));
    sample.unwrap().parse().unwrap()
}

async fn page(address: &str, query: &str) -> Value {
    let response = get(address, &format!("/v1/topics/t/partitions/0/records?{query}")).await;
    serde_json::from_slice(&response.body).unwrap()
}

async fn assert_complete_over_http(address: &str) {
    let mut next = 0;
    while next < RECORDS {
        let page = page(address, &format!("from={next}")).await;
        for record in page["records"]
            .as_array()
            .filter(|it| !it.is_empty())
            .unwrap_or_else(|| panic!("{page}"))
        {
            assert_eq!(
                (&record["offset"], &record["value"]["text"]),
                (&json!(next), &json!(value(next)))
            );
            next += 1;
        }
    }
}

async fn assert_complete_over_kafka(connection: &mut Connection) {
    let mut read = Vec::new();
    while (read.len() as u64) < RECORDS {
        let fetched = connection.fetch(&fetch("t", read.len() as i64)).await;
        assert_eq!(fetched.code, Code::NONE);
        read.extend(values(fetched));
    }
    assert!(
        read.into_iter()
            .eq((0..RECORDS).map(|offset| format!("{offset} {}", value(offset))))
    );
}

async fn has_finding(address: &str) -> bool {
    let health: Value = serde_json::from_slice(&get(address, "/v1/health").await.body).unwrap();
    let mut findings = health["findings"].as_array().unwrap().iter();
    findings.any(|finding| finding["code"] == "tiering_failing")
}

fn is_healthy(line: &CommandLine) -> bool {
    line.run_json(&["status"]).json()["ok"] == true
}

/// A node with the topic `t`, most of which is only in the bucket.
struct Tiered {
    cluster: LocalCluster,
    scratch: TempDir,
}

fn url(scratch: &Path, name: &str) -> String {
    format!("file://{}", scratch.join(name).display())
}

impl Tiered {
    async fn in_directory(flags: &[&str]) -> Tiered {
        let scratch = tempfile::tempdir().unwrap();
        let bucket = url(scratch.path(), "bucket");
        Tiered::start(scratch, &[flags, &["--tiering-url", &bucket]].concat()).await
    }

    /// Fills the topic, and waits until the local files are within the local retention.
    async fn start(scratch: TempDir, flags: &[&str]) -> Tiered {
        let flags = [flags, &PORT].concat();
        let cluster = start_cluster(program(), 1, &flags, &environment::real::environment()).await;
        let (line, local) = (
            CommandLine::of(&cluster),
            format!("local.retention.bytes={LOCAL_BYTES}"),
        );
        line.ok(&["settings", "set", "stream-segment-bytes", &SEGMENT_BYTES.to_string()]);
        let configs = ["retention.ms=-1", "remote.storage.enable=true", &local].map(|config| ["--config", config]);
        line.ok(&[&["topic", "create", "t"], configs.as_flattened()].concat());
        let (mut leader, data) = (Connection::to_leader(&cluster).await, cluster.nodes()[0].data());
        for first in (0..RECORDS).step_by(BATCH_RECORDS as usize) {
            let values = Vec::from_iter((first..first + BATCH_RECORDS).map(value));
            let records = Vec::from_iter(values.iter().map(|value| ("k", value.as_str())));
            assert_eq!(
                leader.produce("t", batch_of(&records, first, None)).await.code,
                Code::NONE
            );
        }
        until("the eviction", || local_bytes(&data, "-t.0") <= LOCAL_BYTES).await;
        Tiered { cluster, scratch }
    }

    fn line(&self) -> CommandLine {
        CommandLine::of(&self.cluster)
    }

    fn http(&self) -> &str {
        self.cluster.nodes()[0].http()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    /// Restarts the node, which empties its cache.
    async fn restart(&mut self) -> Connection {
        self.cluster.kill(0).unwrap();
        self.cluster.restart(0).await.unwrap();
        Connection::to_leader(&self.cluster).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn topic_is_ten_times_its_local_retention() {
    let mut tiered = Tiered::in_directory(&[]).await;
    let mut leader = tiered.restart().await;
    let found = page(tiered.http(), "since_ms=150&limit=1").await;
    assert_eq!(found["records"][0]["offset"], 150);
    assert!(
        downloaded_bytes(tiered.http()).await <= SEGMENT_BYTES,
        "a search by time reads one block"
    );
    assert_complete_over_kafka(&mut leader).await;
    assert_complete_over_http(tiered.http()).await;
    assert!(downloaded_bytes(tiered.http()).await >= 9 * LOCAL_BYTES);
    assert!(local_bytes(&tiered.cluster.nodes()[0].data(), "-t.0") <= LOCAL_BYTES + SEGMENT_BYTES);
    assert!(!has_finding(tiered.http()).await);
    tiered.line().ok(&["verify"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_failures_are_retriable_and_reported() {
    let mut tiered = Tiered::in_directory(&[]).await;
    let (bucket, away) = (tiered.path("bucket"), tiered.path("away"));
    let first = files(&bucket)
        .into_iter()
        .find(|path| path.to_string_lossy().contains("-t.0/"))
        .unwrap();
    let intact = std::fs::read(&first).unwrap();
    // No batch checksum covers this byte, so only the SHA-256 can reveal the change.
    let mut altered = intact.clone();
    altered[32 + 12] ^= 1;
    std::fs::write(&first, altered).unwrap();
    for is_absent in [false, true] {
        if is_absent {
            std::fs::write(&first, &intact).unwrap();
            std::fs::rename(&bucket, &away).unwrap();
        }
        let mut leader = tiered.restart().await;
        let code = leader.fetch(&fetch("t", 0)).await.code;
        assert!(code != Code::NONE && code != Code::OFFSET_OUT_OF_RANGE, "{code:?}");
        assert_eq!(page(tiered.http(), "from=0").await["code"], "unavailable");
        assert_eq!(leader.fetch(&fetch("t", RECORDS as i64 - 1)).await.code, Code::NONE);
        assert!(has_finding(tiered.http()).await);
    }
    let backup = tiered
        .line()
        .run(&["backup", "--to", &tiered.path("backup").display().to_string()]);
    assert_ne!(backup.code, 0, "the backup would be incomplete");
    std::fs::rename(&away, &bucket).unwrap();
    assert_complete_over_kafka(&mut Connection::to_leader(&tiered.cluster).await).await;
    // The scrub may have seen the altered object, and its next round is a minute away.
    tiered.line().ok(&["backup", "scrub"]);
    until("the recovery", || is_healthy(&tiered.line())).await;
    let log = std::fs::read_to_string(tiered.cluster.nodes()[0].log_path()).unwrap();
    assert!(!log.contains(node::log_code::DATA_DAMAGED), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_member_needs_the_bucket_instead_of_the_segments() {
    let purge = [
        "--snapshot-log-bytes",
        "1024",
        "--log-keep-entries",
        "0",
        "--replay-keep-bytes",
        "0",
    ];
    let tiered = Tiered::in_directory(&purge).await;
    let (line, data, peer) = (tiered.line(), tiered.path("b"), tiered.cluster.nodes()[0].peer());
    // The snapshot is requested after the last offload, so it has only the last segment.
    line.ok(&["backup", "--to", &tiered.path("backup").display().to_string()]);
    let voters = || {
        let members = line.json(&["status"])["members"].clone();
        members
            .as_array()
            .unwrap()
            .iter()
            .filter(|member| member["voter"] == true)
            .count()
    };
    let elsewhere = url(tiered.scratch.path(), "elsewhere");
    let node = NodeProcess::start_with(&data, "b", &["--join", peer, "--tiering-url", &elsewhere]);
    until("the failed probe", || {
        line.ok(&["status"]).contains("node b cannot access")
    })
    .await;
    assert!(has_finding(tiered.http()).await);
    assert_eq!(voters(), 1);
    assert!(local_bytes(&data, "-t.0") <= LOCAL_BYTES + SEGMENT_BYTES);
    node.stop();
    let bucket = url(tiered.scratch.path(), "bucket");
    let node = NodeProcess::start_with(&data, "b", &["--join", peer, "--tiering-url", &bucket]);
    until("the promotion", || voters() == 2).await;
    assert_complete_over_http(node.http()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_clusters_do_not_depend_on_the_source() {
    let continuous = tempfile::tempdir().unwrap();
    let continuous = url(continuous.path(), "backup");
    let mut tiered = Tiered::in_directory(&["--backup-url", &continuous]).await;
    let (line, directory) = (tiered.line(), tiered.path("backup").display().to_string());
    line.ok(&["backup", "--to", &directory]);
    let committed = line.read_index();
    until("the backup", || {
        line.json(&["status"])["backup"]["index"].as_u64() >= Some(committed)
    })
    .await;
    tiered.cluster.stop_node(0).await.unwrap();
    let (source, target) = (
        url(tiered.scratch.path(), "bucket"),
        url(tiered.scratch.path(), "target"),
    );
    let (survivor, objects) = (
        tiered.cluster.nodes()[0].data().display().to_string(),
        files(&tiered.path("bucket")),
    );
    let from_bucket = ["--source-tiering-url", &source];
    let sources = [
        ("a", &directory, &[][..]),
        ("b", &continuous, &from_bucket),
        ("c", &survivor, &from_bucket),
    ];
    for (name, from, flags) in sources {
        let restore = |flags: &[&str]| {
            let mut command = Command::new(program());
            run(command
                .args(["restore", "--from", from, "--data"])
                .arg(tiered.path(name))
                .args(flags))
        };
        if name == "a" {
            let refused = restore(&[]);
            assert_eq!(refused.code, 1);
            assert_mentions(&refused.err, &["--tiering-url"]);
        }
        let restored = restore(&[flags, &["--tiering-url", &target]].concat());
        assert_eq!(restored.code, 0, "{restored:?}");
    }
    assert_eq!(files(&tiered.path("bucket")), objects);
    std::fs::remove_dir_all(tiered.path("bucket")).unwrap();
    std::fs::remove_dir_all(&directory).unwrap();
    for (name, ..) in sources {
        let node = NodeProcess::start_with(&tiered.path(name), "a", &["--tiering-url", &target]);
        node.run(&["verify"]);
        assert_complete_over_http(node.http()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_restored_before_any_upload_writes_its_marker() {
    let scratch = tempfile::tempdir().unwrap();
    let path = |name: &str| scratch.path().join(name);
    let flags = ["--tiering-url", &url(scratch.path(), "source")];
    let source = start_cluster(program(), 1, &flags, &environment::real::environment()).await;
    let line = CommandLine::of(&source);
    crate::binary::log_line(&source.nodes()[0], &["access to tiered storage", "is_ready=true"]).await;
    let [backup, data] = ["backup", "data"].map(|name| path(name).display().to_string());
    line.ok(&["backup", "--to", &backup]);
    line.ok(&["restore", "--from", &backup, "--data", &data]);
    let _node = NodeProcess::start_with(&path("data"), "a", &["--tiering-url", &url(scratch.path(), "target")]);
    until("the marker", || !files(&path("target")).is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn migration_target_offloads_its_own_copy() {
    let blue = Tiered::in_directory(&[]).await;
    let bucket = url(blue.scratch.path(), "green");
    let flags = [&PORT[..], &["--tiering-url", &bucket]].concat();
    let green = start_cluster(program(), 1, &flags, &environment::real::environment()).await;
    let (target, from) = (CommandLine::of(&green), blue.http());
    target.ok(&["settings", "set", "stream-segment-bytes", &SEGMENT_BYTES.to_string()]);
    target.ok(&["migrate", "start", "--from", from, "--topics", "--follow"]);
    target.ok(&["migrate", "switch", "--from", from]);
    std::fs::remove_dir_all(blue.path("bucket")).unwrap();
    until("the eviction", || {
        local_bytes(&green.nodes()[0].data(), "-t.0") <= LOCAL_BYTES
    })
    .await;
    assert_complete_over_kafka(&mut Connection::to_leader(&green).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires weed"]
async fn application_stream_is_read_from_encrypted_s3() {
    let (scratch, server_directory) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let server = S3Server::start(server_directory.path());
    let [key, credentials] = [scratch.path().join("key"), server.credentials_file()].map(|it| it.display().to_string());
    assert_eq!(
        run(Command::new(program()).args(["backup", "key", "--out", &key])).code,
        0
    );
    let bucket = server.url("tiered");
    let flags = [
        "--tiering-url",
        &bucket,
        "--tiering-key-file",
        &key,
        "--tiering-credentials-file",
        &credentials,
    ];
    let tiered = Tiered::start(scratch, &flags).await;
    let (line, data) = (tiered.line(), tiered.cluster.nodes()[0].data());
    line.ok(&["settings", "set", "stream-segment-bytes", "1024"]);
    line.install("flights-1");
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/flights-2k.ndjson");
    for _ in 0..2 {
        line.ok(&["send", "flights", "flight", "--file", file]);
    }
    let events = line.ok(&["tail", "flights.late", "--json"]);
    let before = local_bytes(&data, "flights.late");
    line.ok(&["settings", "set", "stream-local-retain-bytes", "0"]);
    until("the eviction", || local_bytes(&data, "flights.late") < before).await;
    assert_eq!(line.ok(&["tail", "flights.late", "--json"]), events);
    let mut leader = Connection::to_leader(&tiered.cluster).await;
    assert!(values(leader.fetch(&fetch("flights.late", 0)).await)[0].starts_with("0 "));
    assert_complete_over_kafka(&mut leader).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_bucket_is_detected_before_any_upload() {
    let scratch = tempfile::tempdir().unwrap();
    let flags = ["--tiering-url", &url(scratch.path(), "a")];
    let cluster = start_cluster(program(), 1, &flags, &environment::real::environment()).await;
    until("the marker", || {
        scratch.path().join("a").exists() && !files(&scratch.path().join("a")).is_empty()
    })
    .await;
    let (line, elsewhere) = (CommandLine::of(&cluster), url(scratch.path(), "b"));
    let flags = ["--join", cluster.nodes()[0].peer(), "--tiering-url", &elsewhere];
    let node = NodeProcess::start_with(&scratch.path().join("data"), "b", &flags);
    until("the failed probe", || {
        line.ok(&["status"]).contains("node b cannot access")
    })
    .await;
    assert!(has_finding(node.http()).await);
}
