//! The progress of this node's erasure, for health and metrics.

use std::path::PathBuf;

use machine::{Catalog, NodeId, Problem, ProblemKind, TimeMs};
use parking_lot::Mutex;
use store::streams::StreamReader;

use super::trims::{self, OverdueTrim};
use crate::streams::retention::Retention;

/// The number of streams that health names. A topic can have thousands of partitions.
const REPORTED_TRIMS_MAX: usize = 10;

/// The reason why a pass is not complete.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("it has not applied a recent round of erasure, so check that it has a leader and is not parked or paused")]
    NoRound,
    #[error("its state files are still being rewritten, so check the speed and the free space of its disk")]
    Rewrite,
    #[error(
        "a majority of the standbys lacks entries that a promotion would lose, so restore the standbys or their link"
    )]
    Standbys,
    #[error("its log awaits the continuous backup, so repair the backup")]
    Backup,
    #[error("a member still needs its log or its snapshot")]
    Member,
    #[error("its old log segments have not been deleted yet")]
    Purge,
    #[error("a download, an upload or a read view still uses its old files")]
    Reader,
    #[error("{} may have the only copy of some data, so delete that directory if you do not need it", .0.display())]
    SetAside(PathBuf),
    #[error("{0}")]
    Failed(String),
}

pub(crate) struct Status {
    /// It is empty until the task has read its record.
    passes: Mutex<Option<(TimeMs, Obstacle)>>,
    retention: Retention,
}

impl Status {
    pub fn new(retention: Retention) -> Status {
        Status {
            passes: Mutex::default(),
            retention,
        }
    }

    pub(super) fn publish(&self, erased: TimeMs, obstacle: Obstacle) {
        *self.passes.lock() = Some((erased, obstacle));
    }

    /// Returns the time for which this node may have stored a deleted value, if an erasure time is set.
    pub fn age_ms(&self, catalog: &Catalog, streams: &StreamReader, now: TimeMs) -> Option<u64> {
        let trims = trims::overdue(streams, self.retention, catalog, now);
        self.pass_age_ms(catalog, now)
            .max(trims.first().map(|trim| trim.age_ms))
    }

    fn pass_age_ms(&self, catalog: &Catalog, now: TimeMs) -> Option<u64> {
        let erased = self.passes.lock().as_ref()?.0;
        Some(now.0.saturating_sub(erased.max(catalog.erasure?.since).0))
    }

    pub fn problems(&self, catalog: &Catalog, streams: &StreamReader, node: NodeId, now: TimeMs) -> Vec<Problem> {
        let is_overdue = self.pass_age_ms(catalog, now) > catalog.erasure_ms();
        let own = self.passes.lock().as_ref().filter(|_| is_overdue).map(|(_, obstacle)| {
            let name = catalog.node_name(node);
            format!("node {name} may store values that were deleted more than erasure-seconds ago: {obstacle}")
        });
        let migrations = catalog.overdue_migrations(now).map(|(application, change)| {
            format!(
                "change {change} of {application} has retained replaced values for its revert for more than \
                 erasure-seconds: finalize it"
            )
        });
        let conversions = catalog.overdue_conversions(now).map(|collection| {
            format!(
                "the conversion of collection {collection} has retained replaced values for its revert for more than \
                 erasure-seconds: finalize it"
            )
        });
        let trims = trims::overdue(streams, self.retention, catalog, now);
        let trims = trims.iter().take(REPORTED_TRIMS_MAX).map(OverdueTrim::message);
        let messages = own.into_iter().chain(migrations).chain(conversions).chain(trims);
        messages
            .map(|message| ProblemKind::ErasureOverdue.with(message))
            .collect()
    }
}
