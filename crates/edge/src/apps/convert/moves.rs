//! Conversion of a manifest's table moves between their API form and their form in the log.

use std::collections::BTreeSet;

use client::wire::{self, MoveDeclaration, MoveSpec};
use machine::manifest::Error;
use machine::{Contract, Direction, MoveProgram, TableMove, Version};

use super::pointer;

/// Converts a manifest's moves. If fields move out of a table that the version still declares, this adds an implicit
/// move of the remaining fields to the new table of the same name.
///
/// # Errors
/// Returns a human-readable message if a move has conflicting options.
pub(super) fn read(manifest: &wire::AppManifest) -> Result<Vec<TableMove>, Error> {
    let since = |spec: &MoveDeclaration| Version(spec.since.unwrap_or(manifest.version));
    let mut moves = Vec::new();
    for (position, spec) in manifest.moves.iter().enumerate() {
        let is_still_declared = manifest.tables.iter().any(|table| table.name == spec.from);
        let leaving = || manifest.moves.iter().filter(|other| other.from == spec.from);
        let has_explicit_move = leaving().any(|other| other.to == spec.from);
        let is_rest = |known: &TableMove| known.from == spec.from && known.to == spec.from;
        if !spec.fields.is_empty() && is_still_declared && !has_explicit_move && !moves.iter().any(is_rest) {
            let fields = pointers(leaving().flat_map(|other| &other.fields));
            let rest = Direction {
                key: None,
                document: Some(MoveProgram::Keep { fields }),
            };
            moves.push(TableMove {
                from: spec.from.clone(),
                to: spec.from.clone(),
                // The remaining fields must move whenever any move out of this table applies.
                since: leaving().map(since).max().unwrap_or(since(spec)),
                forward: rest.clone(),
                back: rest,
            });
        }
        moves.push(read_one(position, spec, since(spec))?);
    }
    Ok(moves)
}

fn read_one(position: usize, spec: &MoveDeclaration, since: Version) -> Result<TableMove, Error> {
    let MoveDeclaration { from, to, .. } = spec;
    let invalid = |reason: &str| {
        let reason = format!("the move from table {from} to table {to}: {reason}");
        Err(Error::new(format!("/moves/{position}"), reason))
    };
    let programs = [&spec.document, &spec.query, &spec.back, &spec.back_query];
    if !spec.fields.is_empty() && programs.iter().any(|programs| programs.is_some()) {
        return invalid("specify either fields or programs, not both");
    }
    if (spec.document.is_some() && spec.query.is_some()) || (spec.back.is_some() && spec.back_query.is_some()) {
        return invalid("specify either a program or a query, not both");
    }
    let (forward, back) = if spec.fields.is_empty() {
        (
            program(spec.document.as_ref(), spec.query.as_ref()),
            program(spec.back.as_ref(), spec.back_query.as_ref()),
        )
    } else {
        // Both directions move the same fields.
        let fields = pointers(&spec.fields);
        let picked = Some(MoveProgram::Pick { fields });
        (picked.clone(), picked)
    };
    let key = |text: &Option<String>| program(text.as_ref(), None);
    Ok(TableMove {
        from: from.clone(),
        to: to.clone(),
        since,
        forward: Direction {
            key: key(&spec.key),
            document: forward,
        },
        back: Direction {
            key: key(&spec.back_key),
            document: back,
        },
    })
}

fn program(text: Option<&String>, query: Option<&String>) -> Option<MoveProgram> {
    let jq = text.map(|text| MoveProgram::Jq { text: text.clone() });
    jq.or(query.map(|name| MoveProgram::Query { name: name.clone() }))
}

/// Returns the fields as deduplicated JSON pointers with a leading slash.
fn pointers<'f>(fields: impl IntoIterator<Item = &'f String>) -> Vec<String> {
    let all: BTreeSet<String> = fields.into_iter().map(|field| pointer(field)).collect();
    all.into_iter().collect()
}

/// Returns a version's moves as they were declared in its manifest.
pub(super) fn show(contract: Option<&Contract>) -> Vec<MoveSpec> {
    let moves = contract.into_iter().flat_map(|contract| &contract.moves);
    let is_rest = |table_move: &&TableMove| matches!(table_move.forward.document, Some(MoveProgram::Keep { .. }));
    let jq = |program: &Option<MoveProgram>| match program {
        Some(MoveProgram::Jq { text }) => Some(text.clone()),
        _ => None,
    };
    let query = |program: &Option<MoveProgram>| match program {
        Some(MoveProgram::Query { name }) => Some(name.clone()),
        _ => None,
    };
    let fields = |program: &Option<MoveProgram>| match program {
        Some(MoveProgram::Pick { fields }) => fields.clone(),
        _ => Vec::new(),
    };
    // Omit the implicit moves of remaining fields, which the manifest did not declare.
    let shown = moves
        .filter(|table_move| !is_rest(table_move))
        .map(|table_move| MoveSpec {
            from: table_move.from.clone(),
            to: table_move.to.clone(),
            since: Some(table_move.since.0),
            fields: fields(&table_move.forward.document),
            key: jq(&table_move.forward.key),
            document: jq(&table_move.forward.document),
            query: query(&table_move.forward.document),
            back_key: jq(&table_move.back.key),
            back: jq(&table_move.back.document),
            back_query: query(&table_move.back.document),
        });
    shown.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(moves: &str) -> wire::AppManifest {
        let tables = "[[tables]]\nname = \"resources\"\n[[tables]]\nname = \"properties\"\n";
        wire::AppManifest::from_toml(&format!("application = \"heat\"\nversion = 2\n{tables}{moves}")).unwrap()
    }

    #[test]
    fn field_move_retains_remaining_fields() {
        let split =
            manifest("[[moves]]\nfrom = \"resources\"\nto = \"properties\"\nfields = [\"properties\", \"/a~1b/0\"]");
        let moves = read(&split).unwrap();
        let pairs: Vec<(&str, &str)> = moves
            .iter()
            .map(|table_move| (table_move.from.as_str(), table_move.to.as_str()))
            .collect();
        assert_eq!(pairs, [("resources", "resources"), ("resources", "properties")]);
        let fields = ["/a~1b/0", "/properties"].map(str::to_owned).to_vec();
        assert_eq!(moves[1].forward.key, None);
        assert_eq!(moves[1].forward.document, Some(MoveProgram::Pick { fields }));
        let contract = Contract {
            moves,
            ..Contract::default()
        };
        let mut shown = manifest("");
        shown.moves = show(Some(&contract)).into_iter().map(Into::into).collect();
        assert_eq!(read(&shown).unwrap(), contract.moves);
    }

    #[test]
    fn conflicting_move_options_are_rejected() {
        for both in [
            "fields = [\"a\"]\ndocument = \".\"",
            "document = \".\"\nquery = \"a\"",
            "back = \".\"\nback_query = \"a\"",
        ] {
            let programs = manifest(&format!("[[moves]]\nfrom = \"resources\"\nto = \"properties\"\n{both}"));
            assert_eq!(read(&programs).unwrap_err().pointer, "/moves/0", "{both}");
        }
    }
}
