//! Sets the expiry times of moved rows, and reports merged rows whose parts expire at different times.

use bytes::Bytes;

use super::Moves;
use crate::command::move_groups::{self, DirectedMove, latest};
use crate::tables::model::moves::{EXPIRY_CONFLICT, links};
use crate::{Misuse, RowViolation};

impl<'a> Moves<'_, 'a> {
    /// Sets the expiry time of the row `place`, to which a move has just propagated a row.
    pub(super) fn derive_expiry(&mut self, directed: DirectedMove<'a>, place: &[u8]) -> Result<(), Misuse> {
        let table = directed.sides().1.id;
        let group = if directed.back {
            None
        } else {
            move_groups::group_at(self.buffer, directed, place)?
        };
        let retained = group.and_then(|group| group.expiry);
        let mut tables = directed.sharing_target().map(|one| one.sides().0.id).chain([table]);
        if retained.is_none() && !tables.any(|table| self.expiry.has_expiring(self.buffer, table)) {
            return Ok(());
        }
        let times = move_groups::part_expiries(
            self.buffer,
            self.expiry,
            directed,
            &move_groups::sources_of(self.buffer, directed, place)?,
        )?;
        if !directed.back && !directed.is_alone() && !directed.stored_move().spec.is_whole() {
            self.mark_conflict(directed, place, times.windows(2).any(|pair| pair[0] != pair[1]))?;
        }
        let derived = latest(&times);
        let time = retained
            .filter(|it| it.derived == derived)
            .map_or(derived, |it| it.actual);
        let time = self.buffer.row(table, place)?.and(time);
        self.expiry.put_expiry(self.buffer, self.timers, table, place, time)
    }

    /// Records whether a merged row blocks the switch. It counts as a failure of the first move into its table.
    fn mark_conflict(&mut self, directed: DirectedMove<'a>, place: &[u8], has_conflict: bool) -> Result<(), Misuse> {
        let number = directed.sharing_target().next().unwrap_or(directed).number;
        let mark = links::expiry_conflict(number, place);
        if self.buffer.row(directed.moving.links, &mark)?.is_some() == has_conflict {
            return Ok(());
        }
        self.record_link(directed.moving.links, &mark, has_conflict);
        let delta = self
            .state
            .work
            .get_or_insert_default()
            .deltas
            .entry(number)
            .or_default();
        if has_conflict {
            delta.failed += 1;
            delta.add_sample(RowViolation {
                key: Bytes::copy_from_slice(place),
                duplicate_of: None,
                reason: EXPIRY_CONFLICT.to_owned(),
            });
        } else {
            delta.failed -= 1;
            delta.forget(place);
        }
        Ok(())
    }
}
