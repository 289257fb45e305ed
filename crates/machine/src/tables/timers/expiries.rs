//! The list of a table's expiry times.

use bytes::Bytes;

use crate::command::buffer::expiry_time;
use crate::tables::model::timers::{TIMER_TABLE, key_of, owner_of_rows};
use crate::{ReadValue, StateError, StateRead, TableId, limits};

/// Returns one page of the keys that have an expiry time, each with the stored time as a decimal string.
pub(crate) fn list_expiries(
    state: &dyn StateRead,
    application: &str,
    table: TableId,
    start: &[u8],
    limit: usize,
) -> Result<ReadValue, StateError> {
    let (owner, limit) = (owner_of_rows(application, table), limit.min(limits::SCAN_ROWS_MAX));
    let prefix = key_of(&owner, b"");
    let (mut pairs, mut more) = (Vec::new(), false);
    state.scan(TIMER_TABLE, &key_of(&owner, start), None, false, &mut |key, timer| {
        let Some(key) = key.strip_prefix(prefix.as_slice()) else {
            return false;
        };
        more = pairs.len() == limit;
        if let Some(at) = expiry_time(&timer.document).filter(|_| !more) {
            pairs.push((Bytes::copy_from_slice(key), at.0.to_string().into()));
        }
        !more
    })?;
    Ok(ReadValue::Pairs { pairs, more })
}
