//! Migrations that run again, resynchronize, or meet rows that the target wrote.

use client::{Admin, Http, HttpRequest, Options};
use environment::Environment;
use seachange::demo::local_cluster::LocalCluster;
use serde_json::{Value, json};

use super::import;
use crate::binary::{CommandLine, app, assert_mentions, cluster};
use crate::tables::package;
use crate::wait::wait_until;

const SET_ZONE: [&str; 4] = [
    "send",
    "resources",
    "set",
    r#"{"id":"r0000","name":"zone","value":"east"}"#,
];
const REMOVE: [&str; 4] = ["send", "resources", "remove", r#"{"id":"r0001"}"#];

/// Two clusters that run `resources-1`. Blue has the rows `r0000` to `r0002`.
struct Pair {
    blue: LocalCluster,
    green: LocalCluster,
    source: CommandLine,
    target: CommandLine,
    from: String,
    environment: Environment,
}

impl Pair {
    async fn new() -> Pair {
        let ((blue, environment), (green, _)) = (cluster(1).await, cluster(1).await);
        let (source, target) = (CommandLine::of(&blue), CommandLine::of(&green));
        source.install("resources-1");
        target.install("resources-1");
        import(&source, 0..3);
        Pair {
            from: blue.addresses()[0].clone(),
            blue,
            green,
            source,
            target,
            environment,
        }
    }

    fn start<'a>(&'a self, flags: &[&'a str]) -> Vec<&'a str> {
        [&["migrate", "start", "--from", &self.from, "--app", "resources"], flags].concat()
    }

    fn admin(&self, cluster: &LocalCluster) -> Admin {
        Admin::new(self.environment.clone(), Options::new(cluster.addresses())).unwrap()
    }

    fn target_keys(&self) -> Vec<String> {
        let rows = self.target.ok(&["scan", "resources", "resources", "--here"]);
        rows.lines()
            .filter_map(|row| Some(row.split_once('\t')?.0.to_owned()))
            .collect()
    }

    fn target_revision(&self) -> Value {
        let found = self.target.ok(&["query", "resources", "find", r#"{"id":"r0000"}"#]);
        serde_json::from_str::<Value>(&found).unwrap()["revision"].take()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rerun_deletes_only_copied_rows() {
    let pair = Pair::new().await;
    let first = pair
        .target
        .json(&pair.start(&["--page-size", "2", "--concurrency", "2"]));
    assert_eq!([&first["engine"], &first["verdict"]["state"]], ["journal", "equal"]);
    assert_eq!(
        [&first["options"]["page_size"], &first["options"]["concurrency"]],
        [2, 2]
    );
    pair.source.ok(&REMOVE);
    import(&pair.target, 7..8);
    let second = pair.target.json(&pair.start(&[]));
    assert_eq!(
        [&second["tables"][0]["deleted"], &second["targets"][0]["target_only"]],
        [1, 1]
    );
    assert_eq!(pair.target_keys(), ["r0000", "r0002", "r0007"]);

    pair.target.ok(&SET_ZONE);
    pair.target.error(1, "failed", &pair.start(&[]));
    assert_eq!(pair.target_revision(), 1);
    // The repeated request applies the confirmation to the blocked migration.
    assert_eq!(pair.target.json(&pair.start(&["--overwrite"]))["stage"], "finalized");
    assert_eq!(pair.target_revision(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn rerun_repeats_no_command() {
    let pair = Pair::new().await;
    import(&pair.target, 0..3);
    let payload = r#"{id: .key, name: "origin", value: "blue"}"#;
    let start = pair.start(&["--table", "resources", "--as-command", "set", "--transform", payload]);
    pair.target.ok(&start);
    pair.target.ok(&start);
    assert_eq!(pair.target_revision(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn trimmed_journal_causes_resynchronization() {
    const JOURNAL: &str = "resources._journal.changes";
    let mut pair = Pair::new().await;
    let id = pair.target.json(&pair.start(&["--follow"]))["id"].as_u64().unwrap();
    assert_eq!(pair.target.json(&pair.start(&["--follow"]))["id"], id);
    let (source, target, name) = (pair.admin(&pair.blue), pair.admin(&pair.green), id.to_string());
    pair.target.ok(&["migrate", "pause", &name]);
    pair.source.ok(&SET_ZONE);
    pair.source.ok(&REMOVE);
    let streams = source.streams().await.unwrap().streams;
    let end = streams.iter().find(|stream| stream.name == JOURNAL).unwrap().end;
    source.trim_stream(JOURNAL, end).await.unwrap();
    pair.target.ok(&["migrate", "resume", &name]);
    let has_deleted = async || target.migration(id).await.unwrap().record.tables[0].deleted == 1;
    wait_until(&pair.environment, has_deleted).await;
    assert_eq!(pair.target_keys(), ["r0000", "r0002"]);
    let resynchronized = pair.target.json(&["migrate", "resume", &name, "--resync"]);
    assert_eq!(resynchronized["resynchronizations"], 2);
    assert_eq!(resynchronized["verdict"]["state"], "equal");

    pair.target.ok(&["migrate", "stop", &name]);
    let journals = source.journals().await.unwrap().journals;
    assert!(
        journals.iter().all(|journal| journal.readers.is_empty()),
        "{journals:?}"
    );
    pair.blue.kill(0).unwrap();
    let repeated = pair.target.run(&["migrate", "stop", &name]);
    assert!(repeated.code == 0 && repeated.err.contains("warning"), "{repeated:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_switch_has_a_verified_way_back() {
    let pair = Pair::new().await;
    pair.target.ok(&pair.start(&["--follow"]));
    pair.target.ok(&["migrate", "switch", "--from", &pair.from]);
    for serving in [&pair.target, &pair.source] {
        serving.ok(&SET_ZONE);
        serving.ok(&["migrate", "revert"]);
    }
    assert_eq!(pair.target_revision(), 2);
    for cluster in [&pair.blue, &pair.green] {
        let admin = pair.admin(cluster);
        let ended = admin.migrations().await.unwrap().migrations;
        let ended = ended.iter().rfind(|record| record.ended.is_some()).unwrap();
        let reverse = admin.migration(ended.id).await.unwrap();
        assert!(reverse.reverse_since.is_some(), "{reverse:?}");
        assert!(reverse.options.is_some_and(|options| options.mirrors_source));
    }

    pair.target.ok(&["migrate", "finalize"]);
    pair.target.ok(&SET_ZONE);
    let refusal = pair.target.error(1, "change_refused", &pair.start(&[]));
    assert_mentions(&refusal, &["--overwrite"]);
    assert_eq!(pair.target_revision(), 3);
    pair.target.ok(&pair.start(&["--overwrite"]));
    assert_eq!(pair.target_revision(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn returning_deleted_rows_need_acceptance() {
    let pair = Pair::new().await;
    pair.target.ok(&pair.start(&["--follow"]));
    pair.target.ok(&["migrate", "switch", "--from", &pair.from]);
    let stop = async |cluster: &LocalCluster| {
        let (admin, line) = (pair.admin(cluster).here(), CommandLine::of(cluster));
        let running = async || (admin.migrations().await.unwrap().migrations.into_iter()).find(|it| it.ended.is_none());
        wait_until(&pair.environment, async || running().await.is_some()).await;
        line.ok(&["migrate", "stop", &running().await.unwrap().id.to_string()]);
    };
    stop(&pair.blue).await;
    pair.target.ok(&REMOVE);
    let green = pair.green.nodes()[0].http();
    pair.source.ok(&[
        "migrate",
        "start",
        "--from",
        green,
        "--app",
        "resources",
        "--follow",
        "--overwrite",
    ]);
    let stale = "resources.resources:stale";
    let refused = pair.target.run(&["migrate", "revert"]);
    assert!(refused.code == 1 && refused.err.contains(stale), "{refused:?}");
    pair.target.ok(&["migrate", "revert", "--exclude", stale]);

    // The same applies to a row that green wrote, if the migration starts again after the revert.
    stop(&pair.green).await;
    pair.target.ok(&pair.start(&["--follow", "--overwrite"]));
    pair.target.ok(&["migrate", "switch", "--from", &pair.from]);
    import(&pair.target, 7..8);
    pair.target.ok(&["migrate", "revert"]);
    stop(&pair.green).await;
    pair.source.ok(&["send", "resources", "remove", r#"{"id":"r0007"}"#]);
    pair.target.ok(&pair.start(&["--follow", "--overwrite"]));
    let refused = pair.target.run(&["migrate", "switch", "--from", &pair.from]);
    assert!(refused.code == 1 && refused.err.contains(stale), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_reverse_migration_of_moves_continues() {
    let pair = Pair::new().await;
    let next = app("resources-2").display().to_string();
    pair.target.ok(&["app", "upgrade", "resources", &next, "--finalize"]);
    pair.target.ok(&pair.start(&["--follow"]));
    pair.target.ok(&["migrate", "switch", "--from", &pair.from]);
    let admin = pair.admin(&pair.blue).here();
    let reverse = async || admin.migrations().await.unwrap().migrations.pop();
    wait_until(&pair.environment, async || reverse().await.is_some()).await;
    pair.source
        .ok(&["migrate", "stop", &reverse().await.unwrap().id.to_string()]);
    pair.target.ok(&REMOVE);
    pair.target.ok(&SET_ZONE);
    let green = pair.green.nodes()[0].http();
    for _ in 0..2 {
        pair.source
            .ok(&["migrate", "start", "--from", green, "--app", "resources", "--follow"]);
    }
    // An upgrade that has been reverted does not prevent the revert of the cutover.
    let third = package("resources-2", "resources.wasm", |it| {
        it.replacen("version = 2\n", "version = 3\n", 1)
    });
    pair.target
        .ok(&["app", "upgrade", "resources", &third.path().display().to_string()]);
    let change = pair.target.json(&["app", "show", "resources"])["reversible"].to_string();
    pair.target.ok(&["change", "revert", &change]);
    pair.target.ok(&["migrate", "revert"]);
    assert_mentions(&pair.source.ok(&["get", "resources", "resources", "r0000"]), &["east"]);
    assert_ne!(pair.source.run(&["get", "resources", "resources", "r0001"]).code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_reports_unchecked_unique_indexes() {
    let pair = Pair::new().await;
    for (cluster, id) in [(&pair.blue, "copied"), (&pair.green, "local")] {
        let rules = json!({"indexes": [{"name": "n", "fields": ["n"], "unique": true}]});
        for (path, body) in [(String::new(), rules), (format!("/documents/{id}"), json!({"n": 1}))] {
            let request = HttpRequest::put(format!("/v1/collections/c{path}"), body.to_string());
            let request = request.header("content-type", "application/json");
            pair.admin(cluster).http().send(&request).await.unwrap();
        }
    }
    let start = ["migrate", "start", "--from", &pair.from, "--app", "documents"];
    pair.target.error(1, "failed", &start);
    let id = pair.target.json(&["migrate", "show"])["id"].to_string();
    assert_mentions(&pair.target.run(&["migrate", "stop", &id]).err, &["warning", "unique"]);
    // The next run checks the indexes again.
    pair.target.error(1, "failed", &start);
}

#[tokio::test(flavor = "multi_thread")]
async fn old_cluster_installs_transform_for_reverse_map() {
    let pair = Pair::new().await;
    let map = "resources={document: (.document | .kind |= ascii_upcase)}";
    let back = "resources={document: (.document | .kind |= ascii_downcase)}";
    pair.target
        .ok(&pair.start(&["--follow", "--map", map, "--reverse-map", back]));
    pair.target.ok(&["migrate", "switch", "--from", &pair.from]);
    pair.target.ok(&SET_ZONE);
    let row = ["get", "resources", "resources", "r0000", "--here"];
    wait_until(&pair.environment, async || pair.source.ok(&row).contains("east")).await;
    assert_mentions(&pair.source.ok(&row), &["server"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_source_needs_confirmation() {
    let mut pair = Pair::new().await;
    let directory = tempfile::tempdir().unwrap();
    let backup = directory.path().join("backup").display().to_string();
    pair.source.ok(&["backup", "--to", &backup]);
    import(&pair.source, 3..4);
    pair.target.ok(&pair.start(&[]));
    pair.blue.kill(0).unwrap();
    let data = pair.blue.nodes()[0].data().display().to_string();
    std::fs::remove_dir_all(&data).unwrap();
    pair.target.ok(&["restore", "--from", &backup, "--data", &data]);
    pair.blue.restart(0).await.unwrap();
    pair.blue.leader().await.unwrap();

    let refusal = pair.target.error(1, "change_refused", &pair.start(&[]));
    assert_mentions(&refusal, &["--accept-restored-source"]);
    assert_eq!(pair.target_keys().len(), 4);
    pair.target.ok(&pair.start(&["--accept-restored-source"]));
    assert_eq!(pair.target_keys(), ["r0000", "r0001", "r0002"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_retry_fails_while_blocked() {
    let mut pair = Pair::new().await;
    let id = pair.target.json(&pair.start(&["--follow"]))["id"].to_string();
    pair.blue.kill(0).unwrap();
    let is_blocked = async || pair.target.json(&["migrate", "show", &id])["trouble"].is_string();
    wait_until(&pair.environment, is_blocked).await;
    assert_eq!(pair.target.run(&["migrate", "resume", &id]).code, 1);

    let throttled = pair.target.json(&["migrate", "resume", &id, "--rows-per-second", "5"]);
    assert_eq!(throttled["rows_per_second"], 5);
    wait_until(&pair.environment, is_blocked).await;
    pair.target.ok(&["migrate", "pause", &id]);
    assert_eq!(pair.target.json(&["migrate", "resume", &id])["paused"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn rerun_drops_only_unchanged_collections() {
    let ((blue, environment), (green, _)) = (cluster(1).await, cluster(1).await);
    let [old, new] = [&blue, &green].map(|it| Http::new(environment.clone(), Options::new(it.addresses())).unwrap());
    let put = async |http: &Http, path: &str, body: Value| {
        let request = HttpRequest::put(format!("/v1/collections/{path}"), body.to_string());
        http.send(&request.header("content-type", "application/json"))
            .await
            .unwrap();
    };
    let names = ["copied", "existing", "reconfigured", "written"];
    put(
        &old,
        "copied",
        json!({"indexes": [{"name": "n", "fields": ["n"]}], "versions": 2}),
    )
    .await;
    for name in names {
        put(&old, &format!("{name}/documents/x"), json!({})).await;
    }
    put(&new, "existing", json!({})).await;
    let (target, from) = (CommandLine::of(&green), &blue.addresses()[0]);
    let start = ["migrate", "start", "--from", from, "--app", "documents"];
    target.ok(&start);
    put(&new, "reconfigured", json!({"versions": 3})).await;
    put(&new, "written/documents/y", json!({})).await;
    for name in names {
        old.send(&HttpRequest::delete(format!("/v1/collections/{name}")))
            .await
            .unwrap();
    }

    target.ok(&start);
    let remaining = async || {
        let list: client::wire::CollectionList = new.get_json("/v1/collections").await.unwrap();
        Vec::from_iter(list.collections.into_iter().map(|collection| collection.name))
    };
    wait_until(&environment, async || remaining().await.len() < names.len()).await;
    assert_eq!(remaining().await, names[1..]);
    let rows = |name: &str| target.ok(&["scan", "documents", name]).matches('\t').count();
    assert_eq!([rows("existing"), rows("reconfigured"), rows("written")], [0, 0, 1]);
}
