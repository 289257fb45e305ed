//! Changes of the source's collections and applications during a migration.

use client::wire::TakeoverFindingStatus as Status;
use client::{Admin, Http, HttpRequest, Options};
use seachange::demo::local_cluster::LocalCluster;
use serde_json::{Value, json};

use super::verification::{dry_run, findings};
use super::{ledgers, put};
use crate::binary::{CommandLine, cluster};
use crate::wait::{until_some, wait_until};

/// Two clusters with an HTTP client each. The first has the collections `books` and `notes`.
pub async fn clusters() -> [(LocalCluster, Http); 2] {
    let start = async || {
        let (cluster, environment) = cluster(1).await;
        let http = Http::new(environment, Options::new(cluster.addresses())).unwrap();
        (cluster, http)
    };
    let (blue, green) = (start().await, start().await);
    for name in ["books", "notes"] {
        put(&blue.1, &format!("{name}/documents/x"), json!({})).await.unwrap();
    }
    [blue, green]
}

#[tokio::test(flavor = "multi_thread")]
async fn switch_drops_only_collections_that_it_created() {
    let [(blue, old), (green, new)] = clusters().await;
    let (line, from) = (CommandLine::of(&green), &blue.addresses()[0]);
    put(&old, "drafts/documents/x", json!({})).await.unwrap();
    put(&new, "books/documents/own", json!({})).await.unwrap();
    line.ok(&["migrate", "start", "--from", from, "--app", "documents", "--follow"]);
    let drop_books = HttpRequest::delete("/v1/collections/books");
    old.send(&drop_books).await.unwrap();
    old.send(&HttpRequest::delete("/v1/collections/drafts")).await.unwrap();
    let switch = ["migrate", "switch", "--from", from];
    let refusal = line.fails(1, &switch);
    assert!(refusal.contains("DELETE /v1/collections/books"), "{refusal}");

    new.send(&drop_books).await.unwrap();
    line.ok(&switch);
    let drafts = new.send(&HttpRequest::get("/v1/collections/drafts")).await;
    assert_eq!(drafts.unwrap_err().code(), client::wire::Code::UnknownTable);
    put(&new, "notes/documents/y", json!({"at": "green"})).await.unwrap();
    line.ok(&["migrate", "revert"]);
    let note = CommandLine::of(&blue).ok(&["get", "documents", "notes", "y", "--here"]);
    assert!(note.contains("green"), "{note}");
}

#[tokio::test(flavor = "multi_thread")]
async fn different_rules_block_the_switch() {
    let [(blue, old), (green, new)] = clusters().await;
    let (line, from) = (CommandLine::of(&green), &blue.addresses()[0]);
    // The switch does not copy the rules of such a migration, so they differ as they do after a concurrent change.
    line.ok(&[
        "migrate",
        "start",
        "--from",
        from,
        "--app",
        "documents",
        "--follow",
        "--no-events",
    ]);
    let switch = ["migrate", "switch", "--from", from];
    let unique = json!({"indexes": [{"name": "title", "fields": ["title"], "unique": true}]});
    for rules in [unique, json!({"schema": {"maximum": 0.123_456_789_012_345_68}})] {
        put(&old, "books", rules.clone()).await.unwrap();
        let refusal = line.fails(1, &switch);
        assert!(
            refusal.contains("collection books") && refusal.contains("--no-events"),
            "{rules}: {refusal}"
        );
        put(&new, "books", rules).await.unwrap();
    }
    line.ok(&switch);

    put(&new, "books", json!({"versions": 3})).await.unwrap();
    line.ok(&["migrate", "revert"]);
    let books: Value = old.get_json("/v1/collections/books").await.unwrap();
    assert_eq!(books["rules"], json!({"versions": 3}));
}

#[tokio::test(flavor = "multi_thread")]
async fn additional_rules_only_warn() {
    let [(blue, old), (green, new)] = clusters().await;
    let line = CommandLine::of(&green);
    let from = &blue.addresses()[0];
    put(&old, "books", json!({"versions": 2})).await.unwrap();
    line.ok(&[
        "migrate",
        "start",
        "--from",
        from,
        "--app",
        "documents",
        "--follow",
        "--no-events",
    ]);
    let switch = ["migrate", "switch", "--from", from];
    let expected = [("collection_rules", "documents.books", None)];
    for lossy in [
        json!({}),
        json!({"versions": 1}),
        json!({"versions": 2, "versions_for_ms": 86_400_000}),
    ] {
        put(&new, "books", lossy).await.unwrap();
        assert_eq!(findings(&dry_run(&line, 1, &switch), Status::Blocked), expected);
    }
    let unique = json!({"name": "title", "fields": ["title"], "unique": true});
    let rules = json!({"versions": 3, "schema": {"type": "object"}, "indexes": [unique]});
    put(&new, "books", rules.clone()).await.unwrap();
    assert!(findings(&dry_run(&line, 0, &switch), Status::Warning).contains(&expected[0]));
    line.ok(&switch);
    let books: Value = new.get_json("/v1/collections/books").await.unwrap();
    assert_eq!(books["rules"], rules);
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_unique_index_does_not_block() {
    let [(blue, old), (green, new)] = clusters().await;
    let (line, from) = (CommandLine::of(&green), &blue.addresses()[0]);
    let environment = environment::real::environment();
    let unique = json!({"indexes": [{"name": "title", "fields": ["title"], "unique": true}]});
    for name in ["books", "notes"] {
        put(&old, name, unique.clone()).await.unwrap();
    }
    line.ok(&["migrate", "start", "--from", from, "--app", "documents", "--follow"]);
    for (source, target, name, step) in [
        (&old, &green, "books", &["migrate", "switch", "--from", from][..]),
        (&new, &blue, "notes", &["migrate", "revert"][..]),
    ] {
        put(source, name, json!({})).await.unwrap();
        for id in ["a", "b"] {
            let path = format!("{name}/documents/{id}");
            put(source, &path, json!({"title": "same"})).await.unwrap();
        }
        let target = Admin::new(environment.clone(), Options::new(target.addresses()));
        let (target, path) = (target.unwrap().here(), format!("/v1/collections/{name}/documents/b"));
        let copied = async || target.http().get_json::<Value>(&path).await.ok();
        until_some(&environment, "the duplicate", copied).await;
        line.ok(step);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_upgrade_blocks_the_switch() {
    let (blue, green, environment) = ledgers(1, 1).await;
    let (there, here, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    here.ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    let next = crate::binary::app("ledger-2").display().to_string();
    let upgrade = there.follow(&["app", "upgrade", "ledger", &next, "--rehearse", "1000000"]);
    let admin = Admin::new(environment.clone(), Options::new(blue.addresses())).unwrap();
    wait_until(&environment, async || {
        admin.app("ledger").await.unwrap().change.is_some()
    })
    .await;
    upgrade.kill();
    let refusal = here.fails(1, &["migrate", "switch", "--from", from]);
    let running = format!("change {} of ledger", there.last_change().id);
    assert!(refusal.contains(&running), "{refusal}");
}
