//! Released command lines with a cluster that uses everything that was added after 0.2.0.
//!
//! To cover a new feature, add a [`Step`] that makes the cluster use it. If the feature changes the response of a
//! command that [`use_released_command_line`] does not run yet, add that command too.

use std::path::Path;

use futures::future::LocalBoxFuture;
use machine::{Feature, LEVEL_MAX, Level};
use seachange::demo::local_cluster::LocalCluster;

use super::{Release, V0_2_0, V0_3_0, V0_4_0, install, ok, open_account};
use crate::binary::{CommandLine, app, program, start_cluster};
use crate::calls::Receiver;
use crate::served::json_of;
use crate::timers::Alarm;
use crate::wait::until;

/// The level of the oldest release that is tested here.
const RELEASED_LEVEL: Level = Level(2);

/// Changes the cluster with the current command line. Each step starts from the cluster that the previous one left.
struct Step {
    name: &'static str,
    /// The features of newer levels that the cluster uses afterwards.
    features: &'static [Feature],
    run: fn(&mut LocalCluster) -> LocalBoxFuture<'_, ()>,
}

const STEPS: &[Step] = &[
    Step {
        name: "upgrade",
        features: &[],
        run: |cluster| Box::pin(upgrade(cluster)),
    },
    Step {
        name: "backfill",
        features: &[Feature::AppendTimes],
        run: |cluster| Box::pin(crate::kafka::backfill(cluster, "orders")),
    },
    Step {
        name: "kafka",
        features: &[
            Feature::Transactions,
            Feature::TopicConfigs,
            Feature::LargeBatches,
            Feature::GroupLimits,
            Feature::KafkaListeners,
        ],
        run: |cluster| Box::pin(crate::kafka::use_level_3(cluster)),
    },
    Step {
        name: "command-records",
        features: &[Feature::CommandRecords],
        run: |cluster| Box::pin(crate::kafka::repeat_keyed_record(cluster)),
    },
    Step {
        name: "continued-topic",
        features: &[Feature::StreamFormats, Feature::ContinuedTopics],
        run: |cluster| Box::pin(crate::kafka::continue_topic(cluster)),
    },
    Step {
        name: "kafka-import",
        features: &[
            Feature::KafkaImports,
            Feature::RecordSummaries,
            Feature::ProducerIndex,
            Feature::SparseImports,
            Feature::ProducedBytes,
        ],
        run: |cluster| Box::pin(import_kafka(cluster)),
    },
    Step {
        name: "request-key",
        features: &[
            Feature::ReplyOwners,
            Feature::CompletePurges,
            Feature::FuelBudgets,
            Feature::KeyReserve,
            Feature::RequestKeys,
            Feature::KeyedRandom,
            Feature::BoundedScans,
        ],
        run: |cluster| Box::pin(use_request_key(cluster)),
    },
    Step {
        name: "archive",
        features: &[Feature::UniqueValues, Feature::VersionArchive],
        run: |cluster| Box::pin(archive(cluster)),
    },
    Step {
        name: "elements",
        features: &[Feature::ElementIndexes],
        run: |cluster| Box::pin(index_elements(cluster)),
    },
    Step {
        name: "conversion",
        features: &[Feature::Steps, Feature::AuditedCollections],
        run: |cluster| Box::pin(convert_collection(cluster)),
    },
    Step {
        name: "split",
        features: &[Feature::PartialRows, Feature::AppliedSteps, Feature::RepeatedFields],
        run: |cluster| Box::pin(split(cluster)),
    },
    Step {
        name: "expiry",
        features: &[
            Feature::FairTimers,
            Feature::HiddenExpiredRows,
            Feature::RehearsedTimers,
        ],
        run: |cluster| Box::pin(expire(cluster)),
    },
    Step {
        name: "drain",
        features: &[],
        run: |cluster| Box::pin(drain(cluster)),
    },
    Step {
        name: "collections",
        features: &[Feature::DocumentsUpgrade],
        run: |cluster| Box::pin(change_expiry_rule(cluster)),
    },
    Step {
        name: "timers",
        features: &[Feature::TimerVersions, Feature::FailedTimers, Feature::InternalCommands],
        run: |cluster| Box::pin(timers(cluster)),
    },
    Step {
        name: "calls",
        features: &[Feature::Calls],
        run: |cluster| Box::pin(declare_endpoint(cluster)),
    },
    Step {
        name: "migration",
        features: &[
            Feature::VerifiedMigrations,
            Feature::Precopy,
            Feature::JournaledTimers,
            Feature::FencedTrims,
            Feature::FencedUpgrades,
            Feature::MemberAddresses,
            Feature::JournaledCommands,
            Feature::MapOverlaps,
            Feature::DisplacedDetours,
            Feature::SourceObservations,
        ],
        run: |cluster| Box::pin(migrate(cluster)),
    },
    Step {
        name: "grants",
        // The released command line takes a backup after every step, and then reads the audit log.
        features: &[
            Feature::CollectionGrants,
            Feature::BackupRight,
            Feature::BackupAudit,
            Feature::ScramSha512,
            Feature::Acls,
            Feature::TopicDefaults,
        ],
        run: |cluster| Box::pin(grant_collection(cluster)),
    },
    // The next step restricts joining.
    Step {
        name: "standby",
        features: &[Feature::Standbys],
        run: |cluster| Box::pin(add_and_remove_standby(cluster)),
    },
    Step {
        name: "admission",
        features: &[Feature::Admission, Feature::Revocation],
        run: |cluster| Box::pin(restrict_and_revoke(cluster)),
    },
    // The command line of 0.2.0 refuses to back up offloaded segments, so this step only makes segments small.
    Step {
        name: "tiering",
        features: &[Feature::TieredStorage],
        run: |cluster| Box::pin(shrink_segments(cluster)),
    },
    Step {
        name: "hotfix",
        features: &[Feature::Remainders, Feature::ConversionRoutes, Feature::RowChecks],
        run: |cluster| Box::pin(revert_and_hotfix(cluster)),
    },
    Step {
        name: "replacement",
        features: &[Feature::Replacements, Feature::ChainedConversions],
        run: |cluster| Box::pin(replace_version(cluster)),
    },
    Step {
        name: "schemas",
        features: &[
            Feature::RowSchemas,
            Feature::RowChecks,
            Feature::VariantFields,
            Feature::ImportedFields,
            Feature::CheckedImports,
        ],
        run: |cluster| Box::pin(compare_schemas(cluster)),
    },
    Step {
        name: "stack",
        features: &[Feature::StackedReleases],
        run: |cluster| Box::pin(stack_releases(cluster)),
    },
    Step {
        name: "history",
        features: &[
            Feature::MigrationHistory,
            Feature::RegroupedRows,
            Feature::GroupLimitErrors,
            Feature::PreviousSchemas,
            Feature::StepDiscards,
        ],
        run: |cluster| Box::pin(open_migration(cluster)),
    },
    Step {
        name: "malformed",
        features: &[Feature::MalformedTimers],
        run: |cluster| Box::pin(fail_malformed_timer(cluster)),
    },
    Step {
        name: "held",
        features: &[Feature::HeldCalls, Feature::DerivedCallKeys],
        run: |cluster| Box::pin(hold_call(cluster)),
    },
    Step {
        name: "topology",
        features: &[Feature::Topology],
        run: |cluster| Box::pin(desire_topology(cluster)),
    },
    Step {
        name: "repair",
        features: &[Feature::Repairs, Feature::History],
        run: |cluster| Box::pin(crate::repair::repair(cluster)),
    },
    Step {
        name: "projects",
        features: &[Feature::Projects],
        run: |cluster| Box::pin(crate::project_ownership::prune_topic(cluster)),
    },
    Step {
        name: "erasure",
        features: &[Feature::Erasure, Feature::SegmentRolls],
        run: |cluster| Box::pin(erase(cluster)),
    },
    Step {
        name: "consumers",
        features: &[Feature::ConsumerProtocol],
        run: |cluster| Box::pin(crate::kafka::use_consumer_protocol(cluster, "orders")),
    },
    // This step leaves a single node.
    Step {
        name: "recovery",
        features: &[Feature::UniqueIds],
        run: |cluster| Box::pin(recover(cluster)),
    },
];

async fn upgrade(cluster: &mut LocalCluster) {
    let package = app("ledger-2").display().to_string();
    ok(
        program(),
        cluster,
        &["app", "upgrade", "ledger", &package, "--finalize"],
    );
}

async fn add_and_remove_standby(cluster: &mut LocalCluster) {
    let directory = tempfile::tempdir().unwrap();
    let flags = ["--standby", "--zone", "far", "--join", cluster.nodes()[0].peer()];
    let standby = crate::served::NodeProcess::start_with(directory.path(), "far", &flags);
    let is_counted = || {
        let status = CommandLine::of(cluster).run_json(&["standby", "status"]).json();
        status["standbys"][0]["counted"] == true
    };
    until(&environment::real::environment(), "the standby", is_counted).await;
    ok(program(), cluster, &["members", "remove", "far"]);
    standby.until_exit().await;
}

async fn desire_topology(cluster: &mut LocalCluster) {
    ok(program(), cluster, &["settings", "set", "voters", "3"]);
    ok(program(), cluster, &["settings", "set", "leader-zones", "x"]);
    // The following steps require a healthy cluster, whatever its nodes are.
    ok(program(), cluster, &["settings", "unset", "voters"]);
    ok(program(), cluster, &["settings", "unset", "leader-zones"]);
}

async fn erase(cluster: &mut LocalCluster) {
    ok(program(), cluster, &["settings", "set", "erasure-seconds", "24h"]);
    ok(program(), cluster, &["collection", "put", "keyed", "erased", "{}"]);
    ok(
        program(),
        cluster,
        &["collection", "delete", "keyed", "erased", "--permanent"],
    );
}

async fn import_kafka(cluster: &mut LocalCluster) {
    let source = start_cluster(
        program(),
        1,
        &["--kafka", "127.0.0.1:0"],
        &environment::real::environment(),
    )
    .await;
    ok(
        program(),
        &source,
        &[
            "topic",
            "create",
            "imported",
            "--config=cleanup.policy=compact",
            "--config=min.compaction.lag.ms=0",
        ],
    );
    crate::kafka::backfill(&source, "imported").await;
    let from = format!("--from=kafka://{}", source.nodes()[0].kafka().unwrap());
    ok(
        program(),
        cluster,
        &["migrate", "start", &from, "--include-topic=imported"],
    );
    ok(program(), cluster, &["migrate", "switch", &from]);
    ok(program(), cluster, &["migrate", "finalize"]);
    source.stop().await;
}

async fn use_request_key(cluster: &mut LocalCluster) {
    ok(
        program(),
        cluster,
        &["settings", "set", "idempotency-key-seconds", "1h"],
    );
    let http = client::Http::new(
        environment::real::environment(),
        client::Options::new(cluster.addresses()),
    )
    .unwrap();
    let request = client::HttpRequest::post("/v1/collections/keyed/documents", "{}").header("idempotency-key", "k");
    assert_eq!(http.send(&request).await.unwrap().status, 201);
}

async fn archive(cluster: &mut LocalCluster) {
    super::stored_rows::create_links(cluster, &environment::real::environment()).await;
}

async fn index_elements(cluster: &mut LocalCluster) {
    let rules = r#"{"indexes":[{"name":"tags","fields":["tags/*"]}],"schema":{"maximum":18446744073709551617}}"#;
    ok(program(), cluster, &["collection", "rules", "tagged", rules]);
    ok(
        program(),
        cluster,
        &["collection", "put", "tagged", "a", r#"{"tags":[1,2]}"#],
    );
}

async fn convert_collection(cluster: &mut LocalCluster) {
    ok(
        program(),
        cluster,
        &["collection", "convert", "tagged", "--up", ".n = 1", "--down", "del(.n)"],
    );
}

async fn split(cluster: &mut LocalCluster) {
    super::stored_rows::revert_partial_row(cluster);
}

/// Creates a backlog of expiries, and leaves an aborted change whose rehearsal expects differences in timers.
async fn expire(cluster: &mut LocalCluster) {
    let environment = environment::real::environment();
    let at_ms = environment.clock.wall_ms() + 1000;
    let admin = client::Admin::new(environment, client::Options::new(cluster.addresses())).unwrap();
    let write =
        |id: u32| serde_json::json!({"how": "replace", "id": id.to_string(), "document": {}, "expires_at_ms": at_ms});
    let writes = serde_json::json!({"writes": (0..200).map(write).collect::<Vec<_>>()});
    for request in [
        client::HttpRequest::put("/v1/collections/cache", "{}"),
        client::HttpRequest::post("/v1/collections/cache/bulk", writes.to_string()),
    ] {
        let request = request.header("content-type", "application/json");
        admin.http().send(&request).await.unwrap();
    }
    let package = app("ledger-3").display().to_string();
    let rehearse = [
        "--rehearse",
        "1ms",
        "--only-rehearse",
        "--expect-difference",
        "timers:transfer",
    ];
    ok(
        program(),
        cluster,
        &[&["app", "upgrade", "ledger", &package], &rehearse[..]].concat(),
    );
}

async fn shrink_segments(cluster: &mut LocalCluster) {
    ok(program(), cluster, &["settings", "set", "stream-segment-bytes", "1024"]);
}

async fn drain(cluster: &mut LocalCluster) {
    ok(program(), cluster, &["members", "drain", "c"]);
}

async fn timers(cluster: &mut LocalCluster) {
    let alarm = Alarm::new(1, "{ name = 'ring', versions = [2], internal = true }");
    ok(program(), cluster, &["app", "install", alarm.path()]);
    for (key, command) in [("1", "ring"), ("2", "missing")] {
        let timer = format!(r#"{{"at_ms":1,"command":"{command}"}}"#);
        ok(
            program(),
            cluster,
            &["send", "alarm", "set", &timer, "--payload-version", key],
        );
    }
    while ok(program(), cluster, &["app", "timers", "failed", "alarm"])
        .trim()
        .is_empty()
    {}
    ok(program(), cluster, &["app", "timers", "retry", "alarm", "2"]);
}

/// Installs a version that lists an endpoint, and leaves calls to that endpoint paused.
async fn declare_endpoint(cluster: &mut LocalCluster) {
    install(program(), cluster, "caller-wat");
    ok(program(), cluster, &["call", "pause", "receiver"]);
}

/// Leaves an unsent call whose handler only a reverted version has.
async fn hold_call(cluster: &mut LocalCluster) {
    let line = CommandLine::of(cluster);
    let next = crate::tables::package("caller-wat", "caller.wasm", |manifest| {
        manifest.replace("version = 1", "version = 2") + "\n[[commands]]\nname = 'report'\ninternal = true\n"
    });
    let change = line.json(&["app", "upgrade", "caller", next.path().to_str().unwrap()]);
    crate::calls::call(&line, "held", serde_json::json!({"then": "report"}));
    line.ok(&["change", "revert", &change["id"].to_string()]);
}

/// Reverts a shape change in a second ledger, and deploys the old code again, which does not convert that shape.
async fn revert_and_hotfix(cluster: &mut LocalCluster) {
    let line = CommandLine::of(cluster);
    let [first, second, hotfix] = [("ledger-1", 1), ("ledger-2", 2), ("ledger-1", 3)].map(|(example, version)| {
        crate::tables::package(example, "ledger.wasm", |manifest| {
            manifest
                .replace("\"ledger\"", "\"savings\"")
                .replace("ledger.transfers", "savings.transfers")
                .replace("version = 1", &format!("version = {version}"))
        })
    });
    line.ok(&["app", "install", first.path().to_str().unwrap()]);
    let change = line.json(&["app", "upgrade", "savings", second.path().to_str().unwrap()]);
    line.ok(&["send", "savings", "open", r#"{"id":"a","owner":"Ada L","balance":7}"#]);
    line.ok(&["change", "revert", &change["id"].to_string()]);
    line.ok(&[
        "app",
        "upgrade",
        "savings",
        hotfix.path().to_str().unwrap(),
        "--finalize",
    ]);
    assert_eq!(json_of(&line.ok(&["get", "savings", "accounts", "a"]))["balance"], 7);
}

/// Upgrades the second ledger with a chain, replaces that version, and reverts.
async fn replace_version(cluster: &mut LocalCluster) {
    let line = CommandLine::of(cluster);
    let packages = [4, 5].map(|version| {
        crate::tables::package("ledger-2", "ledger.wasm", |manifest| {
            manifest
                .replace("\"ledger\"", "\"savings\"")
                .replace("ledger.transfers", "savings.transfers")
                .replace("version = 2", &format!("version = {version}"))
                .replace("converts", "chain")
        })
    });
    let [faulty, fix] = packages.each_ref().map(|it| it.path().to_str().unwrap());
    let change = line.json(&["app", "upgrade", "savings", faulty])["id"].to_string();
    // The repetition must recognize the version, although the manifests in responses omit `chain`.
    for _ in 0..2 {
        let output = line.ok(&["app", "upgrade", "savings", fix, "--replace"]);
        assert!(output.contains(&format!("change revert {change} ")), "{output}");
    }
    line.ok(&["send", "savings", "open", r#"{"id":"b","owner":"Ada L","balance":8}"#]);
    line.ok(&["change", "revert", &change]);
    assert_eq!(json_of(&line.ok(&["get", "savings", "accounts", "b"]))["balance"], 8);
}

/// Installs a third ledger, and leaves two of its releases open.
async fn stack_releases(cluster: &mut LocalCluster) {
    (1..=3).for_each(|version| deploy_bonds(cluster, version, ""));
}

/// Leaves a migration of the third ledger open. Its table is empty, so no function runs.
async fn open_migration(cluster: &mut LocalCluster) {
    let groups = "groups = [{ from = { accounts = 'key' }, to = { accounts = 'key' } }]";
    deploy_bonds(
        cluster,
        4,
        &format!("[[migrations]]\nname = '20270101000000_accounts'\n{groups}"),
    );
}

fn deploy_bonds(cluster: &LocalCluster, version: u32, declarations: &str) {
    let package = crate::tables::package("ledger-1", "ledger.wasm", |manifest| {
        format!("{manifest}\n{declarations}")
            .replace("\"ledger\"", "\"bonds\"")
            .replace("ledger.transfers", "bonds.transfers")
            .replace("version = 1", &format!("version = {version}"))
    });
    let command: &[&str] = if version == 1 {
        &["install"]
    } else {
        &["upgrade", "bonds"]
    };
    CommandLine::of(cluster).ok(&[&["app"], command, &[package.path().to_str().unwrap()]].concat());
}

/// Gives the second ledger row schemas, and leaves the marker of a reverted version's field.
async fn compare_schemas(cluster: &mut LocalCluster) {
    let line = CommandLine::of(cluster);
    let union = r#"{"oneOf":[
        {"type":"object","required":["tag"],"properties":{"tag":{"const":1},"limit":{}}},
        {"type":"object","required":["tag"],"properties":{"tag":{"const":2}}}]}"#;
    let flat = r#"{"type":"object","required":["tag"],"properties":{"tag":{"enum":[1,2]},"limit":{}}}"#;
    let fields = [
        (6, r#""balance":{"type":"integer"}"#, union),
        (7, r#""balance":{"type":"number"}"#, union),
        (8, r#""balance":{"type":"integer"},"note":{}"#, flat),
    ];
    let packages = fields.map(|(version, fields, card)| {
        let package = crate::tables::package("ledger-1", "ledger.wasm", |manifest| {
            manifest
                .replace("\"ledger\"", "\"savings\"")
                .replace("ledger.transfers", "savings.transfers")
                .replace("version = 1", &format!("version = {version}"))
                .replace("name = \"accounts\"", "name = \"accounts\"\nschema = \"row.json\"")
        });
        let schema = format!(r#"{{"type":"object","properties":{{"owner":{{}},"card":{card},{fields}}}}}"#);
        std::fs::write(package.path().join("row.json"), schema).unwrap();
        package
    });
    let [first, wider, optional] = packages.each_ref().map(|it| it.path().to_str().unwrap());
    // The repetition must recognize the version.
    for _ in 0..2 {
        line.ok(&["app", "upgrade", "savings", first, "--finalize"]);
    }
    let refused = line.fails(6, &["app", "upgrade", "savings", wider]);
    assert!(refused.contains("/balance"), "{refused}");
    let change = line.json(&["app", "upgrade", "savings", optional, "--skip-scan"]);
    line.ok(&["change", "revert", &change["id"].to_string()]);
    // The second import replaces a row that has the reverted version's field.
    let file = packages[0].path().join("rows.ndjson");
    for note in [r#","note":"x""#, ""] {
        let row = format!(r#"{{"table":"accounts","key":"imported","document":{{"owner":"a","balance":0{note}}}}}"#);
        std::fs::write(&file, row).unwrap();
        line.ok(&["migrate", "start", "--from", file.to_str().unwrap(), "--app", "savings"]);
    }
    std::fs::write(
        &file,
        r#"{"table":"accounts","key":"bad","document":{"balance":"900"}}"#,
    )
    .unwrap();
    let import = ["migrate", "start", "--from", file.to_str().unwrap(), "--app", "savings"];
    assert!(
        line.fails(1, &[&import[..], &["--dry-run"]].concat())
            .contains("invalid rows")
    );
    assert!(line.fails(1, &import).contains("/balance"));
}

/// Leaves a failed timer whose command refuses its payload as the SDKs do if they cannot parse it.
async fn fail_malformed_timer(cluster: &mut LocalCluster) {
    let refusal = r#"{"code":"malformed","reason":"unexpected payload"}"#;
    let data = format!(r#"(data (i32.const 64) "\01" {refusal:?}) (data"#);
    let output = (64_u64 << 32) + 1 + refusal.len() as u64;
    let reply = format!("(select (call $empty_reply) (i64.const {output}) (local.get $is_set))");
    let source = include_str!("../../formats/alarm/alarm.wat")
        .replacen("(data", &data, 1)
        .replacen("(call $empty_reply)", &reply, 1);
    let package = Alarm::new(1, "{ name = 'ring' }");
    let directory = Path::new(package.path());
    std::fs::write(directory.join("alarm.wasm"), wat::parse_str(source).unwrap()).unwrap();
    let manifest = std::fs::read_to_string(directory.join("manifest.toml")).unwrap();
    std::fs::write(directory.join("manifest.toml"), manifest.replace("'alarm'", "'strict'")).unwrap();

    let line = CommandLine::of(cluster);
    line.ok(&["app", "install", package.path()]);
    let timer = r#"{"at_ms":1,"command":"ring"}"#;
    line.ok(&["send", "strict", "set", timer, "--payload-version", "1"]);
    let has_failed = || !line.ok(&["app", "timers", "failed", "strict"]).is_empty();
    until(&environment::real::environment(), "a failed timer", has_failed).await;
}

/// Copies an application from another cluster, and starts a journal of the ledger.
async fn migrate(cluster: &mut LocalCluster) {
    let environment = environment::real::environment();
    let source = start_cluster(program(), 1, &[], &environment).await;
    install(program(), &source, "counter-wat");
    install(program(), cluster, "counter-wat");
    ok(program(), &source, &["send", "counter", "count", r#""clicks""#]);
    let from = source.addresses().join(",");
    ok(
        program(),
        cluster,
        &["migrate", "start", "--from", &from, "--app", "counter", "--follow"],
    );
    ok(program(), cluster, &["migrate", "switch", "--from", &from]);
    ok(program(), cluster, &["migrate", "finalize"]);
    source.stop().await;
    let admin = client::Admin::new(environment, client::Options::new(cluster.addresses())).unwrap();
    admin.add_journal_reader("ledger", "a1").await.unwrap();
}

async fn grant_collection(cluster: &mut LocalCluster) {
    let (node, directory) = (&cluster.nodes()[0], tempfile::tempdir().unwrap());
    let (data, token) = (
        node.data().display().to_string(),
        directory.path().join("token").display().to_string(),
    );
    let begin = ["access", "begin", "--data", &data, "--write", &token];
    CommandLine::at(node.http().to_owned()).ok(&begin);
    let grant = "send documents write.books";
    ok(
        program(),
        cluster,
        &[
            "role",
            "set",
            "librarian",
            "--grant",
            grant,
            "--grant",
            "backup",
            "--token-file",
            &token,
        ],
    );
    crate::kafka::add_acl(cluster, std::fs::read_to_string(&token).unwrap().trim()).await;
    ok(program(), cluster, &["topic", "defaults", "--config=retention.ms=-1"]);
}

async fn restrict_and_revoke(cluster: &mut LocalCluster) {
    let certificates = crate::signed::Certificates::new();
    ok(program(), cluster, &["admission", "restrict"]);
    ok(program(), cluster, &["tls", "revoke", &certificates.text("ada.crt")]);
}

async fn change_expiry_rule(cluster: &mut LocalCluster) {
    let options = client::Options::new(cluster.addresses());
    let http = client::Http::new(environment::real::environment(), options).unwrap();
    for (path, body) in [
        ("", r#"{"expire_after_ms":86400000}"#),
        ("/documents/a", "{}"),
        ("", "{}"),
    ] {
        let request = client::HttpRequest::put(format!("/v1/collections/notes{path}"), body);
        http.send(&request).await.unwrap();
    }
}

async fn recover(cluster: &mut LocalCluster) {
    super::assert_converged(cluster).await;
    for node in 0..3 {
        cluster.kill(node).unwrap();
    }
    let directory = tempfile::tempdir().unwrap();
    let save = |name: &str, arguments: &[&str]| {
        let path = directory.path().join(name);
        std::fs::write(&path, ok(program(), cluster, arguments)).unwrap();
        path.display().to_string()
    };
    let data = cluster.nodes()[0].data().display().to_string();
    let survivor = save("a.json", &["recover", "collect", "--data", &data]);
    let plan = ["recover", "plan", &survivor, "--destroyed", "b", "--destroyed", "c"];
    let plan = save("plan.json", &plan);
    ok(program(), cluster, &["recover", "apply", &plan, "--data", &data]);
    cluster.restart(0).await.unwrap();
}

/// Writes with `old`, and reads every kind of record with it. `name` must differ between calls.
fn use_released_command_line(old: &Path, cluster: &LocalCluster, name: &str) {
    open_account(old, cluster, name);
    let transfer = format!(r#"{{"from":"{name}","to":"bank","amount":7}}"#);
    ok(old, cluster, &["send", "ledger", "transfer", &transfer]);
    let directory = tempfile::tempdir().unwrap();
    let backup = directory.path().join("backup").display().to_string();
    let level = format!("level {LEVEL_MAX}");
    let commands: &[(&[&str], &str)] = &[
        (&["get", "ledger", "accounts", name], "Lovelace"),
        (&["scan", "ledger", "accounts", "--all"], name),
        (&["query", "ledger", "total"], "accounts"),
        (&["watch", "ledger", "accounts", "--once"], name),
        (&["tail", "ledger.transfers", "--consumer", "reader"], name),
        (&["migrate", "export", "--app", "ledger"], name),
        (&["status"], &level),
        (&["level", "show"], &level),
        (&["members", "list"], "127.0.0.1"),
        (&["app", "list"], "ledger"),
        (&["app", "show", "ledger"], "accounts"),
        (&["app", "show", "ledger", "--usage"], "transfer"),
        (&["change", "list"], "ledger"),
        (&["stream", "list"], "ledger.transfers"),
        (&["consumer", "list"], "reader"),
        (&["topic", "list"], "orders"),
        (&["settings", "list"], "stream-retain-bytes"),
        (&["role", "list"], "admin"),
        (&["audit"], "ledger"),
        (&["backup", "--to", &backup], "backed up"),
    ];
    for (arguments, expected) in commands {
        let output = ok(old, cluster, arguments);
        assert!(output.contains(expected), "after {name}, {arguments:?}: {output}");
    }
    for change in ok(old, cluster, &["change", "list", "--all", "--json"]).lines() {
        ok(old, cluster, &["change", "show", &json_of(change)["id"].to_string()]);
    }
}

#[test]
fn every_new_feature_has_a_step() {
    for feature in Feature::ALL.iter().filter(|feature| feature.level() > RELEASED_LEVEL) {
        let has_step = STEPS.iter().any(|step| step.features.contains(feature));
        assert!(has_step, "add a step that uses {feature:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn command_line_of_0_2_0_works_with_new_features() {
    check(V0_2_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.3.0"]
async fn command_line_of_0_3_0_works_with_new_features() {
    check(V0_3_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, requires release 0.4.0"]
async fn command_line_of_0_4_0_works_with_new_features() {
    check(V0_4_0).await;
}

async fn check(release: Release) {
    let old = release.program();
    let environment = environment::real::environment();
    let receiver = Receiver::start(|_, _| None).await;
    let endpoints = receiver.endpoints_file("caller");
    let flags = [crate::kafka::PORT, ["--endpoints-file", endpoints.as_str()]].concat();
    let mut cluster = start_cluster(program(), 3, &flags, &environment).await;
    install(&old, &cluster, "ledger-1");
    open_account(&old, &cluster, "bank");
    ok(&old, &cluster, &["topic", "create", "orders"]);
    for step in STEPS {
        (step.run)(&mut cluster).await;
        use_released_command_line(&old, &cluster, step.name);
    }
}
