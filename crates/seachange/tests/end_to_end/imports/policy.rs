//! The rules that all importers share, and the forms of an export.

use std::process::Command;

use serde_json::json;

use crate::binary::{CommandLine, assert_mentions, cluster, program, run};
use crate::wait::until;

#[tokio::test(flavor = "multi_thread")]
async fn importers_read_columns_alike() {
    let ((cluster, _), file) = (cluster(1).await, tempfile::NamedTempFile::new().unwrap());
    let (line, path) = (CommandLine::of(&cluster), file.path().to_str().unwrap());
    line.install("counter-wat");
    let importers = [
        vec!["send", "counter", "count", "--file", path],
        vec!["collection", "import", "rows", path, "--id=id"],
        vec![
            "migrate",
            "start",
            "--app=counter",
            "--table=counters",
            "--key=id",
            "--from",
            path,
        ],
    ];
    for importer in &importers {
        let run = |text: &str, flags: &[&str]| {
            std::fs::write(path, text).unwrap();
            line.run_json(&[&importer[..], &["--dry-run"], flags].concat())
        };
        for (text, flags, first, warnings) in [
            ("id,zip\na,10001\nb,02134\n", &[][..], r#"{"id":"a","zip":"10001"}"#, 0),
            ("id,n\na,1\nb,n/a\n", &[], r#"{"id":"a","n":1}"#, 1),
            (
                "id,n:text,m\na,1,007\n",
                &["--type=m=integer"],
                r#"{"id":"a","n":"1","m":7}"#,
                0,
            ),
            ("id,v\na,\"x\" y\n", &[], r#"{"id":"a","v":"x y"}"#, 1),
            ("id,v\na,\"x\nb,1\"\n", &[], r#"{"id":"a","v":"x\nb,1"}"#, 1),
            (",id\n0,a\n1,b\n", &[], r#"{"id":"a"}"#, 0),
            (",id\n0,a\n7,b\n", &[], r#"{"column_1":0,"id":"a"}"#, 1),
            (",id\nOhio,a\n", &["--type=column_1=skip"], r#"{"id":"a"}"#, 0),
        ] {
            let found = crate::served::json_of(&run(text, flags).out);
            assert_eq!(
                (
                    found["samples"][0].as_str(),
                    found["warnings"].as_array().unwrap().len()
                ),
                (Some(first), warnings),
                "{importer:?} {text}"
            );
        }
        assert_mentions(
            &run("id,note\na,\"open\nb,x\nc,\"closed\"\n", &[]).err,
            &["unclosed", "2 to 4"],
        );
    }
    assert_eq!(
        line.json(&["scan", "counter", "counters", "--count"]),
        json!({"count": 0})
    );
    std::fs::write(path, "// exported\n{\"id\":1}\n").unwrap();
    line.error(5, "warnings", &[&importers[0][..], &["--dry-run"]].concat());
    std::fs::write(path, "id,n\n7.0,1\n007,2\n").unwrap();
    line.ok(&importers[2]);
    assert_eq!(
        line.json(&["get", "counter", "counters", "7"])["document"],
        json!({"id": "7", "n": 1})
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn leading_zero_is_reported_before_sending() {
    let ((cluster, _), file) = (cluster(1).await, tempfile::NamedTempFile::new().unwrap());
    let (line, path) = (CommandLine::of(&cluster), file.path().to_str().unwrap());
    line.install("counter-wat");
    std::fs::write(path, "id,amount\na,7\nb,050\n").unwrap();
    let send = ["send", "counter", "count", "--file", path];
    let remedy = "--type amount=number";
    // The column types are printed before the first row is sent.
    let printed = line.run(&send).err;
    assert_mentions(printed.split_once("column types").unwrap().0, &[remedy]);
    let sent = line.run_json(&send);
    let first: serde_json::Value = serde_json::from_str(sent.err.lines().next().unwrap()).unwrap();
    assert_mentions(first["warning"].as_str().unwrap(), &[remedy]);
    let summary = sent.json();
    assert_mentions(summary["warnings"][0].as_str().unwrap(), &[remedy]);
    assert_mentions(&line.run(&["collection", "import", "rows", path]).err, &[remedy]);
    line.ok(&[&send[..], &["--dry-run"]].concat());
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_have_the_named_form() {
    let ((cluster, _), directory) = (cluster(1).await, tempfile::tempdir().unwrap());
    let (line, path) = (CommandLine::of(&cluster), |name: &str| {
        directory.path().join(name).display().to_string()
    });
    line.ok(&["collection", "put", "rows", "a", r#"{"note":"=1+1;@x","zip":"02134"}"#]);
    line.ok(&["collection", "put", "rows", "b", r#"{"note":null,"zip":10001}"#]);
    assert_eq!(
        line.ok(&["collection", "export", "rows", "--plain"]).trim(),
        "_id,note,zip\na,'=1+1;'@x,02134\nb,,10001"
    );
    for (extension, magic) in [("gz", 0x1f), ("zst", 0x28)] {
        let file = path(&format!("rows.csv.{extension}"));
        assert_mentions(
            &line.run(&["collection", "export", "rows", "--output", &file]).err,
            &["--plain"],
        );
        assert_eq!(std::fs::read(&file).unwrap()[0], magic);
        line.ok(&["collection", "import", extension, &file]);
        assert_eq!(
            line.ok(&["collection", "export", extension]).replace("\\u003b", ";"),
            line.ok(&["collection", "export", "rows"])
        );
    }
    assert_mentions(
        &line
            .run(&["migrate", "export", "--app=documents", "--out", &path("rows.csv")])
            .err,
        &["NDJSON"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_export_leaves_no_file() {
    let ((cluster, environment), file) = (cluster(1).await, tempfile::NamedTempFile::new().unwrap());
    let line = CommandLine::of(&cluster);
    let text: String = (0..40_000)
        .map(|it: u32| it.wrapping_mul(2_654_435_761).to_string())
        .collect();
    std::fs::write(&file, format!("{}\n", json!({"text": text})).repeat(8)).unwrap();
    line.ok(&["collection", "import", "rows", file.path().to_str().unwrap()]);
    for command in [
        "collection export rows --output",
        "migrate export --app documents --out",
    ] {
        let directory = tempfile::tempdir().unwrap();
        let (path, files) = (directory.path().join("rows.gz"), || {
            Vec::from_iter(directory.path().read_dir().unwrap().flatten().map(|it| it.path()))
        });
        let mut export = Command::new(program());
        export.args(command.split(' ')).arg(&path);
        let mut export = export.args(["--at", &cluster.addresses()[0]]).spawn().unwrap();
        let has_data = || files().iter().any(|it| it.metadata().is_ok_and(|it| it.len() > 0));
        until(&environment, "the first write", has_data).await;
        assert_eq!(run(Command::new("kill").arg(export.id().to_string())).code, 0);
        // The export may have finished before the signal.
        let expected = Vec::from_iter(export.wait().unwrap().success().then_some(path));
        assert_eq!(files(), expected, "{command}");
    }
}
