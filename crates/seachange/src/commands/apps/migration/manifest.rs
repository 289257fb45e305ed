//! Edits the history in a manifest that an author maintains, and preserves the rest of its text.

use toml::{Table, Value};

use crate::cli::exit::CliError;

/// Returns a manifest's `[[migrations]]`.
pub(super) fn migrations(manifest: &Table) -> Vec<&Table> {
    tables(manifest, "migrations")
}

/// Returns the elements of an array of tables.
pub(super) fn tables<'t>(parent: &'t Table, key: &str) -> Vec<&'t Table> {
    let elements = parent.get(key).and_then(Value::as_array).into_iter().flatten();
    elements.filter_map(Value::as_table).collect()
}

pub(super) fn name_of(section: &Table) -> &str {
    section.get("name").and_then(Value::as_str).unwrap_or_default()
}

/// Describes the shapes, moves and steps that a manifest declares. A history replaces them.
pub(super) fn released_declarations(manifest: &Table) -> Vec<String> {
    let shapes = tables(manifest, "tables").into_iter().filter_map(|table| {
        let fields = Vec::from_iter(
            ["shape", "converts", "chain"]
                .into_iter()
                .filter(|key| table.contains_key(*key)),
        );
        (!fields.is_empty()).then(|| format!("{} of the table {}", fields.join(" and "), name_of(table)))
    });
    let lists = ["moves", "steps"]
        .into_iter()
        .filter(|key| !tables(manifest, key).is_empty());
    shapes.chain(lists.map(|key| format!("all {key}"))).collect()
}

/// Returns the text with one more migration.
pub(super) fn append(text: &str, migration: Table) -> Result<String, CliError> {
    let mut expected = parse(text)?;
    let addition = render_migration(&migration);
    let mut entries = Vec::from_iter(migrations(&expected).into_iter().cloned());
    entries.push(migration);
    expected.insert("migrations".to_owned(), entries.into());
    let is_empty_list = |line: &&str| line.parse::<Table>().is_ok_and(|it| it.get("migrations").is_some());
    let (top, rest) = text.split_at(sections(text).first().map_or(0, |top| top.len()));
    let top: String = top.split_inclusive('\n').filter(|line| !is_empty_list(line)).collect();
    checked(format!("{}\n\n{addition}", (top + rest).trim_end()), &expected)
}

/// Replaces the baseline and the first `count` migrations by `baseline`. Returns the new text, and the removed text.
pub(super) fn replace_by_baseline(text: &str, count: usize, baseline: Table) -> Result<(String, String), CliError> {
    let mut expected = parse(text)?;
    let mut addition = Some(render_baseline(&baseline));
    expected.insert("baseline".to_owned(), baseline.into());
    if count > 0 {
        let later = Vec::from_iter(migrations(&expected).into_iter().skip(count).cloned());
        expected.remove("migrations");
        expected.extend((!later.is_empty()).then(|| ("migrations".to_owned(), later.into())));
    }
    let (mut kept, mut removed, mut seen) = (String::new(), String::new(), 0);
    for section in sections(text) {
        let header = section.lines().find_map(header_of).unwrap_or_default();
        seen += usize::from(header == "migrations");
        let root = header.split('.').next().unwrap_or_default();
        if root == "baseline" || (root == "migrations" && seen <= count) {
            removed += section;
            kept.extend(addition.take().map(|addition| format!("\n{addition}")));
        } else {
            kept += section;
        }
    }
    if let Some(addition) = addition {
        kept = format!("{}\n\n{addition}", kept.trim_end());
    }
    Ok((checked(kept, &expected)?, removed))
}

pub(super) fn parse(text: &str) -> Result<Table, CliError> {
    let invalid = |error| CliError::failed(format!("manifest.toml is invalid: {error}"), "Correct it first.");
    text.parse().map_err(invalid)
}

/// Returns the edited text if it has exactly the intended meaning.
fn checked(text: String, expected: &Table) -> Result<String, CliError> {
    // A float that is not a number differs from itself, so the tables are compared as text.
    let canonical = |table: &Table| {
        let mut fields = Vec::from_iter(table.iter().map(|(key, value)| (key.clone(), sorted(value))));
        fields.sort();
        fields
    };
    if text
        .parse::<Table>()
        .is_ok_and(|edited| canonical(&edited) == canonical(expected))
    {
        return Ok(text);
    }
    let remedy = "Write each migration as a [[migrations]] section, and the baseline as a [baseline] section.";
    Err(CliError::failed("cannot edit the history in manifest.toml", remedy))
}

/// Returns a value as text that does not depend on the order of keys.
fn sorted(value: &Value) -> String {
    match value {
        Value::Table(table) => {
            let mut fields = Vec::from_iter(table.iter().map(|(key, value)| format!("{key:?}={}", sorted(value))));
            fields.sort();
            format!("{{{}}}", fields.join(","))
        }
        Value::Array(elements) => format!("[{}]", Vec::from_iter(elements.iter().map(sorted)).join(",")),
        other => other.to_string(),
    }
}

/// Returns the dotted name in a line such as `[[migrations.groups]]`.
fn header_of(line: &str) -> Option<String> {
    let line = line.trim_start();
    let name = line.strip_prefix('[')?.split(']').next()?;
    line.parse::<Table>().ok()?;
    Some(name.replace(['[', ' ', '\t'], ""))
}

/// Splits a text before each header. The comments and blank lines above a header belong to its section.
fn sections(text: &str) -> Vec<&str> {
    let (mut sections, mut start, mut content_end, mut offset) = (Vec::new(), 0, 0, 0);
    for line in text.split_inclusive('\n') {
        if header_of(line).is_some() {
            sections.push(&text[start..content_end]);
            start = content_end;
        }
        offset += line.len();
        if !line.trim().is_empty() && !line.trim_start().starts_with('#') {
            content_end = offset;
        }
    }
    sections.push(&text[start..]);
    sections
}

fn fields<'t>(fields: impl IntoIterator<Item = (&'t String, &'t Value)>) -> String {
    let line = |(key, value): (&String, &Value)| {
        let is_bare = key
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || matches!(it, '_' | '-'));
        let key = if is_bare {
            key.clone()
        } else {
            Value::from(key.as_str()).to_string()
        };
        format!("{key} = {value}\n")
    };
    fields.into_iter().map(line).collect()
}

fn render_migration(migration: &Table) -> String {
    let others = migration
        .iter()
        .filter(|(key, _)| !["name", "groups"].contains(&key.as_str()));
    let mut text = format!("[[migrations]]\nname = \"{}\"\n{}", name_of(migration), fields(others));
    for groups in tables(migration, "groups") {
        text += &format!("[[migrations.groups]]\n{}", fields(groups));
    }
    text
}

fn render_baseline(baseline: &Table) -> String {
    let mut text = format!(
        "# Generated by `seachange app migration baseline`. Do not edit it.\n[baseline]\n{}",
        fields(baseline.iter().filter(|(_, value)| !value.is_table()))
    );
    for (key, table) in baseline
        .iter()
        .filter_map(|(key, value)| Some((key, value.as_table()?)))
    {
        text += &format!("[baseline.{key}]\n{}", fields(table));
    }
    text
}
