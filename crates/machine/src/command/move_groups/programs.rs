//! Computes the keys and documents of moved rows.

use bytes::Bytes;

use super::MoveGroups;
use super::directed::DirectedMove;
use crate::command::buffer::{NoContext, RowId, attempt};
use crate::command::transform::program_input;
use crate::tables::model::json;
use crate::tables::model::moves::fields::{NotAnObject, with_fields_of};
use crate::tables::model::remainders::rows::Source;
use crate::{
    ApplicationVersion, Applications, Call, CallOutcome, Misuse, MoveProgram, TRANSFORM, TransformError,
    TransformFailure, Trap,
};

impl<'a> MoveGroups<'_, 'a> {
    /// Returns the target document after a move has contributed `document`, which is `None` for a deleted row.
    pub(crate) fn moved_document(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        document: Option<Bytes>,
        existing: Option<&[u8]>,
    ) -> Result<Option<Bytes>, Misuse> {
        let declared = self.tables.own_moves(directed.moving).filter(|_| directed.back);
        let own = declared.and_then(|it| {
            it.moves
                .iter()
                .rfind(|one| one.has_tables_of(&directed.stored_move().spec))
        });
        match &own.map_or(directed.direction(), |one| &one.back).document {
            None => Ok(document),
            Some(_) if document.is_none() && directed.is_alone() => Ok(None),
            Some(program) => self.target_document(directed, program, key, document.as_deref(), existing),
        }
    }

    /// Reads a row from the source or target table of a move, in that table's shape. A row of the previous version's
    /// table is then converted to the new version's shape.
    pub(crate) fn document_at(
        &mut self,
        directed: DirectedMove<'a>,
        is_before: bool,
        reader: &'a ApplicationVersion,
        key: &[u8],
    ) -> Result<Option<Bytes>, Misuse> {
        let (before, after) = directed.stored_move().sides(false);
        let side = if is_before { before } else { after };
        let Some(row) = self.buffer.row(side.id, key)? else {
            return Ok(None);
        };
        let document = self.remainders.read_as(
            self.buffer,
            reader,
            RowId::new(side.name, side.id, key),
            &row,
            side.shape,
        )?;
        if is_before {
            self.in_later_shape(directed, key, document, true).map(Some)
        } else {
            Ok(Some(document))
        }
    }

    /// Converts a document from the previous version's shape to the new version's shape if `up` is set, and in the
    /// opposite direction otherwise.
    pub(crate) fn in_later_shape(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        document: Bytes,
        up: bool,
    ) -> Result<Bytes, Misuse> {
        let one = directed.stored_move();
        if !one.is_converted {
            return Ok(document);
        }
        let (from, to) = if up {
            (one.from_shape, one.to_shape)
        } else {
            (one.to_shape, one.from_shape)
        };
        let version = self.tables.other_version(directed.moving.to);
        self.buffer.convert_by(version, &one.spec.to, key, &document, from, to)
    }

    /// Returns a row's key in the target table, or `None` if the key program filters the row out.
    pub(crate) fn target_key(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        document: &Bytes,
    ) -> Result<Option<Bytes>, Misuse> {
        let Some(program) = &directed.direction().key else {
            return Ok(Some(Bytes::copy_from_slice(key)));
        };
        let input = program_input(key, Some(document), None);
        let Some(output) = self.run_program(directed, key, program, input)? else {
            return Ok(None);
        };
        match json::text(output.trim_ascii()) {
            Some(place) => Ok(Some(Bytes::from(place.into_owned()))),
            None => {
                let output = String::from_utf8_lossy(&output);
                Err(directed.failed_with(key, format!("its key there is to be a text or null, and is {output}")))
            }
        }
    }

    /// Computes the target document from the source document and the existing target document `existing`. Returns
    /// `None` if the target row should not exist.
    fn target_document(
        &mut self,
        directed: DirectedMove<'a>,
        program: &MoveProgram,
        key: &[u8],
        document: Option<&[u8]>,
        existing: Option<&[u8]>,
    ) -> Result<Option<Bytes>, Misuse> {
        let (base, fields, from) = match program {
            MoveProgram::Pick { fields } => (existing, fields, document),
            MoveProgram::Keep { fields } => (document, fields, existing),
            MoveProgram::Jq { .. } | MoveProgram::Query { .. } => {
                return self.run_program(directed, key, program, program_input(key, document, Some(existing)));
            }
        };
        let is_part = matches!(program, MoveProgram::Pick { .. });
        let failed = |reason: NotAnObject| directed.failed_with(key, reason.to_string());
        let created = with_fields_of(base, from, fields, is_part).map_err(failed)?;
        let is_nothing = created == b"{}" && (base.is_none() || is_part);
        Ok((!is_nothing).then(|| created.into()))
    }

    /// Runs a move's program. Returns its output, or `None` if the output is null.
    fn run_program(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        program: &MoveProgram,
        input: Option<Vec<u8>>,
    ) -> Result<Option<Bytes>, Misuse> {
        let input = input
            .ok_or_else(|| directed.failed_with(key, "it is no JSON, or its key no text: no program can read it"))?;
        let (tables, own) = (self.tables, self.tables.own_moves(directed.moving));
        let to = own.map_or(directed.moving.to, |_| tables.version.manifest.version);
        let ran = match program {
            MoveProgram::Query { name } => tables
                .other_version(to)
                .map(|version| run_query(version, self.buffer.converter, name, &input)),
            MoveProgram::Jq { text } => {
                let transform = match own {
                    Some(contract) => tables.catalog.transform_of(contract),
                    None => tables.catalog.transform_for(self.buffer.application(), directed.moving),
                };
                transform.map(|transform| crate::transform(transform, self.buffer.converter, text, &input))
            }
            // These programs produce documents, not keys.
            MoveProgram::Pick { .. } | MoveProgram::Keep { .. } => None,
        };
        let no_transform = || {
            let application = TRANSFORM.to_owned();
            Err(TransformError::Failed(TransformFailure::NoTransform { application }))
        };
        match ran.unwrap_or_else(no_transform) {
            Ok(document) if document.trim_ascii() == b"null" => Ok(None),
            Ok(document) if is_echo(&document) => Err(directed.failed_with(
                key,
                "the program gives back all that went in: the row is `.document` of that",
            )),
            Ok(document) => Ok(Some(document)),
            Err(TransformError::Stop(stop)) => Err(Misuse::Stop(stop)),
            Err(TransformError::Failed(reason)) => Err(directed.failed(key, reason)),
        }
    }

    /// Returns the row that a move reads in this direction, in the shape that its programs expect.
    pub(crate) fn source_document(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
        let reader = self.tables.before.filter(|_| !directed.back);
        self.document_at(directed, !directed.back, reader.unwrap_or(self.tables.version), key)
    }

    /// Returns the document that moving `sources` into an empty table would give.
    pub(crate) fn derived_document(
        &mut self,
        directed: DirectedMove<'a>,
        sources: &[Source],
    ) -> Result<Option<Bytes>, Misuse> {
        let mut derived = None;
        for one in directed.sharing_target() {
            if let Some((_, key)) = sources.iter().find(|(table, _)| *table == one.sides().0.id)
                && let Some(document) = self.source_document(one, key)?
            {
                derived = self.moved_document(one, key, Some(document), derived.as_deref())?;
            }
        }
        Ok(derived)
    }

    /// Returns the key that a move computes for a source row. Returns `None` if it is null, or if a program fails.
    pub(crate) fn derived_key(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
        if directed.direction().key.is_none() {
            return Ok(Some(Bytes::copy_from_slice(key)));
        }
        let Some(document) = attempt(self.source_document(directed, key))?.flatten() else {
            return Ok(None);
        };
        Ok(attempt(self.target_key(directed, key, &document))?.flatten())
    }
}

/// Returns whether a program has output its input object, instead of a document.
pub(crate) fn is_echo(output: &[u8]) -> bool {
    let mut names = ["key", "document", "target"].iter();
    names.all(|name| json::member(output, name).is_some())
}

/// Runs a version's query to produce a document, as [`crate::transform`] does for a jq program.
pub(crate) fn run_query(
    version: &ApplicationVersion,
    applications: &mut dyn Applications,
    query: &str,
    input: &[u8],
) -> Result<Bytes, TransformError> {
    let payload = input;
    match applications.call(
        &version.manifest,
        &version.code,
        Call::Query { query, payload },
        &mut NoContext,
    ) {
        Ok(CallOutcome::Done(document)) => Ok(document),
        Ok(CallOutcome::Refused(reason)) => Err(TransformError::message(String::from_utf8_lossy(&reason))),
        Ok(CallOutcome::Trapped(Trap::Stop(stop) | Trap::Misuse(Misuse::Stop(stop)))) => {
            Err(TransformError::Stop(stop))
        }
        Ok(CallOutcome::Trapped(trap)) => Err(TransformError::Failed(trap.into())),
        Err(error) => Err(TransformError::Stop(error.into())),
    }
}
