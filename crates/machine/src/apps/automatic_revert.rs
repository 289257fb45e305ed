//! Automatic reverts, triggered by the safeguards in a change's plan.

use super::steps;
use crate::change::lifecycle;
use crate::command::run::{CommandPosition, Keep, required_upcasts};
use crate::command::tables::Tables;
use crate::log::codec::Codec;
use crate::log::entry::RequestView;
use crate::state::machine::{Machine, World};
use crate::{
    AutomaticRevert, Catalog, ChangeId, Failure, FailureCode, Index, Offset, Outcome, RevertCause, SafeguardState,
    Stop, Trigger, Upcast, Version,
};

impl Machine {
    /// Reverts every change whose confirmation deadline has passed. This runs before the entry at `index` is applied.
    pub(crate) fn revert_overdue(&mut self, index: Index) {
        if self.deadline.is_none_or(|deadline| deadline > self.position.time) {
            return;
        }
        let at = AutomaticRevert { index, position: 0 };
        for id in lifecycle::overdue(&self.catalog, self.position.time) {
            let safeguards = self.catalog.safeguards(id);
            let within = safeguards.and_then(|it| it.confirm_within_ms).unwrap_or_default();
            self.trail.clear();
            self.revert_automatically(id, at, Trigger::Unconfirmed, RevertCause::Unconfirmed(within), None);
            self.position.digest.chain(&self.trail);
        }
    }

    /// Runs a failed command again under the previous version, if the change has `revert_on_trap`. If that version does
    /// not fail, reverts the change and returns that version's outcome. Otherwise, returns `None`.
    pub(crate) fn retry_with_previous_version(
        &mut self,
        index: Index,
        place: usize,
        failure: &Failure,
        request: &RequestView<'_>,
        world: &mut World<'_>,
    ) -> Result<Option<Outcome>, Stop> {
        let catalog = self.catalog.clone();
        let Some(before) = PreviousVersion::of(&catalog, request) else {
            return Ok(None);
        };
        if !before.safeguard_state.safeguards.revert_on_trap {
            return Ok(None);
        }
        let command = CommandPosition { index, position: place };
        let ends = self.stream_ends(&before.tables.version.manifest);
        let outcome = match before.call(self, command, request, world, Keep::Effects)? {
            Outcome::Failed(_) | Outcome::SessionExpired => return Ok(None),
            // The old version also refuses the payload, so the failed upcast is no reason to revert.
            refused @ Outcome::Refused(_) if failure.code() == FailureCode::CastFailed => return Ok(Some(refused)),
            outcome @ (Outcome::Applied(_) | Outcome::Refused(_)) => outcome,
        };
        let id = before.change;
        let (old, new) = (before.tables.version.manifest.version, target_version(&catalog, id));
        let trigger = Trigger::Failed {
            new,
            old,
            command: request.command.to_owned(),
            index,
        };
        let place = place as u64;
        let cause = RevertCause::failed(request.command, failure.clone().into_stored(&catalog));
        self.revert_automatically(
            id,
            AutomaticRevert { index, position: place },
            trigger,
            cause,
            Some(ends),
        );
        Ok(Some(outcome))
    }

    /// Counts a refusal by the active version, if the change has a refusal limit and the previous version would have
    /// applied the command. When the limit is exceeded, reverts the change and returns the previous version's outcome.
    pub(crate) fn count_refusal(
        &mut self,
        index: Index,
        place: usize,
        reply: &[u8],
        request: &RequestView<'_>,
        world: &mut World<'_>,
    ) -> Result<Option<Outcome>, Stop> {
        let catalog = self.catalog.clone();
        let Some(before) = PreviousVersion::of(&catalog, request) else {
            return Ok(None);
        };
        let Some(max) = before.safeguard_state.safeguards.refusals_max else {
            return Ok(None);
        };
        let is_last = before.safeguard_state.refusals >= max;
        let keep = if is_last { Keep::Effects } else { Keep::Nothing };
        let command = CommandPosition { index, position: place };
        let ends = self.stream_ends(&before.tables.version.manifest);
        let outcome = match before.call(self, command, request, world, keep)? {
            Outcome::Failed(_) | Outcome::Refused(_) | Outcome::SessionExpired => return Ok(None),
            outcome @ Outcome::Applied(_) => outcome,
        };
        let id = before.change;
        let refusals = before.safeguard_state.refusals + 1;
        if let Some(safeguard_state) = self.catalog_mut().safeguard_states.get_mut(&id) {
            safeguard_state.refusals = refusals;
        }
        // Include the count in the digest that the nodes compare.
        id.encode(&mut self.trail);
        refusals.encode(&mut self.trail);
        if !is_last {
            return Ok(None);
        }
        let (old, new) = (before.tables.version.manifest.version, target_version(&catalog, id));
        let trigger = Trigger::Refused {
            new,
            old,
            refusals,
            command: request.command.to_owned(),
            index,
        };
        let place = place as u64;
        let cause = RevertCause::refused(request.command, reply);
        self.revert_automatically(
            id,
            AutomaticRevert { index, position: place },
            trigger,
            cause,
            Some(ends),
        );
        Ok(Some(outcome))
    }

    /// `ends` has the ends of the previous version's streams before it ran the command that causes the revert.
    fn revert_automatically(
        &mut self,
        id: ChangeId,
        at: AutomaticRevert,
        trigger: Trigger,
        cause: RevertCause,
        ends: Option<Vec<Offset>>,
    ) {
        let time = self.position.time;
        let is_thorough = self.catalog.safeguards(id).is_some_and(|it| it.thorough);
        // Older binaries do not record the cause. To produce the same history, record it only for `thorough` plans.
        let cause = is_thorough.then_some(cause);
        let application = self.catalog.upgrade(id).map(|upgrade| upgrade.application.clone());
        steps::revert_on_trigger(self.catalog_mut(), id, at, time, trigger, cause);
        if let Some(application) = application {
            self.record_revert(&application, ends);
        }
        self.deadline = self.catalog.deadline();
        // Include the revert in the digest that the nodes compare.
        id.encode(&mut self.trail);
        at.encode(&mut self.trail);
    }
}

/// The revertible change of an application, and the version that a revert would restore.
struct PreviousVersion<'c> {
    change: ChangeId,
    safeguard_state: &'c SafeguardState,
    tables: Tables<'c>,
    /// The upcasts that the command needs for this version.
    upcasts: Vec<&'c Upcast>,
}

impl<'c> PreviousVersion<'c> {
    /// Returns `None` if the previous version does not accept the command, because the two versions cannot be compared
    /// then.
    fn of(catalog: &'c Catalog, request: &RequestView<'_>) -> Option<PreviousVersion<'c>> {
        let (change, guarded) = catalog.guard_of(request.application)?;
        let tables = Tables::before(catalog, change)?;
        let upcasts = required_upcasts(&tables, request).ok()?;
        Some(PreviousVersion {
            change,
            safeguard_state: guarded,
            tables,
            upcasts,
        })
    }

    fn call(
        &self,
        machine: &mut Machine,
        at: CommandPosition,
        request: &RequestView<'_>,
        world: &mut World<'_>,
        keep: Keep,
    ) -> Result<Outcome, Stop> {
        machine.call(&self.tables, at, request, &self.upcasts, world, keep)
    }
}

fn target_version(catalog: &Catalog, change: ChangeId) -> Version {
    catalog
        .upgrade(change)
        .map_or_else(Version::default, |upgrade| upgrade.to)
}
