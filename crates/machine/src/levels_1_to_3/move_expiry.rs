//! A move that began below level 4 copies expiry times, instead of deriving them from all parts of a row.

use crate::command::buffer::RowBuffer;
use crate::command::expiry::{RowExpiry, expires_at};
use crate::command::move_groups::DirectedMove;
use crate::command::timers::Timers;
use crate::{Misuse, MoveProgram};

/// Copies a row's expiry time to the corresponding row in the other table of a move that began below level 4.
pub(crate) fn copy_expiry(
    expiry: &mut RowExpiry,
    buffer: &mut RowBuffer<'_>,
    timers: &mut Timers,
    directed: DirectedMove<'_>,
    key: &[u8],
    position: &[u8],
) -> Result<(), Misuse> {
    let (from, to) = directed.sides();
    let is_part = matches!(directed.direction().document, Some(MoveProgram::Pick { .. }));
    if !expiry.has_expiring(buffer, from.id) || (directed.back && is_part) {
        return Ok(());
    }
    let at = expires_at(buffer, from.id, key)?;
    expiry.put_expiry(buffer, timers, to.id, position, at)
}
