//! Follows the progress of a change. Prints its events as lines and, on a terminal, shows a live status panel.

mod panel;
mod stuck;

use std::collections::BTreeMap;
use std::time::Duration;

use client::Admin;
use client::wire::{ChangeRecord, HealthCode, Stage};
use environment::{Environment, Instant, TimedOut, timeout};
pub use server::operator::explanation::contact_lost;

pub(crate) use self::stuck::{Stuck, is_passed};
use crate::cli::connection::explain;
use crate::cli::exit::CliError;
use crate::cli::output::{self, Panel};
use crate::cli::style::paint_error;
use crate::cli::waiter::Waiter;
use crate::commands::cluster::health;

/// Time without progress after which a change's blockers are shown. Most blockers clear sooner.
const BLOCKER_DELAY: Duration = Duration::from_secs(1);
/// The minimum time between two lines about the same blocker, if the output is not a terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Follows a change, and prints each of its events once.
#[derive(Debug)]
pub struct Watch {
    environment: Environment,
    output_mode: OutputMode,
    give_up_when_stuck: bool,
    /// Whether the change is known to exist, because a record of it was received or its plan was acknowledged.
    is_known: bool,
    events_shown: usize,
    blockers_shown: ShownBlockers,
    panel: Panel,
}

/// The last line printed for each blocker, and its time.
#[derive(Debug, Default)]
struct ShownBlockers(BTreeMap<(Option<u64>, String), (String, Instant)>);

impl ShownBlockers {
    /// Returns whether to print a blocker: it is new, or its numbers have changed and [`PROGRESS_INTERVAL`] has passed.
    fn admit(&mut self, node: Option<u64>, text: &str, now: Instant) -> bool {
        let key = (node, without_digits(text));
        let last = self.0.get(&key);
        let is_due = last.is_none_or(|(shown, at)| shown != text && now - *at >= PROGRESS_INTERVAL);
        if is_due {
            self.0.insert(key, (text.to_owned(), now));
        }
        is_due
    }
}

/// The output mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutputMode {
    /// No output.
    Nothing,
    /// Human-readable lines.
    Lines,
    /// One JSON object per record.
    Json,
}

impl OutputMode {
    /// Returns `Json` if `json` is set, and `Lines` otherwise.
    #[must_use]
    pub fn json_if(json: bool) -> OutputMode {
        if json { OutputMode::Json } else { OutputMode::Lines }
    }
}

impl Watch {
    /// Creates a watch that has not printed anything yet.
    #[must_use]
    pub fn new(shown: OutputMode, environment: &Environment) -> Watch {
        Watch {
            environment: environment.clone(),
            output_mode: shown,
            give_up_when_stuck: false,
            is_known: false,
            events_shown: 0,
            blockers_shown: ShownBlockers::default(),
            panel: Panel::new(shown != OutputMode::Lines),
        }
    }

    /// Creates a watch for an installation or upgrade that was just planned, which fails if the change is stuck.
    #[must_use]
    pub fn deployment(json: bool, environment: &Environment) -> Watch {
        let watch = Watch::new(OutputMode::json_if(json), environment);
        watch.of_planned().give_up_when_stuck()
    }

    /// Makes the watch fail instead of waiting if the change needs intervention, for example because a node cannot run
    /// the new version.
    #[must_use]
    pub fn give_up_when_stuck(mut self) -> Watch {
        self.give_up_when_stuck = true;
        self
    }

    /// Marks the change as known to exist, because its plan was just acknowledged.
    #[must_use]
    pub fn of_planned(mut self) -> Watch {
        self.is_known = true;
        self
    }

    /// Follows the change until `done` returns true for a record, and returns that record.
    ///
    /// # Errors
    /// The change ended without satisfying `done`, it is stuck (see [`Watch::give_up_when_stuck`]), or the cluster did
    /// not respond.
    pub async fn until(
        mut self,
        admin: &Admin,
        change: u64,
        done: impl Fn(&ChangeRecord) -> bool,
    ) -> anyhow::Result<ChangeRecord> {
        let waiter = Waiter::change(admin, &self.environment, change).await;
        let mut records = admin.watch_change(change);
        let mut may_explain_pause = self.output_mode == OutputMode::Lines;
        // A node at its connection limit accepts no watch, so poll until the first record has arrived.
        let mut is_polling = true;
        'records: loop {
            let next = match timeout(&self.environment, BLOCKER_DELAY, records.next()).await {
                Ok(next) => {
                    is_polling = false;
                    next.map_err(|error| self.stopped(&waiter, error))?
                }
                Err(TimedOut) => 'poll: {
                    let now = admin.change(change).await;
                    let now = now.map_err(|error| self.stopped(&waiter, error))?;
                    if is_polling && (done(&now) || now.stage.is_final()) {
                        break 'poll Some(now);
                    }
                    if let Some(stuck) = Stuck::of(&now).filter(|_| self.give_up_when_stuck) {
                        return Err(CliError::from(stuck).into());
                    }
                    if now.blockers.is_empty() && std::mem::take(&mut may_explain_pause) {
                        self.explain_pause(admin).await?;
                    }
                    if self.panel.is_visible() {
                        self.draw(&now);
                        continue 'records;
                    }
                    self.show_blockers(&now)?;
                    // A rehearsal can make progress without the cluster sending a new change record, so keep polling.
                    let is_rehearsing = now.rehearsal.is_some() && now.switch_index.is_none();
                    if is_polling
                        || ((self.output_mode == OutputMode::Lines || self.give_up_when_stuck) && is_rehearsing)
                    {
                        continue 'records;
                    }
                    records.next().await.map_err(|error| self.stopped(&waiter, error))?
                }
            };
            let Some(record) = next else { break };
            self.is_known = true;
            self.show(&record)?;
            if done(&record) {
                return Ok(record);
            }
            if record.stage.is_final() {
                return Err(ended(&record).into());
            }
        }
        let what = format!("the node stopped reporting the progress of change {change}");
        let remedy = format!("To resume watching, run: seachange change watch {change}");
        Err(CliError::failed(what, remedy).into())
    }

    /// Reports the pause of a restored cluster, which stops changes without being one of their blockers.
    async fn explain_pause(&self, admin: &Admin) -> anyhow::Result<()> {
        let causes = health::countdowns(admin, HealthCode::ClusterPaused);
        match timeout(&self.environment, BLOCKER_DELAY, causes).await {
            Ok(causes) if !causes.is_empty() => self
                .panel
                .above("waiting for `seachange resume`: the cluster is paused"),
            Ok(_) | Err(TimedOut) => Ok(()),
        }
    }

    fn stopped(&self, waiter: &Waiter, error: client::Error) -> anyhow::Error {
        if self.is_known {
            waiter.explain(error)
        } else {
            explain(error).into()
        }
    }

    fn show(&mut self, record: &ChangeRecord) -> anyhow::Result<()> {
        match self.output_mode {
            OutputMode::Nothing => {}
            OutputMode::Json => output::json(record)?,
            OutputMode::Lines => {
                for event in record.history.iter().skip(self.events_shown) {
                    self.panel
                        .above(format!("{:>8}  {}", event.index, output::one_line(&event.what)))?;
                }
                self.events_shown = record.history.len();
                self.draw(record);
                // During a rehearsal, new records arrive continuously, so the timeout that normally shows the blockers
                // never expires. Show them here instead.
                if record.rehearsal.is_some() && !self.panel.is_visible() {
                    self.show_blockers(record)?;
                }
            }
        }
        Ok(())
    }

    fn draw(&self, record: &ChangeRecord) {
        let now_ms = self.environment.clock.wall_ms();
        self.panel
            .show(output::joined(&panel::lines(record, now_ms, paint_error)));
    }

    fn show_blockers(&mut self, record: &ChangeRecord) -> anyhow::Result<()> {
        if self.output_mode != OutputMode::Lines {
            return Ok(());
        }
        let now = self.environment.clock.now();
        for blocker in &record.blockers {
            if self.blockers_shown.admit(blocker.node, &blocker.what, now) {
                output::line(format!("   waits  {}", output::one_line(&blocker.what)))?;
            }
        }
        Ok(())
    }
}

/// Strips digits, so that a blocker is recognized as the same one when only its duration or counts change.
fn without_digits(text: &str) -> String {
    text.replace(|c: char| c.is_ascii_digit(), "")
}

fn ended(record: &ChangeRecord) -> CliError {
    let last = record.history.last().map_or("", |event| event.what.as_str());
    let what = format!("change {} is {}: {last}", record.id, record.stage);
    let remedy = match record.stage {
        Stage::Aborted => "The switch did not happen. Fix the reported problem, and plan the change again.",
        Stage::Reverted => "The previous version is active again.",
        Stage::Finalized | Stage::Preparing | Stage::Ready | Stage::Switched => "",
    };
    CliError::failed(what, remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_lines_are_rate_limited() {
        let mut shown = ShownBlockers::default();
        let mut admit = |text, seconds| shown.admit(None, text, Instant(Duration::from_secs(seconds)));
        assert!(admit("0 of 400 commands", 0));
        assert!(!admit("60 of 400 commands", 4));
        assert!(admit("a different blocker", 4));
        assert!(admit("75 of 400 commands", 5));
        assert!(!admit("90 of 400 commands", 6));
        assert!(!admit("75 of 400 commands", 60), "there is no progress");
    }
}
