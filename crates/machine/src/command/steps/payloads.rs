//! Converts the payloads of timers and the contexts of calls (docs/adr/0051).
//!
//! `up` runs when a value is delivered or read. `down` runs when it is written, because a revert deletes the old keys, and a
//! write that could not be reverted must fail.

use bytes::Bytes;

use super::lookups::{Lookups, NEW_KEY, OLD_KEY, generated_key, json_string};
use super::{StepError, Steps, outcome};
use crate::command::step_changes::{self, Run};
use crate::command::{calls, timers};
use crate::tables::model::json;
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, messages};
use crate::tables::model::timers::stamp::{Carrier, Stamp, is_stamped, with_member};
use crate::{DataMigration, Failure, FailureCode, Feature, MigrationHistory, Misuse, Version, limits};

/// The timers or the calls of one command.
#[derive(Clone, Copy)]
pub(crate) struct Subject<'s> {
    pub carrier: Carrier,
    pub command: &'s str,
}

impl<'s> Subject<'s> {
    /// Returns the subject of a timer's or a call's document, and the value that it carries.
    fn of(carrier: Carrier, document: &'s [u8]) -> Option<(Subject<'s>, &'s [u8])> {
        let name = if carrier == Carrier::Timer { "command" } else { "then" };
        let command = json::member(document, name)?.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
        let command = std::str::from_utf8(command).ok()?;
        // A call without a context delivers null.
        let value = json::member(document, carrier.member()).filter(|it| carrier == Carrier::Timer || *it != b"null");
        let value = value.unwrap_or_default();
        Some((Subject { carrier, command }, value))
    }

    fn layout_in(self, history: &MigrationHistory) -> &str {
        let (first, later) = history.conversions_of(self.carrier, self.command);
        later.last().map_or(first, |it| &it.name)
    }

    fn failure(self, reason: &str) -> Misuse {
        let (member, command) = (self.carrier.member(), self.command);
        let text = format!("the {member} for command {command} cannot be converted: {reason}");
        Misuse::Failed(Failure::new(FailureCode::MigrationFailed, text))
    }
}

impl<'a> Steps<'_, 'a> {
    fn history_of(&self, version: Version) -> &'a MigrationHistory {
        self.tables.catalog.history_of(self.buffer.application(), version)
    }

    fn own_history(&self) -> &'a MigrationHistory {
        self.history_of(self.tables.version.manifest.version)
    }

    /// Returns a value in the running version's layout, or `None` if it already has that layout.
    pub(crate) fn value_in_layout(
        &mut self,
        subject: Subject<'_>,
        stamp: &Stamp,
        value: &[u8],
    ) -> Result<Option<Bytes>, Misuse> {
        let (first, later) = self.own_history().conversions_of(subject.carrier, subject.command);
        let layouts = || std::iter::once(first).chain(later.iter().map(|it| it.name.as_str()));
        if value.is_empty() || layouts().last() == Some(&stamp.layout) {
            return Ok(None);
        }
        let own = (stamp.layout.clone(), Bytes::copy_from_slice(value));
        let known = stamp.others.iter().chain([&own]);
        let nearest = known.filter_map(|(layout, value)| Some((layouts().position(|it| it == layout)?, value)));
        let Some((position, value)) = nearest.max_by_key(|(position, _)| *position) else {
            return Err(subject.failure(&format!(
                "it needs a migration that the baseline at {first:?} has replaced. Deploy a version that lists those migrations"
            )));
        };
        let (version, mut value) = (self.tables.version.manifest.version, value.clone());
        for migration in &later[position..] {
            let converted = outcome(self.convert_value(version, migration, subject, Layout::Old, &value))?;
            (value, _) = converted.map_err(|reason| subject.failure(&reason))?;
        }
        Ok(Some(value))
    }

    /// Returns a stored timer or call as the running version reads it. Outside a command, a value that cannot be converted is
    /// shown as it is stored.
    pub(crate) fn document_in_layout(&mut self, carrier: Carrier, key: &[u8], stored: Bytes) -> Result<Bytes, Misuse> {
        let is_own = |it: &super::StepWork| it.carriers.contains(&(carrier, Bytes::copy_from_slice(key)));
        let is_plain = !is_stamped(&stored) && self.own_history().is_empty();
        if is_plain
            || !self.tables.catalog.has(Feature::MigrationHistory)
            || self.state.work.as_deref().is_some_and(is_own)
        {
            return Ok(stored);
        }
        let (stamp, document) = Stamp::split(&stored);
        let converted = match Subject::of(carrier, &document).map(|(it, value)| self.value_in_layout(it, &stamp, value))
        {
            Some(Err(Misuse::Failed(_))) if !self.buffer.is_writable() => None,
            converted => converted.transpose()?.flatten(),
        };
        Ok(converted
            .map_or_else(|| document.to_vec(), |it| with_member(&document, carrier.member(), &it))
            .into())
    }

    /// Has a timer or a call stamped at the end of the command, when the keys of its new rows are known.
    #[inline]
    pub(crate) fn record_carrier(&mut self, carrier: Carrier, key: &[u8]) {
        let may_convert = || !self.buffer.stores().is_empty() || !self.own_history().is_empty();
        if self.tables.catalog.has(Feature::MigrationHistory) && may_convert() {
            self.step_work().carriers.insert((carrier, Bytes::copy_from_slice(key)));
        }
    }

    pub(super) fn stamp_carriers(&mut self) -> Result<(), Misuse> {
        for (carrier, key) in std::mem::take(&mut self.step_work().carriers) {
            let document = match carrier {
                Carrier::Timer => timers::timer_document(self.buffer, &key)?,
                Carrier::Call => calls::call_document(self.buffer, &key)?,
            };
            let document = document.unwrap_or_default();
            let Some((subject, value)) = Subject::of(carrier, &document).filter(|(_, value)| !value.is_empty()) else {
                continue;
            };
            let layout = subject.layout_in(self.own_history()).to_owned();
            let others = self.previous_value(subject, value)?.into_iter();
            let others = others.chain(self.reverted_values(subject, &layout, value)?).collect();
            let stamped = Stamp { layout, others }.join(&document);
            if stamped.len() > limits::DOCUMENT_BYTES_MAX && stamped != document {
                return Err(
                    subject.failure("together with its converted form, it exceeds the size limit of a document")
                );
            }
            match carrier {
                _ if stamped == document => {}
                Carrier::Timer => timers::replace_document(self.buffer, &key, &stamped)?,
                Carrier::Call => calls::replace_document(self.buffer, &key, stamped.into())?,
            }
        }
        Ok(())
    }

    /// Returns a value in the layout that a revert of the open migration restores, if that differs.
    fn previous_value(&mut self, subject: Subject<'_>, value: &[u8]) -> Result<Option<(String, Bytes)>, Misuse> {
        let Some(before) = self.tables.before else {
            return Ok(None);
        };
        let layout = subject.layout_in(self.history_of(before.manifest.version));
        let (_, later) = self.own_history().conversions_of(subject.carrier, subject.command);
        let (version, mut converted) = (self.tables.version.manifest.version, None::<Bytes>);
        for migration in later.iter().rev().take_while(|it| it.name != layout) {
            let result = self.convert_value(
                version,
                migration,
                subject,
                Layout::New,
                converted.as_deref().unwrap_or(value),
            );
            converted = Some(outcome(result)?.map_err(|reason| subject.failure(&reason))?.0);
        }
        Ok(converted.map(|it| (layout.to_owned(), it)))
    }

    /// Returns a value in the layouts of reverted migrations, where it has a key that their version chose. That key is
    /// deleted with the remainders, which can be before the value is delivered.
    fn reverted_values(
        &mut self,
        subject: Subject<'_>,
        layout: &str,
        value: &[u8],
    ) -> Result<Vec<(String, Bytes)>, Misuse> {
        let runs = step_changes::step_runs(self.buffer).filter(|it| it.conversion.is_some_and(|it| it.changes_keys));
        let mut values = Vec::<(String, Bytes)>::new();
        for run in runs.filter(|it| it.running.is_none_or(|it| !it.switched)) {
            let (first, later) = self
                .history_of(run.bound.version)
                .conversions_of(subject.carrier, subject.command);
            let position = later.iter().position(|it| it.name == layout).map(|it| it + 1);
            let (mut converted, mut has_chosen_key) = (Bytes::copy_from_slice(value), false);
            for migration in &later[position.or((first == layout).then_some(0)).unwrap_or(later.len())..] {
                let result = self.convert_value(run.bound.version, migration, subject, Layout::Old, &converted);
                // A reverted version cannot fail a command.
                let Ok((next, is_chosen)) = outcome(result)? else { break };
                (converted, has_chosen_key) = (next, has_chosen_key || is_chosen);
                if has_chosen_key && values.iter().all(|(known, _)| *known != migration.name) {
                    values.push((migration.name.clone(), converted.clone()));
                }
            }
        }
        Ok(values)
    }

    /// Runs a migration's function on a value in `layout`. Also returns whether it has used a key that is not generated.
    fn convert_value(
        &mut self,
        version: Version,
        migration: &DataMigration,
        subject: Subject<'_>,
        layout: Layout,
        value: &[u8],
    ) -> Result<(Bytes, bool), StepError> {
        let (name, function) = (&migration.name, layout.function());
        let query = format!("{name}/{}/{function}", subject.carrier.subject(subject.command));
        let (mut has_chosen_key, mut lookups) = (false, 0);
        let output = self.call_function(version, &query, value, &mut |steps, name| {
            lookups += 1;
            if lookups > limits::STEP_LOOKUPS_MAX {
                return Err(Err(messages::too_many_lookups().into()));
            }
            let (key, is_chosen) = steps.translate_key(migration, layout, &name).map_err(Err)?;
            has_chosen_key |= is_chosen;
            Ok(json_string(&key))
        });
        match outcome(output)?.map(super::calls::Returned::into_output) {
            Ok(Some(output)) if json::is_single_value(&output) && json::is_regular(output.trim_ascii()) => {
                Ok((output, has_chosen_key))
            }
            Ok(_) => Err(format!("`{function}` of migration {name} does not return JSON").into()),
            Err(reason) => Err(format!("`{function}` of migration {name} failed: {reason}").into()),
        }
    }

    /// Returns the key of a row in the other layout, and whether a reverted version chose it.
    fn translate_key(
        &self,
        migration: &DataMigration,
        layout: Layout,
        (table, key): &Name,
    ) -> Result<(Bytes, bool), StepError> {
        let table = table.strip_prefix(if layout == Layout::Old { NEW_KEY } else { OLD_KEY });
        let found = table.and_then(|table| Some((table, migration.rekeying(table)?)));
        let (table, conversion) =
            found.ok_or_else(|| "it can only translate the keys that its own migration changes".to_owned())?;
        if layout == Layout::Old && conversion.computes_keys {
            return Err(messages::unknown_computed_key(table).into());
        }
        let step = &conversion.step.name;
        let generated = generated_key(self.buffer.application(), step, key);
        let run: Option<Run<'a>> = step_changes::step_runs(self.buffer).find(|it| it.spec().name == *step);
        let lookups = &mut Lookups::default();
        Ok(match (layout, run) {
            (Layout::Old, Some(run)) => {
                let key = self.new_key(run, lookups, table, key)?;
                (key.clone(), key != generated)
            }
            (Layout::Old, None) => (generated, false),
            (Layout::New, Some(run)) if run.running.is_some() => (self.old_key(run, lookups, table, key)?, false),
            (Layout::New, _) => (key.clone(), false),
        })
    }
}
