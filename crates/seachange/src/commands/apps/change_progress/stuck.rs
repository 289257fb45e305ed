//! Explains why a change cannot switch without intervention.

use client::wire::{Blocker, ChangeRecord, RehearsalRecord, Stage, VerifiedRecord};

use crate::cli::compat;
use crate::cli::exit::CliError;

/// A change that cannot switch without intervention.
pub(crate) struct Stuck {
    id: u64,
    cause: Cause,
}

enum Cause {
    /// Two nodes got different results from this version in the rehearsal.
    Nondeterministic { version: u32 },
    /// The rehearsal or the verification has found this problem, which the operator can accept.
    NeedsDecision(String),
    /// Stored rows are incompatible with the new version.
    UnfitRows(Blocker),
    /// A node cannot run the new version, usually because the module is faulty.
    NodeNotReady(String),
    /// The switch would undo a later release.
    Passed,
}

impl Stuck {
    /// Returns `None` if the change can still switch automatically, or no longer waits for its switch.
    pub fn of(record: &ChangeRecord) -> Option<Stuck> {
        if !matches!(record.stage, Stage::Preparing | Stage::Ready) {
            return None;
        }
        let rehearsal = record.rehearsal.as_ref();
        let cause = rehearsal
            .and_then(|rehearsal| failed_rehearsal(record, rehearsal))
            .or_else(|| record.verified.iter().find_map(failed_verification))
            .or_else(|| unfit_rows(record))
            .or_else(|| node_not_ready(record))
            .or_else(|| is_passed(record).then_some(Cause::Passed))?;
        Some(Stuck { id: record.id, cause })
    }

    /// Describes the problem for a change that is aborted because of it: in the past tense, and without advice.
    pub fn describe_aborted(&self) -> String {
        match &self.cause {
            Cause::UnfitRows(blocker) => format!("change {} was blocked: {}", self.id, compat::unfit_rows(blocker)),
            Cause::Nondeterministic { .. } | Cause::NeedsDecision(_) | Cause::NodeNotReady(_) | Cause::Passed => {
                self.describe("was blocked")
            }
        }
    }

    fn describe(&self, blocked: &str) -> String {
        let id = self.id;
        match &self.cause {
            Cause::Nondeterministic { version } => format!(
                "change {id} cannot switch: two nodes got different results for the same commands, so version \
                 {version} is not deterministic"
            ),
            Cause::NeedsDecision(problem) | Cause::NodeNotReady(problem) => {
                format!("change {id} {blocked}, because {problem}")
            }
            Cause::UnfitRows(blocker) => format!("change {id} {blocked}: {}", blocker.what),
            Cause::Passed => {
                format!("change {id} {blocked}, because it would undo a release that was deployed during its backfill")
            }
        }
    }

    fn remedy(&self) -> String {
        let id = self.id;
        match self.cause {
            Cause::Nondeterministic { .. } => format!("To abort, run: seachange change abort {id}"),
            Cause::NeedsDecision(_) => format!(
                "Inspect: seachange change show {id}    Accept: seachange change approve {id}    Reject: seachange \
                 change abort {id}"
            ),
            Cause::Passed => format!(
                "Deploy a later version with the same migrations and indexes, which takes the backfill over. To abort: \
                 seachange change abort {id}"
            ),
            Cause::UnfitRows(_) => format!(
                "The change continues once these rows are fixed: seachange change watch {id}    To abort: seachange \
                 change abort {id}"
            ),
            Cause::NodeNotReady(_) => format!(
                "If the module is faulty, abort: seachange change abort {id}    If the node is faulty, fix it, and \
                 follow the change with: seachange change watch {id}"
            ),
        }
    }
}

impl From<Stuck> for CliError {
    fn from(stuck: Stuck) -> CliError {
        CliError::failed(stuck.describe("is blocked"), stuck.remedy()).with_code("change_stuck")
    }
}

/// Returns a cause if the rehearsal found nondeterminism, a trap, or more differences than allowed.
fn failed_rehearsal(record: &ChangeRecord, rehearsal: &RehearsalRecord) -> Option<Cause> {
    if rehearsal.unlike {
        return Some(Cause::Nondeterministic { version: record.to });
    }
    let max = rehearsal.asked.differences_max.unwrap_or(0);
    if rehearsal.approved || rehearsal.passed || (rehearsal.differed <= max && rehearsal.trapped == 0) {
        return None;
    }
    let failed = match rehearsal.trapped {
        0 => String::new(),
        failed => format!(", and on {failed} of them only the new version failed"),
    };
    let first = rehearsal.samples.first();
    let first = first.map_or_else(String::new, |sample| format!("; the first difference: {}", sample.what));
    Some(Cause::NeedsDecision(format!(
        "{} of {} commands had different results in its rehearsal{failed}{first}",
        rehearsal.differed, rehearsal.commands
    )))
}

fn failed_verification(rows: &VerifiedRecord) -> Option<Cause> {
    if rows.failed == 0 || rows.approved {
        return None;
    }
    let first = rows.samples.first();
    let first = first.map_or_else(String::new, |row| format!("; the first is {}: {}", row.key, row.why));
    Some(Cause::NeedsDecision(format!(
        "{} of {} stored rows did not survive conversion to the new shape and back{first}",
        rows.failed, rows.rows
    )))
}

/// Returns whether a later release has passed the change during its backfill.
pub(crate) fn is_passed(record: &ChangeRecord) -> bool {
    record.blockers.iter().any(|blocker| blocker.code == "passed")
}

fn unfit_rows(record: &ChangeRecord) -> Option<Cause> {
    let blocker = record.blockers.iter().find(|blocker| blocker.code == "unfit_rows")?;
    Some(Cause::UnfitRows(blocker.clone()))
}

fn node_not_ready(record: &ChangeRecord) -> Option<Cause> {
    let node = record.readiness.iter().find(|node| !node.ready)?;
    let reason = node.reason.as_deref()?;
    Some(Cause::NodeNotReady(format!(
        "{} cannot run version {} of {}: {reason}",
        node.name, record.to, record.application
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aborted_change_gets_no_advice() {
        let blocker = Blocker {
            node: None,
            name: None,
            since_ms: 0,
            code: "unfit_rows".to_owned(),
            what: "2 rows do not fit: update or delete those rows".to_owned(),
        };
        let stuck = Stuck {
            id: 7,
            cause: Cause::UnfitRows(blocker),
        };
        assert_eq!(stuck.describe_aborted(), "change 7 was blocked: 2 rows do not fit");
        let expected = "change 7 is blocked: 2 rows do not fit: update or delete those rows";
        assert_eq!(CliError::from(stuck).what, expected);
    }

    #[test]
    fn quoted_user_data_is_not_cut() {
        let problem = r#"1 row failed; the first is "todo: update or delete""#;
        let stuck = Stuck {
            id: 7,
            cause: Cause::NeedsDecision(problem.to_owned()),
        };
        assert_eq!(
            stuck.describe_aborted(),
            format!("change 7 was blocked, because {problem}")
        );
    }
}
