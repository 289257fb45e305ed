//! `seachange app migration undo`: creates the migration that undoes an earlier one.
//!
//! The new file is a copy of the earlier one, because a baseline can remove that file first.

use std::collections::BTreeSet;
use std::path::PathBuf;

use toml::{Table, Value};

use super::edits::{Edits, shown};
use super::history::{History, position_of};
use super::index::identifier;
use super::{manifest, name};
use crate::cli::exit::CliError;
use crate::commands::apps::project::Language;

/// Flags of `app migration undo`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange app migration undo add_currency

The new migration exchanges `up` and `down`. It cannot restore the values that finalizing has discarded. If the migration
has shared tables, aggregates or changed keys, the new file does not build until you complete it.")]
pub struct Arguments {
    /// Name of the migration to undo, with or without its timestamp
    pub name: String,
    /// Directory of the project
    #[arg(long, default_value = ".")]
    pub directory: PathBuf,
}

impl Arguments {
    pub(super) fn plan(self, now_ms: u64) -> Result<Edits, CliError> {
        let history = History::open(&self.directory)?;
        let manifest = history.current_manifest()?;
        let migrations = manifest::migrations(&manifest);
        let position = position_of(&migrations, &self.name)?;
        let undone = manifest::name_of(migrations[position]);
        check_is_latest(migrations[position], &migrations[position + 1..])?;
        let name = history.next_name(&name::undoing_label(undone), now_ms)?;
        let original = history.source(undone)?;
        let obstacle = obstacle(migrations[position]);
        let source = match obstacle {
            Some(obstacle) => skeleton(history.language, &original, undone, obstacle),
            None => inverse_source(history.language, &original, undone).ok_or_else(|| {
                let what = format!("cannot find the export of {}", shown(&history.source_path(undone)));
                CliError::failed(
                    what,
                    format!("Start one line with `{}`.", export_of(history.language).trim()),
                )
            })?,
        };
        let path = history.source_path(&name);
        let mut edits = history.add(source, inverse_entry(migrations[position], name))?;
        if let Some(obstacle) = obstacle {
            edits.note(format!("Complete {}, because {undone} {obstacle}.", shown(&path)));
        }
        edits.note("Restore the earlier layout in the application, and increase its version.");
        Ok(edits)
    }
}

/// Returns the tables, timers and calls that a migration converts.
fn subjects(migration: &Table) -> BTreeSet<String> {
    let mut subjects = BTreeSet::new();
    for (field, kind) in [("rows", "table"), ("timers", "timers of"), ("calls", "calls of")] {
        let names = migration.get(field).and_then(Value::as_array).into_iter().flatten();
        subjects.extend(names.filter_map(Value::as_str).map(|name| format!("{kind} {name}")));
    }
    let renamed = entries(migration, "renames").flat_map(|(from, to)| [from.as_str(), to.as_str().unwrap_or_default()]);
    let groups = manifest::tables(migration, "groups").into_iter();
    let grouped = groups.flat_map(|groups| entries(groups, "from").chain(entries(groups, "to")));
    let tables = renamed.chain(grouped.map(|(table, _)| table.as_str()));
    subjects.extend(tables.map(|table| format!("table {table}")));
    subjects
}

fn entries<'t>(parent: &'t Table, key: &str) -> impl Iterator<Item = (&'t String, &'t Value)> + use<'t> {
    parent.get(key).and_then(Value::as_table).into_iter().flatten()
}

/// Checks that the migration's output is still the current layout: every later migration of its subjects is undone.
fn check_is_latest(migration: &Table, later: &[&Table]) -> Result<(), CliError> {
    for subject in subjects(migration) {
        let mut remaining: Vec<&str> = Vec::new();
        for other in later.iter().filter(|other| subjects(other).contains(&subject)) {
            let other = manifest::name_of(other);
            let label = name::split(other).map(|(_, label)| label);
            if remaining
                .pop_if(|last| Some(name::undoing_label(last).as_str()) == label)
                .is_none()
            {
                remaining.push(other);
            }
        }
        if let Some(last) = remaining.last() {
            let name = manifest::name_of(migration);
            let what = format!("cannot undo {name}, because {last} has converted the {subject} since");
            let remedy = "Undo that migration first, or write the conversion with `seachange app migration new`.";
            return Err(CliError::failed(what, remedy));
        }
    }
    Ok(())
}

const KEY_FLAGS: [&str; 2] = ["changes_keys", "computes_keys"];

/// Returns why exchanging a migration's functions does not undo it.
fn obstacle(migration: &Table) -> Option<&'static str> {
    manifest::tables(migration, "groups").into_iter().find_map(|groups| {
        if KEY_FLAGS
            .iter()
            .any(|flag| groups.get(*flag).and_then(Value::as_bool) == Some(true))
        {
            Some("changes keys, and finalizing has discarded the old ones")
        } else if entries(groups, "aggregates").next().is_some() {
            Some("has aggregates, which `down` cannot look up")
        } else {
            let is_shared = |(_, grouping): (_, &Value)| grouping.as_str() == Some("shared");
            entries(groups, "to")
                .any(is_shared)
                .then_some("fills a shared table, which `down` cannot do")
        }
    })
}

fn export_of(language: Language) -> &'static str {
    match language {
        Language::Rust => "\npub fn parts(",
        Language::Typescript => "\nexport default ",
    }
}

/// Returns the original source with the inverse as its export, or `None` if it does not have exactly one export.
fn inverse_source(language: Language, original: &str, undone: &str) -> Option<String> {
    let (head, tail) = original.split_once(export_of(language))?;
    if tail.contains(export_of(language)) {
        return None;
    }
    let (copy, tail) = (identifier(undone), tail.trim_end());
    Some(match language {
        Language::Rust => format!(
            "//! Undoes {undone}. This is a copy of that migration, whose `up` and `down` are exchanged at the end.\n//!\n\
             {head}\nfn {copy}({tail}\n\npub fn parts() -> sdk::Parts {{\n    {copy}().undo()\n}}\n"
        ),
        Language::Typescript => {
            // The copy of an undoing migration already has the import.
            const IMPORT: &str = "import { undo } from \"seachange-sdk\";\n";
            let import = if head.contains(IMPORT.trim_end()) { "" } else { IMPORT };
            format!(
                "// Undoes {undone}. This is a copy of that migration, whose `up` and `down` are exchanged at the end.\n\
                 {import}{head}\nconst {copy} = {tail}\n\nexport default undo({copy});\n"
            )
        }
    })
}

/// Returns a copy of the original source that fails to build.
fn skeleton(language: Language, original: &str, undone: &str, obstacle: &str) -> String {
    let (task, failure) = match language {
        Language::Rust => (
            "Exchange `up` and `down`, and check its entry in manifest.toml",
            "compile_error!",
        ),
        Language::Typescript => ("Exchange `from` and `to`, and `up` and `down`", "throw new Error"),
    };
    format!(
        "{}\n\n// This is a copy of {undone}, which {obstacle}.\n// {task}.\n\
         // Then replace what the other direction cannot do, and delete the next line.\n\
         {failure}(\"the migration that undoes {undone} is incomplete\");\n",
        original.trim_end()
    )
}

/// Returns the manifest's entry for the opposite conversion.
fn inverse_entry(migration: &Table, name: String) -> Table {
    let mut inverse = migration.clone();
    inverse.insert("name".to_owned(), name.into());
    if let Some(renames) = inverse.get_mut("renames") {
        let swap = |(from, to): (&String, &Value)| Some((to.as_str()?.to_owned(), Value::from(from.as_str())));
        *renames = Table::from_iter(entries(migration, "renames").filter_map(swap)).into();
    }
    if let Some(groups) = inverse.get_mut("groups") {
        *groups = Vec::from_iter(manifest::tables(migration, "groups").into_iter().map(inverse_groups)).into();
    }
    inverse
}

fn inverse_groups(groups: &Table) -> Table {
    let copy = |key| Table::from_iter(entries(groups, key).map(|(table, value)| (table.clone(), value.clone())));
    let (mut from, mut reads) = (copy("to"), copy("reads"));
    for (table, _) in entries(groups, "to").filter(|(_, grouping)| grouping.as_str() == Some("shared")) {
        from.remove(table);
        reads.insert(table.clone(), vec!["*"].into());
    }
    let mut inverse = Table::from_iter([("from".to_owned(), from.into()), ("to".to_owned(), copy("from").into())]);
    inverse.extend((!reads.is_empty()).then(|| ("reads".to_owned(), reads.into())));
    inverse.extend(
        KEY_FLAGS
            .into_iter()
            .filter_map(|flag| Some((flag.to_owned(), groups.get(flag)?.clone()))),
    );
    inverse
}
