//! Observability: metrics and the documentation that refers to them, command traces, and `doctor`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use environment::Environment;
use seachange::cli::connection::metrics_of;
use seachange::demo::local_cluster::LocalCluster;
use serde_json::Value;

use crate::binary::{CommandLine, cluster, log_line, run};
use crate::wait::wait_until;

/// The type and help text of every metric family, by name.
type Families = BTreeMap<String, (String, String)>;

fn document(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn families_of_page(page: &str) -> Families {
    let mut families = Families::new();
    for line in page.lines() {
        let mut words = line.splitn(4, ' ');
        match (words.next(), words.next(), words.next(), words.next()) {
            (Some("#"), Some("HELP"), Some(name), Some(help)) => {
                families.entry(name.to_owned()).or_default().1 = help.to_owned();
            }
            (Some("#"), Some("TYPE"), Some(name), Some(kind)) => {
                families.entry(name.to_owned()).or_default().0 = kind.to_owned();
            }
            _ => {}
        }
    }
    families
}

fn is_metric(word: &str) -> bool {
    word.starts_with("seachange_") || word.starts_with("process_")
}

/// Returns the metrics that a text mentions. Histogram buckets are mapped to their family's name.
fn mentioned_metrics(text: &str) -> BTreeSet<String> {
    let letter = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let words = text.split(|c| !letter(c)).filter(|word| is_metric(word));
    words
        .map(|word| word.strip_suffix("_bucket").unwrap_or(word).to_owned())
        .collect()
}

async fn page_of(cluster: &LocalCluster, node: usize, environment: &Environment) -> String {
    let address = cluster.nodes()[node].http();
    metrics_of(address, environment).await.expect("no metrics page")
}

#[tokio::test(flavor = "multi_thread")]
async fn documents_mention_only_existing_metrics() {
    let (cluster, environment) = cluster(1).await;
    let page = families_of_page(&page_of(&cluster, 0, &environment).await);
    assert!(page.len() > 60, "{page:#?}");
    for file in ["grafana-dashboard.json", "alerts.yml", "reference/metrics.md"] {
        let names = mentioned_metrics(&document(file));
        assert!(names.len() > 10, "{file}: {names:?}");
        let unknown: Vec<_> = names.iter().filter(|name| !page.contains_key(*name)).collect();
        assert!(
            unknown.is_empty(),
            "{file} mentions metrics that are not on /metrics: {unknown:?}"
        );
    }
    let dashboard: Value = serde_json::from_str(&document("grafana-dashboard.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    for panel in panels.iter().filter(|panel| panel["type"] != "row") {
        assert_eq!(panel["datasource"]["uid"], "${datasource}", "{panel}");
    }
    cluster.stop().await;
}

/// Returns the anchors of a Markdown page's headings.
fn anchors(page: &str) -> BTreeSet<String> {
    let headings = page.lines().filter_map(|line| {
        line.trim_start_matches('#')
            .strip_prefix(' ')
            .filter(|_| line.starts_with('#'))
    });
    let is_allowed = |c: &char| c.is_alphanumeric() || *c == ' ' || *c == '-';
    headings
        .map(|heading| {
            heading
                .to_lowercase()
                .chars()
                .filter(is_allowed)
                .collect::<String>()
                .replace(' ', "-")
        })
        .collect()
}

#[test]
fn every_alert_links_to_a_runbook() {
    let alerts = document("alerts.yml");
    let runbooks: Vec<&str> = alerts
        .lines()
        .filter_map(|line| line.trim().strip_prefix("runbook: "))
        .collect();
    assert_eq!(
        runbooks.len(),
        alerts.matches("- alert: ").count(),
        "every alert needs a runbook"
    );
    for runbook in runbooks {
        let runbook = runbook.trim_matches('"');
        let link = runbook.strip_prefix("docs/").unwrap_or_else(|| panic!("{runbook}"));
        let (page, anchor) = link.split_once('#').unwrap_or((link, ""));
        let anchors = anchors(&document(page));
        assert!(anchor.is_empty() || anchors.contains(anchor), "{link}: no such heading");
    }
    let guide = document("guides/monitoring.md");
    for alert in alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(guide.contains(alert), "the guide does not say what to do about {alert}");
    }
}

fn json_of(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn signal(pid: u32, signal: &str) {
    let sent = run(Command::new("sh").args(["-c", &format!("kill -{signal} {pid}")]));
    assert_eq!(sent.code, 0, "{sent:?}");
}

/// Returns the cause and description of the finding that `doctor` reports for a node, if any.
fn cause(line: &CommandLine, node: u64) -> Option<(String, String)> {
    let result = line.run(&["doctor", "--json", "--between", "0"]);
    let report = json_of(&result.out);
    let findings = report["findings"].as_array().unwrap();
    assert_eq!(result.code, i32::from(!findings.is_empty()), "{result:?}");
    let text = |finding: &Value, key: &str| finding[key].as_str().unwrap().to_owned();
    let found = findings.iter().find(|finding| finding["node"] == node);
    found.map(|finding| (text(finding, "cause"), text(finding, "text")))
}

#[tokio::test(flavor = "multi_thread")]
async fn trace_shows_stages_and_doctor_finds_frozen_node() {
    let (cluster, environment) = cluster(3).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    let leader = cluster.leader().await.unwrap();
    let follower = (leader + 1) % 3;
    let (leads, follows) = (
        node_id(&cluster, leader, &environment).await,
        node_id(&cluster, follower, &environment).await,
    );

    let at = cluster.nodes()[follower].http();
    let open = r#"{"id":"ada","owner":"Ada Lovelace","balance":5}"#;
    let sent = json_of(&line.ok(&["send", "ledger", "open", open, "--trace", "--json", "--at", at]));
    assert_eq!(sent["reply"]["balance"], 5, "{sent}");
    let stages = sent["trace"]["stages"].as_array().unwrap();
    let total = sent["trace"]["total_us"].as_u64().unwrap();
    for stage in stages {
        let end = stage["at_us"].as_u64().unwrap() + stage["us"].as_u64().unwrap();
        assert!(end <= total + 5, "{stage} ends after the trace: {sent}");
    }
    let of = |node: Value| -> Vec<&str> {
        let those = stages.iter().filter(|stage| stage["node"] == node);
        those.map(|stage| stage["stage"].as_str().unwrap()).collect()
    };
    assert_eq!(of(Value::Null), ["routed", "forwarded"], "{sent}");
    let mut leader_stages = of(leads.into());
    leader_stages.sort_unstable();
    assert_eq!(
        leader_stages,
        ["answered", "appended", "applied", "committed", "queued", "waited"],
        "{sent}"
    );
    let chart = line.ok(&[
        "send",
        "ledger",
        "open",
        &open.replace("ada", "eve"),
        "--trace",
        "--at",
        at,
    ]);
    assert!(chart.contains("forwarded ") && chart.contains('█'), "{chart}");

    let (pid, peer) = (
        cluster.nodes()[follower].pid().unwrap(),
        format!("{{peer=\"{follows}\"}} "),
    );
    signal(pid, "STOP");
    let reached = format!("seachange_peer_reached{peer}");
    wait_until(&environment, async || {
        page_of(&cluster, leader, &environment)
            .await
            .contains(&format!("{reached}0\n"))
    })
    .await;
    let found = cause(&line, follows);
    signal(pid, "CONT");
    let (cause_found, _) = found.expect("a finding");
    assert_eq!(cause_found, "unreachable");
    wait_until(&environment, async || {
        page_of(&cluster, leader, &environment)
            .await
            .contains(&format!("{reached}1\n"))
    })
    .await;
    wait_until(&environment, async || {
        cause(&line, follows).is_none_or(|(cause, _)| cause != "unreachable")
    })
    .await;

    let node = &cluster.nodes()[leader];
    log_line(node, &[node::log_code::PEER_RETURNED, &format!("peer={follows}")]).await;
    let log = std::fs::read_to_string(node.log_path()).unwrap();
    let logged = |what: &str| {
        log.lines()
            .filter(|line| line.contains(what) && line.contains(&format!("peer={follows}")))
            .count()
    };
    assert_eq!(
        (logged(node::log_code::PEER_LOST), logged(node::log_code::PEER_RETURNED)),
        (1, 1),
        "{log}"
    );
    cluster.stop().await;
}

async fn node_id(cluster: &LocalCluster, number: usize, environment: &Environment) -> u64 {
    let status = seachange::cli::connection::status_of(cluster.nodes()[number].http(), environment).await;
    status.expect("a status").node
}
