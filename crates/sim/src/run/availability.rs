//! Two invariants about outages. If a connected majority of the voters is sound, a command succeeds within [`BOUND`]. If no
//! command has succeeded for that long, health reports a problem.
//!
//! The clients may all be waiting for an unsound node, so probes go to every node once they stop succeeding.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::{Admin, Error, HttpRequest, Options};
use environment::Environment;
use machine::{Feature, NotReady, Status};
use parking_lot::Mutex;
use server::operator::health;

use super::Run;
use crate::fleet::{FIRST, HTTP_PORT, Machine, Number};
use crate::oracles::watch::Finding;
use crate::world::{Host, Link, Nanos, SECOND};

/// It allows for a hung connection, followed by an election with timeouts that high latency has lengthened.
const BOUND: Nanos = 15 * SECOND;
const CHECK_INTERVAL: Nanos = SECOND / 4;
const PROBE_INTERVAL: Nanos = 3 * SECOND;

#[derive(Default)]
pub(super) struct Availability {
    /// The time of the next check, if the invariants apply.
    due: Option<Nanos>,
    acknowledged: u64,
    probed_at: Nanos,
    /// The last time at which no sound majority existed, as far as it was checked.
    unsound_at: Nanos,
    results: Arc<Mutex<Results>>,
}

#[derive(Default)]
struct Results {
    succeeded_at: Nanos,
    /// The ends of the first and the last of the latest consecutive health checks that found no problem.
    healthy: Option<(Nanos, Nanos)>,
}

impl Availability {
    pub fn start(&mut self, now: Nanos) {
        (self.due, self.results.lock().succeeded_at) = (Some(now), now);
    }
}

/// Sends one command to a node, without retries.
pub(super) async fn send_command(environment: Environment, number: Number, limit: Nanos) -> Result<(), Error> {
    let address = Host(number).address(HTTP_PORT).to_string();
    let options = Options::new([address.clone()])
        .named("probe")
        .deadline(Duration::from_nanos(limit));
    let request = HttpRequest::post("/v1/apps/bench/commands/put?version=1", "probe-0000000000\"\"");
    let request = request.header("content-type", "application/octet-stream");
    Admin::new(environment, options)?
        .at(address)?
        .http()
        .send_once(&request)
        .await
        .map(drop)
}

impl Run {
    pub(super) fn check_availability(&mut self) -> Result<(), Finding> {
        let now = self.world.now();
        if self.availability.due.is_none_or(|due| now < due) || self.shared.stop.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.availability.due = Some(now + CHECK_INTERVAL);
        let acknowledged = self.shared.history.lock().acknowledged;
        if std::mem::replace(&mut self.availability.acknowledged, acknowledged) != acknowledged {
            self.availability.results.lock().succeeded_at = now;
            return Ok(());
        }
        let Results { succeeded_at, healthy } = *self.availability.results.lock();
        if !self.has_sound_majority() {
            self.availability.unsound_at = now;
        }
        let outage = || {
            format!(
                "no command has succeeded for {} s: {}",
                (now - succeeded_at) / SECOND,
                self.describe_nodes()
            )
        };
        if now > succeeded_at.max(self.availability.unsound_at) + BOUND {
            return Err(("a sound majority serves", outage()));
        }
        // The cluster may have just recovered, so later probes must have failed too.
        if healthy.is_some_and(|(first, last)| last >= first.max(succeeded_at + BOUND) + 3 * PROBE_INTERVAL) {
            return Err(("health reports an outage", outage()));
        }
        if now >= succeeded_at.max(self.availability.probed_at) + PROBE_INTERVAL {
            self.availability.probed_at = now;
            self.probe(BOUND);
            if now > succeeded_at + BOUND {
                self.probe_health();
            }
        }
        Ok(())
    }

    /// Checks that a command that is sent from now on succeeds within `limit`.
    pub(super) fn show_command(&mut self, limit: Nanos) -> Result<Vec<String>, Finding> {
        let (end, results) = (self.world.now() + limit, Arc::<Mutex<Results>>::default());
        while self.world.now() < end {
            self.probe_into(limit, &results);
            if self.until((limit / 10).min(end - self.world.now()), |_| {
                results.lock().succeeded_at > 0
            })? {
                return Ok(vec!["a command succeeded".to_owned()]);
            }
        }
        Err((
            "liveness",
            format!("no command succeeded in time: {}", self.describe_nodes()),
        ))
    }

    fn probe(&self, limit: Nanos) {
        self.probe_into(limit, &self.availability.results);
    }

    fn probe_into(&self, limit: Nanos, results: &Arc<Mutex<Results>>) {
        let environment = &self.operator_process.environment;
        for number in self.numbers() {
            let (sent, results, world) = (
                send_command(environment.clone(), number, limit),
                results.clone(),
                self.world.clone(),
            );
            environment.spawn("probe", async move {
                if sent.await.is_ok() {
                    results.lock().succeeded_at = world.now();
                }
            });
        }
    }

    fn probe_health(&self) {
        let (admin, environment) = (self.operator.admin().clone(), self.operator_process.environment.clone());
        let (results, world) = (self.availability.results.clone(), self.world.clone());
        self.operator_process.environment.spawn("probe", async move {
            let is_healthy = health::problems(&admin, &environment)
                .await
                .is_ok_and(|problems| problems.is_empty());
            let (healthy, now) = (&mut results.lock().healthy, world.now());
            *healthy = is_healthy.then(|| (healthy.map_or(now, |(first, _)| first), now));
        });
    }

    fn has_sound_majority(&self) -> bool {
        let serving: Vec<(&Machine, Status)> = self
            .fleet
            .machines
            .iter()
            .filter_map(|it| Some((it, it.status()?)))
            .collect();
        let Some((_, newest)) = serving.iter().max_by_key(|(_, status)| (status.term, status.last)) else {
            return false;
        };
        let sound: Vec<_> = serving
            .iter()
            .filter(|(machine, status)| is_sound(machine, status))
            .collect();
        let is_clean =
            |from: &Machine, to: &Machine| self.network.link(Host(from.number), Host(to.number)) == Link::default();
        // Grows a connected set from each node, which finds one in all but contrived topologies.
        let has_quorum = |first: usize| {
            let mut connected: Vec<&(&Machine, Status)> = Vec::new();
            for node in sound[first..].iter().chain(&sound[..first]) {
                if connected
                    .iter()
                    .all(|other| is_clean(node.0, other.0) && is_clean(other.0, node.0))
                {
                    connected.push(node);
                }
            }
            // During a change, the old and the new voters need a majority. Only the old set and the union are visible.
            let voters = newest
                .members
                .iter()
                .filter(|member| member.voter || member.voter_in_log);
            let is_changing =
                voters.clone().any(|member| member.voter != member.voter_in_log) || self.is_changing_members();
            let absent = voters
                .clone()
                .filter(|voter| connected.iter().all(|(_, status)| status.node != voter.node))
                .count();
            absent == 0 || !is_changing && 2 * absent < voters.count()
        };
        !self.is_leader_excused(newest) && (0..sound.len()).any(has_quorum)
    }

    fn is_changing_members(&self) -> bool {
        let mut clusters = self.fleet.machines.iter().filter_map(Machine::cluster);
        clusters.any(|cluster| cluster.catalog().members_change().is_some())
    }

    /// Returns whether the leader's disk is full at level 1, where it cannot ask for a successor.
    fn is_leader_excused(&self, newest: &Status) -> bool {
        let Some(leader) = self.fleet.leader(FIRST).and_then(|leader| self.fleet.machine(leader)) else {
            return false;
        };
        let is_full = leader.status().is_some_and(|status| status.refuses.is_some());
        is_full && newest.level < Feature::Members.level()
    }
}

pub(super) fn is_sound(machine: &Machine, status: &Status) -> bool {
    status.parked.is_none()
        && machine.disk.is_sound()
        && machine
            .incarnation
            .as_ref()
            .is_some_and(|process| process.runs_normally())
        && !matches!(
            machine.readiness(),
            Some(Err(NotReady::LostEntries { .. } | NotReady::Rebuilding))
        )
}
