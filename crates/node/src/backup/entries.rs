//! The properties of log entries that a backup needs, without applying them.

use machine::log::codec::{Codec, Reader};
use machine::{Body, ChangeAccess, Entry, RequestView, TimeMs};
use store::log::Record;

use crate::raft;

/// Larger entries carry data, such as modules or imported rows, and are not decoded.
const CONTROL_BYTES_MAX: usize = 256 << 10;

/// Returns the timestamp that the leader assigned. Raft's own entries have none.
pub(super) fn timestamp(record: &Record) -> Option<TimeMs> {
    let mut reader = Reader::new(raft::entry_of(record)?);
    let (_format, _kind) = (reader.byte().ok()?, reader.varint().ok()?);
    TimeMs::decode(&mut reader).ok()
}

/// Returns the body of an entry that does not contain commands.
pub(super) fn control_body(record: &Record) -> Option<Body> {
    let payload = raft::entry_of(record).filter(|payload| !RequestView::is_request_entry(payload))?;
    Some(Entry::from_bytes(payload).ok()?.body.split_requester().1)
}

/// Returns whether a restore to an earlier entry must know about this one.
pub(super) fn affects_earlier(record: &Record) -> bool {
    let body = (record.payload.len() <= CONTROL_BYTES_MAX).then(|| control_body(record));
    match body.flatten() {
        Some(Body::ChangeAccess(change)) => !matches!(
            change,
            ChangeAccess::Give { .. }
                | ChangeAccess::AddToken { .. }
                | ChangeAccess::AddTokenWithSha512 { .. }
                | ChangeAccess::Allow { .. }
        ),
        Some(Body::SkipEntry(_) | Body::PlanSecurity(_) | Body::ChangeRevocation(_) | Body::ChangeAdmission(_)) => true,
        Some(_) | None => false,
    }
}
