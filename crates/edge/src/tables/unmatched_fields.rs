//! The dry run's search for indexed and moved fields that no row has, which are usually misspelled.
//!
//! The results contain only row counts and text from the plan, never a key, a value or a field name from a row.

use std::collections::{BTreeMap, BTreeSet};

use client::wire::{PlanCheck, Verdict};
use environment::Instant;
use machine::{Consistency, Contract, Manifest, MoveProgram, PlanApplication, Safeguards, TableIndex, TableMove};
use serde_json::Value;

use crate::http::cursor::Range;
use crate::limits::{FIELD_SEARCH_ROWS_MAX, FIELD_SEARCH_TIME_MAX};
use crate::service::{Api, Scan};

/// Number of rows per read. Most fields are found in the first row.
const PAGE_ROWS: usize = 500;

/// A field that an index or a move names.
struct Field<'p> {
    /// The index or move, as the subject of a sentence.
    declared_by: String,
    pointer: &'p str,
    /// Whether an index names the field. Unlike a move, an index can refer to an array's element.
    is_indexed: bool,
    sources: Vec<Source<'p>>,
    is_found: bool,
}

/// A table of the active version whose rows could have a field.
struct Source<'p> {
    table: &'p str,
    /// The pointers of which a row must have one. Empty if the moves do not copy the field, and `None` if the new
    /// version's code computes the documents.
    pointers: Option<Vec<&'p str>>,
}

/// The part of a table that was searched.
#[derive(Debug, Clone, Copy, Default)]
struct Coverage {
    rows: usize,
    is_complete: bool,
}

/// Returns a check for each field of an index or a move that was not found in any row. `moves` has the source and the
/// target of each move that the plan performs.
pub(crate) async fn check(
    api: &Api,
    plan: &PlanApplication,
    safeguards: &Safeguards,
    moves: &[(String, String)],
) -> Vec<PlanCheck> {
    let (catalog, application) = (api.cluster.catalog(), &plan.manifest.application);
    let (Some(active), Some(contract)) = (catalog.active_version(application), &safeguards.contract) else {
        return Vec::new();
    };
    let active_contract = catalog.contract(application, active.manifest.version);
    let active_indexes = active_contract.map_or(&[][..], |contract| &contract.indexes);
    let mut fields = declared(&active.manifest, active_indexes, &plan.manifest, contract, moves);
    let sources = fields.iter().flat_map(|field| &field.sources);
    let tables: BTreeSet<&str> = sources.map(|source| source.table).collect();
    let deadline = api.environment.clock.now() + FIELD_SEARCH_TIME_MAX;
    let (mut coverage, count) = (BTreeMap::new(), tables.len());
    for (done, table) in tables.into_iter().enumerate() {
        // Share the remaining time, so that one large table does not use all of it.
        let now = api.environment.clock.now();
        let left = if now < deadline {
            deadline - now
        } else {
            Default::default()
        };
        let until = now + left / u32::try_from(count - done).unwrap_or(u32::MAX);
        coverage.insert(table, search(api, application, table, &mut fields, until).await);
    }
    fields.iter().filter_map(|field| field.report(&coverage)).collect()
}

fn declared<'p>(
    before: &Manifest,
    indexes_before: &[TableIndex],
    after: &Manifest,
    contract: &'p Contract,
    moves: &[(String, String)],
) -> Vec<Field<'p>> {
    let is_due = |one: &&TableMove| moves.iter().any(|(from, to)| *from == one.from && *to == one.to);
    let due: Vec<&TableMove> = contract.moves.iter().filter(is_due).collect();
    let source = |from: &'p str, to: &str, pointers: Option<Vec<&'p str>>| {
        let (old, new) = before.table(from).zip(after.table(to))?;
        Some(Source {
            table: from,
            pointers: pointers.filter(|_| old.shape == new.shape),
        })
    };
    let mut fields = Vec::new();
    for &TableMove { from, to, forward, .. } in &due {
        let Some(MoveProgram::Pick { fields: pointers }) = &forward.document else {
            continue;
        };
        fields.extend(pointers.iter().map(|pointer| Field {
            declared_by: format!("the move from table {from} to table {to}"),
            pointer,
            is_indexed: false,
            sources: Vec::from_iter(source(from, to, Some(vec![pointer.as_str()]))),
            is_found: false,
        }));
    }
    for TableIndex {
        name,
        table,
        fields: pointers,
        ..
    } in &contract.indexes
    {
        // An optional field can be absent from every row, so an index is reported only by the upgrade that affects it.
        let is_same = |old: &TableIndex| old.table == *table && old.fields == *pointers;
        if indexes_before.iter().any(is_same) && !due.iter().any(|one| one.from == *table || one.to == *table) {
            continue;
        }
        for pointer in pointers {
            let arriving = due.iter().copied().filter(|one| one.to == *table);
            let mut sources: Vec<Source<'p>> = arriving
                .filter_map(|one| source(&one.from, table, pointers_before(one, pointer)))
                .collect();
            if sources.is_empty() {
                sources.extend(source(table, table, Some(vec![pointer.as_str()])));
            }
            fields.push(Field {
                declared_by: format!("index {name} of table {table}"),
                pointer,
                is_indexed: true,
                sources,
                is_found: false,
            });
        }
    }
    fields
}

/// Returns the [`Source::pointers`] for a field of a move's target table.
fn pointers_before<'p>(one: &'p TableMove, pointer: &'p str) -> Option<Vec<&'p str>> {
    let is_within = |inner: &str, outer: &str| {
        let rest = inner.strip_prefix(outer);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let is_listed = |fields: &[String]| fields.iter().any(|field| is_within(pointer, field));
    match &one.forward.document {
        Some(MoveProgram::Jq { .. } | MoveProgram::Query { .. }) => None,
        Some(MoveProgram::Keep { fields }) if is_listed(fields) => Some(Vec::new()),
        Some(MoveProgram::Pick { fields }) if !is_listed(fields) => Some(
            fields
                .iter()
                .map(String::as_str)
                .filter(|field| is_within(field, pointer))
                .collect(),
        ),
        Some(MoveProgram::Keep { .. } | MoveProgram::Pick { .. }) | None => Some(vec![pointer]),
    }
}

/// Reads a table until all of its fields are found, or a limit is reached.
async fn search(api: &Api, application: &str, table: &str, fields: &mut [Field<'_>], until: Instant) -> Coverage {
    let (mut coverage, mut range) = (Coverage::default(), Range::default());
    while api.environment.clock.now() < until {
        // Every upgrade starts with a dry run, and this check is advisory, so a failed read must not fail the dry run.
        let scan = Scan::new(application, table, range, PAGE_ROWS);
        let Ok(page) = api.scan(scan, Consistency::Stale).await else {
            break;
        };
        coverage.rows += page.pairs.len();
        coverage.is_complete = !page.more;
        let is_wanted = |fields: &[Field<'_>]| fields.iter().any(|field| field.wanted_in(table).next().is_some());
        for (_, document) in &page.pairs {
            if !is_wanted(fields) {
                break;
            }
            if let Ok(document) = json::parse(document) {
                fields.iter_mut().for_each(|field| field.look_in(table, &document));
            }
        }
        match page.continues_after() {
            Some(last) if is_wanted(fields) && coverage.has_room() => range = Range::after(last),
            Some(_) | None => break,
        }
    }
    coverage
}

impl Coverage {
    fn has_room(self) -> bool {
        self.rows < FIELD_SEARCH_ROWS_MAX
    }
}

impl Field<'_> {
    /// Returns the pointers that remain to be searched for in a table.
    fn wanted_in(&self, table: &str) -> impl Iterator<Item = &str> {
        let source = self
            .sources
            .iter()
            .find(|source| !self.is_found && source.table == table);
        source
            .into_iter()
            .flat_map(|source| source.pointers.iter().flatten().copied())
    }

    fn look_in(&mut self, table: &str, document: &Value) {
        let has = |pointer: &str| self.is_in(document, &pointer.split('/').skip(1).collect::<Vec<_>>());
        let is_found = self.wanted_in(table).any(has);
        self.is_found |= is_found;
    }

    fn is_in(&self, value: &Value, tokens: &[&str]) -> bool {
        let Some((token, rest)) = tokens.split_first() else {
            return true;
        };
        let child = match value {
            Value::Array(items) if self.is_indexed && *token == "*" => {
                return items.iter().any(|item| self.is_in(item, rest));
            }
            Value::Array(items) if self.is_indexed => {
                token.parse().ok().and_then(|position: usize| items.get(position))
            }
            value => value.get(token.replace("~1", "/").replace("~0", "~")),
        };
        child.is_some_and(|child| self.is_in(child, rest))
    }

    fn report(&self, coverage: &BTreeMap<&str, Coverage>) -> Option<PlanCheck> {
        let of = |source: &Source<'_>| coverage.get(source.table).copied().unwrap_or_default();
        let has_rows = |source: &&Source<'_>| of(source).rows > 0 || !of(source).is_complete;
        let sources: Vec<&Source<'_>> = self.sources.iter().filter(has_rows).collect();
        if self.is_found || sources.is_empty() {
            return None;
        }
        let tables = Vec::from_iter(sources.iter().map(|source| source.table)).join(", ");
        let rows: usize = sources.iter().map(|source| of(source).rows).sum();
        let (verdict, finding) = if sources.iter().any(|source| source.pointers.is_none()) {
            let finding =
                "which cannot be checked, because a shape conversion or a move program computes the documents";
            (Verdict::Pending, finding.to_owned())
        } else if sources.iter().any(|source| of(source).rows == 0) {
            let finding = format!("which was not checked, because table {tables} could not be read in time");
            (Verdict::Pending, finding)
        } else if sources
            .iter()
            .all(|source| source.pointers.as_ref().is_some_and(Vec::is_empty))
        {
            let finding = "which matches no row after the moves: no move copies that field into the table";
            (Verdict::Warning, finding.to_owned())
        } else {
            let scope = if sources.iter().all(|source| of(source).is_complete) {
                format!("no row of table {tables} ({rows} searched)")
            } else {
                format!("none of the first {rows} rows of table {tables}")
            };
            let advice = "check its spelling, unless only rows that are written later will have it";
            (Verdict::Warning, format!("which matches {scope}: {advice}"))
        };
        let name = self.pointer.strip_prefix('/').unwrap_or(self.pointer);
        let mut what = format!("{} names the field {name:?}, {finding}", self.declared_by);
        if name.contains('.') {
            what += &format!(". A nested field is written with slashes: {:?}", name.replace('.', "/"));
        }
        Some(PlanCheck::new("fields", verdict, what))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn field(pointer: &str, is_indexed: bool) -> Field<'_> {
        let (table, pointers) = ("people", Some(vec![pointer]));
        Field {
            declared_by: "it".to_owned(),
            pointer,
            is_indexed,
            sources: vec![Source { table, pointers }],
            is_found: false,
        }
    }

    #[test]
    fn pointers_resolve_as_in_apply() {
        let document = json!({"a/b": {"c": null}, "tags": ["x"], "a.b": 1});
        for (pointer, in_index, in_move) in [
            ("/a~1b/c", true, true),
            ("/a.b", true, true),
            ("/tags/0", true, false),
            ("/tags/*", true, false),
            ("/tags/*/a", false, false),
            ("/tags/1", false, false),
            ("/a/b", false, false),
        ] {
            let found = [true, false].map(|is_indexed| {
                let mut field = field(pointer, is_indexed);
                field.look_in("people", &document);
                field.is_found
            });
            assert_eq!(found, [in_index, in_move], "{pointer}");
        }
    }

    #[test]
    fn report_states_how_much_was_searched() {
        let report = |rows, is_complete| {
            let coverage = BTreeMap::from([("people", Coverage { rows, is_complete })]);
            field("/mial", true).report(&coverage)
        };
        assert_eq!(report(0, true), None);
        assert_eq!(report(0, false).unwrap().verdict, Verdict::Pending);
        let (rows, is_complete) = (FIELD_SEARCH_ROWS_MAX, false);
        assert!(!Coverage { rows, is_complete }.has_room());
        let partial = report(rows, is_complete).unwrap();
        assert_eq!(partial.verdict, Verdict::Warning);
        assert!(partial.what.contains(&format!("first {rows} rows")), "{partial:?}");
    }
}
