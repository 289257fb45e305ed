//! Interprets the messages of nodes, where a release sends or stores no field for the information. Errors of releases up
//! to 0.3.0 have no `reason`.

use client::RequestError;
use client::wire::{Blocker, ChangeEvent, ErrorBody, PlanCheck, Problem, TlsRequest};
use machine::PlanSecurity;

/// Returns whether a collection's rule was rejected because it would expire documents earlier.
pub(crate) fn is_expiry_shortened(failed: &RequestError) -> bool {
    match &failed.reason {
        Some(reason) => reason == ErrorBody::EXPIRY_SHORTENED,
        None => failed.to_string().contains("?shorten_expiry=true"),
    }
}

/// Returns whether a TLS change was rejected because the cluster already has those settings.
pub(crate) fn is_tls_unchanged(failed: &RequestError) -> bool {
    match &failed.reason {
        Some(reason) => reason == TlsRequest::UNCHANGED,
        None => failed.to_string().contains(PlanSecurity::UNCHANGED),
    }
}

/// Returns a problem's message without its closing statement that the request had no effect.
pub(crate) fn without_outcome(problem: &Problem) -> &str {
    problem.detail.trim_end_matches("; the request had no effect")
}

/// Returns whether the `last_error` of a call says that the call is held, and not that an attempt has failed.
pub(crate) fn is_held(last_error: &str) -> bool {
    last_error.starts_with("held ")
}

/// Returns whether the error of a backup job says that the bucket has rejected the credentials for an upload.
pub(crate) fn is_upload_denied(error: &str) -> bool {
    error.starts_with("cannot upload") && objects::is_denial(error)
}

/// Returns whether an event confirms its change. Events of level 1 have no dedicated code.
pub(crate) fn is_confirmation(event: &ChangeEvent) -> bool {
    event.code == "confirmed" || event.what.starts_with("confirmed")
}

/// Returns whether an event quotes the `reason` of an abort. The released [`ChangeEvent`] cannot gain a field for it.
pub(crate) fn has_abort_reason(event: &ChangeEvent, reason: &str) -> bool {
    event.what.contains(reason)
}

/// Returns the description of an `unfit_rows` blocker without its advice. The released [`Blocker`] cannot gain a field
/// for it.
pub(crate) fn unfit_rows(blocker: &Blocker) -> &str {
    let parts = blocker.what.rsplit_once(": update or delete");
    parts.map_or(&blocker.what, |(problem, _)| problem)
}

/// Returns the first sentence of a failed check. The later sentences are advice.
pub(crate) fn check_problem(check: &PlanCheck) -> &str {
    check.what.split_once(". ").map_or(&check.what, |(problem, _)| problem)
}
