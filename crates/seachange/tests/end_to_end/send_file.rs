//! `seachange send --file`: however a run ends, the next one resumes where it stopped, and no command is skipped or
//! applied twice.

use std::io::Write;
use std::process::{Child, Command, Stdio};

use environment::Environment;
use seachange::demo::local_cluster::LocalCluster;
use serde_json::{Value, json};

use crate::binary::{CommandLine, CommandOutput, assert_mentions, cluster, program, run};
use crate::tables::package;
use crate::wait::wait_until;

/// Number of accounts in the file. Opening an account twice is refused.
const ACCOUNTS: usize = 30_000;

fn file_of(bytes: &[u8]) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(bytes).unwrap();
    file
}

fn accounts() -> tempfile::NamedTempFile {
    let lines = (0..ACCOUNTS).map(|n| json!({"id": format!("a-{n:05}"), "owner": "Ada", "balance": 1}).to_string());
    file_of(lines.collect::<Vec<_>>().join("\n").as_bytes())
}

fn sending(cluster: &LocalCluster, file: &tempfile::NamedTempFile, flags: &[String]) -> Command {
    let mut command = Command::new(program());
    command
        .args(["send", "ledger", "open", "--json", "--file"])
        .arg(file.path())
        .args(flags)
        .env("SEACHANGE_AT", cluster.addresses().join(","));
    command
}

/// Waits until `entries` more entries are committed, or the command has exited.
async fn until_busy(cluster: &LocalCluster, environment: &Environment, child: &mut Child, entries: u64) {
    let committed = || async {
        let statuses = cluster.statuses().await;
        statuses
            .into_iter()
            .flatten()
            .map(|status| status.committed)
            .max()
            .unwrap_or(0)
    };
    let before = committed().await;
    wait_until(environment, async || {
        child.try_wait().unwrap().is_some() || committed().await >= before + entries
    })
    .await;
}

/// The result of a run, and the flags with which the next run resumes.
struct Ended {
    output: CommandOutput,
    summary: Value,
    flags: Vec<String>,
}

fn ended(provided: CommandOutput) -> Ended {
    let summary: Value = serde_json::from_str(&provided.out).unwrap_or_else(|_| panic!("{provided:?}"));
    let flags = summary["go_on"].as_str().unwrap_or_default();
    let flags = flags.split_whitespace().map(str::to_owned).collect();
    Ended {
        output: provided,
        summary,
        flags,
    }
}

fn wait_for_output(child: Child) -> CommandOutput {
    let output = child.wait_with_output().unwrap();
    CommandOutput {
        code: output.status.code().unwrap_or(-1),
        out: String::from_utf8(output.stdout).unwrap(),
        err: String::from_utf8(output.stderr).unwrap(),
    }
}

fn assert_all_accounts_exist(line: &CommandLine) {
    let rows = line.ok(&["scan", "ledger", "accounts", "--all"]);
    assert_eq!(rows.lines().count(), ACCOUNTS);
}

#[tokio::test(flavor = "multi_thread")]
async fn resume_after_node_kill_is_exactly_once() {
    let (mut cluster, environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    let file = accounts();
    let mut flags = Vec::new();
    let mut applied = 0;
    for kill in [true, true, true, false] {
        let mut command = sending(&cluster, &file, &flags);
        if kill {
            command.env("SEACHANGE_TIMEOUT", "1");
        }
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        if kill {
            until_busy(&cluster, &environment, &mut child, 15).await;
            cluster.kill(0).unwrap();
        }
        let run = ended(wait_for_output(child));
        assert_eq!(
            run.summary["refused"], 0,
            "a line was sent as a new command twice: {:?}",
            run.output
        );
        applied += run.summary["applied"].as_u64().unwrap();
        if kill {
            assert!([3, 4].contains(&run.output.code), "{:?}", run.output);
            assert!(!run.flags.is_empty(), "{:?}", run.output);
            cluster.restart(0).await.unwrap();
        } else {
            assert_eq!((run.output.code, run.flags.len()), (0, 0), "{:?}", run.output);
        }
        flags = run.flags;
    }
    assert_eq!(applied, ACCOUNTS as u64, "each line should get exactly one reply");
    assert_all_accounts_exist(&line);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_run_drains_and_prints_resume_flags() {
    let (cluster, environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    let file = accounts();
    let mut flags = Vec::new();
    for signal in ["-INT", "-TERM"] {
        let mut command = sending(&cluster, &file, &flags);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        until_busy(&cluster, &environment, &mut child, 10).await;
        let signalled = run(Command::new("kill").args([signal, &child.id().to_string()]));
        assert_eq!(signalled.code, 0, "{signalled:?}");
        let run = ended(wait_for_output(child));
        assert_eq!(run.output.code, 1, "{:?}", run.output);
        assert!(run.output.err.contains("interrupted"), "{:?}", run.output);
        assert_eq!(run.summary["sent"], run.summary["applied"], "{:?}", run.output);
        assert_eq!(run.flags[0], "--from-line", "{:?}", run.output);
        flags = run.flags;
    }
    let last = ended(run(&mut sending(&cluster, &file, &flags)));
    assert_eq!(
        (last.output.code, &last.summary["refused"]),
        (0, &json!(0)),
        "{:?}",
        last.output
    );
    assert_all_accounts_exist(&line);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn large_commands_are_throttled_without_timeouts() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    let owner = "x".repeat(1_000_000);
    // Each command is refused because of its owner. The test only checks that each one gets a reply.
    let lines = (0..300).map(|n| json!({"id": format!("a-{n}"), "owner": owner, "balance": 1}).to_string());
    let file = file_of(lines.collect::<Vec<_>>().join("\n").as_bytes());
    let sent = ended(run(sending(&cluster, &file, &[]).args(["--timeout", "10s"])));
    assert_eq!(
        (&sent.summary["unknown"], &sent.summary["failed"]),
        (&json!(0), &json!(0)),
        "{:?}",
        sent.output.err
    );
    let responded = ["applied", "refused"].map(|name| sent.summary[name].as_u64().unwrap());
    assert_eq!(responded.iter().sum::<u64>(), 300);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn common_file_formats_are_accepted() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("flights-1");
    let flights = |origin: &str| {
        [
            format!("date,delay,distance,origin,destination\n2001/01/01 00:47,66.0,1750,{origin},LAS\n").into_bytes(),
            format!("\u{feff}{{\"date\":\"2001\",\"delay\":66.0,\"origin\":\"{origin}\",\"destination\":\"LAS\"}}\r\n")
                .into_bytes(),
            format!(
                "[\n  {{\n \"date\": \"2001\", \"delay\": 66, \"origin\": \"{origin}\", \"destination\": \"LAS\"}}\n]\n"
            )
            .into_bytes(),
        ]
    };
    for (at, bytes) in flights("DTW").into_iter().enumerate() {
        let file = file_of(&bytes);
        let sent = line.run(&[
            "send",
            "flights",
            "flight",
            "--file",
            &file.path().display().to_string(),
        ]);
        assert_eq!(sent.code, 0, "{at}: {sent:?}");
        assert!(sent.out.starts_with("1 sent: 1 applied"), "{at}: {sent:?}");
        assert_eq!(sent.err.contains("reading "), at != 1, "{at}: {sent:?}");
    }
    let counted: Value = serde_json::from_str(&line.ok(&["get", "flights", "airports", "DTW"])).unwrap();
    assert_eq!(counted, json!({"flights": 3, "delay_minutes": 198}));
    // An invalid file is rejected as a whole, before the first command is sent.
    let mut latin = flights("ABC")[0].clone();
    latin.extend_from_slice(b"2001,1,1,M\xfc,LAS\n");
    let file = file_of(&latin);
    let refused = line.fails(
        1,
        &[
            "send",
            "flights",
            "flight",
            "--file",
            &file.path().display().to_string(),
        ],
    );
    assert!(
        refused.contains("nothing was sent") && refused.contains("line 3"),
        "{refused}"
    );
    line.fails(1, &["get", "flights", "airports", "ABC"]);
    cluster.stop().await;
}

/// Installs the ledger with a schema for `open`.
fn install_with_schema(line: &CommandLine) {
    let package = package("ledger-1", "ledger.wasm", |manifest| {
        let command = "name = \"open\"\n";
        manifest.replace(
            command,
            &format!("{command}[[commands.schemas]]\nversion = 1\nfile = \"open.json\"\n"),
        )
    });
    let schema = json!({"type": "object", "required": ["id", "owner", "balance"], "properties": {
        "id": {"type": "string"}, "owner": {"type": "string"}, "balance": {"type": "integer", "maximum": 5000},
    }});
    std::fs::write(package.path().join("open.json"), schema.to_string()).unwrap();
    line.ok(&["app", "install", &package.path().display().to_string()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_rows_are_reported_and_not_sent() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    install_with_schema(&line);
    let file = file_of(b"sep=;\nAccounts;;\nid;owner;balance\na;Ada;7\n;;\n\nb;Bob;1.200\nc;Cy;n/a\n");
    let rejects = file_of(b"");
    let flags = ["--rejects".to_owned(), rejects.path().display().to_string()];
    let first = ended(run(&mut sending(&cluster, &file, &flags)));
    let counts = [
        "sent",
        "applied",
        "failed",
        "skipped",
        "invalid",
        "above_header",
        "empty",
    ];
    assert_eq!(
        counts.map(|name| first.summary[name].as_u64().unwrap()),
        [3, 1, 2, 6, 2, 2, 2]
    );
    assert_eq!(first.output.code, 1);
    assert_mentions(&first.output.err, &["1.200", "--decimal-mark", "n/a", "--lines 7-8"]);
    let rejects = std::fs::read_to_string(rejects.path()).unwrap();
    let reject: Value = serde_json::from_str(rejects.lines().next().unwrap()).unwrap();
    assert_eq!(
        (&reject["line"], &reject["cells"]),
        (&json!(7), &json!(["b", "Bob", "1.200"]))
    );
    assert_eq!(line.ok(&["scan", "ledger", "accounts"]).lines().count(), 1);

    let second = run(sending(&cluster, &file, &[]).args(["--lines", "7", "--decimal-mark", "comma"]));
    assert_eq!(second.code, 0, "{second:?}");
    assert_mentions(&line.ok(&["get", "ledger", "accounts", "b"]), &["1200"]);

    // The application accepts more than its schema declares.
    let large = file_of(b"id,owner,balance\nd,Di,5001\n");
    let strict = ended(run(sending(&cluster, &large, &[]).arg("--strict")));
    assert_eq!((strict.output.code, &strict.summary["applied"]), (1, &json!(0)));
    let lenient = ended(run(&mut sending(&cluster, &large, &[])));
    assert_eq!((lenient.output.code, &lenient.summary["applied"]), (0, &json!(1)));
    assert_mentions(&lenient.summary["warnings"].to_string(), &["5001", "--strict"]);

    // The schema requires an object, so an array on one line is a list of payloads.
    let array = file_of(br#"[{"id":"x","owner":"X","balance":1},{"id":"y","owner":"Y","balance":2}]"#);
    let unchecked = ended(run(sending(&cluster, &array, &[]).arg("--ignore-schema")));
    assert_mentions(&unchecked.summary["warnings"].to_string(), &["--format json"]);
    assert_eq!(ended(run(&mut sending(&cluster, &array, &[]))).summary["applied"], 2);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn resume_with_skipped_rows_is_exactly_once() {
    const GROUPS: u64 = 1500;
    let (mut cluster, environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    install_with_schema(&line);
    let rows = (0..GROUPS).map(|n| format!("a-{n};\"Ada\nL\";1\n\n;;\nx-{n};Ada;1.200\nb-{n};Bob;2\n"));
    let file = file_of(format!("sep=;\nAccounts\nid;owner;balance\n{}", rows.collect::<String>()).as_bytes());

    let mut command = sending(&cluster, &file, &["--in-flight".to_owned(), "4".to_owned()]);
    command.env("SEACHANGE_TIMEOUT", "1");
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    until_busy(&cluster, &environment, &mut child, 15).await;
    cluster.kill(0).unwrap();
    let first = ended(wait_for_output(child));
    assert!(!first.flags.is_empty(), "{:?}", first.output);
    cluster.restart(0).await.unwrap();
    let second = ended(run(&mut sending(&cluster, &file, &first.flags)));
    assert!(second.flags.is_empty(), "{:?}", second.output);

    let total = |name: &str| first.summary[name].as_u64().unwrap() + second.summary[name].as_u64().unwrap();
    assert_eq!(
        ["applied", "refused", "invalid", "empty", "above_header"].map(total),
        [2 * GROUPS, 0, GROUPS, 2 * GROUPS, 2]
    );
    let rows = line.ok(&["scan", "ledger", "accounts", "--all"]);
    assert_eq!(rows.lines().count() as u64, 2 * GROUPS);
    cluster.stop().await;
}
