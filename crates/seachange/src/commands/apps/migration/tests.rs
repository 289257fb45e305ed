//! The commands on projects in temporary directories. The tests of the TypeScript SDK cover those that need its build.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Parser;
use expect_test::expect;

use super::history::History;
use super::index::Index;
use super::{Command, baseline, check_declared, manifest};
use crate::commands::apps::new;
use crate::commands::apps::package::Package;
use crate::commands::apps::project::Language;

/// 2027-01-05 12:00:00 UTC.
const NOW_MS: u64 = 1_799_150_400_000;

#[derive(Parser)]
struct Words {
    #[command(subcommand)]
    command: Command,
}

struct Project {
    directory: PathBuf,
    _parent: tempfile::TempDir,
}

impl Project {
    fn new(lang: Language) -> Project {
        let parent = tempfile::tempdir().unwrap();
        let arguments = new::Arguments {
            name: "shop".into(),
            lang,
            parent: parent.path().to_owned(),
            sdk: Some(parent.path().to_owned()),
        };
        arguments.run().unwrap();
        Project {
            directory: parent.path().join("shop"),
            _parent: parent,
        }
    }

    /// Returns a Rust project as release 0.4.0 created it.
    fn without_history() -> Project {
        let project = Project::new(Language::Rust);
        fs::remove_dir_all(project.directory.join("src/migrations")).unwrap();
        project.replace("Cargo.toml", ", features = [\"migrations\"]", "");
        project.replace("manifest.toml", "migrations = []\n", "");
        project.replace("src/lib.rs", "mod migrations;\n", "");
        project.replace(
            "src/lib.rs",
            "migrations::HISTORY.query(context, query)",
            "Err(query.unknown())",
        );
        project.replace("src/lib.rs", "migrations::HISTORY.migrate(row)", "Err(row.unknown())");
        project
    }

    fn run(&self, line: &str) -> anyhow::Result<String> {
        let words = ["migration"].into_iter().chain(line.split(' '));
        let words = Words::try_parse_from(words.chain(["--directory", self.directory.to_str().unwrap()]))?;
        let edits = match words.command {
            Command::New(arguments) => arguments.plan(NOW_MS)?,
            Command::Undo(arguments) => arguments.plan(NOW_MS)?,
            Command::Baseline(_) => unreachable!("this command can need a cluster"),
        };
        Ok(edits.apply()?.join("\n"))
    }

    fn baseline(&self, count: usize) -> anyhow::Result<String> {
        let history = History::open(&self.directory)?;
        let manifest = history.current_manifest()?;
        Ok(baseline::replace(history, &manifest, count)?.apply()?.join("\n"))
    }

    /// Checks that a command fails with `message`, and changes no file.
    fn rejects(&self, line: &str, message: &str) {
        let before = files(&self.directory);
        let error = self.run(line).unwrap_err().to_string();
        assert!(error.contains(message), "{line}: {error}");
        assert_eq!(files(&self.directory), before, "{line}");
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.directory.join(file)).unwrap()
    }

    fn replace(&self, file: &str, old: &str, new: &str) {
        let text = self.read(file);
        assert!(text.contains(old), "{text}");
        fs::write(self.directory.join(file), text.replace(old, new)).unwrap();
    }

    /// Returns the manifest after the declarations of a new project, and checks that it is valid.
    fn history(&self) -> String {
        let package = Package::read(&self.directory, true).unwrap();
        package.contract().unwrap();
        check_declared(&self.directory, &package.manifest).unwrap();
        self.read("manifest.toml")
            .split_once("shop.added\"")
            .unwrap()
            .1
            .trim_start()
            .to_owned()
    }
}

fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let contents = |path: PathBuf| match fs::read(&path) {
        Ok(bytes) => BTreeMap::from([(path, bytes)]),
        Err(_) => files(&path),
    };
    paths.flat_map(contents).collect()
}

#[test]
fn migrations_are_declared_and_listed() {
    let project = Project::new(Language::Rust);
    for line in [
        "new a",
        "new b --kind groups",
        "new c --kind timers --command add",
        "new d-e --kind rename --to totals",
        "undo d-e",
        "undo b",
    ] {
        project.run(line).unwrap();
    }
    expect![[r#"
        [[migrations]]
        name = "20270105120000_a"
        rows = ["counters"]

        [[migrations]]
        name = "20270105120001_b"
        [[migrations.groups]]
        from = { counters = "key" }
        to = { counters = "key" }

        [[migrations]]
        name = "20270105120002_c"
        timers = ["add"]

        [[migrations]]
        name = "20270105120003_d-e"
        renames = { counters = "totals" }

        [[migrations]]
        name = "20270105120004_undo_d-e"
        renames = { totals = "counters" }

        [[migrations]]
        name = "20270105120005_undo_b"
        [[migrations.groups]]
        from = { counters = "key" }
        to = { counters = "key" }
    "#]]
    .assert_eq(&project.history());
    expect![[r#"
        //! The code of the migrations. `seachange app migration` maintains this file.

        mod m20270105120000_a;
        mod m20270105120001_b;
        mod m20270105120002_c;
        mod m20270105120003_d_e;
        mod m20270105120004_undo_d_e;
        mod m20270105120005_undo_b;

        pub const HISTORY: sdk::History = sdk::History::new(&[
            ("20270105120000_a", m20270105120000_a::parts),
            ("20270105120001_b", m20270105120001_b::parts),
            ("20270105120002_c", m20270105120002_c::parts),
            ("20270105120003_d-e", m20270105120003_d_e::parts),
            ("20270105120004_undo_d-e", m20270105120004_undo_d_e::parts),
            ("20270105120005_undo_b", m20270105120005_undo_b::parts),
        ]);
    "#]]
    .assert_eq(&project.read("src/migrations/mod.rs"));
    expect![[r#"
        //! Undoes 20270105120003_d-e. This is a copy of that migration, whose `up` and `down` are exchanged at the end.
        //!
        //! Renames a table. `manifest.toml` has both names, and no code is needed.

        use sdk::Parts;

        fn m20270105120003_d_e() -> Parts {
            Parts::new()
        }

        pub fn parts() -> sdk::Parts {
            m20270105120003_d_e().undo()
        }
    "#]]
    .assert_eq(&project.read("src/migrations/m20270105120004_undo_d_e.rs"));
    project.rejects("undo b", "20270105120005_undo_b has converted");
    project.run("undo a").unwrap();

    project.replace("manifest.toml", "_undo_a", "_other");
    let manifest = Package::read(&project.directory, true).unwrap().manifest;
    assert!(check_declared(&project.directory, &manifest).is_err());
}

#[test]
fn rejected_commands_change_nothing() {
    let project = Project::new(Language::Rust);
    project.run("new a").unwrap();
    project.run("new a").unwrap();
    for (line, message) in [
        ("new AddCurrency", "cannot be named"),
        ("new ../a", "cannot be named"),
        ("new b --table A\"", "not the name of a table"),
        ("new b --kind calls", "--command"),
        ("new b --kind rename", "--to"),
        ("new b --to c", "--kind rename"),
        ("undo b", "no migration"),
        ("undo a", "several"),
        ("undo 20270105120000_a", "20270105120001_a has converted"),
    ] {
        project.rejects(line, message);
    }
    fs::write(project.directory.join("src/migrations/m20270105120002_b.rs"), "mine").unwrap();
    project.rejects("new b", "already exists");
    project.replace("src/migrations/mod.rs", "pub const", "// Mine.\npub const");
    project.rejects("new c", "more than a list");
}

#[test]
fn inexact_undoing_fails_to_build() {
    let project = Project::new(Language::Rust);
    project.run("new a --kind groups").unwrap();
    project.replace(
        "manifest.toml",
        "to = { counters = \"key\"",
        "to = { counters = \"key\", units = \"shared\"",
    );
    project.run("undo a").unwrap();
    assert!(
        project
            .read("src/migrations/m20270105120001_undo_a.rs")
            .contains("compile_error!")
    );
    assert!(project.history().contains("reads = { units = [\"*\"] }"));
}

#[test]
fn baseline_keeps_layout_and_sources() {
    let project = Project::new(Language::Rust);
    let layout = || edge::read_manifest(Package::read(&project.directory, true).unwrap().manifest).tables;
    for line in ["new a", "new b --kind groups", "new c"] {
        project.run(line).unwrap();
    }
    project.replace(
        "manifest.toml",
        "[[migrations]]\nname = \"20270105120002",
        "# Mine.\n[[migrations]]\nname = \"20270105120002",
    );
    let source = project.read("src/migrations/m20270105120000_a.rs");
    let shapes = || Vec::from_iter(layout().into_iter().map(|table| table.shape));
    let before = shapes();
    project.baseline(2).unwrap();
    expect![[r##"
        # Generated by `seachange app migration baseline`. Do not edit it.
        [baseline]
        [baseline.tables]
        counters = { identity = "d492f238c5024f5eb553fc81659e4275", migration = "20270105120001_b", shape = 116 }

        # Mine.
        [[migrations]]
        name = "20270105120002_c"
        rows = ["counters"]
    "##]]
    .assert_eq(&project.history());
    assert_eq!(project.read("replaced-migrations/m20270105120000_a.rs"), source);
    assert_eq!(shapes(), before);
    project.baseline(1).unwrap();
    assert_eq!(shapes(), before);
    assert!(
        project
            .read("replaced-migrations/20270105120002_c.toml")
            .contains("# Mine.")
    );
    assert!(project.run("new d").unwrap().contains("20270105120003_d"));
    project.history();
}

#[test]
fn earlier_project_adopts_a_history() {
    let project = Project::without_history();
    project.replace(
        "manifest.toml",
        "name = \"counters\"",
        "name = \"counters\"\nshape = 2\nconverts = [1]",
    );
    project.rejects("new a", "migration baseline");
    assert!(
        project
            .baseline(0)
            .unwrap()
            .contains("shape and converts of the table counters")
    );
    project.replace("manifest.toml", "\nshape = 2\nconverts = [1]", "");
    project.replace("manifest.toml", "\n", "\r\n");
    project.run("new a").unwrap();
    assert!(project.history().contains("rows = [\"counters\"]\r\n"));
    assert!(project.read("Cargo.toml").contains("features = [\"migrations\"] }"));
    for code in [
        "mod migrations;",
        "HISTORY.query(context, query)",
        "HISTORY.migrate(row)",
    ] {
        assert!(project.read("src/lib.rs").contains(code), "{code}");
    }
}

#[test]
fn unusual_sources_get_instructions() {
    let project = Project::without_history();
    project.replace("src/lib.rs", "Err(query.unknown())", "other(query)");
    let source = project.read("src/lib.rs");
    assert!(project.run("new a").unwrap().contains("add `mod migrations;`"));
    assert_eq!(project.read("src/lib.rs"), source);

    let inline = "migrations = [\n{ name = \"20270105120000_a\" },\n]\n";
    assert!(manifest::append(inline, toml::Table::new()).is_err());
}

#[test]
fn formatted_index_is_understood() {
    for (language, file) in [(Language::Rust, "mod.rs"), (Language::Typescript, "index.ts")] {
        let project = Project::new(language);
        let read = || project.read(&format!("src/migrations/{file}"));
        assert_eq!(read(), Index::empty(language).render());
        project.run("new a --table counters").unwrap();
        project.run("new b --table counters").unwrap();
        let text = read();
        let mut lines = Vec::from_iter(text.lines());
        let first_import = lines.iter().position(|line| line.contains("_a")).unwrap();
        lines.swap(first_import, first_import + 1);
        let formatted = lines.join("\n").replace(",\n]", "]").replace('"', "'");
        assert_eq!(Index::parse(language, &formatted).unwrap().render(), text);
        let (_, without_comment) = text.split_once('\n').unwrap();
        assert_eq!(Index::parse(language, without_comment).unwrap().render(), text);
    }
}
