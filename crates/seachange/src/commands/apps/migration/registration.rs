//! Connects a new history to an application that was created without one. If a source does not have the expected form,
//! the command prints instructions instead.

use std::path::Path;

use super::edits::{self, Edits, shown};
use crate::cli::exit::CliError;
use crate::commands::apps::project::Language;

/// A file, the function that edits it, and the equivalent instruction.
type Step = (&'static str, fn(&str) -> Option<String>, &'static str);

const TYPESCRIPT: &[Step] = &[(
    "src/app.ts",
    with_migrations_field,
    "import { migrations } from \"./migrations/index.js\", and pass `migrations` to application()",
)];

const RUST: &[Step] = &[
    (
        "Cargo.toml",
        with_feature,
        "enable the feature \"migrations\" of the dependency seachange-sdk",
    ),
    (
        "src/lib.rs",
        with_delegation,
        "add `mod migrations;`, return `migrations::HISTORY.migrate(row)` from Application::migrate, and return \
         `migrations::HISTORY.query(context, query)` from Application::query for unknown queries",
    ),
];

const MIGRATE: &str = "    fn migrate(&self, row: sdk::Migration<'_>) -> Result<Vec<u8>, sdk::Refusal> {
        migrations::HISTORY.migrate(row)
    }

";
const QUERY: &str =
    "    fn query(&self, context: &mut sdk::Context<'_>, query: sdk::Query<'_>) -> Result<sdk::Reply, sdk::Refusal> {
        migrations::HISTORY.query(context, query)
    }

";

pub(super) fn register(language: Language, directory: &Path, edits: &mut Edits) -> Result<(), CliError> {
    let steps = match language {
        Language::Rust => RUST,
        Language::Typescript => TYPESCRIPT,
    };
    for (file, edit, instruction) in steps {
        let path = directory.join(file);
        // A file that has this word may already be connected, or may use the name for something else.
        let text = edits::read(&path)?.filter(|text| !mentions_migrations(text));
        match text.as_deref().and_then(edit) {
            Some(text) => edits.update(path, text),
            None => edits.note(format!("In {}, {instruction}.", shown(&path))),
        }
    }
    Ok(())
}

fn mentions_migrations(text: &str) -> bool {
    let mut code = text.lines().filter(|line| {
        !["//", "#", "*", "/*"]
            .iter()
            .any(|it| line.trim_start().starts_with(it))
    });
    code.any(|line| line.contains("migrations"))
}

fn replace_only(text: &str, old: &str, new: &str) -> Option<String> {
    (text.matches(old).count() == 1).then(|| text.replace(old, new))
}

/// Returns the only line that satisfies a condition, with its line break.
fn only_line(text: &str, condition: fn(&str) -> bool) -> Option<&str> {
    let mut lines = text.split_inclusive('\n').filter(|line| condition(line.trim_end()));
    lines.next().filter(|_| lines.next().is_none())
}

fn with_migrations_field(text: &str) -> Option<String> {
    const CALL: &str = "export default application({";
    let separator = if text.contains(&format!("{CALL}\n")) {
        "\n  "
    } else {
        " "
    };
    let text = replace_only(text, CALL, &format!("{CALL}{separator}migrations,"))?;
    let import = only_line(&text, |line| {
        line.trim_end_matches(';').ends_with("from \"seachange-sdk\"")
    })?;
    replace_only(
        &text,
        import,
        &format!("{import}import {{ migrations }} from \"./migrations/index.js\";\n"),
    )
}

fn with_feature(text: &str) -> Option<String> {
    let line = only_line(text, |line| line.starts_with("sdk = {") && line.ends_with('}'))?;
    let edited = if line.contains(" features = [") {
        replace_only(line, " features = [", " features = [\"migrations\", ")?
    } else {
        let (fields, rest) = line.rsplit_once('}')?;
        format!("{}, features = [\"migrations\"] }}{rest}", fields.trim_end())
    };
    replace_only(text, line, &edited).filter(|text| text.parse::<toml::Table>().is_ok())
}

fn with_delegation(text: &str) -> Option<String> {
    let header = only_line(text, |line| {
        (line.starts_with("impl Application for ") || line.starts_with("impl sdk::Application for "))
            && line.ends_with('{')
    })?;
    let export = only_line(text, |line| line.starts_with("sdk::export!(") && line.ends_with(';'))?;
    let mut edited = replace_only(text, export, &format!("{}\n\nmod migrations;\n", export.trim_end()))?;
    edited = if text.contains("fn migrate(") {
        replace_only(&edited, "Err(row.unknown())", "migrations::HISTORY.migrate(row)")?
    } else {
        replace_only(&edited, header, &format!("{header}{MIGRATE}"))?
    };
    if !text.contains("fn query(") {
        return replace_only(&edited, header, &format!("{header}{QUERY}"));
    }
    let delegated = replace_only(
        &edited,
        "Err(query.unknown())",
        "migrations::HISTORY.query(context, query)",
    );
    delegated.filter(|_| text.contains("fn query(&self, context:"))
}
