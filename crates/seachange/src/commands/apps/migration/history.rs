//! The files of a project's migration history.

use std::path::{Path, PathBuf};

use client::wire::AppManifest;
use toml::Table;

use super::edits::{self, Edits, shown};
use super::index::{Index, identifier};
use super::{manifest, name, registration};
use crate::cli::exit::CliError;
use crate::commands::apps::project::Language;

const DIRECTORY: &str = "src/migrations";

/// A project's history, as its sources list it.
#[derive(Debug)]
pub(super) struct History {
    pub(super) directory: PathBuf,
    pub(super) language: Language,
    pub(super) index: Index,
    /// Whether the index exists. A project of an earlier release has none.
    is_registered: bool,
}

impl History {
    pub(super) fn open(directory: &Path) -> Result<History, CliError> {
        let language = Language::of(directory)?;
        if directory.join("sdk/src").is_dir() && !directory.join("sdk/src/migrations").exists() {
            let what = format!("the SDK in {} is too old for migrations", shown(&directory.join("sdk")));
            let remedy =
                "Create a project with `seachange app new`, and replace that directory with the new project's.";
            return Err(CliError::failed(what, remedy));
        }
        let mut history = History {
            directory: directory.to_owned(),
            language,
            index: Index::empty(language),
            is_registered: false,
        };
        let path = history.index_path();
        if let Some(text) = edits::read(&path)? {
            history.is_registered = true;
            history.index = Index::parse(language, &text).ok_or_else(|| {
                let what = format!(
                    "cannot update {}, because it has more than a list of migrations",
                    shown(&path)
                );
                let remedy =
                    "Move other code and comments elsewhere, and give each migration one import and one entry.";
                CliError::failed(what, remedy)
            })?;
        } else if language == Language::Rust && directory.join("src/migrations.rs").exists() {
            let what = "the history needs the module `migrations`, but src/migrations.rs exists";
            return Err(CliError::failed(what, "Rename that module."));
        }
        Ok(history)
    }

    fn index_path(&self) -> PathBuf {
        self.directory.join(DIRECTORY).join(match self.language {
            Language::Rust => "mod.rs",
            Language::Typescript => "index.ts",
        })
    }

    pub(super) fn manifest_path(&self) -> PathBuf {
        self.directory.join("manifest.toml")
    }

    /// Returns the path of a TypeScript project's baseline.
    pub(super) fn baseline_path(&self) -> PathBuf {
        self.directory.join(DIRECTORY).join("baseline.ts")
    }

    pub(super) fn source_path(&self, name: &str) -> PathBuf {
        self.directory.join(DIRECTORY).join(match self.language {
            Language::Rust => format!("{}.rs", identifier(name)),
            Language::Typescript => format!("{name}.ts"),
        })
    }

    pub(super) fn source(&self, name: &str) -> Result<String, CliError> {
        required(&self.source_path(name))
    }

    pub(super) fn manifest_text(&self) -> Result<String, CliError> {
        required(&self.manifest_path())
    }

    /// Returns the manifest, which is empty or out of date if a TypeScript project has not been built.
    pub(super) fn last_manifest(&self) -> Result<Table, CliError> {
        match self.language {
            Language::Rust => manifest::parse(&self.manifest_text()?),
            Language::Typescript => manifest::parse(&edits::read(&self.manifest_path())?.unwrap_or_default()),
        }
    }

    /// Returns the manifest, after building it in a TypeScript project.
    pub(super) fn current_manifest(&self) -> Result<Table, CliError> {
        if self.language == Language::Typescript {
            let remedy =
                "This command reads the history from the build. Run it before you change the application's tables.";
            self.language.build(&self.directory, remedy)?;
        }
        manifest::parse(&self.manifest_text()?)
    }

    /// Returns the name of a new migration.
    pub(super) fn next_name(&self, label: &str, now_ms: u64) -> Result<String, CliError> {
        let baseline = edits::read(&match self.language {
            Language::Rust => self.manifest_path(),
            Language::Typescript => self.baseline_path(),
        })?;
        let replaced = name::quoted_in(baseline.as_deref().unwrap_or_default());
        name::generate(
            label,
            now_ms,
            self.index.names.iter().map(String::as_str).chain(replaced),
        )
    }

    /// Plans a new migration. `entry` is its section of the manifest, which a TypeScript project's build generates.
    pub(super) fn add(mut self, source: String, entry: Table) -> Result<Edits, CliError> {
        let name = manifest::name_of(&entry).to_owned();
        let mut edits = Edits::default();
        edits.create(self.source_path(&name), source);
        if self.language == Language::Rust {
            edits.update(self.manifest_path(), manifest::append(&self.manifest_text()?, entry)?);
        }
        self.index.names.push(name);
        self.save_index(&mut edits)?;
        Ok(edits)
    }

    /// Plans to write the index, and to connect a new one to the application.
    pub(super) fn save_index(&self, edits: &mut Edits) -> Result<(), CliError> {
        if self.is_registered {
            edits.update(self.index_path(), self.index.render());
            return Ok(());
        }
        edits.create(self.index_path(), self.index.render());
        registration::register(self.language, &self.directory, edits)
    }
}

fn required(path: &Path) -> Result<String, CliError> {
    edits::read(path)?.ok_or_else(|| CliError::failed(format!("{} does not exist", shown(path)), ""))
}

/// Returns the position of the migration with a full name, or with a label that only one migration has.
pub(super) fn position_of(migrations: &[&Table], wanted: &str) -> Result<usize, CliError> {
    let names = Vec::from_iter(migrations.iter().map(|migration| manifest::name_of(migration)));
    let is_wanted = |name: &str| name == wanted || name::split(name).is_some_and(|(_, label)| label == wanted);
    let what = match Vec::from_iter((0..names.len()).filter(|position| is_wanted(names[*position])))[..] {
        [position] => return Ok(position),
        [] => format!("the history has no migration {wanted:?}"),
        _ => format!("several migrations are named {wanted:?}"),
    };
    let remedy = if names.is_empty() {
        "It has no migrations after its baseline.".to_owned()
    } else {
        format!("Specify one of these: {}.", names.join(", "))
    };
    Err(CliError::usage(what, remedy))
}

/// Checks that a Rust project's manifest declares exactly the migrations that have code. An undeclared one would never run.
pub(crate) fn check_declared(directory: &Path, manifest: &AppManifest) -> Result<(), CliError> {
    let path = directory.join(DIRECTORY).join("mod.rs");
    let Some(index) = edits::read(&path)?.and_then(|text| Index::parse(Language::Rust, &text)) else {
        return Ok(());
    };
    let declared = Vec::from_iter(manifest.migrations.iter().flatten().map(|migration| &migration.name));
    let undeclared = index.names.iter().find(|name| !declared.contains(name));
    let Some(name) = undeclared.or_else(|| declared.into_iter().find(|name| !index.names.contains(name))) else {
        return Ok(());
    };
    let what = format!(
        "only one of manifest.toml and {} lists the migration {name}",
        shown(&path)
    );
    Err(CliError::failed(what, "List it in both, or remove it."))
}
