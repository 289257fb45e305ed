//! The declaration and validation of moves.

use std::collections::BTreeSet;

use crate::manifest::Error;
use crate::{Catalog, Decision, Manifest, PlanApplication, Version, limits, record, variants};

use super::due;
use crate::apply::refusal::refused;

/// A declaration that a table's rows come from a table of the previous version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableMove {
    /// The source table, in the previous version.
    pub from: String,
    /// The target table, in the declaring version.
    pub to: String,
    /// The first version with the new layout. An upgrade from this version or a later one skips the move.
    pub since: Version,
    /// The transformation from source rows to target rows.
    pub forward: Direction,
    /// The transformation from target rows back to source rows.
    pub back: Direction,
}
record!(TableMove {
    from,
    to,
    since,
    forward,
    back
});

/// The transformation of a row in one direction of a move.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Direction {
    /// The program that computes the new key. `None` leaves the key unchanged.
    pub key: Option<MoveProgram>,
    /// The program that computes the new document. `None` leaves the document unchanged.
    pub document: Option<MoveProgram>,
}
record!(Direction { key, document });

/// A program that computes the key or the document of a moved row.
///
/// The input of a jq program or a query is an object with the row's `key` and `document`. When it computes a document,
/// the input also has the existing destination document as `target`. Missing values are null, and a null result means
/// that there is no destination row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MoveProgram {
    /// A jq program.
    Jq { text: String },
    /// A query of the declaring version.
    Query { name: String },
    /// Copies these fields into the destination document. If the result has none of them, there is no destination
    /// document.
    Pick {
        /// JSON pointers to the fields.
        fields: Vec<String>,
    },
    /// Copies the whole document, except that these fields retain their values in the destination document.
    Keep {
        /// JSON pointers to the fields.
        fields: Vec<String>,
    },
}
variants!(MoveProgram {
    1 Jq { text },
    2 Query { name },
    3 Pick { fields },
    4 Keep { fields },
});

impl Direction {
    fn programs(&self) -> impl Iterator<Item = &MoveProgram> {
        self.key.iter().chain(&self.document)
    }
}

impl TableMove {
    /// Returns whether documents are moved unchanged.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.forward.document.is_none()
    }

    /// Returns every jq program of the move, with a human-readable description of its purpose.
    pub(crate) fn programs(&self) -> impl Iterator<Item = (String, &str)> {
        let ways = [("forward", &self.forward), ("back", &self.back)];
        ways.into_iter().flat_map(|(way, direction)| {
            let what = format!("the move from table {} to table {} ({way})", self.from, self.to);
            let key = jq(&direction.key).map(|text| (format!("the key program of {what}"), text));
            key.into_iter().chain(jq(&direction.document).map(|text| (what, text)))
        })
    }
}

fn jq(program: &Option<MoveProgram>) -> Option<&str> {
    match program {
        Some(MoveProgram::Jq { text }) => Some(text),
        Some(MoveProgram::Query { .. } | MoveProgram::Pick { .. } | MoveProgram::Keep { .. }) | None => None,
    }
}

/// Validates the moves that a version declares.
///
/// # Errors
/// Returns the first problem found, with advice on how to fix it.
pub(crate) fn check(moves: &[TableMove], manifest: &Manifest) -> Result<(), Error> {
    if moves.len() > limits::MOVES_MAX {
        let max = limits::MOVES_MAX;
        return Err(Error(format!("{} moves exceed the limit of {max}", moves.len())));
    }
    let mut seen = BTreeSet::new();
    for one in moves {
        let TableMove { from, to, since, .. } = one;
        let refuse = |reason: String| Err(Error(format!("the move from table {from} to table {to}: {reason}")));
        if manifest.table(to).is_none() {
            return refuse(format!("version {} has no table {to}", manifest.version));
        }
        if !seen.insert((from, to)) {
            return refuse("another move is declared between the same tables".into());
        }
        if since.0 == 0 || *since > manifest.version {
            return refuse(format!(
                "`since` must be the version that introduced the move, between 1 and {}",
                manifest.version
            ));
        }
        for program in [&one.forward, &one.back].into_iter().flat_map(Direction::programs) {
            match program {
                MoveProgram::Query { name } if !manifest.queries.contains(name) => {
                    return refuse(format!("version {} has no query {name}", manifest.version));
                }
                MoveProgram::Pick { fields } | MoveProgram::Keep { fields } => {
                    check_fields(fields).map_or(Ok(()), refuse)?;
                }
                MoveProgram::Jq { .. } | MoveProgram::Query { .. } => {}
            }
        }
        let touches = |other: &&TableMove| other.from == *from || other.to == *to;
        let is_alone = moves.iter().filter(touches).count() == 1;
        if from == to && one.is_whole() && one.forward.key.is_none() && is_alone {
            return refuse("the move has no effect: remove it, or specify a program".into());
        }
        let others = moves.iter().filter(|other| other.to == *to);
        if others.clone().any(|other| other.is_whole() != one.is_whole()) {
            return refuse(format!(
                "table {to} is the target of both whole-row moves and moves with programs, which would overwrite each \
                 other: give a program to all of those moves, or to none"
            ));
        }
    }
    Ok(())
}

/// Validates the field pointers of a move, and returns the first problem found.
fn check_fields(fields: &[String]) -> Option<String> {
    // With valid escapes, each pointer has only one spelling, so pointers can be compared as strings.
    let is_valid = |field: &str| field.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']));
    let is_pointer =
        |field: &&String| field.starts_with('/') && field.len() <= limits::POINTER_BYTES_MAX && is_valid(field);
    if let Some(field) = fields.iter().find(|field| !is_pointer(field)) {
        let max = limits::POINTER_BYTES_MAX;
        return Some(format!(
            "{field:?} is not a JSON pointer of at most {max} bytes: escape / as ~1 and ~ as ~0 within a name"
        ));
    }
    let is_within = |field: &String, other: &String| {
        field
            .strip_prefix(other.as_str())
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    for (at, field) in fields.iter().enumerate() {
        let mut others = fields.iter().enumerate().filter(|(other, _)| *other != at);
        if let Some((_, other)) = others.find(|(_, other)| is_within(field, other)) {
            return Some(format!("field {field} is contained in {other}: list only one of them"));
        }
    }
    None
}

impl TableMove {
    /// Returns a description of what the move lacks to be reversible, or `None` if it is reversible.
    fn missing_reverse(&self, due: &[&TableMove]) -> Option<&'static str> {
        let others = due.iter().filter(|other| other.to == self.to);
        if !self.is_whole() && self.back.document.is_none() {
            return Some("add `back`, which converts a moved row back");
        }
        if self.forward.key.is_some() && self.back.key.is_none() {
            return Some("add `back_key`, which returns a moved row's original key");
        }
        if self.is_whole() && others.count() > 1 && self.back.key.is_none() {
            return Some(
                "add `back_key`, which returns the key for rows of that source table, and null for other rows",
            );
        }
        None
    }
}

/// Returns an error message if the source and target shapes differ, and neither a program nor `migrate` converts
/// between them.
fn other_shape(one: &TableMove, before: &Manifest, manifest: &Manifest) -> Option<String> {
    let (from, to) = before.table(&one.from).zip(manifest.table(&one.to))?;
    let is_created = matches!(
        one.forward.document,
        Some(MoveProgram::Jq { .. } | MoveProgram::Query { .. })
    );
    let is_known = from.shape == to.shape || to.converts.contains(&from.shape);
    (!is_created && !is_known).then(|| {
        format!(
            "table {} has shape {}, but table {} has shape {}: add the source shape to the target's `converts`, and \
             handle it in `migrate`",
            one.from, from.shape, one.to, to.shape
        )
    })
}

/// Refuses to install a version with moves over a removed application. Moves require an active version, so the removed
/// version must be reinstalled first.
fn check_removed(catalog: &Catalog, name: &str, declared: &[TableMove]) -> Result<(), Decision> {
    let Some(removed) = catalog.removed.get(name) else {
        return Ok(());
    };
    let version = removed.version;
    if due(catalog, name, version, declared).is_empty() {
        return Ok(());
    }
    let reason = format!(
        "the rows of {name} are stored in the tables of version {version}, which was removed, and this version uses \
         other tables: reinstall version {version}, and then upgrade to this version"
    );
    Err(refused("rows_unmoved", reason))
}

/// Validates a plan's moves against the active version. No rows may be lost silently, and every move must be reversible
/// unless the plan finalizes automatically.
pub(crate) fn check_due(catalog: &Catalog, plan: &PlanApplication, declared: &[TableMove]) -> Result<(), Decision> {
    let name = &plan.manifest.application;
    let Some(before) = catalog
        .active_version(name)
        .map(|version| &version.manifest)
        .filter(|_| !declared.is_empty())
    else {
        return check_removed(catalog, name, declared);
    };
    let is_new = |one: &&TableMove| one.since == plan.manifest.version && before.table(&one.from).is_none();
    if let Some(one) = declared.iter().find(is_new) {
        let tables: Vec<&str> = before.tables.iter().map(|table| table.name.as_str()).collect();
        let reason = format!(
            "a move has the source table {}, which version {} does not have (its tables are {}). If an earlier \
             version moved the rows, specify that version (`since = N`)",
            one.from,
            before.version,
            tables.join(", ")
        );
        return Err(refused("rows_unmoved", reason));
    }
    let due = due(catalog, name, before.version, declared);
    let is_in_both = |table: &str| before.table(table).is_some() && plan.manifest.table(table).is_some();
    for one in &due {
        let TableMove { from, to, .. } = one;
        let unsaid = if is_in_both(from) && !due.iter().any(|other| other.to == *from) {
            Some(from)
        } else if is_in_both(to) && !due.iter().any(|other| other.from == *to) {
            Some(to)
        } else {
            None
        };
        if let Some(table) = unsaid {
            let reason = format!(
                "rows move from table {from} to table {to}, but version {} still declares table {table}. If an \
                 earlier version moved the rows, specify that version (`since = N`). Otherwise, declare moves both \
                 from and to {table}, to define what happens to the rows that version {} stores there",
                plan.manifest.version, before.version
            );
            return Err(refused("rows_unmoved", reason));
        }
        if catalog.retained_table(name, to).is_some() {
            let reason = format!(
                "rows move to table {to}, but a retained table of an earlier version has that name: purge it first \
                 (seachange app purge {name} --table {to} --permanent), or use another table name"
            );
            return Err(refused("rows_unmoved", reason));
        }
        if let Some(reason) = other_shape(one, before, &plan.manifest) {
            return Err(refused("rows_unmoved", reason));
        }
        if let Some(missing) = one.missing_reverse(&due).filter(|_| !plan.finalize) {
            let reason = format!(
                "the move from table {from} to table {to} is not reversible, so the change could not be reverted: \
                 {missing}; or plan the change as irreversible (--finalize)"
            );
            return Err(refused("rows_unmoved", reason));
        }
    }
    Ok(())
}

/// Returns the moves that a plan would perform.
pub(crate) fn planned<'s>(
    catalog: &'s Catalog,
    plan: &PlanApplication,
    declared: &'s [TableMove],
) -> Vec<&'s TableMove> {
    let name = &plan.manifest.application;
    let before = catalog.active_version(name).map(|version| version.manifest.version);
    before.map_or_else(Vec::new, |before| due(catalog, name, before, declared))
}
