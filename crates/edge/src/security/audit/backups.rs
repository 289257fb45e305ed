//! Records requested backups in the audit stream.

use axum::http::HeaderMap;
use environment::timeout;
use machine::{Action, BackupKind, Body, Decision, Feature, RequestBackup, Right};

use crate::authenticator::permission_error;
use crate::codes::ApiError;
use crate::limits::CATCH_UP_TIME_MAX;
use crate::principal::principal_of;
use crate::service::Api;

/// Records that the request's principal is about to download this node's data.
///
/// A backup matters most when the cluster is failing. If the entry cannot be committed in time, the request is therefore
/// recorded in this node's log instead, and proceeds.
///
/// # Errors
/// Returns an error if apply finds that the principal has lost the permission.
pub(crate) async fn record_backup(api: &Api, headers: &HeaderMap, kind: BackupKind) -> Result<(), ApiError> {
    if !api.cluster.catalog().has(Feature::BackupAudit) {
        return Ok(());
    }
    let (principal, node) = (principal_of(headers), api.cluster.status().node);
    let entry = Body::RequestBackup(RequestBackup { node, kind }).requested_by(principal.clone());
    let reason = match timeout(&api.environment, CATCH_UP_TIME_MAX, super::propose(api, entry)).await {
        Ok(Ok(Decision::Refused {
            code: "permission_denied",
            ..
        })) => return Err(permission_error(&principal, &Action::to(Right::Backup))),
        Ok(Ok(Decision::Refused { reason, .. })) => reason,
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the entry was not committed in time".to_owned(),
    };
    tracing::warn!(
        principal = principal.name(),
        from = principal.from,
        reason,
        "a requested backup may be missing from the audit stream"
    );
    Ok(())
}
