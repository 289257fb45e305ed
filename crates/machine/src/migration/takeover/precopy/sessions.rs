//! The sessions of a pre-copy. Each page is one row, and is also decoded into memory, so that the activation reads nothing.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::log::codec::Codec;
use crate::state::machine::{Machine, World};
use crate::state::sessions::Session;
use crate::state::system::{PRECOPY_TABLE, decode};
use crate::{SessionId, StateError, StateRead};

/// The first byte of a page's key. The applied index follows, so a later copy of a session replaces an earlier one.
const PAGE: u8 = 0;

/// Drops a session that cannot be decoded. Its client then receives `session_expired`.
fn decoded(page: &[(SessionId, Bytes)]) -> impl Iterator<Item = (SessionId, Session)> {
    page.iter()
        .filter_map(|(id, session)| Some((*id, Session::from_bytes(session).ok()?)))
}

impl Machine {
    pub(super) fn store_session_copies(
        &mut self,
        page: &[(SessionId, Bytes)],
        world: &mut World<'_>,
    ) -> Result<(), StateError> {
        let mut copies = self.take_session_copies(&*world.txn)?;
        copies.extend(decoded(page));
        self.sessions.copies = Some(copies);
        if page.is_empty() {
            return Ok(());
        }
        let key = [&[PAGE], &self.applied().0.to_be_bytes()[..]].concat();
        self.put_copy(&key, Some(page.to_vec().to_bytes().into()), world)
    }

    /// Activates the copies of the sessions that the source has listed as unchanged.
    pub(in crate::migration::takeover) fn adopt_session_copies(
        &mut self,
        mut ids: Vec<SessionId>,
        world: &World<'_>,
    ) -> Result<(), StateError> {
        let mut copies = self.take_session_copies(&*world.txn)?;
        ids.sort_unstable();
        copies.retain(|id, _| ids.binary_search(id).is_ok());
        self.sessions.adopt_all(copies, self.position.time);
        Ok(())
    }

    /// Reads the stored pages if this node has restarted since the last one.
    fn take_session_copies(&mut self, state: &dyn StateRead) -> Result<BTreeMap<SessionId, Session>, StateError> {
        if let Some(copies) = self.sessions.copies.take() {
            return Ok(copies);
        }
        let (mut copies, mut result) = (BTreeMap::new(), Ok(()));
        state.scan(PRECOPY_TABLE, &[PAGE], Some(&[PAGE + 1]), false, &mut |key, row| {
            result = decode::<Vec<_>>(key, &row.document).map(|page| copies.extend(decoded(&page)));
            result.is_ok()
        })?;
        result.map(|()| copies)
    }
}
