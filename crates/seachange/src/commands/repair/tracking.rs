//! Follows the log for a plan: the correct rows, and the repairs and compensations that have been made.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use environment::Environment;
use machine::repair::RepairRange;
use machine::replay::{Author, Divergence, EmittedEvent, RowChange};
use machine::{Digest, Index, Outcome, RequestView, Version};
use node::replay::{Candidate, Replay, Step};
use serde_json::json;

use super::file::{Fixed, Irreversible, Plan};
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::{CliError, Exit};
use crate::cli::output::JsonObject;
use crate::commands::apps::package::Package;
use crate::commands::history::{History, Point, with_content};
use crate::commands::storage::replay::explain;
use crate::commands::storage::replay::show::outcome_json;

/// The number of commands with irreversible effects that a plan lists. Refused ones are always listed.
const LISTED_MAX: usize = 10_000;

pub(super) type RowName = (String, Bytes);

pub(super) struct Tracking {
    pub history: History,
    pub found: Found,
}

#[derive(Default)]
pub(super) struct Found {
    pub irreversible: Irreversible,
    pub refused: BTreeSet<u64>,
    /// The index, range and rows of each repair.
    pub repairs: Vec<(Index, RepairRange, BTreeSet<RowName>)>,
    /// The range and name of each applied compensation.
    pub compensations: Vec<(RepairRange, String)>,
    is_removed: bool,
}

/// Reads the fixed code of an application.
pub(super) fn read_fixed(directory: &Path, application: &str) -> anyhow::Result<(Candidate, Fixed)> {
    let candidate = Package::read(directory, false)?.into_candidate()?;
    if candidate.manifest.application != application {
        let what = format!(
            "{} has a version of {}, not of {application}",
            directory.display(),
            candidate.manifest.application
        );
        return Err(CliError::usage(what, "").into());
    }
    let programs = Vec::from_iter(
        candidate
            .contract
            .upcasts
            .iter()
            .map(|it| (&it.command, it.from, it.to, &it.program)),
    );
    let module = Digest::of(candidate.module.as_deref().unwrap_or_default()).to_string();
    let digest = Digest::of(&serde_json::to_vec(&(module, &candidate.contract.config, programs))?).to_string();
    let directory = std::path::absolute(directory)?;
    Ok((candidate, Fixed { directory, digest }))
}

pub(super) fn blocked(what: impl Into<String>, remedy: impl Into<String>) -> anyhow::Error {
    CliError::new(Exit::Blocked, what, remedy).into()
}

impl Tracking {
    /// Replays the log up to the entry `after`, and observes the application from there on.
    pub async fn start(mut history: History, application: &str, after: Index) -> anyhow::Result<Tracking> {
        history.advance_to(Point::Index(after)).await?;
        if history.replay.applied() < after {
            return Err(blocked(
                format!("the log ends before entry {after}"),
                "Check that the plan is for this cluster.",
            ));
        }
        history.replay.observe(application);
        Ok(Tracking {
            history,
            found: Found::default(),
        })
    }

    /// Like [`Tracking::start`], on the cluster that a plan was made for.
    pub async fn of_plan(
        plan: &Plan,
        after: Index,
        flags: &ClusterFlags,
        environment: &Environment,
    ) -> anyhow::Result<Tracking> {
        let history = History::open(flags, None, Some(Point::Index(after)), environment).await?;
        if format!("{:016x}", history.cluster.0) != plan.cluster {
            return Err(blocked(
                format!(
                    "the plan is for cluster {}, not for {:016x}",
                    plan.cluster, history.cluster.0
                ),
                "",
            ));
        }
        Tracking::start(history, &plan.application, after).await
    }

    pub fn correct(&mut self, range: RepairRange, release: u32, fixed: &Candidate) -> Result<(), CliError> {
        self.history
            .replay
            .correct(range, Version(release), fixed)
            .map_err(|error| explain(&error))
    }

    pub async fn catch_up(&mut self) -> anyhow::Result<()> {
        self.history
            .catch_up(&mut |step, replay| self.found.add(&step, replay))
            .await?;
        if self.found.is_removed {
            return Err(blocked(
                "the application has been removed since the start of the range",
                "",
            ));
        }
        Ok(())
    }

    pub fn corrected_rows(&mut self) -> anyhow::Result<Vec<RowChange>> {
        let rows = self.history.replay.corrected_rows();
        rows.map_err(|reason| blocked(format!("the correct rows cannot be computed: {reason}"), ""))
    }
}

impl Found {
    fn add(&mut self, step: &Step, replay: &mut Replay) {
        let application = replay.observer().application.clone();
        self.is_removed |= replay.catalog().active_version(&application).is_none();
        let observer = replay.observer();
        for writes in observer.writes.drain(..) {
            if let Author::Repair(range) = writes.author {
                self.repairs.push((
                    step.index,
                    range,
                    writes.rows.into_iter().map(|it| (it.table, it.key)).collect(),
                ));
            }
        }
        for divergence in observer.correction.iter_mut().flat_map(|it| it.divergences.drain(..)) {
            self.add_divergence(&divergence);
        }
        let requests = RequestView::all(&step.payload).ok().flatten().unwrap_or_default();
        for (request, reply) in requests.iter().zip(&step.replies) {
            let key = request
                .request_key
                .filter(|_| request.application == application && matches!(reply.outcome, Outcome::Applied(_)));
            self.compensations.extend(
                key.and_then(RepairRange::of_compensation)
                    .map(|(range, name)| (range, name.to_owned())),
            );
        }
    }

    fn add_divergence(&mut self, divergence: &Divergence) {
        let is_refused = divergence
            .outcomes
            .as_ref()
            .is_some_and(|(_, outcome)| !matches!(outcome, Outcome::Applied(_)));
        self.refused.extend(is_refused.then_some(divergence.index.0));
        let totals = &mut self.irreversible;
        totals.replies += u64::from(divergence.outcomes.is_some());
        totals.events += u64::from(divergence.events.is_some());
        totals.calls += u64::from(divergence.has_other_calls);
        totals.timers += u64::from(divergence.has_other_timers);
        let listed = (is_refused || totals.commands.len() < LISTED_MAX)
            .then(|| serde_json::value::to_raw_value(&describe(divergence)?));
        match listed {
            Some(Ok(listed)) => totals.commands.push(listed),
            Some(Err(_)) | None => totals.omitted += 1,
        }
    }
}

fn describe(divergence: &Divergence) -> serde_json::Result<JsonObject> {
    let Divergence {
        index,
        position,
        command,
        ..
    } = divergence;
    let (calls, timers) = (divergence.has_other_calls, divergence.has_other_timers);
    let mut object = JsonObject::of(
        &json!({"index": index.0, "position": position, "command": command, "calls_differ": calls, "timers_differ": timers}),
    )?;
    if let Some((was, correct)) = &divergence.outcomes {
        object = object
            .with("reply", &outcome_json(*index, was)?)?
            .with("correct_reply", &outcome_json(*index, correct)?)?;
    }
    if let Some((were, correct)) = &divergence.events {
        let event = |(stream, key, value): &EmittedEvent| {
            with_content(
                JsonObject::of(&json!({"stream": stream, "key": key.as_deref().map(String::from_utf8_lossy)}))?,
                "value",
                value,
            )
        };
        let [were, correct] = [were, correct].map(|events| events.iter().map(event).collect::<Result<Vec<_>, _>>());
        object = object.with("events", &were?)?.with("correct_events", &correct?)?;
    }
    Ok(object)
}
