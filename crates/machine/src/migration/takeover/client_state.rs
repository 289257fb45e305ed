//! Transfer of client state in a takeover: sessions with their replies, consumer positions, timers, tokens, roles,
//! calls and remainders.
//!
//! The state is read from the fenced source cluster and stored in a staging table. It becomes active only after the
//! source has handed over. A pre-copy has usually transferred most timers, calls, sessions and producers already.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;

use super::index_offset::{self, OFFSET_KEY};
use crate::calls::{self, CLIENT_STATE_PREFIX as CALLS};
use crate::kafka::CLIENT_STATE_PREFIX as KAFKA;
use crate::log::codec::Codec;
use crate::migration::model::precopy::{Cursor, PAGE_REQUEST, REST_REQUEST};
use crate::request_keys::model::COUNT_REQUEST;
use crate::state::digested_rows::replace_row;
use crate::state::machine::{Machine, World};
use crate::state::system::CLIENT_STATE_TABLE;
use crate::streams::model::is_partition;
use crate::tables::model::timers::{self, TIMER_TABLE, key_of};
use crate::tables::remainders::{CLIENT_STATE_PREFIX as REMAINDERS, transfer};
use crate::tables::timers::{has_failed, with_failure};
use crate::{
    Access, Catalog, ClientStateRow, ClusterId, Consumer, Consumers, Feature, Offset, Row, SessionId, StateError,
    StateRead, Stop, Takeover, limits, record,
};

/// The key prefix of a session. The session's id follows.
const SESSION: u8 = 1;
/// The key of the row that lists the sessions whose pre-copy is current.
const UNCHANGED_SESSIONS: &[u8] = &[SESSION];
/// The byte after a session's id in the key of the owners of its replies. A target below level 5 ignores that row.
const OWNERS: u8 = 0;
/// The key of the row with the source's purges. It sorts after the sessions, and a target below level 5 ignores it.
const PURGES: &[u8] = &[SESSION, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
/// The key prefix of the commands that an application has accepted. Its name follows. A target below level 5 ignores the row.
const COMMANDS: &[u8] = &[SESSION, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2];
/// The size of a pre-copy's cursor, whose keys become the bounds of scans.
const CURSOR_BYTES_MAX: usize = 8 << 10;
/// The key prefix of a consumer. The stream, a zero byte and the consumer's name follow.
const CONSUMER: u8 = 2;
/// The byte after a consumer's key in the key of the event version that its group reads. A target below level 5 ignores
/// that row, because it cannot decode the value as a consumer.
const READ_VERSION: u8 = 0;
/// The key prefix of a timer. Its owner, a zero byte and its key follow.
const TIMER: u8 = 3;
/// The key of the single row that contains the access control state.
const ACCESS: u8 = 4;
/// The key of the row with the records of projects. It follows the roles, which must exist before their records.
const PROJECTS: &[u8] = &[ACCESS, 0];

/// A consumer, with the event version that it is pinned to.
#[derive(Debug, Clone, PartialEq, Eq)]
struct PinnedConsumer {
    consumer: Consumer,
    pin: Option<u16>,
}
record!(PinnedConsumer { consumer, pin });

impl Catalog {
    pub(crate) fn streams_copied_from(&self, source: ClusterId) -> BTreeSet<&str> {
        let copied = self.migrations_from(source).flat_map(|(.., it)| &it.plan.streams);
        copied.map(String::as_str).collect()
    }

    /// Resets the consumers in a page of client state whose streams are not copied from `source`. Their offsets refer to
    /// other events here, so they would skip some. Each takes its position in `own`, or else the start of the stream.
    pub fn reset_unreplicated_consumers(&self, source: ClusterId, own: &Consumers, rows: &mut [ClientStateRow]) {
        let copied = self.streams_copied_from(source);
        for row in rows {
            let names = row.key.strip_prefix(&[CONSUMER]).and_then(consumer_names);
            if let Some((stream, name)) = names.filter(|(stream, _)| !copied.contains(stream) && !is_partition(stream))
                && let Ok(mut pinned) = PinnedConsumer::from_bytes(&row.value)
            {
                pinned.consumer.offset = own.get(stream, name).map_or(Offset(0), |consumer| consumer.offset);
                row.value = pinned.to_bytes().into();
            }
        }
    }
}

fn unchanged_sessions(row: &ClientStateRow) -> Vec<SessionId> {
    Codec::from_bytes(&row.value).unwrap_or_default()
}

/// Splits the key of a consumer, without its prefix, into the stream and the consumer's name.
fn consumer_names(key: &[u8]) -> Option<(&str, &str)> {
    std::str::from_utf8(key).ok()?.split_once('\0')
}

impl Machine {
    /// Returns a size-limited page of the client state after the key `after`, and whether more follows.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn export_client_state(
        &self,
        after: &[u8],
        state: &dyn StateRead,
    ) -> Result<(Vec<ClientStateRow>, bool), StateError> {
        let invalid = |error| StateError::Failed(format!("the cursor is invalid: {error}"));
        match after.split_first() {
            // Below this level, the next request could reach a released node.
            Some((&PAGE_REQUEST, _)) if !self.catalog.has(Feature::Precopy) => Ok((Vec::new(), false)),
            Some((&PAGE_REQUEST, cursor)) if cursor.len() <= CURSOR_BYTES_MAX => {
                let value = self
                    .precopy_page(Codec::from_bytes(cursor).map_err(invalid)?, state)?
                    .to_bytes()
                    .into();
                Ok((
                    vec![ClientStateRow {
                        key: Bytes::new(),
                        value,
                    }],
                    false,
                ))
            }
            Some((&COUNT_REQUEST, _)) => {
                let (key, value) = (Bytes::new(), self.request_keys.count.to_bytes().into());
                Ok((vec![ClientStateRow { key, value }], false))
            }
            Some((&REST_REQUEST, request)) => {
                let (copied, after): (Cursor, Bytes) = Codec::from_bytes(request).map_err(invalid)?;
                self.export_without(&copied, &after, state)
            }
            _ => self.export_without(&Cursor::default(), after, state),
        }
    }

    fn export_without(
        &self,
        copied: &Cursor,
        after: &[u8],
        state: &dyn StateRead,
    ) -> Result<(Vec<ClientStateRow>, bool), StateError> {
        match after.split_first() {
            Some((&KAFKA, rest)) => self.export_kafka_state(rest, copied.is_scanned(), state),
            Some((&REMAINDERS, _)) => {
                let mut page = Page::default();
                let more = transfer::export(&self.catalog, state, after, &mut |key, value| page.add(key, || value))?;
                Ok((page.rows, more))
            }
            _ => self.export_common_state(copied, after, state),
        }
    }

    /// Adds the sessions after the key `after` to a page. Returns false if the page is full.
    fn export_sessions(&self, copied: &Cursor, after: &[u8], page: &mut Page) -> bool {
        let since = copied.sessions_since.unwrap_or_default();
        if after < UNCHANGED_SESSIONS && copied.sessions_since.is_some() {
            let unchanged = self
                .sessions
                .iter_from(Bound::Unbounded)
                .filter(|(_, it)| it.is_unused_since(since));
            page.add(UNCHANGED_SESSIONS.to_vec(), || {
                Vec::from_iter(unchanged.map(|(id, _)| id)).to_bytes()
            });
        }
        let id = after
            .get(1..=size_of::<SessionId>())
            .and_then(|id| id.try_into().ok())
            .map(u64::from_be_bytes)
            .map(SessionId);
        let mut changed = self
            .sessions
            .iter_from(id.map_or(Bound::Unbounded, Bound::Excluded))
            .filter(|(_, it)| !it.is_unused_since(since));
        let has_all = changed.all(|(id, session)| {
            let (key, owners) = ([&[SESSION], &id.0.to_be_bytes()[..]].concat(), session.reply_owners());
            let is_added = page.add(key.clone(), || session.encode_for_transfer());
            if is_added && !owners.is_empty() {
                page.push([key, vec![OWNERS]].concat(), owners.to_bytes());
            }
            is_added
        });
        let purges = &self.catalog.purges;
        has_all && (purges.is_empty() || after >= PURGES || page.add(PURGES.to_vec(), || purges.to_bytes()))
    }

    /// Adds the accepted commands of the applications after the key `after` to a page. Returns false if the page is full.
    fn export_commands(&self, after: &[u8], state: &dyn StateRead, page: &mut Page) -> Result<bool, StateError> {
        if !self.catalog.has(Feature::CommandRecords) {
            return Ok(true);
        }
        for name in self.catalog.applications.keys() {
            let key = [COMMANDS, name.as_bytes()].concat();
            if key.as_slice() > after {
                let commands = self.catalog.accepted_commands(name, state)?;
                if !page.add(key, || commands.to_bytes()) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Adds the consumers after the key `after` to a page. Returns false if the page is full.
    fn export_consumers(&self, after: &[u8], page: &mut Page) -> bool {
        // The offsets in plain topics are part of the Kafka state.
        for (stream, name, consumer) in self.consumers().of_streams() {
            let key = [&[CONSUMER], stream.as_bytes(), &[0], name.as_bytes()].concat();
            if key.as_slice() <= after {
                continue;
            }
            let pin = self.catalog.pin(stream, name);
            if !page.add(key.clone(), || PinnedConsumer { consumer, pin }.to_bytes()) {
                return false;
            }
            let groups = self.catalog.read_versions.get(stream);
            if let Some(version) = groups.and_then(|groups| groups.get(name)) {
                page.push([key, vec![READ_VERSION]].concat(), version.to_bytes());
            }
        }
        true
    }

    /// Returns a page of the state that every target receives.
    fn export_common_state(
        &self,
        copied: &Cursor,
        after: &[u8],
        state: &dyn StateRead,
    ) -> Result<(Vec<ClientStateRow>, bool), StateError> {
        let mut page = Page::default();
        let kind = after.first().unwrap_or(&0);
        if let Some(offset) = index_offset::row(&self.catalog, after) {
            page.add(OFFSET_KEY.to_vec(), || offset);
        }
        if *kind <= SESSION
            && !(self.export_sessions(copied, after, &mut page) && self.export_commands(after, state, &mut page)?)
        {
            return Ok((page.rows, true));
        }
        if *kind <= CONSUMER && !self.export_consumers(after, &mut page) {
            return Ok((page.rows, true));
        }
        let names = self.catalog.applications.keys();
        for name in names.filter(|name| !copied.applications.contains(*name)) {
            // Row expiry timers are not included, because they are rebuilt from the copied rows.
            let own = key_of(name, b"");
            let last = [&[TIMER], &own[1..]].concat();
            let (from, prefix) = match after.strip_prefix(last.as_slice()) {
                Some(key) => ([&own, key, &[0]].concat(), own),
                None if after > last.as_slice() => continue,
                None => (own.clone(), own),
            };
            let (mut more, first, bytes) = (false, page.rows.len(), page.bytes);
            state.scan(TIMER_TABLE, &from, None, false, &mut |key, row| {
                let is_its = key.starts_with(&prefix);
                more = is_its && !page.add([&[TIMER], &key[1..]].concat(), || row.document.to_vec());
                is_its && !more
            })?;
            if has_failed(state, name)? {
                // Adding the failure records makes the rows larger, so add this application's timers to the page again.
                page.bytes = bytes;
                for row in page.rows.split_off(first) {
                    let by_key = [&prefix[..1], &row.key[1..]].concat();
                    let value = with_failure(state, &by_key, &row.value)?;
                    more |= !page.add(row.key.to_vec(), || value.to_vec());
                }
            }
            if more {
                return Ok((page.rows, true));
            }
        }
        let access: &Access = &self.catalog.cluster.access;
        if *kind < ACCESS && *access != Access::default() && !page.add(vec![ACCESS], || access.to_bytes()) {
            return Ok((page.rows, true));
        }
        if let Some(records) = self.catalog.export_records().filter(|_| after < PROJECTS)
            && !page.add(PROJECTS.to_vec(), || records)
        {
            return Ok((page.rows, true));
        }
        let mut add = |key, value| page.add(key, || value);
        let more = calls::export(
            &self.catalog.cluster.calls,
            &copied.applications,
            state,
            after,
            &mut add,
        )?;
        Ok((page.rows, more))
    }

    /// Writes rows to the staging table. The inner error describes a row that cannot be transferred. In a reverse
    /// takeover, this cluster's own sessions are outdated and will be deleted, so they cannot conflict.
    pub(super) fn stage_client_state(
        &mut self,
        rows: &[ClientStateRow],
        takeover: &Takeover,
        world: &mut World<'_>,
    ) -> Result<Result<(), String>, Stop> {
        self.tracking.staged_from.clear();
        for row in rows {
            // The offset is recorded in the catalog instead.
            if row.key == OFFSET_KEY && self.catalog.has(Feature::VerifiedMigrations) {
                continue;
            }
            let known = match row.key.split_first() {
                _ if row.key == UNCHANGED_SESSIONS && !takeover.is_reverse() => unchanged_sessions(row)
                    .into_iter()
                    .find(|id| self.sessions.has(*id))
                    .map(|id| id.0),
                Some((&SESSION, id)) if !takeover.is_reverse() => {
                    let id = id.try_into().map(u64::from_be_bytes).unwrap_or_default();
                    self.sessions.has(SessionId(id)).then_some(id)
                }
                Some((&(SESSION | CONSUMER | TIMER | ACCESS), _)) => None,
                Some((&KAFKA, _)) if self.catalog.has(Feature::VerifiedMigrations) => None,
                Some((&REMAINDERS, _)) if self.catalog.has(Feature::Remainders) => {
                    if let Some(reason) = transfer::obstacle(takeover, row) {
                        return Ok(Err(reason));
                    }
                    None
                }
                _ => {
                    let reason =
                        "the source cluster has client state that this release does not support: upgrade this cluster";
                    return Ok(Err(reason.to_owned()));
                }
            };
            if let Some(id) = known {
                return Ok(Err(format!(
                    "session {id} is open in both clusters: stop this cluster's own clients, and start the takeover \
                     30 minutes after their last command"
                )));
            }
            let staged = Some(Row::system(row.value.clone()));
            replace_row(
                &mut self.position.digest,
                world.txn,
                CLIENT_STATE_TABLE,
                &row.key,
                staged,
            )?;
        }
        Ok(Ok(()))
    }

    /// Deletes the outdated client state that remains from the period in which this cluster last served, before the
    /// source took over. Returns `false` if some of that state remains.
    pub(super) fn delete_outdated_state(&mut self, world: &mut World<'_>) -> Result<bool, Stop> {
        self.sessions.forget_all();
        self.forget_moved_records();
        let consumers = self.consumers().clone();
        for (stream, name, _) in consumers.of_streams() {
            self.forget_reader(stream, name);
            // This cannot fail, because the consumer was just listed.
            let _ = self.consumers.remove(stream, name);
        }
        // The source's pauses replace these.
        let calls = &self.catalog.cluster.calls;
        if calls.is_paused || !calls.paused_endpoints.is_empty() {
            let calls = &mut self.catalog_mut().cluster.calls;
            calls.is_paused = false;
            calls.paused_endpoints.clear();
        }
        let max = limits::PURGE_ROWS_MAX;
        Ok(self.forget_timers(max, world)? < max && self.delete_outdated_calls(max, world)? < max)
    }

    /// Activates a batch of the staged state. Returns `false` if some remains.
    pub(super) fn activate_staged(&mut self, takeover: &Takeover, world: &mut World<'_>) -> Result<bool, Stop> {
        let returns = takeover.is_reverse();
        let (rows, all) = self.staged_rows(limits::PURGE_ROWS_MAX, world)?;
        for row in &rows {
            match row.key.split_first() {
                _ if row.key.starts_with(&CALLS) && self.catalog.has(Feature::Calls) => {
                    self.adopt_call(&row.key[CALLS.len()..], &row.value, world)?;
                }
                _ if row.key == UNCHANGED_SESSIONS => self.adopt_session_copies(unchanged_sessions(row), world)?,
                _ if row.key == PROJECTS => self.adopt_records(&row.value, takeover),
                _ if row.key.starts_with(COMMANDS) => self.adopt_commands(&row.key[COMMANDS.len()..], &row.value),
                Some((&SESSION, rest)) if rest.len() > size_of::<SessionId>() => self.adopt_ownership(row),
                Some((&SESSION, id)) => self.adopt_session(id, &row.value),
                Some((&CONSUMER, names)) => self.adopt_consumer(names, &row.value),
                Some((&TIMER, key)) => self.carry_timer(key, &row.value, world)?,
                Some((&KAFKA, key)) => self.adopt_kafka_state(key, &row.value, returns, world)?,
                Some((&REMAINDERS, _)) => {
                    self.adopt_remainder(takeover, row, world)?;
                    self.adopt_mapped_value(takeover.plan.cluster, row, world)?;
                }
                Some((&ACCESS, _)) => {
                    // An undecodable access state grants nothing.
                    if let Ok(access) = Access::from_bytes(&row.value) {
                        self.catalog_mut().cluster.access.adopt(access, returns);
                        if self.catalog.has(crate::Feature::Acls) {
                            self.catalog_mut().prune_scram_keys();
                        }
                    }
                }
                _ => {}
            }
            replace_row(&mut self.position.digest, world.txn, CLIENT_STATE_TABLE, &row.key, None)?;
        }
        self.tracking.staged_from = rows.last().map(|it| it.key.clone()).unwrap_or_default();
        world.converter.end_entry();
        self.timer_next = timers::next_due(&*world.txn)?;
        Ok(all)
    }

    /// Deletes all staged state, because the source continues to serve.
    pub(super) fn discard_staged(&mut self, world: &mut World<'_>) -> Result<(), Stop> {
        for row in self.staged_rows(usize::MAX, world)?.0 {
            replace_row(&mut self.position.digest, world.txn, CLIENT_STATE_TABLE, &row.key, None)?;
        }
        Ok(())
    }

    /// Returns up to `count` staged rows within a size limit, and whether these are all of them.
    fn staged_rows(&self, count: usize, world: &mut World<'_>) -> Result<(Vec<ClientStateRow>, bool), Stop> {
        let (mut rows, mut bytes, mut all) = (Vec::new(), 0, true);
        world.txn.scan(
            CLIENT_STATE_TABLE,
            &self.tracking.staged_from,
            None,
            false,
            &mut |key, row| {
                all = rows.len() < count && (bytes < limits::CLIENT_STATE_PAGE_BYTES || count == usize::MAX);
                if all {
                    bytes += key.len() + row.document.len();
                    rows.push(ClientStateRow {
                        key: Bytes::copy_from_slice(key),
                        value: row.document.clone(),
                    });
                }
                all
            },
        )?;
        Ok((rows, all))
    }

    /// Imports a session. A session that cannot be decoded is dropped, and its client is told that the session has
    /// expired.
    fn adopt_session(&mut self, id: &[u8], value: &[u8]) {
        if let Ok(id) = id.try_into().map(u64::from_be_bytes) {
            let _ = self.sessions.adopt(SessionId(id), value, self.position.time);
        }
    }

    fn adopt_commands(&mut self, application: &[u8], value: &[u8]) {
        if self.catalog.has(Feature::CommandRecords)
            && let (Ok(application), Ok(commands)) = (std::str::from_utf8(application), Codec::from_bytes(value))
        {
            self.adopt_former_commands(application, &commands);
        }
    }

    /// Imports the owners of a session's replies, or the source's purges.
    fn adopt_ownership(&mut self, row: &ClientStateRow) {
        match &row.key[..] {
            _ if !self.catalog.has(Feature::ReplyOwners) => {}
            PURGES => self.adopt_purges(std::collections::BTreeMap::from_bytes(&row.value).unwrap_or_default()),
            [SESSION, id @ .., OWNERS] => {
                if let (Ok(id), Ok(owners)) = (id.try_into().map(u64::from_be_bytes), Codec::from_bytes(&row.value)) {
                    self.sessions.adopt_reply_owners(SessionId(id), owners);
                }
            }
            _ => {}
        }
    }

    /// Imports a consumer. A consumer that cannot be decoded is dropped, and loses its position. Below level 3, so is
    /// one that would exceed the consumer limit.
    fn adopt_consumer(&mut self, names: &[u8], value: &[u8]) {
        if let Some((stream, name)) = names.strip_suffix(&[READ_VERSION]).and_then(consumer_names) {
            return self.set_read_version(stream, name, Codec::from_bytes(value).ok());
        }
        let names = consumer_names(names);
        let Some(((stream, name), PinnedConsumer { consumer, pin })) = names.zip(Codec::from_bytes(value).ok()) else {
            return;
        };
        let is_known = self.consumers().get(stream, name).is_some();
        let is_limited = !self.catalog.has(Feature::GroupLimits);
        if is_limited && !is_known && self.consumers().count() >= limits::CONSUMERS_MAX {
            return;
        }
        self.consumers.put(stream, name, consumer);
        if self.catalog.pin(stream, name) != pin {
            self.catalog_mut().set_pin(stream, name, pin);
        }
    }
}

/// A size-limited page of client state.
#[derive(Default)]
struct Page {
    rows: Vec<ClientStateRow>,
    bytes: usize,
}

impl Page {
    /// Adds a row, or returns `false` if the page is full.
    fn add(&mut self, key: Vec<u8>, value: impl FnOnce() -> Vec<u8>) -> bool {
        if self.bytes >= limits::CLIENT_STATE_PAGE_BYTES {
            return false;
        }
        self.push(key, value());
        true
    }

    /// Adds a row that must be in the same page as the previous one.
    fn push(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.bytes += key.len() + value.len() + 16;
        self.rows.push(ClientStateRow {
            key: key.into(),
            value: value.into(),
        });
    }
}
