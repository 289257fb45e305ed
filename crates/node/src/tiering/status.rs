//! The failures and counters of tiered storage on one node.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64};

use environment::metrics::Counter;
use machine::TimeMs;
use parking_lot::Mutex;
use store::streams::tiering::BlockRef;
use tracing::{info, warn};

use super::Error;
use crate::backup::scrub::Job;

/// An activity whose last failure is reported until it succeeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Activity {
    Probe,
    Read,
    Upload,
    Evict,
    Delete,
    Scrub,
    Copy,
    ScrubCopies,
}

impl Activity {
    fn description(self) -> &'static str {
        match self {
            Activity::Probe => "access the bucket of tiered storage",
            Activity::Read => "read an offloaded segment",
            Activity::Upload => "offload a segment",
            Activity::Evict => "verify an offloaded segment, and therefore retains its local copy",
            Activity::Delete => "delete a trimmed segment from the bucket",
            Activity::Scrub => "scrub the offloaded segments",
            Activity::Copy => "copy offloaded segments to the backup",
            Activity::ScrubCopies => "scrub the backup's copies of offloaded segments",
        }
    }

    /// Returns whether only the leader performs the activity.
    fn is_for_leader(self) -> bool {
        matches!(
            self,
            Activity::Upload | Activity::Delete | Activity::Scrub | Activity::Copy | Activity::ScrubCopies
        )
    }
}

#[derive(Default)]
pub(crate) struct Status {
    errors: Mutex<BTreeMap<Activity, String>>,
    /// Whether this process's last probe has succeeded. Until the first one has, its bucket may be the wrong one.
    pub is_probed: AtomicBool,
    pub uploaded_bytes: Counter,
    pub downloaded_bytes: Counter,
    pub failures: Counter,
    pub repairs: Counter,
    /// The size of the stored segments that have no copy in the backup yet.
    pub uncopied_bytes: AtomicU64,
    pub findings: Mutex<Findings>,
    /// The jobs for the bucket, and for the copies in the backup.
    pub scrub_jobs: [Job; 2],
    /// A block that a read has found missing or damaged since the scrub's last round.
    pub reported: Mutex<Option<BlockRef>>,
}

/// The result of the last round of the leader's scrub.
#[derive(Default)]
pub(crate) struct Findings {
    pub verified: Option<TimeMs>,
    /// The blocks that cannot be read or repaired.
    pub bad: Vec<BlockRef>,
}

impl Status {
    /// Records the result of an activity. Logs a failure unless the previous attempt failed in the same way.
    pub fn record<T>(&self, activity: Activity, result: &Result<T, Error>) {
        let what = activity.description();
        match result {
            Ok(_) if self.errors.lock().remove(&activity).is_some() => info!(what, "tiered storage has recovered"),
            Ok(_) => {}
            Err(error) => {
                self.failures.increment();
                let text = error.to_string();
                if self.errors.lock().insert(activity, text.clone()).as_ref() != Some(&text) {
                    warn!(what, %error, "an operation of tiered storage failed");
                }
            }
        }
    }

    pub fn count_repair(&self, key: &str) {
        self.repairs.increment();
        warn!(key, "repaired a missing or damaged offloaded object");
    }

    pub fn is_failing(&self, activity: Activity) -> bool {
        self.errors.lock().contains_key(&activity)
    }

    /// Describes the first activity that is failing, as a clause that follows the node's name.
    pub fn failure(&self, is_leader: bool) -> Option<String> {
        let errors = self.errors.lock();
        let mut current = errors
            .iter()
            .filter(|(activity, _)| is_leader || !activity.is_for_leader());
        let (activity, error) = current.next()?;
        Some(format!("cannot {}: {error}", activity.description()))
    }
}
