//! Calls to other systems: HTTP requests that a command records together with its writes.
//!
//! A command requests a call by writing to the table [`CALLS`]. The leader sends the request, and proposes the result.
//! Apply then deletes the call and runs the application's `then` command in the same entry, so a second result for the
//! same call finds nothing. Nothing in this crate sends a request, which is why a replay or a rehearsal cannot.

mod control;
mod delivery;
pub(crate) mod model;
mod transfer;

use bytes::Bytes;

use self::model::rows::{self, CALL_TABLE};
use crate::state::digested_rows::replace_row;
use crate::state::machine::{Machine, World};
use crate::{Row, Stop};

pub(crate) use self::control::pause;
pub use self::model::entries::{Action, Pause, Resolve, Step, Update};
pub use self::model::request::Request;
pub use self::model::result::{CallResult, GaveUp, Response};
pub use self::model::rows::{ListRequest, Page, QueuePage, Queued, list, load, queue_page};
pub use self::model::{CALLS, CallFailure, CallId, CallRef, Control, Counts, Route, State, StoredCall};
pub(crate) use self::transfer::{CLIENT_STATE_PREFIX, export};

impl Machine {
    /// Returns the number of pending and failed calls. The same `Arc` is returned until a call changes.
    #[must_use]
    pub fn calls(&self) -> &std::sync::Arc<State> {
        &self.calls
    }

    /// Replaces the call `before`, which must be the stored one, with `after`.
    fn replace_call(
        &mut self,
        key: &str,
        before: Option<&StoredCall>,
        after: Option<StoredCall>,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        for (key, value) in rows::changes(std::sync::Arc::make_mut(&mut self.calls), key, before, after) {
            self.replace_call_row(&key, value, world)?;
        }
        Ok(())
    }

    fn replace_call_row(&mut self, key: &[u8], value: Option<Bytes>, world: &mut World<'_>) -> Result<(), Stop> {
        let row = value.map(Row::system);
        Ok(replace_row(&mut self.position.digest, world.txn, CALL_TABLE, key, row)?)
    }

    /// Deletes the record of an application's latest timer that has requested a call.
    pub(crate) fn forget_latest_timer(&mut self, application: &str, world: &mut World<'_>) -> Result<(), Stop> {
        let key = rows::latest_timer_key(application);
        if world.txn.get(CALL_TABLE, &key)?.is_some() {
            self.replace_call_row(&key, None, world)?;
        }
        Ok(())
    }

    /// Deletes up to `count` calls of an application, without running their `then` commands. Returns the
    /// number deleted.
    pub(crate) fn delete_calls(
        &mut self,
        application: &str,
        count: usize,
        world: &mut World<'_>,
    ) -> Result<usize, Stop> {
        if self.calls.routes.is_empty() {
            return Ok(0);
        }
        let names = rows::names(&*world.txn, application, count)?;
        for (application, key) in &names {
            let call = load(&*world.txn, application, key)?;
            self.replace_call(key, call.as_ref(), None, world)?;
        }
        Ok(names.len())
    }
}
