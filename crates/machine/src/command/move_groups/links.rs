//! Reads the links between the source and target rows of moves that change keys.

use bytes::Bytes;

use super::directed::DirectedMove;
use crate::command::buffer::RowBuffer;
use crate::tables::model::moves::links::{self, Pair};
use crate::tables::model::remainders::rows::Source;
use crate::{Misuse, limits};

/// The maximum number of links read for one row. Each move can contribute one link.
const PAIRS_MAX: usize = limits::MOVES_MAX + 1;

/// Returns the key of the row in the move's other table that is linked to the row `key`.
pub(crate) fn linked_key(
    buffer: &RowBuffer<'_>,
    directed: DirectedMove<'_>,
    key: &[u8],
) -> Result<Option<Bytes>, Misuse> {
    let mut pairs = pairs_of(buffer, directed, key, directed.back)?.into_iter();
    let ours = pairs.find(|pair| pair.number == directed.number);
    Ok(ours.map(|pair| if directed.back { pair.old } else { pair.new }))
}

/// Returns a source row that already occupies the target key `place` and conflicts with this move, together with
/// its move's number.
pub(crate) fn conflicting_row(
    buffer: &RowBuffer<'_>,
    directed: DirectedMove<'_>,
    place: &[u8],
) -> Result<Option<(usize, Bytes)>, Misuse> {
    let mut pairs = pairs_of(buffer, directed, place, !directed.back)?.into_iter();
    let rival = pairs.find(|pair| directed.moving.clash(pair.number, directed.number));
    Ok(rival.map(|pair| (pair.number, if directed.back { pair.new } else { pair.old })))
}

/// Returns the links of the row `key`, which is in the new version's table if `is_new` is set, and in the previous
/// version's table otherwise.
fn pairs_of(buffer: &RowBuffer<'_>, directed: DirectedMove<'_>, key: &[u8], is_new: bool) -> Result<Vec<Pair>, Misuse> {
    let to = directed.stored_move().to;
    let range = if is_new {
        links::of_new_row(to, key)
    } else {
        links::of_old_row(directed.number, key)
    };
    let (found, _) = buffer.merged(directed.moving.links, &range.start, Some(&range.end), PAIRS_MAX, false)?;
    let pair = |place: &Bytes| {
        if is_new {
            Pair::by_new(to, key, place)
        } else {
            Pair::by_old(directed.number, key, place)
        }
    };
    Ok(found.keys().map(pair).collect())
}

/// Returns the rows from which the row `place` is derived in this direction, at most one per move. The rows of
/// moves that do not change keys are included even if they do not exist.
pub(crate) fn sources_of<'a>(
    buffer: &RowBuffer<'a>,
    directed: DirectedMove<'a>,
    place: &[u8],
) -> Result<Vec<Source>, Misuse> {
    let mut sources = Vec::new();
    for one in directed.sharing_target() {
        let key = if one.stored_move().is_linked {
            linked_key(buffer, DirectedMove { back: !one.back, ..one }, place)?
        } else {
            Some(Bytes::copy_from_slice(place))
        };
        sources.extend(key.map(|key| (one.sides().0.id, key)));
    }
    Ok(sources)
}
