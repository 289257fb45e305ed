//! A member's report of its progress, which extends the call [`Kind::Clock`](super::frames::Kind::Clock).
//!
//! Released nodes close the connection on an unknown kind of frame, but ignore the body of this call. A node appends a report to
//! the time only if the request has a body. Both sides ignore trailing bytes, so that fields can be added.

use machine::log::codec::{Codec, Error, Reader};
use machine::{Index, Level, Term, record, variants};

/// The parameters of a report.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReportRequest {
    /// See [`Report::requested`] and [`Report::slowest_ms`].
    pub index: Index,
    /// See [`Report::next_term`].
    pub term: Term,
}

record!(ReportRequest { index, term });

/// The entries for which a member has disk space.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Space {
    Exhausted,
    /// Only those that may use the reserve.
    Reserve,
    #[default]
    Ample,
}

variants!(Space { 1 Exhausted {}, 2 Reserve {}, 3 Ample {}, });

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Report {
    pub level: Level,
    /// The last applied entry.
    pub applied: Option<(Index, Term)>,
    /// The entry at the requested index, if it is applied and not yet purged.
    pub requested: Option<(Index, Term)>,
    /// The earliest known committed entry of a term after the requested one.
    pub next_term: Option<(Index, Term)>,
    /// The longest time that the member took to store or apply an entry, from the requested index on.
    pub slowest_ms: u64,
    /// The duration of the last checkpoint, or of the current one if that is longer.
    pub checkpoint_ms: u64,
    /// Whether the member votes and applies entries.
    pub may_lead: bool,
    pub space: Space,
    /// Whether the member leads, rejects ordinary writes, and has accepted entries that are uncommitted or were in flight
    /// to the caller.
    pub needs_reserve: bool,
    /// The size of the entries that the caller lacks, up to the last one that frees disk space. Only the leader sets it.
    pub bytes_until_freed: Option<u64>,
    /// Whether the member is receiving a snapshot, or has yet to compare its rows with the digest.
    pub is_unverified: bool,
    /// The free bytes that the member would lack at the level of file snapshots.
    pub level_shortfall: u64,
}

record!(Report {
    level,
    applied,
    requested,
    next_term,
    slowest_ms,
    checkpoint_ms,
    may_lead,
    space,
    needs_reserve,
    bytes_until_freed,
    is_unverified,
    level_shortfall
});

/// Decodes the member's wall-clock time in milliseconds, and its report unless its release sends none.
pub fn decode_response(bytes: &[u8]) -> Result<(u64, Option<Report>), Error> {
    let mut reader = Reader::new(bytes);
    let wall_ms = u64::decode(&mut reader)?;
    let report = (reader.left() > 0).then(|| Report::decode(&mut reader));
    Ok((wall_ms, report.transpose()?))
}
