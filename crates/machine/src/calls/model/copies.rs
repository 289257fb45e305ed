//! The form in which a pre-copy transfers and compares calls. It omits everything that belongs to one cluster.

use bytes::Bytes;

use super::rows::{BY_KEY, CALL_TABLE, key_of};
use super::{Control, StoredCall};
use crate::log::codec::Codec;
use crate::state::system::decode;
use crate::tables::model::indexes::bounds::prefix_range;
use crate::{Index, StateError, StateRead};

/// The first byte of a copy's key, which sorts after the keys of timers. The application, a zero byte and the key follow.
pub(crate) const COPY: u8 = 0xc0;

/// Returns the key of the copy of a row of the call table, if that row is a call.
pub(crate) fn key_for(stored: &[u8]) -> Option<Vec<u8>> {
    Some([&[COPY], stored.strip_prefix(&[BY_KEY])?].concat())
}

fn portable(control: &Control, key: &[u8], stored: &Bytes) -> Result<Bytes, StateError> {
    let mut call = decode::<StoredCall>(key, stored)?.for_other_cluster(control);
    call.sequence = 0;
    call.failure.iter_mut().for_each(|failure| failure.switch = Index(0));
    Ok(call.to_bytes().into())
}

/// Returns the call whose key is [`COPY`] and `name`.
pub(crate) fn load(state: &dyn StateRead, control: &Control, name: &[u8]) -> Result<Option<Bytes>, StateError> {
    let key = [&[BY_KEY], name].concat();
    state
        .get(CALL_TABLE, &key)?
        .map(|row| portable(control, &key, &row.document))
        .transpose()
}

/// Visits an application's calls after the key `after`. Returns false as soon as `visit` does.
pub(crate) fn scan(
    state: &dyn StateRead,
    control: &Control,
    application: &str,
    after: &[u8],
    visit: &mut dyn FnMut(&[u8], &Bytes) -> bool,
) -> Result<bool, StateError> {
    let (mut range, mut continues) = (prefix_range(key_of(application, "")), Ok(true));
    if let [COPY, name @ ..] = after {
        range.start = range.start.max([&[BY_KEY], name, &[0]].concat());
    }
    if !range.is_empty() && after.first() <= Some(&COPY) {
        state.scan(CALL_TABLE, &range.start, Some(&range.end), false, &mut |key, row| {
            continues = portable(control, key, &row.document).map(|call| visit(&[&[COPY], &key[1..]].concat(), &call));
            matches!(continues, Ok(true))
        })?;
    }
    continues
}
