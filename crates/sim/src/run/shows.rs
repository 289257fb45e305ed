//! The conditions that scripts wait for, and the output of `show`. The output contains no indexes or times, so that
//! recordings stay stable.

use machine::{Catalog, TimeMs};
use seachange::commands::cluster::status;

use super::Run;
use crate::fleet::FIRST;
use crate::oracles::watch::Finding;
use crate::script::{Condition, Topic};
use crate::world::{Nanos, SECOND};

/// The time limit for the operator's `status` command.
const STATUS_MAX: Nanos = 70 * SECOND;

impl Run {
    /// Returns whether a condition that a script waits for is met.
    pub(super) fn is_met(&self, condition: &Condition) -> bool {
        let status = |who| {
            self.resolve(who)
                .and_then(|number| self.fleet.machine(number)?.status())
        };
        match condition {
            Condition::Leader => self.fleet.leader(FIRST).is_some(),
            Condition::Serving(who) => status(*who).is_some(),
            Condition::Parked(who) => status(*who).is_some_and(|status| status.parked.is_some()),
            Condition::Applying(who) => {
                let machine = self.resolve(*who).and_then(|number| self.fleet.machine(number));
                let committed = machine.map(|machine| self.committed(machine.founder));
                status(*who).is_some_and(|status| status.parked.is_none() && Some(status.applied) >= committed)
            }
            Condition::Stopped(who) => {
                let machine = self.resolve(*who).and_then(|number| self.fleet.machine(number));
                machine.is_some_and(|machine| machine.unrequested_exit().is_some())
            }
            Condition::Change(application, stage) => {
                let last = self.last_change(application);
                last.is_some_and(|(name, _)| name == stage.name())
            }
            Condition::Agreement => self.agrees(),
            Condition::ServedBySecond(is_second) => {
                self.serving() == Some(if *is_second { self.second_founder() } else { None }.unwrap_or(FIRST))
            }
            Condition::Workloads(count) => self.workloads.have_completed(*count),
            Condition::Following => self.follows(),
            Condition::Acknowledged(count) => self.shared.history.lock().acknowledged >= *count,
        }
    }

    /// Returns the output lines for a `show` statement.
    pub(super) fn show(&mut self, topic: &Topic) -> Result<Vec<String>, Finding> {
        let lines = match topic {
            Topic::Versions => self.of_each(|catalog| {
                let versions = catalog.applications.iter().map(|(name, application)| {
                    let version = application
                        .active
                        .map_or_else(|| "none".to_owned(), |it| it.to_string());
                    format!("{name} {version}")
                });
                versions.collect::<Vec<_>>().join(", ")
            }),
            Topic::Parked => self.each(|run, number| {
                let status = run.fleet.machine(number)?.status()?;
                Some(without_numbers(&status.parked?))
            }),
            Topic::Stopped => self.each(|run, number| {
                let reason = run.fleet.machine(number)?.unrequested_exit()?;
                Some(without_numbers(&reason))
            }),
            Topic::Change(application) => match self.last_change(application) {
                Some((stage, blockers)) => {
                    let mut lines = vec![stage];
                    lines.extend(blockers.into_iter().map(|blocker| format!("blocked: {blocker}")));
                    lines
                }
                None => vec!["no change".to_owned()],
            },
            Topic::Streams => self.each(|run, number| {
                let cluster = run.fleet.machine(number)?.observed.lock().cluster.clone()?;
                let streams = cluster.streams().into_iter();
                let shown = streams.map(|(name, status)| match status.start.0 {
                    0 => format!("{name} whole"),
                    _ => format!("{name} trimmed"),
                });
                Some(shown.collect::<Vec<_>>().join(", "))
            }),
            Topic::Leader => vec![
                self.fleet
                    .leader(FIRST)
                    .map_or("no leader", |_| "a leader exists")
                    .to_owned(),
            ],
            Topic::Takeovers => self.takeovers(),
            Topic::Elections => {
                let term = self.term();
                let elected = std::mem::replace(&mut self.term_shown, term) != term;
                vec![if elected { "an election occurred" } else { "none" }.to_owned()]
            }
            Topic::Levels => self.of_each(|catalog| catalog.cluster.level.to_string()),
            Topic::Errors => self.shared.history.lock().errors.keys().cloned().collect(),
            Topic::Status => {
                let (admin, environment) = (self.operator.admin().clone(), self.operator_process.environment.clone());
                let request = async move { status::problems(&admin, &environment).await };
                match self.run_as_operator(STATUS_MAX, request)? {
                    Some(Ok(problems)) if problems.is_empty() => vec!["no problems".to_owned()],
                    Some(Ok(problems)) => problems.iter().map(|problem| without_numbers(problem)).collect(),
                    Some(Err(error)) => vec![without_numbers(&format!("{error:#}").replace('\n', " "))],
                    None => vec!["no response".to_owned()],
                }
            }
            Topic::Verdict => {
                self.settle_and_check()?;
                vec!["all checks passed".to_owned()]
            }
        };
        Ok(lines)
    }

    /// Returns the highest term of any node.
    pub(super) fn term(&self) -> machine::Term {
        let statuses = self
            .numbers()
            .into_iter()
            .filter_map(|number| self.fleet.machine(number)?.status());
        statuses.map(|status| status.term).max().unwrap_or_default()
    }

    fn each(&self, line: impl Fn(&Run, u8) -> Option<String>) -> Vec<String> {
        let lines = self.numbers().into_iter();
        lines
            .filter_map(|number| Some(format!("{number}: {}", line(self, number)?)))
            .collect()
    }

    fn of_each(&self, line: impl Fn(&Catalog) -> String) -> Vec<String> {
        self.each(|run, number| {
            let cluster = run.fleet.machine(number)?.observed.lock().cluster.clone()?;
            Some(line(&cluster.catalog()))
        })
    }

    /// Returns the stage and blockers of an application's last change.
    fn last_change(&self, application: &str) -> Option<(String, Vec<String>)> {
        let catalog = self.any_cluster()?.catalog();
        let mut upgrades = catalog.upgrades();
        let (id, change, _) = upgrades.rfind(|(_, _, upgrade)| upgrade.application == application)?;
        let blockers = machine::change::report(&catalog, id, TimeMs(0)).blockers;
        let waits = blockers
            .into_iter()
            .map(|blocker| without_numbers(&blocker.kind.to_string()));
        Some((format!("{:?}", change.stage).to_lowercase(), waits.collect()))
    }
}

/// Replaces each number with `#`, because numbers change with almost any edit and would make recordings unstable.
pub(super) fn without_numbers(text: &str) -> String {
    let mut out = String::new();
    for letter in text.chars() {
        match letter {
            digit if digit.is_ascii_digit() => {
                if !out.ends_with('#') {
                    out.push('#');
                }
            }
            other => out.push(other),
        }
    }
    out
}
