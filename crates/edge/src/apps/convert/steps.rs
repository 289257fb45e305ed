//! Conversion of steps between the manifest and the log.

use std::collections::BTreeMap;

use client::wire::StepDeclaration;
use machine::manifest::Error;
use machine::{Grouping, StepAction, TableStep};

/// The functions that a step's jq program can use. A lookup without a result in the input ends the program with a request.
/// The text has one line, so that error messages have the author's line numbers.
const PROLOGUE: &str = concat!(
    ". as $group | ",
    "def rows($table): $group.rows[] | select(.table == $table); ",
    "def row($table): rows($table) | select(.key == $group.id) | .document; ",
    "def put($table; $key; $document): {$table, $key, $document}; ",
    "def lookup($table; $key): ($key | tostring) as $key | [$group.lookups[] | select(.table == $table and .key == $key)] | ",
    "if length > 0 then .[0].document else error({lookup: {$table, $key}}) end; ",
    r#"def digest: lookup("/digest"; tojson); "#,
    r#"def new_key($table; $key): lookup("/new-key/" + $table; $key); "#,
    r#"def old_key($table; $key): lookup("/old-key/" + $table; $key); "#,
    ".id as $id | try [",
);
const EPILOGUE: &str = "\n] catch (if type == \"object\" and has(\"lookup\") then . else error end)";

pub(super) fn read((position, step): (usize, &StepDeclaration)) -> Result<TableStep, Error> {
    let invalid = |field: &str, reason: String| {
        Error::new(
            format!("/steps/{position}{field}"),
            format!("step {:?}: {reason}", step.name),
        )
    };
    let groupings = |field: &str, tables| read_groupings(tables).map_err(|reason| invalid(field, reason));
    let programs = match (&step.up, &step.down) {
        (None, None) => None,
        (Some(up), Some(down)) if !up.trim().is_empty() && !down.trim().is_empty() => {
            Some([up, down].map(|program| [PROLOGUE, program, EPILOGUE].concat()).into())
        }
        _ => {
            return Err(invalid(
                "",
                "give it both `up` and `down`, or neither if the module has the functions".to_owned(),
            ));
        }
    };
    let action = step.action.as_ref().map(|name| {
        StepAction::ALL
            .into_iter()
            .find(|it| it.name() == name)
            .ok_or_else(|| invalid("/action", format!("unknown action {name:?}")))
    });
    Ok(TableStep {
        action: action.transpose()?,
        name: step.name.clone(),
        from: groupings("/from", &step.from)?,
        to: groupings("/to", &step.to)?,
        reads: read_lookups(&step.reads),
        programs,
    })
}

pub(super) fn read_groupings(tables: &BTreeMap<String, String>) -> Result<BTreeMap<String, Grouping>, String> {
    let parse = |(table, rule): (&String, &String)| match rule.parse() {
        Ok(grouping) => Ok((table.clone(), grouping)),
        Err(advice) => Err(format!("table {table:?} has the invalid grouping {rule:?}: {advice}")),
    };
    tables.iter().map(parse).collect()
}

pub(super) fn read_lookups(reads: &BTreeMap<String, Vec<String>>) -> BTreeMap<String, Option<Vec<String>>> {
    let pointers = |fields: &[String]| {
        let is_selection = fields.iter().all(|it| it != "*");
        is_selection.then(|| fields.iter().map(|it| super::pointer(it)).collect())
    };
    reads.iter().map(|(table, it)| (table.clone(), pointers(it))).collect()
}

pub(crate) fn show(step: &TableStep) -> StepDeclaration {
    let groupings = |tables: &BTreeMap<String, Grouping>| {
        tables
            .iter()
            .map(|(table, it)| (table.clone(), it.to_string()))
            .collect()
    };
    let source = |program: &str| {
        program
            .strip_prefix(PROLOGUE)
            .and_then(|it| it.strip_suffix(EPILOGUE))
            .unwrap_or(program)
            .to_owned()
    };
    let mut shown = StepDeclaration::default();
    (shown.name, shown.from, shown.to) = (step.name.clone(), groupings(&step.from), groupings(&step.to));
    (shown.up, shown.down) = step
        .programs
        .as_ref()
        .map(|(up, down)| (source(up), source(down)))
        .unzip();
    shown.action = step.action.map(|it| it.name().to_owned());
    for (table, fields) in &step.reads {
        shown
            .reads
            .insert(table.clone(), fields.clone().unwrap_or_else(|| vec!["*".to_owned()]));
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shown_step_is_read_unchanged() {
        let text = r#"{"name": "s", "from": {"a": "field:x"}, "to": {"b": "prefix::", "c": "shared"},
            "reads": {"d": ["*"], "e": [], "f": ["x"]}, "up": ".rows[]", "down": "empty"}"#;
        let mut declared: StepDeclaration = serde_json::from_str(text).unwrap();
        let step = read((0, &declared)).unwrap();
        assert_eq!(read((0, &show(&step))).unwrap(), step);
        declared.down = None;
        assert_eq!(read((3, &declared)).unwrap_err().pointer, "/steps/3");
    }
}
