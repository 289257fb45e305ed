//! One move in one direction.

use bytes::Bytes;

use crate::command::buffer::RowId;
use crate::outcome::failure::UnmovedRow;
use crate::tables::model::moves::Side;
use crate::{Cause, Direction, Misuse, RunningMoves, StoredMove, TransformFailure};

/// One move in one direction.
#[derive(Clone, Copy)]
pub(crate) struct DirectedMove<'a> {
    pub(crate) moving: &'a RunningMoves,
    /// The position of the move in `moving.moves`.
    pub(crate) number: usize,
    pub(crate) back: bool,
}

impl<'a> DirectedMove<'a> {
    pub(crate) fn stored_move(self) -> &'a StoredMove {
        &self.moving.moves[self.number]
    }

    /// Returns the source and the target in this direction.
    pub(crate) fn sides(self) -> (Side<'a>, Side<'a>) {
        self.stored_move().sides(self.back)
    }

    pub(crate) fn direction(self) -> &'a Direction {
        self.stored_move().direction(self.back)
    }

    pub(crate) fn with(self, number: usize) -> DirectedMove<'a> {
        DirectedMove { number, ..self }
    }

    pub(crate) fn all(moving: &'a RunningMoves, back: bool) -> impl Iterator<Item = DirectedMove<'a>> {
        (0..moving.moves.len()).map(move |number| DirectedMove { moving, number, back })
    }

    /// Returns the moves that read the same table in this direction, including this one.
    pub(crate) fn sharing_source(self) -> impl Iterator<Item = DirectedMove<'a>> {
        DirectedMove::all(self.moving, self.back).filter(move |other| other.sides().0.id == self.sides().0.id)
    }

    /// Returns the moves that write the same table in this direction, including this one.
    pub(crate) fn sharing_target(self) -> impl Iterator<Item = DirectedMove<'a>> {
        DirectedMove::all(self.moving, self.back).filter(move |other| other.sides().1.id == self.sides().1.id)
    }

    pub(crate) fn is_first_of_source(self) -> bool {
        self.sharing_source().all(|other| other.number >= self.number)
    }

    /// Returns whether no other move contributes to the target rows.
    pub(crate) fn is_alone(self) -> bool {
        self.sharing_target().count() == 1
    }

    /// Returns whether a target row is derived from only one row.
    pub(crate) fn owns_target(self) -> bool {
        self.is_alone() || self.stored_move().spec.is_whole()
    }

    /// Returns whether the new version's rows combine this move's rows with those of other tables.
    pub(crate) fn is_merge(self) -> bool {
        !DirectedMove { back: false, ..self }.owns_target()
    }

    pub(crate) fn source<'k>(self, key: &'k [u8]) -> RowId<'k>
    where
        'a: 'k,
    {
        RowId::new(self.sides().0.name, self.sides().0.id, key)
    }

    pub(crate) fn target<'k>(self, key: &'k [u8]) -> RowId<'k>
    where
        'a: 'k,
    {
        RowId::new(self.sides().1.name, self.sides().1.id, key)
    }

    pub(crate) fn failed(self, key: &[u8], why: TransformFailure) -> Misuse {
        let (from, to) = self.sides();
        let row = UnmovedRow {
            from: from.name.to_owned(),
            to: to.name.to_owned(),
            key: Bytes::copy_from_slice(key),
            reason: why,
        };
        Misuse::Failed(Cause::Unmoved { row }.into())
    }

    /// Creates the error for a row that cannot be moved. `text` is stored in replicated state, so its wording is
    /// frozen. It is translated for display.
    pub(crate) fn failed_with(self, key: &[u8], text: impl Into<String>) -> Misuse {
        let text = text.into();
        self.failed(key, TransformFailure::Message { text })
    }
}
