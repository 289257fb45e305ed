//! Metrics, as a running node declares them at `/metrics`.

use client::{Admin, Options};

use super::{Sections, Tables, section_of};
use crate::Server;

/// The prefixes apply to the names without `seachange_`.
const SECTIONS: &Sections = &[
    (
        "health",
        "ready leader_confirmed park replicas_ members_running_ scans_ certificate_ ca_ token_ clock_ log_time_ migration_ \
         maintenance_",
    ),
    ("raft", "members raft_"),
    ("replication", "peer_"),
    ("log", "log_"),
    ("requests", "request refusals_ entries_ entry_ forwarded_ held_"),
    ("connections", "connections received_ sent_ sessions idempotency_"),
    ("apply", "applied_ apply_ command module_ timer_"),
    ("changes", "changes"),
    ("consumers", "consumer_"),
    ("kafka", "kafka_"),
    ("backup", "backup_ paused"),
    ("tiering", "tiering_"),
    ("calls", "calls_"),
    ("standby", "standby_"),
    ("authentication", "sign_in_"),
    ("storage", "state_ checkpoint_ snapshot stream_ disk_ erasure_"),
    ("logging", "log_lines_ slow_ traces_ spans_"),
    ("process", "build_ node_ uptime_ process_"),
];

async fn scrape_new_node() -> String {
    let data = tempfile::tempdir().unwrap();
    let builder = Server::builder().data(data.path().join("data"));
    let server = builder.http("127.0.0.1:0").peer("127.0.0.1:0").start().await.unwrap();
    let options = Options::new([server.http_address().to_string()]);
    let admin = Admin::new(environment::real::environment(), options).unwrap();
    let metrics = admin.metrics().await.unwrap();
    server.shutdown().await;
    metrics
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_page_matches_declarations() {
    let metrics = scrape_new_node().await;
    let comments = |prefix: &'static str| {
        let lines = metrics.lines();
        lines.filter_map(move |line| line.strip_prefix(prefix)?.split_once(' '))
    };
    let mut tables = Tables::default();
    for ((name, help), (_, kind)) in comments("# HELP ").zip(comments("# TYPE ")) {
        assert_eq!(kind == "counter", name.ends_with("_total"), "{name} is a {kind}");
        let table = section_of(SECTIONS, name.trim_start_matches("seachange_"));
        let table = table.unwrap_or_else(|| panic!("add a prefix of {name} to SECTIONS"));
        tables.add_row(
            table,
            &[("Metric", &format!("`{name}`")), ("Type", kind), ("Help text", help)],
        );
    }
    tables.assert_in_page("metrics.md");
}
