//! The context of one application call. It serves the call's reads, and buffers its writes until the call has
//! succeeded.

mod calls;
mod expired;
pub(crate) mod expiry;
mod import;
mod indexes;
mod moves;
pub(crate) mod random;
mod remainders;
mod replicated;
mod steps;
pub(crate) mod timer_version;
mod timers;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use self::random::{Entropy, QUERY_POSITION, Random, UNPREDICTABLE};
use crate::outcome::failure::{ConversionFailure, Oversize};
use crate::state::effects::Effects;
use crate::tables::model::json;
use crate::{
    ApplicationVersion, Applications, Call, CallError, CallOutcome, Caller, Catalog, Cause, ChangeId, Context,
    Contract, Feature, Index, Indexes, Misuse, Pair, Row, RunningMoves, Shape, StateRead, Stop, TableId, TimeMs, Trap,
    Upgrade, Version, limits,
};
use expired::ExpiryClock;
use remainders::RecentConversions;

pub(crate) use expiry::expiry_time;
pub(crate) use indexes::Indexing;
pub(crate) use moves::{CopiedRow, DirectedMove};
pub(crate) use remainders::{ForeignWrite, RowId, attempt};

/// An application's tables as seen by one version, normally the active one.
pub(crate) struct Tables<'a> {
    pub(crate) version: &'a ApplicationVersion,
    catalog: &'a Catalog,
    ids: &'a BTreeMap<String, TableId>,
    /// The previous version, while the upgrade can be reverted. Every write must be convertible to its shapes.
    before: Option<&'a ApplicationVersion>,
    /// The version being tested, if any. It may convert rows although it has never been active.
    candidate: Option<&'a ApplicationVersion>,
}

impl<'a> Tables<'a> {
    /// Returns the tables of the application's active version, or `None` if it has no active version.
    pub(crate) fn of(catalog: &'a Catalog, name: &str) -> Option<Tables<'a>> {
        let application = catalog.applications.get(name)?;
        let version = application.versions.get(&application.active?)?;
        let before = application
            .reversible
            .and_then(|change| catalog.upgrade(change)?.from)
            .and_then(|from| application.versions.get(&from));
        Some(Tables {
            version,
            catalog,
            ids: &application.tables,
            before,
            candidate: None,
        })
    }

    /// Returns the tables of the version that was active before a revertible change.
    pub(crate) fn before(catalog: &'a Catalog, change: ChangeId) -> Option<Tables<'a>> {
        let upgrade = catalog.upgrade(change)?;
        let application = catalog.applications.get(&upgrade.application)?;
        let version = application.versions.get(&upgrade.from?)?;
        Some(Tables {
            version,
            catalog,
            ids: &upgrade.tables_before,
            before: None,
            candidate: None,
        })
    }

    /// Returns the tables of an upgrade's target version as they will be after the switch. `ids` maps their names to
    /// table ids.
    pub(crate) fn after_upgrade(
        catalog: &'a Catalog,
        upgrade: &Upgrade,
        ids: &'a BTreeMap<String, TableId>,
    ) -> Option<Tables<'a>> {
        let application = catalog.applications.get(&upgrade.application)?;
        let version = application.versions.get(&upgrade.to)?;
        // A replacement keeps the revert target of the open change.
        let open = application.reversible.and_then(|open| catalog.upgrade(open));
        let from = open.unwrap_or(upgrade).from.filter(|_| !upgrade.finalize);
        Some(Tables {
            version,
            catalog,
            ids,
            before: from.and_then(|from| application.versions.get(&from)),
            candidate: Some(version),
        })
    }

    /// Returns the version's contract. It is looked up on demand, because few commands need it.
    pub(crate) fn contract(&self) -> Option<&'a Contract> {
        let manifest = &self.version.manifest;
        self.catalog.contract(&manifest.application, manifest.version)
    }

    /// Returns the contract of another version of the application.
    pub(crate) fn contract_of(&self, version: Version) -> Option<&'a Contract> {
        self.catalog.contract(&self.version.manifest.application, version)
    }

    /// Returns the version of the transform application that runs the contract's jq programs.
    pub(crate) fn transform(&self) -> Option<&'a ApplicationVersion> {
        self.catalog.transform_of(self.contract()?)
    }

    /// Returns the application's secondary indexes, if it has any.
    fn indexes(&self) -> Option<&'a Indexes> {
        self.catalog.indexes.get(&self.version.manifest.application)
    }

    /// Returns the table moves of the application's current upgrade, if any.
    pub(crate) fn moving(&self) -> Option<&'a RunningMoves> {
        self.catalog.moving(&self.version.manifest.application)
    }

    /// Returns another version of the application.
    fn other_version(&self, version: Version) -> Option<&'a ApplicationVersion> {
        let application = self.catalog.applications.get(&self.version.manifest.application)?;
        application.versions.get(&version)
    }

    pub(crate) fn id(&self, name: &str) -> Option<TableId> {
        self.ids.get(name).copied()
    }

    pub(crate) fn name(&self, id: TableId) -> Option<&'a str> {
        let found = self.ids.iter().find(|(_, known)| **known == id);
        found.map(|(name, _)| name.as_str())
    }

    fn find(&self, name: &str) -> Result<(TableId, Shape), Misuse> {
        let found = self.version.manifest.table(name).zip(self.ids.get(name));
        found
            .map(|(spec, id)| (*id, spec.shape))
            .ok_or_else(|| Misuse::Failed(Cause::undeclared_table(name)))
    }

    /// Returns the position of a stream in the manifest.
    fn stream(&self, name: &str) -> Option<usize> {
        let streams = &self.version.manifest.streams;
        streams.iter().position(|stream| stream == name)
    }

    /// Returns the version whose `migrate` converts between the two shapes on behalf of `reader`.
    pub(crate) fn converter(
        &self,
        reader: &'a ApplicationVersion,
        table: &str,
        from: Shape,
        to: Shape,
    ) -> Option<&'a ApplicationVersion> {
        self.catalog.converter(reader, self.candidate, table, from, to)
    }
}

/// The virtual table from which an application reads its version's configuration. The name is not a valid table name,
/// so it cannot collide.
pub const CONFIG: &str = "/config";

/// The virtual table from which an application reads the caller's identity.
const CALLER: &str = "/caller";

/// The reads and buffered effects of one application call.
pub(crate) struct CommandContext<'a> {
    tables: &'a Tables<'a>,
    state: &'a dyn StateRead,
    converter: &'a mut dyn Applications,
    effects: Effects,
    /// Pending index, move and timer updates. Boxed because few commands have any.
    indexing: Option<Box<Indexing>>,
    conversions: Option<Box<RecentConversions>>,
    writes_allowed: bool,
    /// Whether the current write is a copy, which replaces undeclared fields too.
    is_copying: bool,
    /// The time of the expiry that this context carries out, instead of a command.
    due_expiry: Option<TimeMs>,
    time: TimeMs,
    expiry_clock: ExpiryClock,
    index: Index,
    random: Random<'a>,
    /// The client that sent the command.
    caller: Option<Arc<Caller>>,
}

impl<'a> CommandContext<'a> {
    /// Creates a context for a command.
    pub(crate) fn writing(
        tables: &'a Tables<'a>,
        state: &'a dyn StateRead,
        converter: &'a mut dyn Applications,
        time: TimeMs,
        index: Index,
        seed: (u64, u64),
    ) -> Self {
        let random = Random::new(tables.catalog, seed);
        CommandContext {
            tables,
            state,
            converter,
            effects: Effects::default(),
            indexing: None,
            conversions: None,
            writes_allowed: true,
            is_copying: false,
            due_expiry: None,
            time,
            expiry_clock: ExpiryClock::at(time),
            index,
            random,
            caller: None,
        }
    }

    pub(crate) fn with_entropy(mut self, entropy: Entropy<'a>) -> Self {
        self.random.entropy = entropy;
        self
    }

    /// Sets the client that sent the command.
    pub(crate) fn sent_by(mut self, caller: &Option<Arc<Caller>>) -> Self {
        self.caller.clone_from(caller);
        self
    }

    /// Deletes a row whose expiry time `due` has passed.
    pub(crate) fn delete_expired(&mut self, table: &str, key: &[u8], due: TimeMs) -> Result<(), Misuse> {
        self.due_expiry = Some(due);
        self.delete(table, key)
    }

    /// Creates a read-only context for a query.
    pub(crate) fn reading(
        tables: &'a Tables<'a>,
        state: &'a dyn StateRead,
        converter: &'a mut dyn Applications,
        time: TimeMs,
        index: Index,
    ) -> Self {
        let mut context = CommandContext::writing(tables, state, converter, time, index, (index.0, QUERY_POSITION));
        context.writes_allowed = false;
        context
    }

    /// Reuses the buffers of an earlier command. `effects` must be empty.
    pub(crate) fn with(mut self, effects: Effects) -> Self {
        self.effects = effects;
        self
    }

    pub(crate) fn take_effects(&mut self) -> Effects {
        std::mem::take(&mut self.effects)
    }

    pub(crate) fn converter(&mut self) -> &mut dyn Applications {
        self.converter
    }

    pub(crate) fn tables(&self) -> &'a Tables<'a> {
        self.tables
    }

    pub(crate) fn into_effects(self) -> Effects {
        self.effects
    }

    /// Returns a row's document, converted to `shape` if necessary.
    #[inline]
    pub(crate) fn in_shape(&mut self, at: RowId<'_>, row: &Row, shape: Shape) -> Result<Bytes, Misuse> {
        if row.shape == shape {
            return Ok(row.document.clone());
        }
        self.read_as(self.tables.version, at, row, shape)
    }

    /// Converts a document between two shapes, with the converter that `reader` would use. For a stored row, use
    /// [`CommandContext::read_as`], which also restores its remainder.
    pub(crate) fn convert(
        &mut self,
        reader: &'a ApplicationVersion,
        table: &str,
        key: &[u8],
        document: &[u8],
        mut from: Shape,
        to: Shape,
    ) -> Result<Bytes, Misuse> {
        let tables = self.tables;
        let version = tables.converter(reader, table, from, to);
        if version.is_none()
            && let Some(route) = tables.catalog.route(reader, tables.candidate, table, from, to)
        {
            let mut document = Bytes::copy_from_slice(document);
            for (version, next) in route {
                document = self.convert_by(Some(version), table, key, &document, from, next)?;
                from = next;
            }
            return Ok(document);
        }
        self.convert_by(version, table, key, document, from, to)
    }

    /// Converts a document with the version returned by [`Tables::converter`]. Fails if that is `None`.
    pub(crate) fn convert_by(
        &mut self,
        version: Option<&'a ApplicationVersion>,
        table: &str,
        key: &[u8],
        document: &[u8],
        mut from: Shape,
        to: Shape,
    ) -> Result<Bytes, Misuse> {
        let intermediate = version.and_then(|version| {
            let spec = version
                .manifest
                .table(table)
                .filter(|it| !it.converts_directly(from, to))?;
            spec.shapes_between(self.tables.catalog.contract_of(version), from, to)
        });
        let mut converted: Option<Bytes> = None;
        for next in intermediate.unwrap_or_default() {
            let document = converted.as_deref().unwrap_or(document);
            converted = Some(self.call_migrate(version, table, key, document, from, next)?);
            from = next;
        }
        self.call_migrate(version, table, key, converted.as_deref().unwrap_or(document), from, to)
    }

    fn call_migrate(
        &mut self,
        version: Option<&'a ApplicationVersion>,
        table: &str,
        key: &[u8],
        document: &[u8],
        from: Shape,
        to: Shape,
    ) -> Result<Bytes, Misuse> {
        let failed = |why| Misuse::Failed(Cause::unconverted(table, key, from, to, why));
        let Some(version) = version else {
            return Err(failed(ConversionFailure::NoConverter));
        };
        let call = Call::Migrate {
            table,
            from,
            to,
            key,
            document,
        };
        match self
            .converter
            .call(&version.manifest, &version.code, call, &mut NoContext)
        {
            Ok(CallOutcome::Done(document)) if document.len() <= limits::DOCUMENT_BYTES_MAX => Ok(document),
            Ok(CallOutcome::Done(_)) => Err(failed(ConversionFailure::TooLarge)),
            Ok(CallOutcome::Refused(reason)) => {
                let text = String::from_utf8_lossy(&reason).into_owned();
                Err(failed(ConversionFailure::Message { text }))
            }
            Ok(CallOutcome::Trapped(Trap::Stop(stop) | Trap::Misuse(Misuse::Stop(stop)))) => Err(Misuse::Stop(stop)),
            Ok(CallOutcome::Trapped(
                Trap::Guest | Trap::Panic(_) | Trap::Fuel | Trap::Depth | Trap::Misuse(Misuse::Failed(_)),
            )) => {
                let version = version.manifest.version;
                Err(failed(ConversionFailure::Trapped { version }))
            }
            Err(CallError::Engine(reason)) => Err(Misuse::Stop(Stop::Fault(reason))),
            // The module was available when the entry began. The entry is now partly applied, so it is too late to
            // park.
            Err(CallError::NotReady(reason)) => Err(Misuse::Stop(Stop::Halt(reason))),
        }
    }

    /// Returns a field of the version's configuration.
    fn config(&mut self, name: &[u8]) -> Option<Bytes> {
        if name == UNPREDICTABLE
            && let Some(number) = self.random.unpredictable(self.tables.catalog)
        {
            return Some(Bytes::copy_from_slice(&number.to_le_bytes()));
        }
        if let Some(version) = timer_version::highest_version(self.tables.catalog, &self.tables.version.manifest, name)
        {
            return Some(version);
        }
        let config = self.tables.contract()?.config.as_bytes();
        let value = json::member(config, std::str::from_utf8(name).ok()?)?;
        Some(Bytes::copy_from_slice(value))
    }

    /// While an upgrade can be reverted, rejects a write that cannot be converted back to the previous version's shape.
    /// Returns the converted row, if a conversion was necessary.
    fn require_revertible(&mut self, at: RowId<'_>, document: &[u8], shape: Shape) -> Result<Option<Row>, Misuse> {
        let Some(reader) = self.tables.before else {
            return Ok(None);
        };
        let Some(before) = reader.manifest.table(at.table) else {
            return Ok(None);
        };
        let same_table = self.tables.ids.get(at.table) == Some(&at.id);
        // Moved rows are converted back by their move instead.
        let has_moved = self.tables.catalog.is_filled_table(self.application(), at.id);
        if before.shape == shape || !same_table || has_moved {
            return Ok(None);
        }
        // Test the conversion with the same code that would read the row after a revert.
        let document = self.convert(reader, at.table, at.key, document, shape, before.shape)?;
        let shape = before.shape;
        Ok(Some(Row { shape, document }))
    }

    #[inline]
    fn charge(&mut self, bytes: usize) -> Result<(), Misuse> {
        self.effects.bytes += bytes;
        if self.effects.bytes > limits::EFFECTS_BYTES_MAX {
            return Err(Misuse::Failed(Oversize::Effects.failure()));
        }
        Ok(())
    }

    fn require_writing(&self) -> Result<(), Misuse> {
        if self.writes_allowed {
            return Ok(());
        }
        Err(Misuse::Failed(Cause::WritingQuery.into()))
    }

    #[inline]
    fn row(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, Misuse> {
        if let Some(row) = self.effects.writes.get(table, key) {
            return Ok(row.clone());
        }
        self.state.get(table, key).map_err(Misuse::from)
    }

    /// Returns up to `limit` rows in the active version's shape, and whether more rows may follow. The page ends early
    /// at [`limits::SCAN_BYTES_MAX`].
    pub(crate) fn scan_page(
        &mut self,
        table: &str,
        start: &[u8],
        end: Option<&[u8]>,
        limit: usize,
        reverse: bool,
    ) -> Result<(Vec<Pair>, bool), Misuse> {
        let (id, shape) = match self.tables.find(table) {
            Ok(found) => found,
            Err(_) if self.is_timer_table(table) => return self.scan_timers(start, end, limit, reverse),
            Err(_) => return self.scan_index(table, start, end, limit, reverse),
        };
        let end = end.map(bound);
        // Read one extra row to find out whether more follow.
        let (rows, mut more) = self.live_rows(id, (&bound(start), end.as_deref()), limit.saturating_add(1), reverse)?;
        more |= rows.len() > limit;
        let ordered: Box<dyn Iterator<Item = (Bytes, Row)>> = if reverse {
            Box::new(rows.into_iter().rev().take(limit))
        } else {
            Box::new(rows.into_iter().take(limit))
        };
        let mut pairs = Vec::new();
        let mut bytes = 0;
        for (key, row) in ordered {
            // A converted document may be much larger than the stored one.
            if bytes >= limits::SCAN_BYTES_MAX {
                more = true;
                break;
            }
            let document = self.in_shape(RowId::new(table, id, &key), &row, shape)?;
            bytes += key.len() + document.len();
            pairs.push((key, document));
        }
        Ok((pairs, more))
    }

    /// Scans the stored rows, overlaid with this command's own writes. Also returns whether the byte limit truncated
    /// the result.
    fn merged<'s>(
        &'s self,
        table: TableId,
        start: &'s [u8],
        end: Option<&'s [u8]>,
        limit: usize,
        reverse: bool,
    ) -> Result<(BTreeMap<Bytes, Row>, bool), Misuse> {
        let cut = |bound: &'s [u8]| &bound[..bound.len().min(BOUND_BYTES_MAX)];
        let (start, end) = (cut(start), end.map(cut));
        let own = self.effects.writes.from(table, start);
        let mut own: Vec<(&[u8], &Option<Row>)> = own.take_while(|(key, _)| end.is_none_or(|end| *key < end)).collect();
        let is_truncated = own.len() > limit
            && self.tables.catalog.has(Feature::BoundedScans)
            && truncate_writes(&mut own, limit, reverse);
        let wanted = limit + own.len();
        let mut rows = BTreeMap::new();
        let mut bytes = 0;
        let mut last: Option<Bytes> = None;
        self.state
            .scan(table, start, end, reverse, &mut |key, row| {
                let key = Bytes::copy_from_slice(key);
                bytes += key.len() + row.document.len();
                last = Some(key.clone());
                rows.insert(key, row.clone());
                rows.len() < wanted && bytes < limits::SCAN_BYTES_MAX
            })
            .map_err(Misuse::from)?;
        let cut_short = rows.len() >= wanted || bytes >= limits::SCAN_BYTES_MAX;
        for (key, row) in own {
            let beyond = cut_short
                && last
                    .as_ref()
                    .is_some_and(|last| if reverse { key < last } else { key > last });
            match row {
                Some(row) if !beyond => drop(rows.insert(Bytes::copy_from_slice(key), row.clone())),
                Some(_) => {}
                None => drop(rows.remove(key)),
            }
        }
        // Later rows may lack one of the omitted writes.
        while is_truncated && rows.len() > limit {
            drop(if reverse { rows.pop_first() } else { rows.pop_last() });
        }
        Ok((rows, bytes >= limits::SCAN_BYTES_MAX))
    }
}

/// Omits the writes after the first `limit` written rows in the scan's direction. Returns whether there were more rows.
fn truncate_writes(own: &mut Vec<(&[u8], &Option<Row>)>, limit: usize, reverse: bool) -> bool {
    if reverse {
        own.reverse();
    }
    let end = own
        .iter()
        .enumerate()
        .filter(|(_, (_, row))| row.is_some())
        .nth(limit)
        .map(|(at, _)| at);
    end.inspect(|end| own.truncate(*end)).is_some()
}

/// The length to which scan bounds are truncated, because stores limit key lengths. It exceeds every key, including
/// index keys, so truncation does not change the result.
const BOUND_BYTES_MAX: usize = 32 << 10;

/// Shortens a scan bound without changing the result. No key is longer than [`limits::KEY_BYTES_MAX`], so any suffix
/// beyond that length is equivalent to a single zero byte.
fn bound(key: &[u8]) -> Cow<'_, [u8]> {
    match key.get(..limits::KEY_BYTES_MAX) {
        Some(longest) if key.len() > limits::KEY_BYTES_MAX => Cow::Owned([longest, &[0]].concat()),
        Some(_) | None => Cow::Borrowed(key),
    }
}

impl Context for CommandContext<'_> {
    fn get(&mut self, table: &str, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
        let (id, shape) = match self.tables.find(table) {
            Ok(found) => found,
            Err(_) if table == CONFIG && self.tables.catalog.has(Feature::Config) => return Ok(self.config(key)),
            Err(_) if table == CALLER && self.tables.catalog.has(Feature::Access) => {
                return Ok(self.caller.as_ref().map(|caller| caller.to_json().into()));
            }
            Err(_) if self.is_timer_table(table) => return self.timer(key),
            Err(_) if self.is_call_table(table) => return self.call_document(key),
            Err(unknown) => {
                let expiring = self.expiry_table(table).ok_or(unknown)?;
                return self.expiry(expiring, key);
            }
        };
        // Do not pass an oversized key to the store, which has its own limits and may fail on it.
        if key.len() > limits::KEY_BYTES_MAX {
            return Ok(None);
        }
        match self.row(id, key)? {
            Some(row) if !self.is_expired(id, key)? => self.in_shape(RowId::new(table, id, key), &row, shape).map(Some),
            Some(_) | None => Ok(None),
        }
    }

    fn put(&mut self, table: &str, key: &[u8], document: &[u8]) -> Result<(), Misuse> {
        self.require_writing()?;
        let (id, shape) = match self.tables.find(table) {
            Ok(found) => found,
            Err(_) if self.is_timer_table(table) => return self.set_timer(key, Some(document)),
            Err(_) if self.is_call_table(table) => return self.set_call(key, Some(document)),
            Err(unknown) => {
                let expiring = self.expiry_table(table).ok_or(unknown)?;
                return self.set_expiry(expiring, key, Some(document));
            }
        };
        if key.is_empty() || key.len() > limits::KEY_BYTES_MAX {
            let bytes = key.len() as u64;
            return Err(Misuse::Failed(Oversize::Key { bytes }.failure()));
        }
        if document.len() > limits::DOCUMENT_BYTES_MAX {
            let bytes = document.len() as u64;
            return Err(Misuse::Failed(Oversize::Document { bytes }.failure()));
        }
        self.charge(key.len() + document.len())?;
        let at = RowId::new(table, id, key);
        let merged = self.with_undeclared(at, shape, document)?;
        let document = merged.as_deref().unwrap_or(document);
        let reverted = self.require_revertible(at, document, shape)?;
        let row = Row {
            shape,
            document: Bytes::copy_from_slice(document),
        };
        self.write_row(at, Some(row), reverted.as_ref())?;
        if self.tables.catalog.has_derived() || self.indexing.is_some() {
            self.clear_expiry(id, key)?;
            self.record_write(id, key);
        }
        Ok(())
    }

    fn delete(&mut self, table: &str, key: &[u8]) -> Result<(), Misuse> {
        self.require_writing()?;
        let (id, _) = match self.tables.find(table) {
            Ok(found) => found,
            Err(_) if self.is_timer_table(table) => return self.set_timer(key, None),
            Err(_) if self.is_call_table(table) => return self.set_call(key, None),
            Err(unknown) => {
                let expiring = self.expiry_table(table).ok_or(unknown)?;
                return self.set_expiry(expiring, key, None);
            }
        };
        self.charge(key.len())?;
        if key.len() > limits::KEY_BYTES_MAX {
            return Ok(());
        }
        self.write_row(RowId::new(table, id, key), None, None)?;
        if self.tables.catalog.has_derived() || self.indexing.is_some() {
            self.clear_expiry(id, key)?;
            self.record_write(id, key);
        }
        Ok(())
    }

    fn scan(
        &mut self,
        table: &str,
        start: &[u8],
        end: Option<&[u8]>,
        limit: usize,
        reverse: bool,
    ) -> Result<Vec<Pair>, Misuse> {
        let limit = limit.min(limits::SCAN_ROWS_MAX);
        Ok(self.scan_page(table, start, end, limit, reverse)?.0)
    }

    fn emit(&mut self, stream: &str, key: Option<&[u8]>, value: &[u8]) -> Result<(), Misuse> {
        self.require_writing()?;
        let Some(position) = self.tables.stream(stream) else {
            return Err(Misuse::Failed(Cause::undeclared_stream(stream)));
        };
        let bytes = value.len() + key.map_or(0, <[u8]>::len);
        if bytes > limits::EVENT_BYTES_MAX {
            let bytes = bytes as u64;
            return Err(Misuse::Failed(Oversize::Event { bytes }.failure()));
        }
        self.charge(bytes)?;
        self.effects.events.push(position, key, value);
        Ok(())
    }

    fn time(&self) -> TimeMs {
        self.time
    }

    fn index(&self) -> Index {
        if self.writes_allowed {
            self.tables.catalog.command_index(self.index)
        } else {
            self.tables.catalog.query_index(self.index)
        }
    }

    fn log_index(&self) -> Index {
        self.index
    }

    fn random(&mut self) -> u64 {
        self.effects.has_predictable_numbers = true;
        self.random.predictable()
    }

    fn keyed_random(&mut self) -> u64 {
        self.random
            .unpredictable(self.tables.catalog)
            .unwrap_or_else(|| self.random())
    }
}

/// The context of a conversion, which must be pure. Every access to tables or streams fails.
pub(crate) struct NoContext;

impl NoContext {
    fn refuse<T>() -> Result<T, Misuse> {
        Err(Misuse::Failed(Cause::Impure.into()))
    }
}

impl Context for NoContext {
    fn get(&mut self, _: &str, _: &[u8]) -> Result<Option<Bytes>, Misuse> {
        NoContext::refuse()
    }
    fn put(&mut self, _: &str, _: &[u8], _: &[u8]) -> Result<(), Misuse> {
        NoContext::refuse()
    }
    fn delete(&mut self, _: &str, _: &[u8]) -> Result<(), Misuse> {
        NoContext::refuse()
    }
    fn scan(&mut self, _: &str, _: &[u8], _: Option<&[u8]>, _: usize, _: bool) -> Result<Vec<Pair>, Misuse> {
        NoContext::refuse()
    }
    fn emit(&mut self, _: &str, _: Option<&[u8]>, _: &[u8]) -> Result<(), Misuse> {
        NoContext::refuse()
    }
    fn time(&self) -> TimeMs {
        TimeMs(0)
    }
    fn index(&self) -> Index {
        Index(0)
    }
    fn random(&mut self) -> u64 {
        0
    }
}
