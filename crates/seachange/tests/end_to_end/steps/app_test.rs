//! `seachange app test --from`

use std::path::Path;
use std::process::Command;

use crate::binary::{CommandOutput, app, assert_mentions, program, run};

fn test(directory: &Path, [old, new]: [&Path; 2], flags: &[&str]) -> CommandOutput {
    run(Command::new(program())
        .current_dir(directory)
        .args(["app", "test"])
        .arg(new)
        .arg("--from")
        .arg(old)
        .args(flags))
}

#[test]
fn smallest_generated_row_is_printed() {
    let directory = tempfile::tempdir().unwrap();
    let old = directory.path();
    std::fs::copy(app("ledger-1").join("ledger.wasm"), old.join("ledger.wasm")).unwrap();
    let manifest = std::fs::read_to_string(app("ledger-1").join("manifest.toml")).unwrap();
    std::fs::write(
        old.join("manifest.toml"),
        manifest.replace("name = \"accounts\"", "name = \"accounts\"\nschema = \"row.json\""),
    )
    .unwrap();
    for (required, code, expected) in [
        (r#"["owner", "balance"]"#, 0, "rows: 100"),
        (r#"["owner"]"#, 1, r#": {"owner":""}"#),
    ] {
        let fields = r#"{"owner": {"type": "string"}, "balance": {"type": "integer"}}"#;
        std::fs::write(
            old.join("row.json"),
            format!(r#"{{"type": "object", "properties": {fields}, "required": {required}}}"#),
        )
        .unwrap();
        let output = test(old, [old, &app("ledger-2")], &[]);
        assert!(output.code == code && output.out.contains(expected), "{output:?}");
    }
}

#[test]
fn failing_exported_row_is_found() {
    let directory = tempfile::tempdir().unwrap();
    let row = |key: u32| {
        let document = if key == 17 {
            r#"{"kind": 1}"#
        } else {
            r#"{"kind": "server", "revision": 1}"#
        };
        format!("{{\"table\": \"resources\", \"key\": \"r{key}\", \"document\": {document}}}\n")
    };
    std::fs::write(directory.path().join("rows"), String::from_iter((0..40).map(row))).unwrap();
    let output = test(
        directory.path(),
        [&app("resources-2"), &app("resources-3")],
        &["--rows", "rows"],
    );
    assert_eq!(output.code, 1, "{output:?}");
    assert_mentions(&output.out, &["rows: 1)", "\"r17\""]);
}
