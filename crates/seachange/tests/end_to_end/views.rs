//! Reads of many pages at one log index.

use client::wire::{Code, Consistency, RowsParameters};
use seachange::cli::connection::admin_at;

use crate::binary::{CommandLine, app, cluster};

#[tokio::test(flavor = "multi_thread")]
async fn view_outlives_writes_and_an_upgrade() {
    let (cluster, environment) = cluster(2).await;
    let (line, all) = (CommandLine::of(&cluster), RowsParameters::default());
    let [owner, other] = [0, 1].map(|at| admin_at(&cluster.addresses()[at..=at], &environment).unwrap());
    line.install("ledger-1");
    line.ok(&["send", "ledger", "open", r#"{"id":"a","owner":"A","balance":1}"#]);
    let before = owner.scan_rows("ledger", "accounts", &all).await.unwrap();
    let view = owner.open_view("ledger", Consistency::default()).await.unwrap();
    line.ok(&["send", "ledger", "open", r#"{"id":"b","owner":"B","balance":1}"#]);
    line.ok(&[
        "app",
        "upgrade",
        "ledger",
        app("ledger-2").to_str().unwrap(),
        "--finalize",
    ]);
    let other = other.in_view(&view);
    let page = other.scan_rows("ledger", "accounts", &all).await.unwrap();
    assert_eq!((page.index, page.rows), (view.index, before.rows));
    assert_eq!(
        other
            .export_rows("ledger", "accounts", &Default::default())
            .await
            .unwrap()
            .rows[0]
            .shape,
        Some(1)
    );
    other.close_view("ledger", &view).await.unwrap();
    assert_eq!(
        other.scan_rows("ledger", "accounts", &all).await.unwrap_err().code(),
        Code::Malformed
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn later_pages_omit_later_writes() {
    let ((cluster, _), file) = (cluster(1).await, tempfile::NamedTempFile::new().unwrap());
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    std::fs::write(
        &file,
        (0..12_000).fold("id,owner,balance\n".to_owned(), |text, it| {
            text + &format!("k{it},A,{it}\n")
        }),
    )
    .unwrap();
    line.ok(&["send", "ledger", "open", "--file", file.path().to_str().unwrap()]);
    let filtered = [
        "scan",
        "ledger",
        "accounts",
        r#"--filter={"balance":{"$in":[9998,9999]}}"#,
    ];
    assert_eq!(line.ok(&filtered).lines().count(), 2);
    assert_eq!(line.json(&[&filtered[..], &["--count"]].concat())["count"], 2);
    for (key, command) in [
        ("y", ["scan", "ledger", "accounts", "--all"]),
        ("z", ["migrate", "export", "--app", "ledger"]),
    ] {
        let mut reader = std::process::Command::new(crate::binary::program())
            .args(command)
            .args(["--at", &cluster.addresses()[0]])
            .stdout(std::process::Stdio::piped())
            .spawn()
            .unwrap();
        // The full pipe holds the command before its last page.
        std::io::Read::read_exact(reader.stdout.as_mut().unwrap(), &mut [0]).unwrap();
        line.ok(&[
            "send",
            "ledger",
            "open",
            &format!(r#"{{"id":"{key}","owner":"late-{key}","balance":1}}"#),
        ]);
        let output = reader.wait_with_output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success() && text.contains("k9999") && !text.contains(&format!("late-{key}")));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn view_outlives_a_cutover() {
    let ((source, environment), (target, _)) = tokio::join!(cluster(1), cluster(1));
    let (old, new, from) = (
        CommandLine::of(&source),
        CommandLine::of(&target),
        source.nodes()[0].http(),
    );
    old.install("ledger-1");
    new.install("ledger-1");
    old.ok(&["send", "ledger", "open", r#"{"id":"a","owner":"A","balance":1}"#]);
    let admin = admin_at(&source.addresses(), &environment).unwrap();
    let view = admin.open_view("ledger", Consistency::default()).await.unwrap();
    new.ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    new.ok(&["migrate", "switch", "--from", from]);
    new.ok(&["send", "ledger", "open", r#"{"id":"b","owner":"B","balance":1}"#]);
    let page = admin
        .in_view(&view)
        .scan_rows("ledger", "accounts", &RowsParameters::default())
        .await
        .unwrap();
    assert_eq!((page.index, page.rows.len()), (view.index, 1));
}
