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

/// Writes a version of `resources-2` whose tables have schemas, with further declarations.
fn with_schemas(directory: &Path, version: u32, declarations: &str) -> std::path::PathBuf {
    let directory = directory.join(version.to_string());
    std::fs::create_dir(&directory).unwrap();
    std::fs::copy(
        app("resources-2").join("resources.wasm"),
        directory.join("resources.wasm"),
    )
    .unwrap();
    let schema = |fields| format!("schema = {{ type = 'object', required = ['kind'], properties = {{ {fields} }} }}");
    let (text, kind) = ("{ type = 'string' }", "kind = { enum = ['a', 'b', 'c'] }");
    let manifest = format!(
        "application = 'resources'\nversion = {version}\nmodule = 'resources.wasm'\n{declarations}
        [[tables]]\nname = 'resources'\n{}
        [[tables]]\nname = 'events'\n{}",
        schema(format!("{kind}, legacy = {text}")),
        schema(format!("{kind}, resource_id = {text}")),
    );
    std::fs::write(directory.join("manifest.toml"), manifest).unwrap();
    directory
}

fn step(name: &str, grouping: &str, up: &str, down: &str) -> String {
    let tables = format!("{{ resources = '{grouping}' }}");
    format!(
        "[[steps]]\nname = '{name}'\nfrom = {tables}\nto = {tables}\nup = '.rows[] | {up}'\ndown = '.rows[] | {down}'\n"
    )
}

#[test]
fn regrouped_rows_and_samples_are_reported() {
    let directory = tempfile::tempdir().unwrap();
    let drop = step("drop", "field:kind", "del(.document.legacy)", ".");
    let [old, new] = [(1, ""), (2, &drop)].map(|(version, it)| with_schemas(directory.path(), version, it));
    let output = test(directory.path(), [&old, &new], &["--cases", "16"]);
    assert!(output.code == 0 && !output.err.contains("failed"), "{output:?}");
    assert_mentions(&output.out, &["\"/legacy\"", "for example, row"]);
}

#[test]
fn mistakes_fail_only_a_history() {
    let directory = tempfile::tempdir().unwrap();
    let version = |number, declarations: &str| with_schemas(directory.path(), number, declarations);
    let rekey = step(
        "rekey",
        "key",
        r#".key |= new_key("resources"; .)"#,
        r#".key |= old_key("resources"; .)"#,
    );
    let old = version(1, "[[tables]]\nname = 'settings'\nschema = { type = 'object' }");
    for (number, declarations, code, expected) in [
        (2, rekey.as_str(), 0, "resource_id"),
        (3, "[[tables]]\nname = 'preferences'", 0, "settings"),
        (4, "migrations = []\n[[tables]]\nname = 'preferences'", 1, "settings"),
    ] {
        let output = test(
            directory.path(),
            [&old, &version(number, declarations)],
            &["--cases", "8"],
        );
        assert!(output.code == code && output.err.contains(expected), "{output:?}");
    }
}

#[test]
fn skipped_version_is_compared() {
    let directory = tempfile::tempdir().unwrap();
    let fill = step("fill", "key", r#".document.legacy = "x""#, ".");
    let [old, skipped, new] =
        [(1, ""), (2, &fill), (3, "")].map(|(version, it)| with_schemas(directory.path(), version, it));
    let output = test(
        directory.path(),
        [&old, &new],
        &["--cases", "4", "--from", skipped.to_str().unwrap()],
    );
    assert_mentions(&output.err, &["skipping a version"]);
}
