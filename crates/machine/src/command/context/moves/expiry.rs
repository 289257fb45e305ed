//! The expiry times of moved rows. A row that is derived from several parts expires with the last of them, so that no
//! part is deleted early. A split row that has a main part expires with that part.

use bytes::Bytes;

use super::DirectedMove;
use crate::command::context::CommandContext;
use crate::tables::model::moves::{EXPIRY_CONFLICT, links};
use crate::tables::model::remainders::rows::Source;
use crate::{Misuse, RowViolation, TimeMs};

impl<'a> CommandContext<'a> {
    /// Returns the expiry times of the existing rows that determine the expiry of the row derived from `sources`.
    fn part_expiries(&self, directed: DirectedMove<'a>, sources: &[Source]) -> Result<Vec<Option<TimeMs>>, Misuse> {
        let mut times = Vec::new();
        if !sources.iter().any(|(table, _)| self.has_expiring(*table)) {
            return Ok(times);
        }
        let mut moves = directed.sharing_target().map(DirectedMove::stored_move);
        let main = moves.find(|one| directed.back && one.is_main_part()).map(|one| one.to);
        for (table, key) in sources {
            if self.row(*table, key)?.is_some() {
                let time = self.expiry_of(*table, key)?;
                if main == Some(*table) {
                    return Ok(vec![time]);
                }
                times.push(time);
            }
        }
        Ok(times)
    }

    pub(super) fn derived_expiry(
        &self,
        directed: DirectedMove<'a>,
        sources: &[Source],
    ) -> Result<Option<TimeMs>, Misuse> {
        Ok(latest(&self.part_expiries(directed, sources)?))
    }

    /// Sets the expiry time of the row `place`, to which a move has just propagated a row.
    pub(super) fn derive_expiry(&mut self, directed: DirectedMove<'a>, place: &[u8]) -> Result<(), Misuse> {
        let table = directed.sides().1.id;
        let group = if directed.back {
            None
        } else {
            self.group_at(directed, place)?
        };
        let retained = group.and_then(|group| group.expiry);
        let mut tables = directed.sharing_target().map(|one| one.sides().0.id).chain([table]);
        if retained.is_none() && !tables.any(|table| self.has_expiring(table)) {
            return Ok(());
        }
        let times = self.part_expiries(directed, &self.sources_of(directed, place)?)?;
        if !directed.back && !directed.is_alone() && !directed.stored_move().spec.is_whole() {
            self.mark_conflict(directed, place, times.windows(2).any(|pair| pair[0] != pair[1]))?;
        }
        let derived = latest(&times);
        let time = retained
            .filter(|it| it.derived == derived)
            .map_or(derived, |it| it.actual);
        let time = self.row(table, place)?.and(time);
        self.put_expiry(table, place, time)
    }

    /// Records whether a merged row blocks the switch. It counts as a failure of the first move into its table.
    fn mark_conflict(&mut self, directed: DirectedMove<'a>, place: &[u8], has_conflict: bool) -> Result<(), Misuse> {
        let number = directed.sharing_target().next().unwrap_or(directed).number;
        let mark = links::expiry_conflict(number, place);
        if self.row(directed.moving.links, &mark)?.is_some() == has_conflict {
            return Ok(());
        }
        self.record_link(directed.moving.links, &mark, has_conflict);
        let delta = self.indexing.get_or_insert_default().moves.entry(number).or_default();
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

/// Returns the latest of the expiry times, or `None` if any row is permanent.
fn latest(times: &[Option<TimeMs>]) -> Option<TimeMs> {
    times.iter().copied().reduce(|one, other| Some(one?.max(other?)))?
}
