//! The expiry times of moved rows. A row that is derived from several parts expires with the last of them, so that no
//! part is deleted early. A split row that has a main part expires with that part.

use super::directed::DirectedMove;
use crate::command::buffer::RowBuffer;
use crate::command::expiry::RowExpiry;
use crate::tables::model::remainders::rows::Source;
use crate::{Misuse, TimeMs};

/// Returns the expiry times of the existing rows that determine the expiry of the row derived from `sources`.
pub(crate) fn part_expiries<'a>(
    buffer: &RowBuffer<'a>,
    expiry: &RowExpiry,
    directed: DirectedMove<'a>,
    sources: &[Source],
) -> Result<Vec<Option<TimeMs>>, Misuse> {
    let mut times = Vec::new();
    if !sources.iter().any(|(table, _)| expiry.has_expiring(buffer, *table)) {
        return Ok(times);
    }
    let mut moves = directed.sharing_target().map(DirectedMove::stored_move);
    let main = moves.find(|one| directed.back && one.is_main_part()).map(|one| one.to);
    for (table, key) in sources {
        if buffer.row(*table, key)?.is_some() {
            let time = expiry.expiry_of(buffer, *table, key)?;
            if main == Some(*table) {
                return Ok(vec![time]);
            }
            times.push(time);
        }
    }
    Ok(times)
}

pub(crate) fn derived_expiry<'a>(
    buffer: &RowBuffer<'a>,
    expiry: &RowExpiry,
    directed: DirectedMove<'a>,
    sources: &[Source],
) -> Result<Option<TimeMs>, Misuse> {
    Ok(latest(&part_expiries(buffer, expiry, directed, sources)?))
}

/// Returns the latest of the expiry times, or `None` if any row is permanent.
pub(crate) fn latest(times: &[Option<TimeMs>]) -> Option<TimeMs> {
    times.iter().copied().reduce(|one, other| Some(one?.max(other?)))?
}
