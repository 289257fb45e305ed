//! Rejects a plan in which two moves copy the same field from one table, or to one table.
//!
//! In the first case, apply cannot move a row in which the field is a scalar, and release 0.2.0 stops if it is an object. In the
//! second case, one move can overwrite the other's value. The behavior of apply cannot change for released levels, so the plan is
//! checked before it is proposed.

use std::collections::BTreeMap;

use client::wire::{PlanCheck, Verdict};
use machine::{Catalog, Direction, MoveProgram, PlanApplication, Safeguards, TableMove, planned_moves};

use crate::codes::ApiError;

/// One direction of a move, and the table that it writes.
type Writer<'m> = (&'m Direction, &'m str);

/// Checks the moves that the plan would run. Returns a warning instead of an error if the operator has accepted an overlapping
/// merge, which requires `finalize` and `allow_breaking`.
pub(crate) fn check(
    catalog: &Catalog,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> Result<Option<PlanCheck>, ApiError> {
    let declared = safeguards.contract.as_ref().map_or(&[][..], |contract| &contract.moves);
    let moves = planned_moves(catalog, plan, declared);
    let rejected = |problem: String, at: &TableMove, advice: &str| {
        let mut pointers = declared.iter().zip(TableMove::pointers(declared));
        let pointer = pointers.find_map(|(one, pointer)| (one == at).then_some(pointer));
        ApiError::malformed(format!(
            "invalid manifest: {problem}. {advice}; the request had no effect"
        ))
        .in_manifest(&pointer.unwrap_or_default())
    };
    if let Some((problem, at)) = find(&moves, false) {
        return Err(rejected(problem, at, "List each field in only one of these moves"));
    }
    let Some((problem, at)) = find(&moves, true) else {
        return Ok(None);
    };
    let what = format!("{problem}. If both tables have a key, one row overwrites or removes the other's value");
    // A rehearsal also runs the moves in reverse, even if the change is finalized at its switch.
    if safeguards.rehearse.is_some() {
        return Err(rejected(
            what,
            at,
            "List the field in only one move, or omit the rehearsal",
        ));
    }
    if !(plan.finalize && safeguards.allow_breaking.is_some()) {
        let advice = "List the field in only one move, or accept this with --finalize and --allow-breaking REASON";
        return Err(rejected(what, at, advice));
    }
    Ok(Some(PlanCheck::new("fields", Verdict::Warning, what)))
}

/// Describes an overlap in the forward direction, or in the reverse direction if `back` is set. Also returns one of
/// the two moves.
fn find<'m>(moves: &[&'m TableMove], back: bool) -> Option<(String, &'m TableMove)> {
    let mut by_source = BTreeMap::<&str, Vec<Writer<'_>>>::new();
    for one in moves {
        let (source, writer) = if back {
            (&one.to, (&one.back, one.from.as_str()))
        } else {
            (&one.from, (&one.forward, one.to.as_str()))
        };
        by_source.entry(source).or_default().push(writer);
    }
    by_source.into_iter().find_map(|(source, writers)| {
        let (field, one, other) = overlap(&writers, back)?;
        let (first, second) = if back { ("to", "from") } else { ("from", "to") };
        let (from, to) = if back { (other, source) } else { (source, other) };
        let at = moves.iter().find(|it| it.from == from && it.to == to)?;
        let problem = format!(
            "the moves {first} table {source:?} {second} tables {one:?} and {other:?} both copy the field {field:?}"
        );
        Some((problem, *at))
    })
}

/// Returns a field that two of the moves from one table copy, and the tables that they write.
fn overlap<'m>(writers: &[Writer<'m>], back: bool) -> Option<(&'m str, &'m str, &'m str)> {
    let (mut copied, mut remainder) = (Vec::new(), None);
    for (direction, table) in writers {
        match &direction.document {
            Some(MoveProgram::Pick { fields }) => {
                // With a trailing slash, a field sorts directly before the fields within it.
                copied.extend(fields.iter().map(|field| (format!("{field}/"), field.as_str(), *table)));
            }
            Some(MoveProgram::Keep { fields }) => remainder = Some((fields, *table)),
            // A program in a merge does not prevent the other moves from overwriting each other.
            Some(MoveProgram::Jq { .. } | MoveProgram::Query { .. }) | None if back => {}
            // Apply compares the fields of a table's moves only if all of them copy fields.
            Some(MoveProgram::Jq { .. } | MoveProgram::Query { .. }) | None => return None,
        }
    }
    // The implicit move of a split table copies every field except those that leave the table.
    if let Some((leaving, split)) = remainder.filter(|_| back) {
        let is_leaving = |path: &str| leaving.iter().any(|field| path.starts_with(&format!("{field}/")));
        if let Some((_, field, other)) = copied.iter().find(|(path, ..)| !is_leaving(path)) {
            return Some((field, split, other));
        }
    }
    copied.sort_unstable();
    let mut pairs = copied.iter().zip(copied.iter().skip(1));
    pairs.find_map(|((outer, _, one), (inner, field, other))| {
        (one != other && inner.starts_with(outer)).then_some((*field, *one, *other))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether moves that each copy one of `fields` overlap. An empty field stands for a move of whole rows.
    fn overlaps(fields: &[&str]) -> bool {
        overlaps_in(fields, false)
    }

    fn overlaps_in(fields: &[&str], back: bool) -> bool {
        let direction = |field: &&str| Direction {
            key: None,
            document: (!field.is_empty()).then(|| MoveProgram::Pick {
                fields: vec![(*field).to_owned()],
            }),
        };
        let directions: Vec<Direction> = fields.iter().map(direction).collect();
        overlap(&directions.iter().zip(["x", "y", "z"]).collect::<Vec<_>>(), back).is_some()
    }

    #[test]
    fn equal_and_nested_fields_overlap() {
        assert!(overlaps(&["/a", "/a"]) && overlaps(&["/a/b", "/a-b", "/a"]));
        assert!(!overlaps(&["/a", "/ab"]) && !overlaps(&["/a/b", "/a/c"]));
    }

    #[test]
    fn merge_overlaps_only_in_reverse() {
        let fields = vec!["/name".to_owned()];
        let direction = Direction {
            key: None,
            document: Some(MoveProgram::Pick { fields }),
        };
        let moves = ["users", "admins"].map(|from| TableMove {
            from: from.to_owned(),
            to: "people".to_owned(),
            since: machine::Version(2),
            forward: direction.clone(),
            back: direction.clone(),
        });
        let moves = moves.each_ref();
        assert!(find(&moves, false).is_none() && find(&moves, true).is_some());
    }

    #[test]
    fn whole_row_move_permits_overlaps_only_in_a_split() {
        assert!(!overlaps(&["/a", "/a", ""]));
        assert!(overlaps_in(&["/a", "/a", ""], true));
    }

    #[test]
    fn split_table_receives_only_fields_that_leave_it() {
        let direction = |program| Direction {
            key: None,
            document: Some(program),
        };
        let fields = vec!["/balance".to_owned()];
        let remainder = direction(MoveProgram::Keep { fields });
        let overlaps = |field: &str| {
            let fields = vec![field.to_owned()];
            let incoming = direction(MoveProgram::Pick { fields });
            overlap(&[(&remainder, "accounts"), (&incoming, "profiles")], true).is_some()
        };
        assert!(overlaps("/email") && overlaps("/balances"));
        assert!(!overlaps("/balance") && !overlaps("/balance/amount"));
    }
}
