//! Transfers calls to another cluster in a takeover. They retain their idempotency keys, so an endpoint recognizes a request
//! that both clusters have sent.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;

use super::model::rows::{BY_KEY, CALL_TABLE, key_of, split_name};
use super::{CallId, Control, StoredCall, load};
use crate::log::codec::Codec;
use crate::state::machine::{Machine, World};
use crate::state::system::decode;
use crate::tables::model::indexes::bounds::prefix_range;
use crate::{Feature, Index, StateError, StateRead, Stop};

/// The key prefix of these rows in the client state. It sorts between the access control state and the Kafka state.
pub(crate) const CLIENT_STATE_PREFIX: [u8; 2] = [4, 1];

/// The name of a paused endpoint follows, or nothing if all calls are paused. The value is empty, so a cluster below
/// level 3 ignores the row.
const PAUSE: u8 = 0;
/// The application, a zero byte and the key follow.
const CALL: u8 = 1;

/// Passes the rows after the key `after` to `add`, in key order, without the calls of the applications in `copied`. Returns
/// whether `add` has rejected a row.
pub(crate) fn export(
    control: &Control,
    copied: &BTreeSet<String>,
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
    for range in ranges_without(copied, start) {
        state.scan(CALL_TABLE, &range.start, Some(&range.end), false, &mut |key, row| {
            is_full = decode::<StoredCall>(key, &row.document)
                .map(|call| !add(key_of(CALL, &key[1..]), call.for_other_cluster(control).to_bytes()));
            matches!(is_full, Ok(false))
        })?;
        if !matches!(is_full, Ok(false)) {
            break;
        }
    }
    is_full
}

/// Returns the key ranges of the calls from `start` on that belong to none of these applications.
fn ranges_without(applications: &BTreeSet<String>, mut start: Vec<u8>) -> Vec<Range<Vec<u8>>> {
    let mut ranges = Vec::new();
    for skipped in applications.iter().map(|name| prefix_range(key_of(name, ""))) {
        ranges.push(start.clone()..skipped.start);
        start = start.max(skipped.end);
    }
    ranges.push(start..vec![BY_KEY + 1]);
    ranges.retain(|range| !range.is_empty());
    ranges
}

impl Machine {
    /// Stores or deletes a pre-copied call. `name` is its application, a zero byte and its key.
    pub(crate) fn copy_call(&mut self, name: &[u8], value: Option<&Bytes>, world: &mut World<'_>) -> Result<(), Stop> {
        if let Some(value) = value {
            return self.adopt_call(&[&[CALL], name].concat(), value, world);
        }
        let Some((application, key)) = split_name(name) else {
            return Ok(());
        };
        let before = load(&*world.txn, application, key)?;
        self.replace_call(key, before.as_ref(), None, world)
    }

    /// Deletes up to `count` of the calls that no pre-copy has updated. Returns the number deleted.
    pub(crate) fn delete_outdated_calls(&mut self, count: usize, world: &mut World<'_>) -> Result<usize, Stop> {
        let mut names: BTreeSet<String> = self
            .calls
            .routes
            .keys()
            .map(|route| route.application.clone())
            .collect();
        names.retain(|name| !self.catalog.is_precopied(name));
        let mut deleted = 0;
        while let Some(name) = names.pop_first().filter(|_| deleted < count) {
            deleted += self.delete_calls(&name, count - deleted, world)?;
        }
        Ok(deleted)
    }

    /// Deletes up to `count` of an application's calls whose sequence number is below `end`. Returns the number deleted.
    pub(crate) fn delete_calls_before(
        &mut self,
        application: &str,
        end: u64,
        count: usize,
        world: &mut World<'_>,
    ) -> Result<usize, Stop> {
        let (range, mut found) = (prefix_range(key_of(application, "")), Vec::new());
        (world.txn).scan(CALL_TABLE, &range.start, Some(&range.end), false, &mut |key, row| {
            let call = decode::<StoredCall>(key, &row.document);
            if !call.as_ref().is_ok_and(|call| call.sequence >= end) {
                found.push((String::from_utf8_lossy(&key[range.start.len()..]).into_owned(), call));
            }
            found.len() < count
        })?;
        let deleted = found.len();
        for (key, call) in found {
            self.replace_call(&key, Some(&call?), None, world)?;
        }
        Ok(deleted)
    }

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
                // Two calls can have the same idempotency key, but not the same id.
                if self.catalog.has(Feature::DerivedCallKeys) {
                    call.derived_key = Some(call.idempotency_key());
                    call.id = CallId::new(self.catalog.id_seed(), self.applied().next(), self.calls.next_sequence);
                }
                let before = load(&*world.txn, &call.route.application, key)?;
                self.replace_call(key, before.as_ref(), Some(call), world)?;
            }
            Some(_) | None => {}
        }
        Ok(())
    }
}
