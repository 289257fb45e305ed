//! Runs the downcasts that protected readers need on a command's events, before the events are stored.

use crate::command::tables::Tables;
use crate::state::effects::Effects;
use crate::{Applications, Catalog, Cause, Failure, Feature, Machine, Stop, TransformError, limits, truncate_middle};

impl Catalog {
    /// Returns the trap of a command if a protected reader could not read one of its events. The details can quote the
    /// event, which the command's sender may not be permitted to read.
    ///
    /// The remaining events are not checked once the programs have used the fuel of one call, because a command with many
    /// events is no reason for a revert. A missing downcast is not a trap either: the plan's checks have decided on it.
    pub(crate) fn failed_downcast(
        &self,
        tables: &Tables<'_>,
        effects: &Effects,
        converter: &mut dyn Applications,
        has_details: bool,
    ) -> Result<Option<Failure>, Stop> {
        let Some(contract) = tables.contract().filter(|_| self.has(Feature::StreamFormats)) else {
            return Ok(None);
        };
        let fuel_before = converter.fuel_charged();
        for (position, stream) in tables.version.manifest.streams.iter().enumerate() {
            let events = || effects.events.iter().filter(move |(of, _)| *of == position);
            let emitted = contract.events.version_of(stream);
            if emitted == crate::EVENT_VERSION_FIRST || events().next().is_none() {
                continue;
            }
            let versions = self
                .protected_versions(stream)
                .into_iter()
                .filter(|version| *version < emitted);
            let chains = Vec::from_iter(versions.filter_map(|it| self.chain_for_new_events(stream, tables, it)));
            for (value, chain) in events().flat_map(|(_, (_, value))| chains.iter().map(move |chain| (value, chain))) {
                if converter.fuel_charged().wrapping_sub(fuel_before) >= limits::FUEL_MAX {
                    return Ok(None);
                }
                match chain.convert_with_retry(value, converter) {
                    Ok(_) => {}
                    Err(TransformError::Stop(stop)) => return Err(stop),
                    Err(TransformError::Failed(reason)) => {
                        let summary = || {
                            format!(
                                "a downcast from version {emitted} failed on an event for {stream}; a rehearsal shows why"
                            )
                        };
                        let reason = Some(if has_details {
                            truncate_middle(&reason.to_string(), limits::CAUSE_BYTES_MAX)
                        } else {
                            summary()
                        });
                        return Ok(Some(Cause::Trapped { reason }.into()));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Returns whether a trap would revert the application's newest release.
    fn is_guarded(&self, application: &str) -> bool {
        self.guard_of(application)
            .is_some_and(|(_, state)| state.safeguards.revert_on_trap)
    }

    /// Checks that this node can run the inherited downcasts that [`Machine::check_downcasts`] may need.
    pub(crate) fn require_downcasts(&self, application: &str, applications: &mut dyn Applications) -> Result<(), Stop> {
        if !self.is_guarded(application) {
            return Ok(());
        }
        let prefix = format!("{application}.");
        let streams = self
            .inherited_chains
            .range(prefix.clone()..)
            .take_while(|(name, _)| name.starts_with(&prefix));
        let chains = streams
            .flat_map(|(_, versions)| versions.values())
            .flat_map(|chains| chains.values());
        for transform in chains.filter_map(|chain| self.transform_of_chain(chain)) {
            applications.ready(&transform.manifest, &transform.code)?;
        }
        Ok(())
    }
}

impl Machine {
    /// Returns [`Catalog::failed_downcast`] while a trap would revert the upgrade, and charges the fuel to the application.
    #[inline(never)]
    pub(crate) fn check_downcasts(
        &mut self,
        tables: &Tables<'_>,
        position: usize,
        effects: &Effects,
        converter: &mut dyn Applications,
    ) -> Result<Option<Failure>, Stop> {
        let application = &tables.version.manifest.application;
        if effects.events.is_empty() || self.is_importing || !self.catalog.is_guarded(application) {
            return Ok(None);
        }
        let fuel_before = converter.fuel_charged();
        let failure = self.catalog.failed_downcast(tables, effects, converter, false)?;
        let fuel = converter.fuel_charged().wrapping_sub(fuel_before);
        self.entry_fuel.charge_downcasts(application, position, fuel);
        Ok(failure)
    }
}
