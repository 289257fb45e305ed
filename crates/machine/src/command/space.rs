//! Runs a command without storing its effects, to predict its effect on disk space or to load its rows. It is not part of apply.

use std::collections::BTreeSet;

use super::run::{required_upcasts, upcast_payload};
use crate::command::context::{CommandContext, Entropy};
use crate::command::tables::Tables;
use crate::command::write_path::{WriteCause, WriteOrigin};
use crate::log::entry::RequestView;
use crate::state::effects::Effects;
use crate::{Applications, Call, CallOutcome, Machine, Request, Row, StateError, StateRead, TableId};

type DeletedRows = BTreeSet<(TableId, Vec<u8>)>;

impl Machine {
    /// Runs a command without storing its effects. Returns whether it succeeds, deletes a row, and writes nothing or fewer bytes than
    /// it removes. A retry that would receive its stored reply also qualifies.
    ///
    /// `deleted` collects the rows that the commands of one batch delete, so that each counts only once.
    pub fn frees_space(
        &self,
        request: &Request,
        deleted: &mut DeletedRows,
        state: &dyn StateRead,
        applications: &mut dyn Applications,
        converter: &mut dyn Applications,
    ) -> bool {
        if self.has_session_reply(request) || request.only_deletes_documents() {
            return true;
        }
        let request = view_of(request);
        if self.has_key(&request, state) {
            return true;
        }
        let Some(tables) = Tables::of(&self.catalog, request.application).filter(|_| self.denied(&request).is_none())
        else {
            return false;
        };
        let effects = self.effects_of(&request, &tables, state, applications, converter);
        applications.end_entry();
        converter.end_entry();
        let Some(effects) = effects.filter(|effects| effects.writes.all().any(|(_, _, row)| row.is_none())) else {
            return false;
        };
        let origin = self.next_origin(&request);
        let sizes = self.row_changes(&effects, &tables, &origin, state).and_then(|changes| {
            let (added, removed) = sizes(&effects, deleted, state)?;
            Ok((
                added
                    + changes
                        .iter()
                        .map(|(_, key, value)| key.len() + value.len())
                        .sum::<usize>(),
                removed,
            ))
        });
        sizes.is_ok_and(|(added, removed)| added == 0 || added < removed)
    }

    /// Returns whether the request's session has stored its reply.
    #[must_use]
    pub fn has_session_reply(&self, request: &Request) -> bool {
        request.idempotency_key.is_some_and(|key| self.sessions.has_reply(&key))
    }

    /// Returns the parts of this state machine, except for sessions, that [`Machine::frees_space`] and [`Machine::touch_rows`] need.
    #[must_use]
    pub fn copy_for_trial(&self) -> Machine {
        let mut copy = Machine::default();
        self.copy_position(&mut copy);
        copy.request_keys.clone_from(&self.request_keys);
        copy
    }

    /// Reads the rows that a command would read or replace, and discards them.
    pub fn touch_rows(
        &self,
        request: &Request,
        state: &dyn StateRead,
        applications: &mut dyn Applications,
        converter: &mut dyn Applications,
    ) {
        let request = view_of(request);
        let Some(tables) = Tables::of(&self.catalog, request.application) else {
            return;
        };
        if self.has_key(&request, state) {
            return;
        }
        let effects = self.effects_of(&request, &tables, state, applications, converter);
        for (table, key, _) in effects.iter().flat_map(|effects| effects.writes.all()) {
            // Apply reports a read that fails again.
            state.get(table, key).ok();
        }
    }

    fn next_origin<'r>(&self, request: &RequestView<'r>) -> WriteOrigin<'r> {
        WriteOrigin::of_entry(WriteCause::Command(request.command), self.applied().next())
    }

    fn effects_of(
        &self,
        request: &RequestView<'_>,
        tables: &Tables<'_>,
        state: &dyn StateRead,
        applications: &mut dyn Applications,
        converter: &mut dyn Applications,
    ) -> Option<Effects> {
        tables.require_public(request.command).ok()?;
        let upcasts = required_upcasts(tables, request).ok()?;
        let converted = upcast_payload(tables, &upcasts, request, converter).ok()?.ok()?;
        let (version, payload) = converted
            .as_ref()
            .map_or((request.version, request.payload), |(version, payload)| {
                (*version, &payload[..])
            });
        let call = Call::Apply {
            command: request.command,
            version,
            payload,
        };
        let mut path = self.command_path(
            &self.next_origin(request),
            tables,
            request,
            &self.trigger,
            state,
            converter,
        );
        // No entry has this position, so the result reveals nothing about the random numbers of a later command.
        let mut context = CommandContext::command(&mut path, u64::MAX, Entropy::Secret);
        let mut outcome = applications
            .call(&tables.version.manifest, &tables.version.code, call, &mut context)
            .ok()?;
        path.finish_call(&mut outcome);
        matches!(outcome, CallOutcome::Done(_)).then(|| path.take_writes().effects)
    }
}

fn view_of(request: &Request) -> RequestView<'_> {
    RequestView {
        caller: request.caller.clone(),
        request_key: request.request_key.as_deref(),
        idempotency_key: None,
        application: &request.application,
        command: &request.command,
        version: request.version,
        payload: &request.payload,
    }
}

/// Returns the bytes that `effects` add and remove.
fn sizes(effects: &Effects, deleted: &mut DeletedRows, state: &dyn StateRead) -> Result<(usize, usize), StateError> {
    let events = effects
        .events
        .iter()
        .map(|(_, (key, value))| key.unwrap_or_default().len() + value.len());
    let (mut added, mut removed) = (events.sum::<usize>(), 0);
    for (table, key, new) in effects.writes.all() {
        let bytes = |row: &Row| key.len() + row.document.len();
        added += new.as_ref().map_or(0, bytes);
        if new.is_some() || deleted.insert((table, key.to_vec())) {
            removed += state.get(table, key)?.as_ref().map_or(0, bytes);
        }
    }
    Ok((added, removed))
}
