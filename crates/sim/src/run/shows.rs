//! The conditions that scripts wait for, and the output of `show`. The output contains no indexes or times, so that
//! recordings stay stable.

use machine::{Catalog, TimeMs};
use server::operator::health;

use super::Run;
use crate::fleet::{FIRST, Machine};
use crate::oracles::watch::Finding;
use crate::script::{Condition, Topic};
use crate::world::{Nanos, SECOND};

/// The time limit for the operator's `status` command.
const STATUS_MAX: Nanos = 70 * SECOND;

impl Run {
    /// Returns whether a condition that a script waits for is met.
    pub(super) fn is_met(&self, condition: &Condition) -> bool {
        let status = |who| self.machine(who)?.status();
        match condition {
            Condition::Leader => self.fleet.leader(FIRST).is_some(),
            Condition::Serving(who) => status(*who).is_some(),
            Condition::Parked(who) => status(*who).is_some_and(|status| status.parked.is_some()),
            Condition::Applying(who) => {
                let committed = self.machine(*who).map(|machine| self.committed(machine.founder));
                status(*who).is_some_and(|status| status.parked.is_none() && Some(status.applied) >= committed)
            }
            Condition::Stopped(who) => self.machine(*who).and_then(Machine::unrequested_exit).is_some(),
            Condition::Change(application, stage) => {
                let last = self.last_change(application);
                last.is_some_and(|(name, _)| name == stage.name())
            }
            Condition::Repaired(who) => self.machine(*who).and_then(Machine::readiness) == Some(Ok(())),
            Condition::Agreement => self.agrees(),
            Condition::ServedBySecond(is_second) => {
                self.serving() == Some(if *is_second { self.second_founder() } else { None }.unwrap_or(FIRST))
            }
            Condition::Workloads(count) => self.workloads.have_completed(*count),
            Condition::Standbys => self.are_standbys_ready(),
            Condition::Steps => self.workloads.have_completed_steps(),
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
            Topic::Parked => self.each(|machine| Some(without_numbers(&machine.status()?.parked?))),
            Topic::Waiting => self.waiting(),
            Topic::Stopped => self.each(|machine| Some(without_numbers(&machine.unrequested_exit()?))),
            Topic::Change(application) => match self.last_change(application) {
                Some((stage, blockers)) => {
                    let mut lines = vec![stage];
                    lines.extend(blockers.into_iter().map(|blocker| format!("blocked: {blocker}")));
                    lines
                }
                None => vec!["no change".to_owned()],
            },
            Topic::Streams => self.each(|machine| {
                let streams = machine.cluster()?.streams().into_iter();
                let shown = streams.map(|(name, status)| match status.start.0 {
                    0 => format!("{name} whole"),
                    _ => format!("{name} trimmed"),
                });
                Some(shown.collect::<Vec<_>>().join(", "))
            }),
            Topic::Leader if self.fleet.leader(FIRST).is_some() => vec!["a leader exists".to_owned()],
            Topic::Leader => vec!["no leader".to_owned()],
            Topic::Takeovers => self.takeovers(),
            Topic::Elections => {
                let term = self.term();
                let elected = std::mem::replace(&mut self.term_shown, term) != term;
                vec![if elected { "an election occurred" } else { "none" }.to_owned()]
            }
            Topic::Levels => self.of_each(|catalog| catalog.cluster.level.to_string()),
            Topic::Topology => self.show_topology().unwrap_or_default(),
            Topic::Errors => self.shared.history.lock().errors.keys().cloned().collect(),
            Topic::CommandErrors => self.shared.history.lock().command_errors.iter().cloned().collect(),
            Topic::Status => {
                let (admin, environment) = (self.operator.admin().clone(), self.operator_process.environment.clone());
                let request = async move { health::problems(&admin, &environment).await };
                match self.run_as_operator(STATUS_MAX, request)? {
                    Some(Ok(problems)) if problems.is_empty() => vec!["no problems".to_owned()],
                    Some(Ok(problems)) => problems.iter().map(|problem| without_numbers(problem)).collect(),
                    Some(Err(error)) => vec![without_numbers(&format!("{error:#}").replace('\n', " "))],
                    None => vec!["no response".to_owned()],
                }
            }
            Topic::Command(limit) => self.show_command(*limit)?,
            Topic::RoundTrips(round_trip) => self.show_round_trips(*round_trip)?,
            Topic::FullQuorum => self.show_full_quorum()?,
            Topic::OnlyCopy => self.show_only_copy()?,
            Topic::Backup => self.show_backup()?,
            Topic::Tiering => self.show_tiering()?,
            Topic::Standbys => self.show_standbys().unwrap_or_default(),
            Topic::Verdict => {
                self.settle_and_check()?;
                vec!["all checks passed".to_owned()]
            }
        };
        Ok(lines)
    }

    /// Returns the highest term of any node.
    pub(super) fn term(&self) -> machine::Term {
        let statuses = self.fleet.machines.iter().filter_map(Machine::status);
        statuses.map(|status| status.term).max().unwrap_or_default()
    }

    fn each(&self, line: impl Fn(&Machine) -> Option<String>) -> Vec<String> {
        let numbered = |machine: &Machine| Some(format!("{}: {}", machine.number, line(machine)?));
        self.fleet.machines.iter().filter_map(numbered).collect()
    }

    fn of_each(&self, line: impl Fn(&Catalog) -> String) -> Vec<String> {
        self.each(|machine| Some(line(&machine.cluster()?.catalog())))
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
        if !letter.is_ascii_digit() {
            out.push(letter);
        } else if !out.ends_with('#') {
            out.push('#');
        }
    }
    out
}
