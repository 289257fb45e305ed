//! Watches that name an application version, on current nodes and on released ones, which ignore it.

use client::wire::{Code, RowChangesParameters};
use client::{Admin, Options, RowChanges};
use serde_json::{Value, json};

use super::{Release, V0_2_0, V0_4_0};
use crate::binary::{CommandLine, app, assert_mentions, cluster, start_cluster};

fn upgrade(line: &CommandLine, name: &str) -> String {
    line.ok(&["app", "upgrade", name, &app(&format!("{name}-2")).display().to_string()]);
    line.last_change().id.to_string()
}

fn open(line: &CommandLine, id: &str) {
    let account = json!({"id": id, "owner": "A B", "balance": 5});
    line.ok(&["send", "ledger", "open", &account.to_string()]);
}

async fn watch(admin: &Admin, (application, table): (&str, &str), version: u32) -> RowChanges {
    admin.switch_feed(application, table, true).await.unwrap();
    let parameters = RowChangesParameters {
        follow: true,
        ..RowChangesParameters::default()
    };
    admin
        .for_version(application, version)
        .row_changes(application, table, parameters)
}

/// Returns the next document's shape and balance, or the error's code.
async fn next(changes: &mut RowChanges) -> Result<(u16, Value), Code> {
    loop {
        if let Some(row) = changes.next().await.map_err(|error| error.code())?.unwrap().row {
            let (shape, document) = row.document.unwrap();
            return Ok((
                shape,
                serde_json::from_slice::<Value>(&document).unwrap()["balance"].take(),
            ));
        }
    }
}

const ACCOUNTS: (&str, &str) = ("ledger", "accounts");

#[tokio::test(flavor = "multi_thread")]
async fn watch_keeps_layout_through_a_revert() {
    let (cluster, environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let admin = Admin::new(environment, Options::new(cluster.addresses())).unwrap();
    line.install("ledger-1");
    open(&line, "a");
    let mut old = watch(&admin, ACCOUNTS, 1).await;
    assert_eq!(next(&mut old).await, Ok((1, json!(5))));
    let change = upgrade(&line, "ledger");
    open(&line, "b");
    assert_eq!(next(&mut old).await, Ok((1, json!(5))));
    let mut new = watch(&admin, ACCOUNTS, 2).await;
    for _ in 0..2 {
        assert_eq!(next(&mut new).await.unwrap().0, 2);
    }
    for command in [
        &["get", "b"][..],
        &["scan"],
        &["watch", "--once"],
        &["watch", "--once", "--from"],
    ] {
        let since = line.last_change().switch_index.unwrap().to_string();
        let mut arguments = [
            &[command[0], "ledger", "accounts", "--app-version", "1"][..],
            &command[1..],
        ]
        .concat();
        arguments.extend(command.contains(&"--from").then_some(since.as_str()));
        let printed = line.ok(&arguments);
        assert!(
            printed.contains(r#""balance":5"#) && !printed.contains("amount"),
            "{printed}"
        );
    }
    open(&line, "c");
    let mut late = watch(&admin, ACCOUNTS, 1).await;
    line.ok(&["change", "revert", &change]);
    for _ in 0..3 {
        assert_eq!(next(&mut late).await, Ok((1, json!(5))));
    }
    open(&line, "d");
    for _ in 0..2 {
        assert_eq!(next(&mut old).await, Ok((1, json!(5))));
    }
    let ended = loop {
        match next(&mut new).await {
            Ok((shape, _)) => assert_eq!(shape, 2),
            Err(code) => break code,
        }
    };
    assert_eq!(ended, Code::UnknownTable);
}

#[tokio::test(flavor = "multi_thread")]
async fn finalization_ends_old_watch() {
    let (cluster, environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let admin = Admin::new(environment, Options::new(cluster.addresses())).unwrap();
    line.install("ledger-1");
    open(&line, "a");
    let change = upgrade(&line, "ledger");
    let mut old = watch(&admin, ACCOUNTS, 1).await;
    assert_eq!(next(&mut old).await, Ok((1, json!(5))));
    let preview = admin
        .preview_finalize(change.parse().unwrap(), &Default::default())
        .await;
    assert_mentions(&preview.unwrap().warnings.concat(), &["version 1"]);
    line.ok(&["change", "finalize", &change]);
    open(&line, "b");
    assert_eq!(next(&mut old).await, Err(Code::UnknownTable));
    let request = client::HttpRequest::get("/v1/apps/ledger/tables/accounts/changes");
    let response = admin
        .http()
        .send_to(cluster.nodes()[0].http(), &request.header("seachange-app-version", "1"))
        .await;
    assert_eq!(
        response.unwrap().json::<Value>().unwrap()["reason"],
        "layout_unavailable"
    );
}

async fn check_released_node(release: Release) {
    let environment = environment::real::environment();
    let cluster = start_cluster(&release.program(), 1, &[], &environment).await;
    let line = CommandLine::of(&cluster);
    let admin = Admin::new(environment, Options::new(cluster.addresses())).unwrap();
    line.install("ledger-1");
    open(&line, "a");
    let mut old = watch(&admin, ACCOUNTS, 1).await;
    assert_eq!(next(&mut old).await, Ok((1, json!(5))));
    upgrade(&line, "ledger");
    open(&line, "b");
    for _ in 0..2 {
        assert_eq!(next(&mut old).await, Err(Code::UnknownTable));
    }
    assert_eq!(next(&mut watch(&admin, ACCOUNTS, 2).await).await.unwrap().0, 2);

    line.install("resources-1");
    line.ok(&[
        "send",
        "resources",
        "import",
        r#"[{"id": "a", "kind": "server", "properties": {"zone": "east"}}]"#,
    ]);
    upgrade(&line, "resources");
    let moved = ("resources", "resources");
    assert_eq!(next(&mut watch(&admin, moved, 1).await).await, Err(Code::UnknownTable));
    assert!(next(&mut watch(&admin, moved, 2).await).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn client_checks_layout_on_0_2_0() {
    check_released_node(V0_2_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.4.0"]
async fn client_checks_layout_on_0_4_0() {
    check_released_node(V0_4_0).await;
}
