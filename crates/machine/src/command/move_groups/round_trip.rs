//! Runs a row through the moves of an upcoming version and back, without writing it.

use bytes::Bytes;

use super::MoveGroups;
use super::directed::DirectedMove;
use crate::command::buffer::{RowId, attempt};
use crate::tables::model::remainders::patch::Item;
use crate::{Misuse, Row};

/// A row's documents in the upcoming version.
#[derive(Default)]
pub(crate) struct RoundTrip {
    pub(crate) outputs: Vec<Bytes>,
    /// The result of converting `outputs` back, if that was requested and has succeeded.
    pub(crate) reversed: Option<Option<Bytes>>,
    /// The copied fields that the upcoming version's schema does not declare.
    pub(crate) undeclared: Vec<Item>,
}

impl<'a> MoveGroups<'_, 'a> {
    pub(crate) fn move_and_reverse(
        &mut self,
        at: RowId<'_>,
        document: &Bytes,
        mut reverses: bool,
    ) -> Result<RoundTrip, Misuse> {
        let (mut trip, mut parts) = (RoundTrip::default(), Vec::new());
        let moves = self
            .tables
            .moving()
            .into_iter()
            .flat_map(|it| DirectedMove::all(it, false));
        for directed in moves.filter(|one| one.stored_move().from == at.id) {
            let one = directed.stored_move();
            let document = self.in_later_shape(directed, at.key, document.clone(), true)?;
            if let Some(place) = self.target_key(directed, at.key, &document)?
                && let Some(part) = self.moved_document(directed, at.key, Some(document), None)?
            {
                if one.copies_unlisted_fields() {
                    let copy = Row::new(one.from_shape, part.clone());
                    trip.undeclared =
                        self.remainders
                            .undeclared_in(self.buffer, directed.moving.to, &one.spec.to, at, &copy)?;
                }
                reverses &= one.spec.is_whole() || one.spec.back.document.is_some();
                trip.outputs.push(part.clone());
                parts.push((DirectedMove { back: true, ..directed }, place, part));
            }
        }
        if reverses {
            trip.reversed = attempt(self.join_parts(at.key, &parts))?;
        }
        Ok(trip)
    }

    /// Moves target rows, each with its move and its key, back into an empty source row.
    fn join_parts(&mut self, key: &[u8], parts: &[(DirectedMove<'a>, Bytes, Bytes)]) -> Result<Option<Bytes>, Misuse> {
        let mut joined = None;
        for (directed, place, part) in parts {
            let existing = joined
                .map(|it| self.in_later_shape(*directed, key, it, true))
                .transpose()?;
            let moved = self.moved_document(*directed, place, Some(part.clone()), existing.as_deref())?;
            joined = moved
                .map(|it| self.in_later_shape(*directed, key, it, false))
                .transpose()?;
        }
        Ok(joined)
    }
}
