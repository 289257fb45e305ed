//! `seachange app migration` in a Rust project. The tests of the TypeScript SDK also deploy the results.

use std::fs;
use std::process::Command;

use crate::binary::{assert_mentions, program, run};

#[test]
fn new_project_accepts_migrations() {
    let parent = tempfile::tempdir().unwrap();
    let project = parent.path().join("shop");
    let created = run(Command::new(program())
        .args(["app", "new", "shop"])
        .current_dir(parent.path()));
    assert_eq!(created.code, 0, "{created:?}");
    for (words, code, printed) in [
        ("new add_currency", 0, "_add_currency.rs"),
        ("undo add_currency", 0, "_undo_add_currency.rs"),
        ("baseline --through add_currency", 0, "replaced-migrations"),
        ("undo add_currency", 2, "no migration"),
    ] {
        let mut command = Command::new(program());
        let result = run(command
            .args(["app", "migration"])
            .args(words.split(' '))
            .current_dir(&project));
        assert_eq!(result.code, code, "{result:?}");
        assert_mentions(&(result.out + &result.err), &[printed]);
    }
    let manifest = fs::read_to_string(project.join("manifest.toml")).unwrap();
    assert_mentions(&manifest, &["[baseline]", "_undo_add_currency"]);
}
