//! The reports of `diff` and `apply`, `--prune`, `--forget` and `--only`.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use seachange::demo::local_cluster::LocalCluster;
use tempfile::TempDir;

use crate::binary::{CommandLine, app, assert_mentions, cluster, start_cluster};
use crate::releases::V0_4_0;
use crate::served::json_of;

const PRUNE: [&str; 3] = ["apply", "--prune", "--allow-destructive"];

/// Runs each command from a new directory, as a pipeline does.
struct Pipeline {
    line: CommandLine,
    token: PathBuf,
    _directory: TempDir,
}

impl Pipeline {
    fn of(cluster: &LocalCluster) -> Pipeline {
        let (line, directory) = (CommandLine::of(cluster), tempfile::tempdir().unwrap());
        let data = cluster.nodes()[0].data().display().to_string();
        let token = directory.path().join("token");
        std::fs::write(&token, line.ok(&["access", "bootstrap", "--data", &data])).unwrap();
        Pipeline {
            line,
            token,
            _directory: directory,
        }
    }

    fn by_hand(&self, command: &str) -> String {
        let token = ["--token-file", self.token.to_str().unwrap()];
        self.line.ok(&Vec::from_iter(command.split(' ').chain(token)))
    }

    /// Asserts the exit code, and returns the differences and the reports in short.
    #[track_caller]
    fn run(&self, exit: i32, file: &str, arguments: &[&str]) -> Vec<String> {
        let checkout = tempfile::tempdir().unwrap();
        std::fs::write(checkout.path().join("seachange.project.toml"), file).unwrap();
        let rest = [
            checkout.path().to_str().unwrap(),
            "--token-file",
            self.token.to_str().unwrap(),
        ];
        let output = self.line.run_json(&[arguments, &rest].concat());
        assert_eq!(output.code, exit, "{}{}", output.out, output.err);
        summary(&output.out)
    }
}

fn summary(out: &str) -> Vec<String> {
    if out.is_empty() {
        return Vec::new();
    }
    let (json, mut lines) = (json_of(out), Vec::new());
    for (list, label) in [("differences", "action"), ("reports", "code")] {
        for item in json[list].as_array().unwrap() {
            lines.push(
                [label, "kind", "name"]
                    .map(|field| item[field].as_str().unwrap())
                    .join(" "),
            );
        }
    }
    lines
}

fn counter() -> String {
    format!(
        "[applications.counter]\npath = {:?}\n",
        app("counter-wat").display().to_string()
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_removes_only_own_objects() {
    let (cluster, _) = cluster(1).await;
    let pipeline = Pipeline::of(&cluster);
    let objects = "[settings]\nscan_seconds = 500\nstream-retain-hours = 0\n[topics.own]\n[topics.shared]\n[topics.again]\n\
                   [collections.books]\n[roles.clerk]\ngrants = ['see']\n[roles.reader]\nholders = ['ada']\n";
    pipeline.run(0, &format!("name = 'shop'\n{objects}{}", counter()), &["apply"]);
    pipeline.run(0, "name = 'other'\n[topics.shared]\n[topics.foreign]", &["apply"]);
    pipeline.by_hand("send counter count \"home\"");
    pipeline.by_hand("collection put books dune {}");
    pipeline.by_hand("topic delete again");
    pipeline.by_hand("topic create again");
    pipeline.by_hand("settings set stream-retain-hours 900");
    pipeline.by_hand("token create bob --role reader");

    let empty = "name = 'shop'";
    let removed = [
        "setting scan-seconds",
        "topic own",
        "collection books",
        "application counter",
        "role clerk",
        "role reader",
    ];
    for command in ["diff", "apply", "diff"] {
        assert_eq!(
            pipeline.run(0, empty, &[command]),
            removed.map(|it| format!("removed_from_file {it}"))
        );
    }
    pipeline.run(2, "[topics.own]", &PRUNE);
    pipeline.run(6, empty, &["apply", "--prune", "--allow-destructive=own"]);
    pipeline.run(6, empty, &["diff", "--prune", "--only=own", "--allow-destructive=own"]);
    pipeline.run(
        5,
        empty,
        &["diff", "--prune", "--only=own", "--allow-destructive=topic:own"],
    );
    let removals = [
        "remove application counter",
        "remove collection books",
        "remove topic own",
        "remove setting scan-seconds",
        "update role reader",
        "remove role clerk",
    ];
    assert_eq!(
        pipeline.run(5, empty, &["diff", "--prune", "--allow-destructive"]),
        removals
    );
    assert_eq!(pipeline.run(0, empty, &PRUNE), removals);
    assert_eq!(pipeline.run(0, empty, &["diff", "--prune"]), [""; 0]);

    let topics = pipeline.by_hand("topic list");
    assert_mentions(&topics, &["shared", "foreign", "again"]);
    let roles = pipeline.by_hand("role list");
    assert!(
        !topics.contains("own") && !roles.contains("clerk") && !roles.contains("ada"),
        "{topics}{roles}"
    );
    assert_mentions(&roles, &["bob"]);
    assert_mentions(&pipeline.by_hand("settings list"), &["900"]);
    pipeline.line.install("counter-wat");
    pipeline.by_hand("get counter counters home");
    pipeline.run(0, "[collections.books]", &["apply"]);
    pipeline.by_hand("collection get books dune");
}

#[tokio::test(flavor = "multi_thread")]
async fn role_removal_names_foreign_holders() {
    let (cluster, _) = cluster(1).await;
    let pipeline = Pipeline::of(&cluster);
    pipeline.run(0, "name = 'shop'\n[roles.clerk]\ngrants = ['see']", &["apply"]);
    pipeline.by_hand("token create zed --role clerk");
    let file = tempfile::NamedTempFile::with_suffix(".toml").unwrap();
    std::fs::write(&file, "name = 'shop'").unwrap();
    let (file, token) = (file.path().to_str().unwrap(), pipeline.token.to_str().unwrap());
    let diff = pipeline
        .line
        .run_json(&["diff", file, "--prune", "--token-file", token]);
    assert_mentions(&diff.out, &["holder zed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn fields_are_reported_until_pruned_or_forgotten() {
    let (cluster, _) = cluster(1).await;
    let pipeline = Pipeline::of(&cluster);
    let file = |config: &str, holders: &str| {
        format!("name = 'shop'\n[topics.t]\n{config}\n[roles.r]\ngrants = ['see']\n{holders}")
    };
    let full = file("config = { retention.ms = -1 }", "holders = ['ada']");
    pipeline.run(0, &full, &["apply"]);
    pipeline.by_hand("topic alter t --config retention.bytes=9000000");
    pipeline.by_hand("token create bob --role r");
    let drift = ["update role r", "changed_by_hand topic t", "changed_by_hand role r"];
    assert_eq!(pipeline.run(6, &full, &["diff"]), drift);

    let short = file("", "");
    let reports = [
        "removed_from_file topic t",
        "changed_by_hand topic t",
        "removed_from_file role r",
    ];
    for command in ["apply", "diff"] {
        assert_eq!(pipeline.run(0, &short, &[command]), reports);
    }
    pipeline.run(6, &short, &["apply", "--prune", "--only", "r"]);
    assert_eq!(
        pipeline.run(0, &short, &[&PRUNE[..], &["--only=role:r"]].concat()),
        ["update role r"]
    );
    let roles = pipeline.by_hand("role list");
    assert!(roles.contains("bob") && !roles.contains("ada"), "{roles}");
    pipeline.run(0, &short, &PRUNE);
    let topic = pipeline.by_hand("topic list --json");
    assert!(
        topic.contains("retention.bytes") && !topic.contains("retention.ms"),
        "{topic}"
    );
    assert_eq!(pipeline.run(0, &short, &["diff"]), ["changed_by_hand topic t"]);
    pipeline.run(0, &short, &["apply", "--forget"]);
    assert_eq!(pipeline.run(0, &short, &["diff"]), [""; 0]);

    pipeline.run(0, "name = 'shop'", &["apply", "--forget"]);
    assert_eq!(pipeline.run(0, "name = 'shop'", &PRUNE), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_skips_a_blocked_object() {
    let (cluster, _) = cluster(1).await;
    let pipeline = Pipeline::of(&cluster);
    let file = "[topics.good]\n[topics.bad]\npartitions = 0\n[applications.unbuilt]\n[roles.r]\ngrants = ['see']";
    assert_eq!(
        pipeline.run(0, file, &["apply", "--only", "good,r"]),
        ["create topic good", "create role r"]
    );
    pipeline.run(6, file, &["apply", "--only", "topic:bad"]);
    pipeline.run(2, file, &["apply", "--only", "role:good"]);

    // A file without a name has reports, and a name takes over only the objects that it declares.
    assert_eq!(
        pipeline.run(0, "[topics.good]", &["apply"]),
        ["removed_from_file role r"]
    );
    pipeline.run(0, "name = 'shop'\n[topics.good]", &["apply"]);
    assert_eq!(pipeline.run(0, "name = 'shop'", &PRUNE), ["remove topic good"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn edited_source_is_reported() {
    let ((cluster, _), directory) = (cluster(1).await, tempfile::tempdir().unwrap());
    let (line, root) = (CommandLine::of(&cluster), directory.path());
    std::fs::create_dir(root.join("src")).unwrap();
    let check_out = |source: &str| {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1000);
        std::fs::write(root.join("src/app.ts"), source).unwrap();
        for name in ["manifest.toml", "counter.wasm"] {
            std::fs::copy(app("counter-wat").join(name), root.join(name)).unwrap();
        }
        for name in ["src/app.ts", "counter.wasm"] {
            std::fs::File::open(root.join(name)).unwrap().set_modified(now).unwrap();
        }
    };
    std::fs::write(root.join("seachange.project.toml"), "[applications.counter]").unwrap();
    let apply = || summary(&line.json(&["apply", root.to_str().unwrap()]).to_string());
    check_out("version: 1");
    assert_eq!(apply(), ["create application counter"]);
    check_out("version: 2");
    for _ in 0..2 {
        assert_eq!(apply(), ["stale_build application counter"]);
    }
    assert!(!line.ok(&["diff", root.to_str().unwrap()]).contains("matches"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.4.0"]
async fn earlier_level_applies_without_records() {
    let mut cluster = start_cluster(&V0_4_0.program(), 1, &[], &environment::real::environment()).await;
    let pipeline = Pipeline::of(&cluster);
    assert_eq!(
        pipeline.run(0, "name = 'shop'\n[topics.t]", &["apply"]),
        ["create topic t"]
    );
    pipeline.run(6, "name = 'shop'", &PRUNE);
    crate::project::upgrade_binary(&mut cluster).await;
    assert_eq!(
        pipeline.run(0, "name = 'shop'\n[topics.u]", &["apply"]),
        ["create topic u"]
    );
    pipeline.run(6, "name = 'shop'", &PRUNE);
}

/// Applies a topic, and prunes it.
pub async fn prune_topic(cluster: &mut LocalCluster) {
    let (line, file) = (CommandLine::of(cluster), tempfile::NamedTempFile::new().unwrap());
    let path = file.path().to_str().unwrap();
    std::fs::write(path, "name = 'shop'\n[topics.pruned]").unwrap();
    line.ok(&["apply", path]);
    std::fs::write(path, "name = 'shop'").unwrap();
    assert_eq!(
        summary(&line.run_json(&[&PRUNE[..], &[path]].concat()).out),
        ["remove topic pruned"]
    );
}
