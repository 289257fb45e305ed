//! Table features: indexes over existing rows, moves, blobs and feeds.

use client::wire::Verdict;
use serde_json::{Value, json};

use crate::binary::{CommandLine, app, assert_check, assert_mentions, cluster};

#[tokio::test(flavor = "multi_thread")]
async fn new_index_covers_existing_rows() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    for (id, owner, balance) in [
        ("a1", "Ada", 10),
        ("a2", "Alan", 20),
        ("a3", "Ada", 30),
        ("a4", "Grace", 9),
    ] {
        let open = json!({"id": id, "owner": owner, "balance": balance}).to_string();
        line.ok(&["send", "ledger", "open", &open]);
    }
    let unindexed = line.fails(1, &["scan", "ledger", "accounts", "--index", "owner"]);
    assert_mentions(&unindexed, &["(unknown_index)", "\"accounts\"", "\"owner\""]);

    let package = |version: u32, indexes: &str| {
        package("ledger-1", "ledger.wasm", |manifest| {
            let manifest = manifest.replace("version = 1", &format!("version = {version}"));
            let table = "name = \"accounts\"\n";
            assert!(manifest.contains(table), "{manifest}");
            manifest.replace(table, &format!("{table}{indexes}"))
        })
    };
    let index = |name: &str, fields: &str, more: &str| {
        format!("[[tables.indexes]]\nname = \"{name}\"\nfields = [{fields}]\n{more}")
    };
    let owner = index("owner", "\"owner\", \"/balance\"", "");

    // Two rows have the same value, so the change is blocked and the error names them.
    let unique = package(2, &(owner.clone() + &index("one", "\"owner\"", "unique = true\n")));
    let upgrade = line.fails(1, &["app", "upgrade", "ledger", &unique.path().display().to_string()]);
    let conflict = r#"("a3" conflicts with "a1")"#;
    assert!(upgrade.contains(conflict), "{upgrade}");
    let changes = line.ok(&["change", "list", "--json"]);
    let change: Value = serde_json::from_str(changes.lines().last().unwrap()).unwrap();
    line.ok(&["change", "abort", &change["id"].to_string()]);

    let plain = package(3, &owner);
    line.ok(&["app", "upgrade", "ledger", &plain.path().display().to_string()]);
    let scan = |arguments: &[&str]| {
        let all = [&["scan", "ledger", "accounts", "--index", "owner"], arguments].concat();
        let keys = line.ok(&all);
        let keys: Vec<&str> = keys.lines().filter_map(|line| line.split('\t').next()).collect();
        keys.join(" ")
    };
    assert_eq!(scan(&[]), "a1 a3 a2 a4");
    assert_eq!(scan(&["--prefix", "A", "--limit", "2"]), "a1 a3");
    assert_eq!(scan(&["--prefix", "Ada", "--reverse"]), "a3 a1");
    assert_eq!(scan(&["--equals", "Ada", "--start", "11"]), "a3");
    assert_eq!(scan(&["--equals", r#"["Ada",10]"#]), "a1");
    line.ok(&["send", "ledger", "transfer", r#"{"from":"a3","to":"a4","amount":25}"#]);
    assert_eq!(scan(&["--equals", "Ada"]), "a3 a1");
    let shown = line.ok(&["app", "show", "ledger"]);
    assert!(shown.contains("owner of accounts (owner, balance)"), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn dry_run_warns_about_unmatched_fields() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("resources-1");
    let version_2 = |table: &str, more: &str| {
        package("resources-1", "resources.wasm", |manifest| {
            let name = "[[tables]]\nname = \"resources\"\n";
            assert!(manifest.contains(name), "{manifest}");
            let manifest = manifest.replace("version = 1", "version = 2");
            manifest.replace(name, &format!("{name}{table}")) + more
        })
    };
    let dry_run = |exit: i32, table: &str, more: &str| {
        let package = version_2(table, more);
        line.dry_run(
            exit,
            &["app", "upgrade", "resources", &package.path().display().to_string()],
        )
    };
    let index = |field: &str| format!("[[tables.indexes]]\nname = \"by\"\nfields = [\"{field}\"]\n");
    let split = |field: &str, index: &str| {
        format!(
            "[[tables]]\nname = \"parts\"\n{index}[[moves]]\nfrom = \"resources\"\nto = \"parts\"\nfields = [\"{field}\"]\n"
        )
    };
    dry_run(0, &index("properties.city"), "");

    // Only the last row, which is not on the first page, has the nested field.
    let mut rows: Vec<Value> = (0..600)
        .map(|n| json!({"id": format!("hidden-{n}"), "kind": "hidden"}))
        .collect();
    rows.push(json!({"id": "z", "kind": "hidden", "properties": {"city": "hidden"}}));
    line.ok(&["send", "resources", "import", &json!(rows).to_string()]);
    dry_run(0, &index("properties/city"), "");
    dry_run(0, &index("kind"), &split("properties", &index("properties/city")));

    let dotted = dry_run(5, &index("properties.city"), "");
    assert_check(
        &dotted,
        "fields",
        Verdict::Warning,
        &["index by", "601", "\"properties/city\""],
    );
    let misspelled = dry_run(5, "", &split("knid", ""));
    assert_check(&misspelled, "fields", Verdict::Warning, &["move", "\"knid\"", "601"]);
    let moved_away = dry_run(5, &index("kind"), &split("kind", ""));
    assert_check(
        &moved_away,
        "fields",
        Verdict::Warning,
        &["index by of table resources", "moves"],
    );
    assert!(!format!("{dotted:?}{misspelled:?}{moved_away:?}").contains("hidden"));
    let reshaped = dry_run(0, &format!("shape = 2\nconverts = [1]\n{}", index("city")), "");
    assert_check(&reshaped, "fields", Verdict::Pending, &["\"city\"", "shape"]);

    // The upgrade itself prints the warning, and proceeds.
    let package = version_2(&index("mial"), "");
    let directory = package.path().display().to_string();
    let upgrade = line.run(&["app", "upgrade", "resources", &directory, "--finalize"]);
    assert_eq!(upgrade.code, 0, "{upgrade:?}");
    assert_mentions(&upgrade.err, &["warning", "\"mial\""]);

    // Later upgrades report the index again only if they change it, or move rows of its table.
    let unchanged = index("mial");
    for (exit, table, more) in [
        (0, &unchanged, String::new()),
        (5, &index("mail"), String::new()),
        (5, &unchanged, split("kind", "")),
    ] {
        let package = version_2(table, &more);
        let path = package.path().join("manifest.toml");
        let manifest = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, manifest.replace("version = 2", "version = 3")).unwrap();
        let directory = package.path().display().to_string();
        let later = line.dry_run(exit, &["app", "upgrade", "resources", &directory]);
        assert_eq!(later.checks.iter().any(|check| check.name == "fields"), exit == 5);
    }
    cluster.stop().await;
}

/// Returns a package with an example's module and an edited manifest.
pub fn package(of: &str, module: &str, edit: impl Fn(String) -> String) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let manifest = std::fs::read_to_string(app(of).join("manifest.toml")).unwrap();
    std::fs::write(directory.path().join("manifest.toml"), edit(manifest)).unwrap();
    std::fs::copy(app(of).join(module), directory.path().join(module)).unwrap();
    directory
}

#[tokio::test(flavor = "multi_thread")]
async fn field_move_and_revert_preserve_writes() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("resources-1");
    let import = json!([
        {"id": "db", "kind": "server", "properties": {"size": "small"}},
        {"id": "web", "kind": "server"}
    ]);
    line.ok(&["send", "resources", "import", &import.to_string()]);
    let next = app("resources-2").display().to_string();
    let ahead = line.dry_run(0, &["app", "upgrade", "resources", &next]);
    assert_check(&ahead, "moves", Verdict::Met, &["4 rows", " 1 s", "10000"]);
    line.ok(&["app", "upgrade", "resources", &next]);
    let find = r#"{"id":"db"}"#;
    assert_eq!(
        line.ok(&["query", "resources", "find", find]),
        r#"{"kind":"server","revision":0,"properties":{"size":"small"}}"#
    );
    line.ok(&[
        "send",
        "resources",
        "set",
        r#"{"id":"db","name":"size","value":"large"}"#,
    ]);
    assert_eq!(
        line.ok(&["get", "resources", "properties", "db"]),
        r#"{"properties":{"size":"large"}}"#
    );
    assert_mentions(&line.ok(&["app", "convert", "resources"]), &["resources to properties"]);
    let shown = line.json(&["app", "show", "resources"]);
    let moved = shown["moves"]
        .as_array()
        .unwrap()
        .iter()
        .find(|moved| moved["to"] == "properties")
        .unwrap();
    assert!(moved["switched"] == true && moved["done_ms"].is_u64(), "{moved}");
    let changes = line.ok(&["change", "list", "--json"]);
    let change: Value = serde_json::from_str(changes.lines().last().unwrap()).unwrap();
    line.ok(&["change", "revert", &change["id"].to_string()]);
    let row = || -> Value { serde_json::from_str(&line.ok(&["get", "resources", "resources", "db"])).unwrap() };
    let back = row();
    assert!(back["changed_ms"].is_u64(), "{back}");
    assert_eq!(
        (&back["revision"], &back["properties"]),
        (&json!(1), &json!({"size": "large"}))
    );
    // Version 1 does not know the field `changed_ms`, and leaves it unchanged.
    let set = r#"{"id":"db","name":"zone","value":"east"}"#;
    line.ok(&["send", "resources", "set", set]);
    line.ok(&["app", "upgrade", "resources", &next, "--finalize"]);
    assert_eq!(line.ok(&["scan", "resources", "properties"]).lines().count(), 2);
    assert_eq!(
        row(),
        json!({"kind": "server", "revision": 2, "changed_ms": back["changed_ms"]})
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn any_application_can_store_blobs() {
    use client::wire::limits::BLOB_BYTES_MAX;

    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("resources-2");
    line.ok(&["send", "resources", "import", r#"[{"id":"db","kind":"server"}]"#]);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("manual.pdf");
    let attach = |bytes: &[u8]| {
        std::fs::write(&file, bytes).unwrap();
        format!("file={}", file.display())
    };
    let whole: Vec<u8> = (0..BLOB_BYTES_MAX)
        .map(|position| u8::try_from(position % 251).unwrap())
        .collect();
    for bytes in [b"first".as_slice(), &whole] {
        let file = attach(bytes);
        line.ok(&["send", "resources", "attach", r#"{"id":"db"}"#, "--blob", &file]);
        let mut get = std::process::Command::new(crate::binary::program());
        get.args(["get", "resources", "files", "db", "--blob", "file", "--at"]);
        let read = get.arg(&cluster.addresses()[0]).output().unwrap();
        assert!(
            read.stdout == bytes,
            "{} bytes, {}",
            read.stdout.len(),
            String::from_utf8_lossy(&read.stderr)
        );
    }
    let row = line.ok(&["get", "resources", "files", "db"]);
    assert!(row.contains(r#""media":"application/pdf","bytes":16777216"#), "{row}");
    let chunks = || line.ok(&["scan", "resources", "pieces", "--json"]).lines().count();
    assert_eq!(chunks(), BLOB_BYTES_MAX / edge::limits::CHUNK_BYTES);

    let unnamed = line.fails(1, &["get", "resources", "files", "db", "--blob", "id"]);
    assert!(
        unnamed.contains("(row_not_found)") && unnamed.contains("field \"id\""),
        "{unnamed}"
    );
    let more = attach(&[whole, vec![0]].concat());
    let large = line.fails(1, &["send", "resources", "attach", r#"{"id":"db"}"#, "--blob", &more]);
    assert!(large.contains("16777216 bytes"), "{large}");
    line.install("counter-wat");
    let small = attach(b"small");
    let without = line.fails(1, &["send", "counter", "count", "--blob", &small]);
    assert!(
        without.contains("(unknown_command)") && without.contains("\"pieces\""),
        "{without}"
    );
    line.ok(&["send", "resources", "remove", r#"{"id":"db"}"#]);
    assert_eq!(chunks(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn overlapping_moves_are_rejected() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("resources-1");
    let row = json!([{"id": "a", "kind": "server", "properties": {"size": "small"}}]);
    line.ok(&["send", "resources", "import", &row.to_string()]);
    let split = package("resources-1", "resources.wasm", |manifest| {
        let copy_to = |table| {
            let fields = "fields = [\"properties\"]";
            format!("\n[[tables]]\nname = \"{table}\"\n[[moves]]\nfrom = \"resources\"\nto = \"{table}\"\n{fields}\n")
        };
        manifest.replace("version = 1", "version = 2") + &["x", "y"].map(copy_to).concat()
    });
    let directory = split.path().display().to_string();
    for flags in [&[][..], &["--finalize"], &["--dry-run"]] {
        let upgrade = line.run(&[&["app", "upgrade", "resources", &directory], flags].concat());
        assert_mentions(&upgrade.err, &["(malformed)", "\"/properties\""]);
    }
    assert!(line.ok(&["get", "resources", "resources", "a"]).contains("small"));
}

#[tokio::test(flavor = "multi_thread")]
async fn overlapping_merge_must_be_accepted() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let first = package("resources-1", "resources.wasm", |manifest| {
        format!("{manifest}\n[[tables]]\nname = \"old\"\n")
    });
    line.ok(&["app", "install", &first.path().display().to_string()]);
    let merge = package("resources-1", "resources.wasm", |manifest| {
        let copy = |from| format!("\n[[moves]]\nfrom = \"{from}\"\nto = \"resources\"\nfields = [\"kind\"]\n");
        manifest.replace("version = 1", "version = 2") + &["resources", "old"].map(copy).concat()
    });
    let directory = merge.path().display().to_string();
    let upgrade = |flags: &[&str]| line.run(&[&["app", "upgrade", "resources", &directory], flags].concat());
    for flags in [&[][..], &["--finalize"], &["--allow-breaking", "equal"]] {
        assert_mentions(&upgrade(flags).err, &["(malformed)", "\"/kind\""]);
    }
    let rehearsed = upgrade(&["--finalize", "--allow-breaking", "equal", "--rehearse", "10"]);
    assert_mentions(&rehearsed.err, &["(malformed)", "\"/kind\""]);
    let finalized = upgrade(&["--finalize", "--allow-breaking", "equal"]);
    assert_eq!(finalized.code, 0, "{finalized:?}");
    assert_mentions(&finalized.err, &["warning", "\"/kind\""]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rekeying_works_unless_keys_collide() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    for (id, owner) in [("a", "Ada"), ("b", "Bob"), ("c", "Ada")] {
        let open = json!({"id": id, "owner": owner, "balance": 10}).to_string();
        line.ok(&["send", "ledger", "open", &open]);
    }
    let moved = |version: u32, programs: &str| {
        package("ledger-1", "ledger.wasm", |manifest| {
            let manifest = manifest.replace("version = 1", &format!("version = {version}"));
            format!("{manifest}\n[[moves]]\nfrom = \"accounts\"\nto = \"accounts\"\n{programs}")
        })
    };
    let by_owner = moved(2, "key = '.document.owner'\n");
    let by_owner = by_owner.path().display().to_string();
    let one_way = line.fails(6, &["app", "upgrade", "ledger", &by_owner]);
    assert!(one_way.contains("add `back_key`"), "{one_way}");
    let clash = line.error(
        1,
        "change_stuck",
        &["app", "upgrade", "ledger", &by_owner, "--finalize"],
    );
    assert_mentions(&clash, &["\"c\"", "\"a\""]);
    let progress = &line.json(&["app", "show", "ledger"])["moves"][0];
    assert_eq!([&progress["clashes"], &progress["failed"]], [1, 0]);
    let change = line.last_change();
    assert_eq!(change.blockers[0].code, "unfit_rows");
    line.ok(&["change", "abort", &change.id.to_string()]);

    let prefixed = moved(3, "key = '\"eu/\" + .key'\nback_key = '.key | ltrimstr(\"eu/\")'\n");
    line.ok(&["app", "upgrade", "ledger", &prefixed.path().display().to_string()]);
    line.ok(&[
        "send",
        "ledger",
        "transfer",
        r#"{"from":"eu/a","to":"eu/b","amount":3}"#,
    ]);
    let keys = |line: &CommandLine| {
        let rows = line.ok(&["scan", "ledger", "accounts"]);
        let keys = rows.lines().filter_map(|row| row.split('\t').next());
        keys.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(keys(&line), "eu/a eu/b eu/c");
    let changes = line.ok(&["change", "list", "--json"]);
    let change: Value = serde_json::from_str(changes.lines().last().unwrap()).unwrap();
    line.ok(&["change", "revert", &change["id"].to_string()]);
    assert_eq!(keys(&line), "a b c");
    assert_eq!(
        line.ok(&["get", "ledger", "accounts", "a"]),
        r#"{"owner":"Ada","balance":7}"#
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_moves_work() {
    let manual = include_str!("../../../../docs/reference/shapes-and-moves.md");
    let section = manual
        .split("### Moving rows")
        .nth(1)
        .unwrap()
        .split("\n### ")
        .next()
        .unwrap();
    let blocks: Vec<&str> = section
        .split("```toml\n")
        .skip(1)
        .map(|rest| rest.split("```").next().unwrap())
        .collect();
    assert_eq!(blocks.len(), 4);
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    line.ok(&["send", "ledger", "open", r#"{"id":"ada","owner":"Ada","balance":10}"#]);
    let whole = json!({"owner": "Ada", "balance": 10});
    let expected = [
        vec![
            ("accounts", "ada", json!({"owner": "Ada"})),
            ("balances", "ada", json!({"balance": 10})),
        ],
        vec![("accounts", "ada", whole.clone())],
        vec![("wallets", "ada", whole.clone())],
        vec![("wallets", "eu/ada", whole)],
    ];
    for ((version, block), rows) in (2..).zip(blocks).zip(expected) {
        let next = package("ledger-1", "ledger.wasm", |manifest| {
            let manifest = manifest.replace("version = 1\n", &format!("version = {version}\n"));
            let table = "[[tables]]\nname = \"accounts\"\n";
            assert!(manifest.contains(table), "{manifest}");
            manifest.replace(table, block)
        });
        line.ok(&[
            "app",
            "upgrade",
            "ledger",
            &next.path().display().to_string(),
            "--finalize",
        ]);
        for (table, key, document) in rows {
            let found: Value = serde_json::from_str(&line.ok(&["get", "ledger", table, key])).unwrap();
            assert_eq!(found, document, "{block}");
            assert_eq!(line.ok(&["scan", "ledger", table]).lines().count(), 1, "{block}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn feed_starts_with_rows_and_resumes_elsewhere() {
    let (cluster, _environment) = cluster(3).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    let open = |id: &str| json!({"id": id, "owner": "A B", "balance": 10}).to_string();
    line.ok(&["send", "ledger", "open", &open("ada")]);
    let mut watch = line.follow(&["watch", "ledger", "accounts", "--json"]);
    let row = watch.json();
    assert_eq!((&row["key"], &row["document"]["balance"]), (&json!("ada"), &json!(10)));
    let complete = watch.json();
    assert_eq!(complete["complete"], true);
    line.ok(&["send", "ledger", "open", &open("alan")]);
    let change = watch.json();
    assert_eq!((&change["key"], &change["command"]), (&json!("alan"), &json!("open")));

    line.ok(&["send", "ledger", "transfer", r#"{"from":"ada","to":"alan","amount":3}"#]);
    let other = CommandLine::at(cluster.addresses().last().unwrap().clone());
    let cursor = change["cursor"].as_str().unwrap();
    let since = other.ok(&["watch", "ledger", "accounts", "--cursor", cursor, "--once"]);
    let since: Vec<Vec<&str>> = since.lines().map(|line| line.split('\t').skip(1).collect()).collect();
    assert_eq!(since.len(), 2, "{since:?}");
    assert_eq!((since[0][0], since[1][0], since[0][2]), ("ada", "alan", "transfer"));
    let index = change["index"].to_string();
    let from = other.ok(&[
        "watch", "ledger", "accounts", "--from", &index, "--once", "--prefix", "al",
    ]);
    assert_eq!(from.lines().count(), 2, "{from}");

    let gone = line.fails(1, &["watch", "ledger", "accounts", "--from", "1", "--once"]);
    assert!(gone.contains("changes_gone") && gone.contains("start again"), "{gone}");
    let ahead = line.fails(1, &["watch", "ledger", "accounts", "--from", "100000", "--once"]);
    assert!(
        ahead.contains("(malformed)") && ahead.contains("entry 100000"),
        "{ahead}"
    );
    line.ok(&["watch", "ledger", "accounts", "--disable-feed"]);
    let unknown = line.fails(1, &["watch", "ledger", "books", "--once"]);
    assert!(unknown.contains("unknown_table"), "{unknown}");
}
