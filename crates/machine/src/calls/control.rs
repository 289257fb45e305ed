//! An operator's control over calls, and the precondition that they impose on an upgrade.

use super::{Action, CallResult, GaveUp, Pause, Resolve, State, StoredCall, load};
use crate::manifest::is_name;
use crate::state::machine::{Machine, World};
use crate::{Catalog, Contract, Decision, Index, Manifest, Stop, TimeMs, limits, refused};

impl Machine {
    /// Applies an operator's request. It is refused if it has no effect on any call.
    pub(crate) fn resolve_calls(
        &mut self,
        index: Index,
        request: &Resolve,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let (application, max) = (&request.application, limits::CALLS_OF_ENTRY_MAX);
        if !(1..=max).contains(&request.keys.len()) {
            let reason = format!("nothing was changed: specify 1 to {max} keys of calls");
            return Ok(refused("malformed", reason));
        }
        if let Some(refusal) = self.catalog.refuse_precopied(application) {
            return Ok(refusal);
        }
        self.trail.clear();
        let (mut found, mut resolved) = (false, false);
        // A second cancellation would delete a result that the first one has just stored.
        let keys: std::collections::BTreeSet<&String> = request.keys.iter().collect();
        for (position, key) in keys.into_iter().enumerate() {
            if let Some(call) = load(&*world.txn, application, key)? {
                found = true;
                resolved |= self.resolve_call((index, position), key, call, request.action, world)?;
            }
        }
        if resolved {
            self.end_commands(world);
            return Ok(Decision::Done { index });
        }
        Ok(if found {
            let reason = "the call was not retried, because it must be sent at most once. Cancel it instead";
            refused("step_refused", reason)
        } else {
            let reason = format!(
                "{application} has no call with that key. It may have ended. List the calls with `seachange call list \
                 {application}`"
            );
            refused("not_found", reason)
        })
    }

    /// Returns `false` if the action is not possible for this call.
    fn resolve_call(
        &mut self,
        at: (Index, usize),
        key: &str,
        call: StoredCall,
        action: Action,
        world: &mut World<'_>,
    ) -> Result<bool, Stop> {
        let result = call.failure.as_ref().map(|failure| failure.result.clone());
        match (action, result, call.route.then.is_some()) {
            (Action::Cancel, None, true) => {
                let reason = GaveUp::Cancelled;
                self.deliver(at, key, call, CallResult::GaveUp { reason }, world)?;
            }
            (Action::Cancel, ..) => self.replace_call(key, Some(&call), None, world)?,
            (Action::Retry, None, _) => self.replace_call(key, Some(&call), Some(call.clone()), world)?,
            (Action::Retry, Some(result), true) => self.deliver(at, key, call, result, world)?,
            (Action::Retry, Some(_), false) => {
                let Some(request) = call.request().filter(|it| !it.at_most_once) else {
                    return Ok(false);
                };
                let again = StoredCall {
                    requested: self.position.time,
                    deadline: TimeMs(self.position.time.0.saturating_add(request.within_ms)),
                    failure: None,
                    ..call.clone()
                };
                self.replace_call(key, Some(&call), Some(again), world)?;
            }
        }
        Ok(true)
    }
}

/// Pauses or resumes calls, or refuses the request.
pub(crate) fn pause(catalog: &mut Catalog, index: Index, request: Pause) -> Decision {
    let control = &mut catalog.cluster.calls;
    match (request.endpoint, request.is_paused) {
        (None, true) => control.is_paused = true,
        (None, false) => {
            control.is_paused = false;
            control.paused_endpoints.clear();
        }
        (Some(name), _) if !is_name(&name) => {
            return refused(
                "malformed",
                "nothing was changed, because the endpoint's name is invalid",
            );
        }
        (Some(_), true) if control.paused_endpoints.len() >= limits::MANIFEST_ITEMS_MAX => {
            let reason = "nothing was changed, because too many endpoints are paused. Pause all calls instead";
            return refused("step_refused", reason);
        }
        (Some(name), true) => drop(control.paused_endpoints.insert(name)),
        (Some(_), false) if control.is_paused => {
            let reason = "the endpoint was not resumed, because all calls are paused. Resume them with `seachange call \
                          resume`";
            return refused("step_refused", reason);
        }
        (Some(name), false) => drop(control.paused_endpoints.remove(&name)),
    }
    Decision::Done { index }
}

impl State {
    /// Returns the reason to refuse a version, if it drops a command that the results of existing calls need.
    #[must_use]
    pub fn obstacle(&self, catalog: &Catalog, manifest: &Manifest, contract: Option<&Contract>) -> Option<String> {
        let (application, nothing) = (&manifest.application, Contract::default());
        let active = &catalog.active_version(application)?.manifest;
        let accepts = |manifest: &Manifest, contract: Option<&Contract>, (command, version): &(String, u16)| {
            let upcasts = contract.unwrap_or(&nothing).upcasts_of(manifest, command, *version);
            upcasts.is_some()
        };
        // After a revert, the active version may lack the command too. That must not block every later version.
        let is_dropped = |then: &&(String, u16)| {
            accepts(active, catalog.contract(application, active.version), then) && !accepts(manifest, contract, then)
        };
        let own = self.routes.keys().filter(|route| route.application == *application);
        let (command, version) = own.filter_map(|route| route.then.as_ref()).find(is_dropped)?;
        Some(format!(
            "version {} of {application} does not accept {command} (payload version {version}), which must receive the \
             results of existing calls. Allowing a breaking change does not help: keep the command or add an upcast, or \
             wait for the calls or cancel them (seachange call list {application})",
            manifest.version
        ))
    }
}
