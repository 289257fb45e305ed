//! Runs a command under the upcoming version, against the same state as the real execution.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::schedule::schedules;
use crate::apps::contract::events::apply_downcasts;
use crate::command::buffer::RowBuffer;
use crate::command::context::{CommandContext, Entropy};
use crate::command::run::{CommandPosition, CommandResult, command_outcome, required_upcasts};
use crate::command::tables::Tables;
use crate::command::write_path::{WriteCause, WriteOrigin};
use crate::limits::MANIFEST_ITEMS_MAX;
use crate::log::entry::RequestView;
use crate::manifest::EVENT_VERSION_FIRST;
use crate::state::effects::Effects;
use crate::state::machine::{Machine, World};
use crate::state::system::RESERVED_FROM_LEVEL_5;
use crate::{
    ApplicationVersion, Call, Catalog, ChangeId, Failure, FailureCode, Feature, Index, LossyDocument, Manifest, Misuse,
    Outcome, Rehearser, Schedule, StateRead, Stop, TableId, TransformError, Trial, TrialResult, Upgrade,
};

/// The highest placeholder id for tables that only the new version declares, which get their real ids at the switch.
/// Placeholders count down from this id. No real table uses them, so they read as empty.
const PLACEHOLDER_TABLE: TableId = TableId(u32::MAX);
const _: () = assert!(
    (PLACEHOLDER_TABLE.0 - RESERVED_FROM_LEVEL_5.end.0) as usize >= MANIFEST_ITEMS_MAX,
    "placeholders never reach the reserved tables"
);

/// A command to rehearse, with the active version's tables and result.
#[derive(Clone, Copy)]
struct TrialCommand<'a> {
    request: &'a RequestView<'a>,
    at: CommandPosition,
    tables: &'a Tables<'a>,
    real: &'a CommandResult<'a>,
}

impl Machine {
    /// Runs a command under the upcoming version, if this node is rehearsing it. `real` is the result under the active
    /// version, which has not reached the state yet.
    pub(crate) fn rehearse(
        &self,
        request: &RequestView<'_>,
        at: CommandPosition,
        tables: &Tables<'_>,
        real: &CommandResult<'_>,
        world: &mut World<'_>,
    ) {
        let Some(rehearser) = world.rehearser.as_deref_mut() else {
            return;
        };
        let Some((id, upgrade, window)) = open_window(&self.catalog, request.application) else {
            return;
        };
        if !rehearser.wants(id, window, at.index, at.position) {
            return;
        }
        // An error that would stop the node during apply only ends the trial, because a trial's effects are discarded.
        let read = &*world.txn;
        let command = TrialCommand {
            request,
            at,
            tables,
            real,
        };
        let tried = Stop::catch_panic(|| self.run_trial(command, id, upgrade, read, &mut *rehearser));
        if let Err(stop) = tried {
            rehearser.failed(id, &stop);
        }
    }

    fn run_trial(
        &self,
        command: TrialCommand<'_>,
        id: ChangeId,
        upgrade: &Upgrade,
        read: &dyn StateRead,
        rehearser: &mut dyn Rehearser,
    ) -> Result<(), Stop> {
        let TrialCommand {
            request,
            at,
            tables,
            real,
        } = command;
        let catalog = &*self.catalog;
        let ids = candidate_table_ids(catalog, upgrade, tables);
        let Some(candidate) = Tables::after_upgrade(catalog, upgrade, &ids) else {
            return Ok(());
        };
        let (applications, converter) = rehearser.hosts();
        let raised = match required_upcasts(&candidate, request) {
            Ok(upcasts) => self.payload_for(&candidate, &upcasts, request, read, &mut *converter)?,
            Err(failure) => Err(failure),
        };
        let origin = WriteOrigin {
            cause: WriteCause::Command(request.command),
            index: at.index,
            position: at.position,
        };
        let mut path = self.command_path(&origin, &candidate, request, &self.trigger, read, converter);
        let manifest = &candidate.version.manifest;
        let outcome = match raised {
            Err(failure) => Outcome::Failed(failure),
            Ok(raised) => {
                let as_it_is = (request.version, Bytes::copy_from_slice(request.payload));
                let (version, payload) = raised.unwrap_or(as_it_is);
                let call = Call::Apply {
                    command: request.command,
                    version,
                    payload: &payload,
                };
                let mut context = CommandContext::command(&mut path, at.position as u64, entropy_of(real.effects));
                let mut outcome = applications.call(manifest, &candidate.version.code, call, &mut context)?;
                path.finish_call(&mut outcome);
                command_outcome(outcome, self.catalog.has(Feature::PanicTexts))?
            }
        };
        let effects = path.take_writes().effects;
        let (mut new, lossy) = convert_to_previous(catalog, &mut path.buffer, tables.version, &effects, outcome)?;
        new.outcome = new.outcome.into_stored(catalog);
        let mut old = real.end(tables);
        let both_applied = matches!((&old.outcome, &new.outcome), (Outcome::Applied(_), Outcome::Applied(_)));
        if both_applied && catalog.has(Feature::RehearsedTimers) {
            let (active, now) = ((tables, real.effects), (self.position.time, at.index));
            (old.schedule, new.schedule) = schedules(read, active, (&candidate, &effects), now, path.buffer.converter)?;
        }
        rehearser.tried(Trial {
            wordless: catalog.has(Feature::WordlessDigests),
            change: id,
            index: at.index,
            position: at.position,
            command: request.command,
            real: old,
            new,
            lossy,
            declared: candidate.contract().map_or(&[], |contract| &contract.differences),
            transform: candidate.transform(),
        });
        Ok(())
    }

    /// Notifies the rehearser of a window that the entry at `index` has opened, and updates the cached `rehearsing`
    /// flag.
    pub(crate) fn settle_rehearsals(&mut self, index: Index, world: &mut World<'_>) {
        if let Some(rehearser) = world.rehearser.as_deref_mut() {
            for (id, rehearsal) in &self.catalog.rehearsals {
                let plan = self.catalog.rehearsal_plan(*id);
                if let Some((window, plan)) = rehearsal.windows.get(&index).zip(plan) {
                    rehearser.open(*id, index, &window.nodes, plan);
                }
            }
        }
        self.rehearsing = self.catalog.is_rehearsing() || self.observer.is_some();
    }
}

/// An event's stream, key and value.
type EventSeen = (String, Option<Bytes>, Bytes);

/// Returns the open rehearsal window of the application's upcoming change, if any.
fn open_window<'c>(catalog: &'c Catalog, application: &str) -> Option<(ChangeId, &'c Upgrade, Index)> {
    let (id, _, upgrade) = catalog.upcoming_change(application)?;
    Some((id, upgrade, catalog.rehearsals.get(&id)?.open?))
}

/// Returns the new version's table ids, with placeholders for the tables that do not exist yet.
fn candidate_table_ids(catalog: &Catalog, upgrade: &Upgrade, tables: &Tables<'_>) -> BTreeMap<String, TableId> {
    let application = catalog.applications.get(&upgrade.application);
    let version = application.and_then(|application| application.versions.get(&upgrade.to));
    let names = version.into_iter().flat_map(|version| &version.manifest.tables);
    let ids = names.zip(0..).map(|(table, position)| {
        let retained = || catalog.retained_table(&upgrade.application, &table.name);
        let moved = catalog.moved_to(&upgrade.application, upgrade.to, &table.name);
        let known = moved.or_else(|| tables.id(&table.name)).or_else(retained);
        (
            table.name.clone(),
            known.unwrap_or(TableId(PLACEHOLDER_TABLE.0 - position)),
        )
    });
    ids.collect()
}

/// Returns the name under which the writes to a table are compared. `name` is its name in the new version.
fn previous_name<'c>(
    catalog: &'c Catalog,
    application: &str,
    id: crate::TableId,
    name: Option<&'c str>,
) -> Option<&'c str> {
    // Unless the rehearsed change performs the migration, both versions use the same tables.
    let [migration, rehearsed] = [
        catalog.migration_change(application),
        catalog.upcoming_change(application),
    ];
    if migration.map(|(id, ..)| id) != rehearsed.map(|(id, ..)| id) {
        return name;
    }
    let renamed = catalog
        .renames_of(application)
        .iter()
        .find(|it| it.table == id)
        .map(|it| it.spec.from.as_str());
    // Writes to the target of a move were propagated back, and are compared in the source table.
    renamed
        .or(name)
        .filter(|_| !catalog.is_filled_table(application, id))
        .or_else(|| catalog.replaced_table(application, id))
}

/// Converts the new version's effects to the previous version's shapes and event versions. Also returns the documents
/// that do not survive the round trip.
fn convert_to_previous<'a>(
    catalog: &Catalog,
    buffer: &mut RowBuffer<'a>,
    before: &'a ApplicationVersion,
    effects: &Effects,
    outcome: Outcome,
) -> Result<(TrialResult, Vec<LossyDocument>), Stop> {
    let tables = buffer.tables;
    let mut lossy = Vec::new();
    let mut end = without_effects(outcome);
    if !matches!(end.outcome, Outcome::Applied(_)) {
        return Ok((end, lossy));
    }
    if let Some(failure) = catalog.failed_downcast(tables, effects, buffer.converter, true)? {
        return Ok((without_effects(Outcome::Failed(failure)), lossy));
    }
    end.events = match downcast_events(buffer, before, effects) {
        Ok(events) => events,
        Err(TransformError::Stop(stop)) => return Err(stop),
        Err(TransformError::Failed(detail)) => {
            let failure = Failure::new(FailureCode::CastFailed, detail.to_string());
            return Ok((without_effects(Outcome::Failed(failure)), Vec::new()));
        }
    };
    for (id, key, row) in effects.writes.all() {
        let name = previous_name(catalog, &before.manifest.application, id, tables.name(id));
        let Some((name, old)) = name.and_then(|name| Some((name, before.manifest.table(name)?))) else {
            continue;
        };
        let position = (name.to_owned(), Bytes::copy_from_slice(key));
        let Some(row) = row else {
            end.rows.insert(position, None);
            continue;
        };
        if row.shape == old.shape {
            end.rows.insert(position, Some(row.document.clone()));
            continue;
        }
        let down = match buffer.convert(before, name, key, &row.document, row.shape, old.shape) {
            Ok(down) => down,
            Err(Misuse::Stop(stop)) => return Err(stop),
            Err(Misuse::Failed(failure)) => return Ok((without_effects(Outcome::Failed(failure)), Vec::new())),
        };
        let again = match buffer.convert(tables.version, name, key, &down, old.shape, row.shape) {
            Ok(again) => Ok(again),
            Err(Misuse::Stop(stop)) => return Err(stop),
            Err(Misuse::Failed(failure)) => Err(failure),
        };
        // Remainders preserve the values that the round trip changes.
        if !again
            .as_ref()
            .is_ok_and(|it| *it == row.document || catalog.has(Feature::RowChecks))
        {
            lossy.push(LossyDocument {
                table: position.0.clone(),
                key: position.1.clone(),
                wrote: row.document.clone(),
                reads: again,
            });
        }
        end.rows.insert(position, Some(down));
    }
    Ok((end, lossy))
}

fn without_effects(outcome: Outcome) -> TrialResult {
    TrialResult {
        outcome,
        events: Vec::new(),
        rows: BTreeMap::new(),
        schedule: Schedule::default(),
    }
}

/// Returns the new version's events, downcast to the previous version's event versions where a downcast exists.
fn downcast_events(
    buffer: &mut RowBuffer<'_>,
    before: &ApplicationVersion,
    effects: &Effects,
) -> Result<Vec<EventSeen>, TransformError> {
    let tables = buffer.tables;
    let manifest = &tables.version.manifest;
    let mut events = events_of(effects, manifest);
    let (Some(contract), Some(transform)) = (tables.contract(), tables.transform()) else {
        return Ok(events);
    };
    let known = tables.contract_of(before.manifest.version);
    for (stream, _, value) in &mut events {
        let (from, to) = (
            contract.events.version_of(stream),
            known.map_or(EVENT_VERSION_FIRST, |known| known.events.version_of(stream)),
        );
        let Some(casts) = contract.events.downcasts_of(stream, from, to) else {
            continue;
        };
        *value = apply_downcasts(transform, &casts, value, buffer.converter)?;
    }
    Ok(events)
}

fn events_of(effects: &Effects, manifest: &Manifest) -> Vec<EventSeen> {
    let events = effects.events.iter().map(|(position, (key, value))| {
        let stream = manifest.streams.get(position).cloned().unwrap_or_default();
        (stream, key.map(Bytes::copy_from_slice), Bytes::copy_from_slice(value))
    });
    events.collect()
}

impl CommandResult<'_> {
    /// Returns an owned copy of the result.
    fn end(&self, tables: &Tables<'_>) -> TrialResult {
        let mut end = without_effects(self.outcome.clone());
        if matches!(self.outcome, Outcome::Applied(_)) {
            end.events = events_of(self.effects, &tables.version.manifest);
            let rows = self.effects.writes.all().filter_map(|(id, key, row)| {
                let position = (tables.name(id)?.to_owned(), Bytes::copy_from_slice(key));
                Some((position, row.as_ref().map(|row| row.document.clone())))
            });
            end.rows = rows.collect();
        }
        end
    }
}

/// Gives the candidate the numbers that the active version drew, so that a rebuilt module does not differ in all of them.
fn entropy_of(real: &Effects) -> Entropy<'static> {
    if real.has_predictable_numbers {
        Entropy::Unavailable
    } else {
        Entropy::Secret
    }
}
