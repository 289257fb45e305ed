//! Named consumers: events are delivered at least once across leader changes, and committed events are not redelivered.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::binary::{CommandLine, cluster, program, run};
use crate::wait::until;

const STREAM: &str = "ledger.transfers";

fn json_of(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn offsets(text: &str) -> Vec<u64> {
    text.lines()
        .map(|line| json_of(line)["offset"].as_u64().unwrap())
        .collect()
}

fn transfers(line: &CommandLine, count: usize) {
    for _ in 0..count {
        line.ok(&["send", "ledger", "transfer", r#"{"from":"ada","to":"alan","amount":1}"#]);
    }
}

fn with_accounts(line: &CommandLine) {
    line.install("ledger-1");
    for id in ["ada", "alan"] {
        let open = json!({"id": id, "owner": id, "balance": 1000}).to_string();
        line.ok(&["send", "ledger", "open", &open]);
    }
}

fn offset_and_lag(line: &CommandLine) -> (u64, u64) {
    let shown = json_of(&line.ok(&["consumer", "show", STREAM, "audit", "--json"]));
    (shown["offset"].as_u64().unwrap(), shown["lag"].as_u64().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_resumes_after_leader_kill() {
    let (mut cluster, _environment) = cluster(3).await;
    let line = CommandLine::of(&cluster);
    with_accounts(&line);
    transfers(&line, 5);
    let tail = ["tail", STREAM, "--consumer", "audit", "--json"];
    let first = line.ok(&[&tail[..], &["--limit", "3"]].concat());
    assert_eq!(offsets(&first), [0, 1, 2], "a new consumer begins at the start");
    assert_eq!(offset_and_lag(&line), (3, 2));
    let looked = line.ok(&[&tail[..], &["--commit", "none"]].concat());
    assert_eq!(offsets(&looked), [3, 4]);
    assert_eq!(
        offset_and_lag(&line),
        (3, 2),
        "--commit none does not move the consumer"
    );

    let leader = cluster.leader().await.unwrap();
    cluster.kill(leader).unwrap();
    transfers(&line, 1);
    assert_eq!(offsets(&line.ok(&tail)), [3, 4, 5], "no event is repeated or skipped");
    cluster.restart(leader).await.unwrap();
    assert_eq!(offset_and_lag(&line), (6, 0));
    assert_eq!(line.ok(&tail), "");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_can_be_moved_and_interrupted() {
    let (cluster, environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    with_accounts(&line);
    transfers(&line, 4);
    assert!(
        line.fails(1, &["tail", "no.stream", "--consumer", "audit"])
            .contains("no.stream")
    );
    assert!(
        line.fails(1, &["consumer", "show", STREAM, "audit"])
            .contains("consumer list")
    );
    line.ok(&["consumer", "commit", STREAM, "audit", "--offset", "3"]);
    let back = line.fails(1, &["consumer", "commit", STREAM, "audit", "--offset", "1"]);
    assert!(back.contains("(consumer_goes_back)"), "{back}");
    let beyond = line.fails(1, &["consumer", "reset", STREAM, "audit", "--to", "9"]);
    assert!(beyond.contains("(offset_past_end)"), "{beyond}");
    let moved = line.fails(
        1,
        &[
            "consumer",
            "commit",
            STREAM,
            "audit",
            "--offset",
            "4",
            "--expected",
            "1",
        ],
    );
    assert!(moved.contains("(consumer_moved)"), "{moved}");
    line.ok(&["consumer", "reset", STREAM, "audit", "--to", "end"]);
    assert_eq!(offset_and_lag(&line), (4, 0));
    line.ok(&["consumer", "reset", STREAM, "audit", "--to", "start"]);
    assert_eq!(offset_and_lag(&line), (0, 4));

    // After Ctrl-C, `tail --follow` has committed everything that it printed.
    let mut following = Command::new(program())
        .args(["tail", STREAM, "--follow", "--consumer", "audit", "--json"])
        .env("SEACHANGE_AT", cluster.addresses().join(","))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(following.stdout.take().unwrap()).lines();
    let printed: Vec<u64> = lines
        .by_ref()
        .take(4)
        .flat_map(|line| offsets(&line.unwrap()))
        .collect();
    assert_eq!(printed, [0, 1, 2, 3]);
    // It commits periodically while it runs, and commits the last events when it is interrupted.
    until(&environment, "the commit", || offset_and_lag(&line) == (4, 0)).await;
    transfers(&line, 1);
    assert_eq!(offsets(&lines.next().unwrap().unwrap()), [4]);
    let interrupt = format!("kill -INT {}", following.id());
    assert_eq!(run(Command::new("sh").args(["-c", &interrupt])).code, 0);
    assert!(lines.next().is_none());
    assert!(following.wait().unwrap().success());
    assert_eq!(offset_and_lag(&line), (5, 0));

    let list = line.ok(&["consumer", "list"]);
    assert!(list.contains("audit") && list.contains(STREAM), "{list}");
    line.ok(&["consumer", "remove", STREAM, "audit"]);
    assert!(line.ok(&["consumer", "list"]).contains("no consumers"));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn trimmed_stream_reports_missed_events() {
    let (mut cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    with_accounts(&line);
    transfers(&line, 6);
    line.ok(&["tail", STREAM, "--consumer", "audit", "--limit", "2"]);
    let beyond = line.fails(1, &["stream", "trim", STREAM, "--before", "7"]);
    assert!(beyond.contains("(offset_past_end)"), "{beyond}");
    assert!(
        line.fails(1, &["stream", "trim", "no.stream", "--before", "0"])
            .contains("no.stream")
    );
    let trimmed = line.ok(&["stream", "trim", STREAM, "--before", "4"]);
    assert!(
        trimmed.contains(&format!("seachange consumer reset {STREAM} audit")),
        "{trimmed}"
    );
    let audit = line.json(&["consumer", "show", STREAM, "audit"]);
    assert_eq!((&audit["offset"], &audit["missed"]), (&json!(2), &json!(2)), "{audit}");
    let shows_it = |line: &CommandLine| {
        let listed = line.ok(&["stream", "list", "--json"]);
        let listed = listed.lines().map(json_of).find(|stream| stream["name"] == STREAM);
        let listed = listed.unwrap();
        assert_eq!(
            (&listed["name"], &listed["start"], &listed["end"]),
            (&json!(STREAM), &json!(4), &json!(6))
        );
        let gone = line.fails(1, &["tail", STREAM, "--from", "3"]);
        assert!(
            gone.contains("events_trimmed") && gone.contains("omit --from"),
            "{gone}"
        );
        assert_eq!(offsets(&line.ok(&["tail", STREAM, "--json"])), [4, 5]);
        let behind = line.fails(1, &["tail", STREAM, "--consumer", "audit"]);
        assert!(behind.contains("consumer reset"), "{behind}");
    };
    shows_it(&line);
    // The trim survives a crash, because anything that is not checkpointed yet is in the log.
    cluster.kill(0).unwrap();
    cluster.restart(0).await.unwrap();
    shows_it(&line);
    let shown = line.ok(&["consumer", "show", STREAM, "audit"]);
    assert!(shown.contains("MISSED 2 events"), "{shown}");
    line.ok(&["consumer", "reset", STREAM, "audit", "--to", "start"]);
    assert_eq!(
        offsets(&line.ok(&["tail", STREAM, "--consumer", "audit", "--json"])),
        [4, 5]
    );
    transfers(&line, 1);
    assert_eq!(
        offsets(&line.ok(&["tail", STREAM, "--consumer", "audit", "--json"])),
        [6]
    );
    cluster.stop().await;
}
