//! Transfers calls to another cluster in a takeover. They retain their ids, so an endpoint recognizes a request that both
//! clusters have sent.

use bytes::Bytes;

use super::model::rows::{BY_KEY, CALL_TABLE, split_name};
use super::{Control, StoredCall, load};
use crate::log::codec::Codec;
use crate::state::machine::{Machine, World};
use crate::state::system::decode;
use crate::{Index, StateError, StateRead, Stop};

/// The key prefix of these rows in the client state. It sorts between the access control state and the Kafka state.
pub(crate) const CLIENT_STATE_PREFIX: [u8; 2] = [4, 1];

/// The name of a paused endpoint follows, or nothing if all calls are paused. The value is empty, so a cluster below
/// level 3 ignores the row.
const PAUSE: u8 = 0;
/// The application, a zero byte and the key follow.
const CALL: u8 = 1;

/// Passes the rows after the key `after` to `add`, in key order. Returns whether `add` has rejected one.
pub(crate) fn export(
    control: &Control,
    state: &dyn StateRead,
    after: &[u8],
    add: &mut dyn FnMut(Vec<u8>, Vec<u8>) -> bool,
) -> Result<bool, StateError> {
    let key_of = |kind: u8, name: &[u8]| [&CLIENT_STATE_PREFIX[..], &[kind], name].concat();
    let all = control.is_paused.then_some("").into_iter();
    for name in all.chain(control.paused_endpoints.iter().map(String::as_str)) {
        let key = key_of(PAUSE, name.as_bytes());
        if key.as_slice() > after && !add(key, Vec::new()) {
            return Ok(true);
        }
    }
    let first = key_of(CALL, b"");
    let start = match after.strip_prefix(first.as_slice()) {
        Some(name) => [&[BY_KEY], name, &[0]].concat(),
        None if after > first.as_slice() => return Ok(false),
        None => vec![BY_KEY],
    };
    let mut is_full = Ok(false);
    state.scan(CALL_TABLE, &start, Some(&[BY_KEY + 1]), false, &mut |key, row| {
        is_full = decode::<StoredCall>(key, &row.document).map(|mut call| {
            // Epochs belong to one cluster.
            call.unsent_in = call.is_unsent(control).then_some(0);
            !add(key_of(CALL, &key[1..]), call.to_bytes())
        });
        matches!(is_full, Ok(false))
    })?;
    is_full
}

impl Machine {
    /// Activates a row whose key is [`CLIENT_STATE_PREFIX`] and `key`. A row that cannot be decoded is dropped.
    pub(crate) fn adopt_call(&mut self, key: &[u8], value: &Bytes, world: &mut World<'_>) -> Result<(), Stop> {
        match key.split_first() {
            Some((&PAUSE, [])) => self.catalog_mut().cluster.calls.is_paused = true,
            Some((&PAUSE, name)) => {
                let name = String::from_utf8_lossy(name).into_owned();
                self.catalog_mut().cluster.calls.paused_endpoints.insert(name);
            }
            Some((&CALL, name)) => {
                let Some(((_, key), mut call)) = split_name(name).zip(StoredCall::from_bytes(value).ok()) else {
                    return Ok(());
                };
                if !self.catalog.cluster.calls.is_used {
                    self.catalog_mut().cluster.calls.is_used = true;
                }
                call.unsent_in = call.unsent_in.map(|_| self.catalog.cluster.calls.epoch);
                // This cluster may run another version, so deliver a failed result again, as after a version switch.
                call.failure.iter_mut().for_each(|failure| failure.switch = Index(0));
                let before = load(&*world.txn, &call.route.application, key)?;
                self.replace_call(key, before.as_ref(), Some(call), world)?;
            }
            Some(_) | None => {}
        }
        Ok(())
    }
}
