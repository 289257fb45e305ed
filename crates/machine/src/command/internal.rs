//! Internal commands, which timers and the results of calls can run, and clients cannot send.

use crate::command::tables::Tables;
use crate::{Catalog, Failure, FailureCode, RequestView};

/// The source of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// Anything outside the application: a request over any protocol, or a row that a migration imports.
    Client,
    /// One of the application's own timers.
    Timer,
    /// The result of one of the application's calls.
    Call,
}

impl Tables<'_> {
    /// Fails if this version marks the command as internal.
    #[inline]
    pub(crate) fn require_public(&self, command: &str) -> Result<(), Failure> {
        match self.contract() {
            Some(contract) if contract.internal.contains(command) => {
                Err(internal_command(&self.version.manifest.application, command))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// Returns whether the command is internal in the version that an automatic revert would restore.
pub(crate) fn was_internal(catalog: &Catalog, request: &RequestView<'_>) -> bool {
    let guard = catalog.guard_of(request.application);
    let previous = guard.and_then(|(change, _)| Tables::before(catalog, change));
    previous.is_some_and(|tables| tables.require_public(request.command).is_err())
}

/// Returns the failure for a client that sends an internal command. The failure is a message and not a
/// [`Cause`](crate::Cause), because a takeover can transfer the reply to a cluster that runs an older release.
#[cold]
fn internal_command(application: &str, command: &str) -> Failure {
    let message = format!(
        "command {command} of {application} was not run, because it is internal: only the application's timers and calls can run it"
    );
    Failure::new(FailureCode::PermissionDenied, message)
}
