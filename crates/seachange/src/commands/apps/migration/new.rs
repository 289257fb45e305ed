//! `seachange app migration new`: creates a migration from a template.

use std::path::PathBuf;

use machine::manifest::is_name;
use toml::{Table, Value};

use super::edits::{self, Edits};
use super::history::History;
use super::{manifest, schema_source};
use crate::cli::exit::CliError;
use crate::commands::apps::project::Language;

/// Flags of `app migration new`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seachange app migration new add_currency --table accounts
  seachange app migration new tags_to_rows --kind groups --table stacks
  seachange app migration new rename_accounts --kind rename --table accounts --to wallets

In a TypeScript project, both layouts start as copies of the table's schema in the last build.")]
pub struct Arguments {
    /// Name of the migration, which follows a generated timestamp
    pub name: String,
    /// Kind of conversion; you can add other parts to its file
    #[arg(long, value_enum, default_value_t = Kind::Rows)]
    pub kind: Kind,
    /// Table to convert or rename [default: the application's only table]
    #[arg(long, conflicts_with = "command")]
    pub table: Option<String>,
    /// New name of the table, for --kind rename
    #[arg(long, value_name = "TABLE")]
    pub to: Option<String>,
    /// Command that the timers run, or that receives the calls' results
    #[arg(long)]
    pub command: Option<String>,
    /// Directory of the project
    #[arg(long, default_value = ".")]
    pub directory: PathBuf,
}

/// The first part of a new migration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    /// Each row of a table, in place
    Rows,
    /// Groups of rows, for changes of keys or of several rows or tables
    Groups,
    /// The name of a table
    Rename,
    /// The payloads of pending timers
    Timers,
    /// The contexts of pending calls
    Calls,
}

macro_rules! template {
    ($language:expr, $kind:literal) => {
        match $language {
            Language::Rust => include_str!(concat!("../../../../templates/migration/", $kind, ".rs")),
            Language::Typescript => include_str!(concat!("../../../../templates/migration/", $kind, ".ts.template")),
        }
    };
}

impl Kind {
    fn template(self, language: Language) -> &'static str {
        match self {
            Kind::Rows => template!(language, "rows"),
            Kind::Groups => template!(language, "groups"),
            Kind::Rename => template!(language, "rename"),
            Kind::Timers => template!(language, "timers"),
            Kind::Calls => template!(language, "calls"),
        }
    }

    /// Returns the field of `[[migrations]]` for a table or a command, and its value.
    fn declaration(self, subject: &str, to: &str) -> (&'static str, Value) {
        let table = |value: &str| Value::from(Table::from_iter([(subject.to_owned(), value.into())]));
        match self {
            Kind::Rows => ("rows", vec![subject].into()),
            Kind::Groups => {
                let groups = Table::from_iter(["from", "to"].map(|layout| (layout.to_owned(), table("key"))));
                ("groups", vec![groups].into())
            }
            Kind::Rename => ("renames", table(to)),
            Kind::Timers => ("timers", vec![subject].into()),
            Kind::Calls => ("calls", vec![subject].into()),
        }
    }
}

impl Arguments {
    pub(super) fn plan(self, now_ms: u64) -> Result<Edits, CliError> {
        let history = History::open(&self.directory)?;
        let name = history.next_name(&self.name, now_ms)?;
        let manifest = history.last_manifest()?;
        // After an adoption, a generated manifest has the declarations until the next build.
        let released = manifest::released_declarations(&manifest);
        if !released.is_empty() && !history.index.has_baseline && !manifest.contains_key("baseline") {
            let what = format!("a migration cannot be combined with {}", released.join(", "));
            let remedy = "Adopt their layout first with `seachange app migration baseline`.";
            return Err(CliError::failed(what, remedy));
        }
        let (list, subject) = self.subject(&manifest)?;
        let to = self.new_table_name(&subject)?;
        let mut sections = manifest::tables(&manifest, list).into_iter();
        let declared = sections.find(|section| manifest::name_of(section) == subject);
        let source = (self.kind.template(history.language))
            .replace("{{table}}", &subject)
            .replace("{{command}}", &subject)
            .replace("{{to}}", to)
            .replace("{{schema}}", &self.schema_of(declared));
        let (field, declaration) = self.kind.declaration(&subject, to);
        let entry = Table::from_iter([("name".to_owned(), name.into()), (field.to_owned(), declaration)]);
        let mut edits = history.add(source, entry)?;
        if self.kind == Kind::Rename {
            edits.note(format!(
                "Rename the table to {to} in the application, and increase its version."
            ));
            return Ok(edits);
        }
        if declared.is_none() && !manifest.is_empty() {
            edits.note(format!(
                "Check the name {subject}: manifest.toml does not list it among its {list}."
            ));
        }
        edits.note("Write the new layout and both conversions. Then update the application, and increase its version.");
        Ok(edits)
    }

    /// Returns the manifest's list that has the migration's subject, and the subject's name.
    fn subject(&self, manifest: &Table) -> Result<(&'static str, String), CliError> {
        let (list, flag, given) = match self.kind {
            Kind::Timers | Kind::Calls => ("commands", "--command", &self.command),
            Kind::Rows | Kind::Groups | Kind::Rename if self.command.is_some() => {
                let what = "--command does not apply to this kind of migration";
                return Err(CliError::usage(what, "Add --kind timers or --kind calls."));
            }
            Kind::Rows | Kind::Groups | Kind::Rename => ("tables", "--table", &self.table),
        };
        let names = Vec::from_iter(manifest::tables(manifest, list).into_iter().map(manifest::name_of));
        let subject = match (given, &names[..]) {
            (Some(name), _) => name.as_str(),
            (None, [only]) if list == "tables" => only,
            (None, []) => return Err(CliError::usage(format!("this migration requires {flag}"), "")),
            (None, _) => {
                let remedy = format!("The application has the {list} {}.", names.join(", "));
                return Err(CliError::usage(format!("this migration requires {flag}"), remedy));
            }
        };
        Ok((list, checked_name(subject)?.to_owned()))
    }

    /// Returns the value of `--to`, which is empty unless the migration is a rename.
    fn new_table_name(&self, table: &str) -> Result<&str, CliError> {
        match (self.kind == Kind::Rename, &self.to) {
            (true, Some(to)) if to != table => checked_name(to),
            (true, _) => Err(CliError::usage(
                "a rename requires --to, with another name for the table",
                "",
            )),
            (false, Some(_)) => Err(CliError::usage("--to applies only to a rename", "Add --kind rename.")),
            (false, None) => Ok(""),
        }
    }

    /// Returns a table's row schema as TypeScript. It is only a starting point, so a missing schema is not an error.
    fn schema_of(&self, table: Option<&Table>) -> String {
        let file = table.and_then(|table| table.get("schema")?.as_str());
        let text = file.and_then(|file| edits::read(&self.directory.join(file)).ok()?);
        let schema = text.and_then(|text| serde_json::from_str(&text).ok());
        schema.map_or_else(
            || schema_source::ANY.to_owned(),
            |schema| schema_source::expression(&schema),
        )
    }
}

fn checked_name(name: &str) -> Result<&str, CliError> {
    if is_name(name) {
        return Ok(name);
    }
    let what = format!("{name:?} is not the name of a table or a command");
    Err(CliError::usage(
        what,
        "Use 1 to 64 of a-z 0-9 - _, starting with a letter.",
    ))
}
