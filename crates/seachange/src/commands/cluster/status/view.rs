use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::Admin;
use client::wire::{ApplicationInfo, ChangeRecord, Health, Member, Role, Status};
use environment::Environment;
use serde::Serialize;

use super::timers::Timers;
use crate::cli::connection;
use crate::cli::connection::{explain, fetch_status};
use crate::cli::output::grouped;
use crate::commands::apps::warnings;
use crate::commands::cluster::diagnosis;
use crate::commands::cluster::diagnosis::ELECTIONS_MAX;

/// Lag, in entries, above which a member is reported. The readiness check uses the same limit.
const LAG_MAX: u64 = 10_000;
/// Clock skew above which a member is reported. `doctor` uses the same limit.
const CLOCK_OFF_MS_MAX: u64 = 5_000;
/// Timeout for requests that the cluster forwards to its successor.
const FORWARDED_MAX: Duration = Duration::from_secs(3);

/// The state of a cluster, assembled by querying each member directly.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct View {
    /// Whether the cluster is healthy.
    pub ok: bool,
    /// The cluster's problems, one sentence each.
    pub wrongs: Vec<String>,
    pub cluster: String,
    pub level: u16,
    /// Known faults that remain until the level is raised, one sentence each. They do not make the cluster unhealthy.
    pub level_faults: Vec<String>,
    pub term: u64,
    pub leader: Option<u64>,
    pub leader_http: Option<String>,
    /// Number of elections in the last ten minutes. This is the maximum over all members.
    pub elections: u64,
    /// Milliseconds by which log time is ahead of the clocks. This is the maximum over all members.
    pub log_ahead_ms: u64,
    #[serde(flatten)]
    pub timers: Timers,
    /// The highest index that any member knows to be committed.
    pub committed: u64,
    pub members: Vec<MemberView>,
    pub applications: Vec<ApplicationView>,
    /// Changes in progress.
    pub changes: Vec<ChangeRecord>,
    /// Number of additional voters that can fail without losing the quorum, or `None` if there is no quorum.
    pub may_fail: Option<usize>,
    /// Number of client protocol connections to all members, by client release.
    pub clients: BTreeMap<String, u64>,
    /// Progress of `seachange roll`, if a rolling restart is in progress.
    pub roll: Option<RollView>,
    /// Addresses of the successor cluster, if another cluster has taken over.
    pub served_at: Vec<String>,
    /// Problems with the cluster's data that members report. They are also included in `wrongs`.
    #[serde(skip)]
    pub troubles: BTreeSet<String>,
}

/// One member: its membership record and the status that it reports.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(in crate::commands) struct MemberView {
    pub node: u64,
    pub name: String,
    pub http_address: String,
    pub peer_address: String,
    pub voter: bool,
    pub binary: String,
    /// Whether the member responded at its advertised address.
    pub reachable: bool,
    /// The reason why the member is not ready to serve, if any.
    pub not_ready: Option<String>,
    /// The reason why the member is unreachable, if it is.
    pub error: Option<String>,
    /// This and the following fields come from the member's own response, and are `None` if it is unreachable.
    pub role: Option<Role>,
    pub last: Option<u64>,
    pub committed: Option<u64>,
    pub applied: Option<u64>,
    /// Number of entries that are committed in the cluster but not yet applied by this member.
    pub lag: Option<u64>,
    pub digest: Option<String>,
    pub parked: Option<String>,
    /// The reason why the member rejects commands as leader, or would if it were the leader.
    pub refuses: Option<String>,
    /// Offset of the member's clock from the clocks of most voters, in milliseconds.
    pub clock_off_ms: Option<u64>,
    /// Uptime of the member's process, in milliseconds.
    pub process_ms: Option<u64>,
}

/// Progress of a rolling restart.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct RollView {
    pub since_ms: u64,
    /// Names of the members that were restarted.
    pub done: Vec<String>,
    /// Names of the members that have not been restarted yet.
    pub left: Vec<String>,
}

impl RollView {
    fn of(since_ms: u64, members: &[MemberView], now_ms: u64) -> RollView {
        let is_done = |member: &&MemberView| {
            let began_ms = member.process_ms.map(|served_ms| now_ms.saturating_sub(served_ms));
            began_ms.is_some_and(|began_ms| began_ms >= since_ms)
        };
        let (done, left): (Vec<_>, Vec<_>) = members.iter().partition(is_done);
        let names = |members: Vec<&MemberView>| members.iter().map(|member| member.name.clone()).collect();
        RollView {
            since_ms,
            done: names(done),
            left: names(left),
        }
    }
}

/// An application and its active version.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct ApplicationView {
    pub name: String,
    pub in_force: Option<u32>,
    /// The change that can still be reverted, if any.
    pub reversible: Option<u64>,
    /// Problems with its rows. They are not among the cluster's problems, which would block `roll`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl View {
    /// Gets the member list from any node, and then queries each member for its own status.
    ///
    /// # Errors
    /// No node responded.
    pub async fn gather(admin: &Admin, environment: &Environment) -> anyhow::Result<View> {
        let mut first = admin.status().await.map_err(explain)?;
        let mut responses = query_members(&first, environment).await;
        // The first node may have been offline, so its member list may be out of date.
        let known = newest(&first, &responses.0);
        if !known
            .members
            .iter()
            .map(|it| it.node)
            .eq(first.members.iter().map(|it| it.node))
        {
            first = known.clone();
            responses = query_members(&first, environment).await;
        }
        let (statuses, mut health) = responses;
        let own = first.members.iter().position(|member| member.node == first.node);
        if let Some(own) = own.filter(|_| health.iter().all(Option::is_none)) {
            // No member responds at its advertised address, but this node was reached at the address that the user
            // gave.
            let ok = admin.ready().await.is_ok();
            health[own] = Some(Health {
                ok,
                reason: None,
                leader: None,
            });
        }
        let leader = first.leader_http.as_ref().and_then(|leader| admin.at(leader).ok());
        // The leader has the most recent changes. If it is unavailable, any node will do.
        let source = leader
            .as_ref()
            .filter(|_| leader_responded(&first, &statuses))
            .unwrap_or(admin);
        let forwards = same_cluster(&first, &statuses).any(|status| !status.served_at.is_empty());
        let forwarded = if forwards {
            let listed = environment::timeout(environment, FORWARDED_MAX, listings(source)).await;
            listed.ok().and_then(Result::ok)
        } else {
            None
        };
        let forwarding_fails = forwards && forwarded.is_none();
        let (apps, changes) = match forwarded {
            Some(listed) => listed,
            None => listings(&source.here()).await.map_err(explain)?,
        };
        let mut view = View::of(&first, &statuses, apps, changes);
        view.timers = Timers::fetch(source, view.level).await;
        if forwarding_fails {
            let problem = "requests that this cluster forwards to its successor fail";
            view.troubles.insert(problem.to_owned());
        }
        let mut view = view.with_health(&health);
        let since_ms = newest(&first, &statuses).rolling_since_ms;
        view.roll = since_ms.map(|since_ms| RollView::of(since_ms, &view.members, environment.clock.wall_ms()));
        Ok(view)
    }

    /// Builds the view from one response per member, in the order of `first.members`.
    pub fn of(
        first: &Status,
        statuses: &[Result<Status, String>],
        apps: Vec<ApplicationInfo>,
        changes: Vec<ChangeRecord>,
    ) -> View {
        let newest = newest(first, statuses);
        let committed = same_cluster(first, statuses)
            .map(|status| status.committed)
            .max()
            .unwrap_or(0);
        let members = first.members.iter().zip(statuses);
        let mut view = View {
            ok: true,
            wrongs: Vec::new(),
            cluster: first.cluster.clone(),
            level: newest.level,
            level_faults: newest.level_faults.clone(),
            term: newest.term,
            leader: newest.leader,
            leader_http: newest.leader_http.clone(),
            elections: same_cluster(first, statuses)
                .map(|status| status.elections)
                .max()
                .unwrap_or(0),
            log_ahead_ms: same_cluster(first, statuses)
                .map(|status| status.log_ahead_ms)
                .max()
                .unwrap_or(0),
            timers: Timers::default(),
            committed,
            members: members
                .map(|(member, response)| MemberView::of(member, response, first, committed))
                .collect(),
            applications: apps
                .into_iter()
                .map(|app| ApplicationView {
                    warnings: warnings::of(&app).into_iter().map(|it| it.summary).collect(),
                    name: app.name,
                    in_force: app.in_force,
                    reversible: app.reversible,
                })
                .collect(),
            changes: changes.into_iter().filter(|change| !change.stage.is_final()).collect(),
            may_fail: None,
            clients: clients(first, statuses),
            roll: None,
            served_at: first.served_at.clone(),
            troubles: same_cluster(first, statuses)
                .flat_map(|status| status.troubles.clone())
                .collect(),
        };
        view.evaluate();
        view
    }

    /// Merges in each member's health check, given in member order.
    ///
    /// A node keeps reporting the last leader that it knew, and an isolated leader keeps reporting itself. The view
    /// therefore shows a leader only if some node has reached both the leader and a quorum.
    fn with_health(mut self, health: &[Option<Health>]) -> View {
        let leads = |health: &Health| health.leader.unwrap_or(health.ok);
        if !health.iter().flatten().any(leads) {
            (self.leader, self.leader_http) = (None, None);
        }
        for (member, health) in self.members.iter_mut().zip(health) {
            let reason = match health {
                Some(health) => health.reason.clone(),
                None => Some("it did not respond to the readiness check".to_owned()),
            };
            member.not_ready = reason.filter(|_| member.reachable);
        }
        self.evaluate();
        self
    }

    /// Derives the fault tolerance and the list of problems from the other fields.
    pub fn evaluate(&mut self) {
        self.may_fail = self.fault_tolerance();
        self.wrongs = self.obstacles();
        // Any other problem, such as a parked leader, is the likely cause.
        if self.wrongs.is_empty() && self.timers.failed.is_none() {
            let problem = "failed timers could not be counted, because the leader did not respond in time: try again";
            self.wrongs.push(problem.to_owned());
        }
        self.wrongs.extend(self.timers.problems());
        self.ok = self.wrongs.is_empty();
    }

    /// Returns how many more voters may fail, or `None` if fewer than a majority are reachable.
    ///
    /// Only ready voters count. A rebuilt voter is reachable but cannot vote yet, and it may report a different reason,
    /// such as lag.
    fn fault_tolerance(&self) -> Option<usize> {
        let voters = || self.members.iter().filter(|member| member.voter);
        let reachable = || voters().filter(|member| member.reachable);
        let majority = voters().count() / 2 + 1;
        let ready = reachable().filter(|member| member.not_ready.is_none()).count();
        (reachable().count() >= majority).then(|| ready.saturating_sub(majority))
    }

    /// Returns the problems that make it unsafe to stop a node. Late and failed timers are not among them: an upgrade may be their fix.
    pub fn obstacles(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if self.leader.is_none() {
            problems.push(
                "no leader with a quorum is known: commands are blocked until a majority of the voters are \
                     running and can reach each other; if most voters are permanently lost, use `seachange recover` \
                     to continue from a survivor"
                    .to_owned(),
            );
        }
        problems.extend(
            self.members
                .iter()
                .flat_map(|member| member.problems(self.leader, &self.troubles)),
        );
        if self.elections > ELECTIONS_MAX {
            problems.push(format!(
                "{} elections in the last ten minutes: the network between the nodes is slow or unreliable, or \
                     their machines stall; run `seachange doctor` to find the cause",
                self.elections
            ));
        }
        problems.extend(self.digest_mismatch());
        problems.extend(self.troubles.iter().cloned());
        for change in &self.changes {
            problems.extend(change.blockers.iter().map(|blocker| {
                format!(
                    "change {} of {} is blocked: {}",
                    change.id, change.application, blocker.what
                )
            }));
        }
        problems
    }

    /// Reports two members that have applied the same index but have different digests, if there are any.
    fn digest_mismatch(&self) -> Option<String> {
        let digests: Vec<(&MemberView, u64, &str)> = self
            .members
            .iter()
            .filter_map(|member| Some((member, member.applied?, member.digest.as_deref()?)))
            .collect();
        let ((one, applied, _), (other, ..)) = digests.iter().enumerate().find_map(|(at, one)| {
            let differs = |other: &&(&MemberView, u64, &str)| other.1 == one.1 && other.2 != one.2;
            Some((one, digests[at + 1..].iter().find(differs)?))
        })?;
        Some(format!(
            "nodes {} and {} have different digests at index {}: their data has diverged",
            one.name,
            other.name,
            grouped(*applied)
        ))
    }
}

async fn listings(admin: &Admin) -> Result<(Vec<ApplicationInfo>, Vec<ChangeRecord>), client::Error> {
    Ok((admin.apps().await?.apps, admin.changes().await?.changes))
}

/// Returns `first` and the responses that come from the same cluster.
fn same_cluster<'a>(first: &'a Status, statuses: &'a [Result<Status, String>]) -> impl Iterator<Item = &'a Status> {
    let own = move |status: &&Status| status.cluster == first.cluster;
    statuses.iter().flatten().filter(own).chain([first])
}

/// Counts client connections by release. `first` is not added separately, because that node is also one of the queried
/// members.
fn clients(first: &Status, statuses: &[Result<Status, String>]) -> BTreeMap<String, u64> {
    let mut clients = BTreeMap::new();
    let members = statuses
        .iter()
        .flatten()
        .filter(|status| status.cluster == first.cluster);
    for connected in members.flat_map(|status| &status.clients) {
        *clients.entry(connected.binary.clone()).or_default() += connected.connections;
    }
    clients
}

/// Returns the most recent status, which is the one with the highest term.
fn newest<'a>(first: &'a Status, statuses: &'a [Result<Status, String>]) -> &'a Status {
    let newest =
        same_cluster(first, statuses).max_by_key(|status| (status.term, status.leader.is_some(), status.committed));
    newest.unwrap_or(first)
}

type MemberResponses = (Vec<Result<Status, String>>, Vec<Option<Health>>);

/// Queries every member for its status and readiness.
async fn query_members(first: &Status, environment: &Environment) -> MemberResponses {
    let responses = first.members.iter().map(|member| async {
        let health = connection::health_of(&member.http_address, environment);
        futures::join!(query_member(member, first, environment), health)
    });
    futures::future::join_all(responses).await.into_iter().unzip()
}

/// Queries one member for its status. A member that has just started may not have advertised its address yet.
async fn query_member(member: &Member, first: &Status, environment: &Environment) -> Result<Status, String> {
    if !member.http_address.is_empty() {
        let response = fetch_status(&member.http_address, environment).await;
        return response.map_err(|error| connection::reason(&error));
    }
    if member.node == first.node {
        return Ok(first.clone());
    }
    Err("it has not advertised its address yet: try again shortly".to_owned())
}

fn leader_responded(first: &Status, statuses: &[Result<Status, String>]) -> bool {
    let mut members = first.members.iter().zip(statuses);
    members.any(|(member, response)| Some(member.node) == first.leader && response.is_ok())
}

impl MemberView {
    fn of(member: &Member, response: &Result<Status, String>, first: &Status, committed: u64) -> MemberView {
        let (status, error) = match response {
            Ok(status) if connection::is_from_member(status, member, &first.cluster) => (Some(status), None),
            Ok(other) => (
                None,
                Some(format!(
                    "its address is used by node {} of cluster {}",
                    other.name, other.cluster
                )),
            ),
            Err(error) => (None, Some(error.clone())),
        };
        MemberView {
            node: member.node,
            name: member.name.clone(),
            http_address: member.http_address.clone(),
            peer_address: member.peer_address.clone(),
            voter: member.voter,
            binary: status.map_or(&member.binary, |status| &status.binary).clone(),
            reachable: status.is_some(),
            not_ready: None,
            error,
            role: status.map(|status| status.role),
            last: status.map(|status| status.last),
            committed: status.map(|status| status.committed),
            applied: status.map(|status| status.applied),
            lag: status.map(|status| committed.saturating_sub(status.applied)),
            digest: status.map(|status| status.digest.clone()),
            parked: status.and_then(|status| status.parked.clone()),
            refuses: status.and_then(|status| status.refuses.clone()),
            clock_off_ms: status.map(|status| status.clock_off_ms),
            process_ms: status.and_then(|status| status.process_ms),
        }
    }

    /// Returns the member's problems, given the cluster's leader. The cluster-wide problems in `troubles` are not
    /// repeated.
    fn problems(&self, leader: Option<u64>, troubles: &BTreeSet<String>) -> Vec<String> {
        let name = &self.name;
        if let Some(error) = &self.error {
            return vec![format!("node {name} cannot be reached: {error}")];
        }
        // A node cannot catch up without a leader, so its lag is then not the problem.
        let lag = self.lag.filter(|lag| *lag > LAG_MAX && leader.is_some());
        // A missing leader is reported once for the whole cluster. A node's reason starts with its local problem, if any.
        let is_reported = |reason: &str| {
            let is_trouble = troubles.iter().any(|problem| reason.starts_with(problem));
            is_trouble || (leader.is_none() && reason.starts_with("no leader"))
        };
        let serves = match (&self.parked, lag, &self.not_ready) {
            (Some(reason), ..) => Some(format!("node {name} is parked: {reason}")),
            (None, Some(lag), _) => Some(format!("node {name} is {} entries behind", grouped(lag))),
            (None, None, Some(reason)) if !is_reported(reason) => Some(format!("node {name} is not ready: {reason}")),
            (None, None, _) => None,
        };
        let refuses = self.refuses.as_ref().map(|cause| {
            if leader == Some(self.node) {
                format!("the leader {name} is rejecting commands: {cause}")
            } else {
                format!("node {name} would reject commands if it became the leader: {cause}")
            }
        });
        let clock = self.clock_off_ms.filter(|off| *off > CLOCK_OFF_MS_MAX).map(|off| {
            let off = diagnosis::time(off as f64 / 1000.0);
            format!("the clock of node {name} differs from most voters' clocks by {off}: synchronize it")
        });
        serves.into_iter().chain(refuses).chain(clock).collect()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub fn member(node: u64) -> Member {
        Member {
            node,
            name: format!("n{node}"),
            http_address: format!("127.0.0.1:{node}"),
            peer_address: format!("127.0.0.1:1{node}"),
            voter: true,
            leader: node == 1,
            matched: None,
            binary: "0.1.0".into(),
            zone: String::new(),
            learner: false,
            drained: false,
            lacks_bytes: None,
            caught_up_in_seconds: None,
        }
    }

    pub fn status(node: u64) -> Status {
        Status {
            node,
            name: format!("n{node}"),
            cluster: "c".into(),
            binary: "0.1.0".into(),
            role: if node == 1 { Role::Leader } else { Role::Follower },
            term: 2,
            leader: Some(1),
            leader_http: Some("127.0.0.1:1".into()),
            last: 20_000,
            committed: 20_000,
            applied: 20_000,
            digest: "d-1".into(),
            refuses: None,
            clock_off_ms: 0,
            level: 2,
            level_faults: Vec::new(),
            parked: None,
            troubles: Vec::new(),
            served_at: Vec::new(),
            elections: 0,
            log_ahead_ms: 0,
            members: [1, 2, 3].map(member).to_vec(),
            linked: Vec::new(),
            process_ms: Some(node * 1000),
            clients: Vec::new(),
            rolling_since_ms: None,
            epoch: 1,
            lost_behind: None,
        }
    }

    fn problems(change: impl Fn(&mut Status), statuses: [Result<Status, String>; 3]) -> Vec<String> {
        let mut first = status(1);
        change(&mut first);
        View::of(&first, &statuses, Vec::new(), Vec::new()).wrongs
    }

    #[test]
    fn three_matching_nodes_are_healthy() {
        let all = [1, 2, 3].map(|node| Ok(status(node)));
        assert_eq!(problems(|_| {}, all), Vec::<String>::new());
    }

    #[test]
    fn each_problem_is_reported() {
        let with = |change: &dyn Fn(&mut Status)| {
            let mut second = status(2);
            change(&mut second);
            [Ok(status(1)), Ok(second), Ok(status(3))]
        };
        for (statuses, said) in [
            (
                [Ok(status(1)), Err("refused".into()), Ok(status(3))],
                "node n2 cannot be reached: refused",
            ),
            (
                with(&|s| s.parked = Some("no module".into())),
                "node n2 is parked: no module",
            ),
            (with(&|s| s.troubles = vec!["n3 differs".into()]), "n3 differs"),
            (with(&|s| s.applied = 9_999), "node n2 is 10,001 entries behind"),
            (
                with(&|s| s.cluster = "e".into()),
                "node n2 cannot be reached: node n2 of cluster e answers there",
            ),
            (
                with(&|s| s.digest = "d-2".into()),
                "nodes n1 and n2 have applied index 20,000 and differ in their digests: one of them has other rows",
            ),
            (
                with(&|s| s.refuses = Some("9 bytes are free".into())),
                "node n2 would take no commands if it led: 9 bytes are free",
            ),
            (
                with(&|s| s.clock_off_ms = 3_600_000),
                "the clock of node n2 is 3600.0 s from what most voters' clocks show: set it",
            ),
            (
                with(&|s| s.troubles = vec!["the data of n3 was not what a majority of the voters holds".into()]),
                "the data of n3 was not what a majority of the voters holds",
            ),
        ] {
            assert_eq!(problems(|_| {}, statuses), [said]);
        }
    }

    #[test]
    fn frequent_elections_are_a_problem() {
        let elected = |elections: u64| {
            let mut second = status(2);
            second.elections = elections;
            problems(|_| {}, [Ok(status(1)), Ok(second), Ok(status(3))])
        };
        assert_eq!(elected(ELECTIONS_MAX), Vec::<String>::new());
        assert!(elected(ELECTIONS_MAX + 1)[0].starts_with("6 elections in the last ten minutes"));
    }

    #[test]
    fn small_lag_with_different_digest_is_healthy() {
        let mut second = status(2);
        (second.applied, second.digest) = (19_000, "d-2".into());
        let statuses = [Ok(status(1)), Ok(second), Ok(status(3))];
        let view = View::of(&status(1), &statuses, Vec::new(), Vec::new());
        assert!(view.ok, "{:?}", view.wrongs);
        assert_eq!(view.members[1].lag, Some(1000));
    }

    #[test]
    fn highest_term_wins() {
        let mut old = status(1);
        (old.term, old.leader, old.leader_http) = (1, None, None);
        let view = View::of(&old, &[1, 2, 3].map(|node| Ok(status(node))), Vec::new(), Vec::new());
        assert_eq!((view.term, view.leader), (2, Some(1)));
        let alone = [Err("x".to_owned()), Err("x".to_owned()), Err("x".to_owned())];
        let view = View::of(&old, &alone, Vec::new(), Vec::new());
        assert_eq!(view.leader, None);
        assert!(view.wrongs[0].starts_with("no leader that"), "{:?}", view.wrongs);
    }

    fn health(reason: Option<&str>, leader: Option<bool>) -> Option<Health> {
        Some(Health {
            ok: reason.is_none(),
            reason: reason.map(str::to_owned),
            leader,
        })
    }

    #[test]
    fn leader_without_quorum_is_not_shown() {
        let alone = [Ok(status(1)), Err("refused".to_owned()), Err("refused".to_owned())];
        let view = View::of(&status(1), &alone, Vec::new(), Vec::new());
        assert_eq!(view.leader, Some(1), "the node reports itself as the leader");
        let view = view.with_health(&[health(Some("no leader confirmed"), Some(false)), None, None]);
        assert_eq!((view.leader, view.ok), (None, false));
        assert_eq!(view.wrongs.len(), 3, "{:?}", view.wrongs);
        assert!(view.wrongs[0].starts_with("no leader that"), "{:?}", view.wrongs);
    }

    #[test]
    fn own_problem_is_reported_without_a_leader() {
        let statuses = [1, 2, 3].map(|node| Ok(status(node)));
        let view = View::of(&status(1), &statuses, Vec::new(), Vec::new());
        let waiting = health(Some("no leader is known"), Some(false));
        let copy = health(Some("the node lost log entries; no leader is known"), Some(false));
        let view = view.with_health(&[waiting.clone(), copy, waiting]);
        assert_eq!(view.wrongs.len(), 2, "{:?}", view.wrongs);
        assert!(view.wrongs[1].starts_with("node n2 is not ready: the node lost"));
    }

    #[test]
    fn unready_node_is_reported_with_a_leader() {
        let statuses = [1, 2, 3].map(|node| Ok(status(node)));
        let view = || View::of(&status(1), &statuses, Vec::new(), Vec::new());
        let well = health(None, None);
        assert!(view().with_health(&[well.clone(), well.clone(), well.clone()]).ok);
        let behind = health(Some("the node is 20,000 entries behind"), Some(true));
        let view = view().with_health(&[well.clone(), well, behind]);
        assert_eq!(view.leader, Some(1));
        assert_eq!(view.wrongs, ["node n3 is not ready: the node is 20,000 entries behind"]);
    }

    #[test]
    fn unready_voter_adds_no_fault_tolerance() {
        let statuses = [1, 2, 3].map(|node| Ok(status(node)));
        let may_fail = |unready: u64| {
            let reason = |node| (node <= unready).then_some("the node does not vote yet");
            let checks = [1, 2, 3].map(|node| health(reason(node), Some(true)));
            let view = View::of(&status(1), &statuses, Vec::new(), Vec::new());
            view.with_health(&checks).may_fail
        };
        assert_eq!([0, 1, 2].map(may_fail), [Some(1), Some(0), Some(0)]);
    }

    #[test]
    fn unanswered_readiness_check_is_reported() {
        let statuses = [1, 2, 3].map(|node| Ok(status(node)));
        let view = View::of(&status(1), &statuses, Vec::new(), Vec::new());
        let view = view.with_health(&[health(None, None), health(None, None), None]);
        assert!(!view.ok && view.members[2].not_ready.is_some(), "{view:?}");
    }

    #[test]
    fn leader_rejecting_commands_is_a_problem() {
        let mut leader = status(1);
        leader.refuses = Some("9 bytes are free".into());
        let statuses = [Ok(leader.clone()), Ok(status(2)), Ok(status(3))];
        let view = View::of(&leader, &statuses, Vec::new(), Vec::new());
        assert_eq!(view.wrongs, ["the leader n1 takes no commands: 9 bytes are free"]);
    }

    #[test]
    fn roll_progress_is_derived_from_uptime() {
        let statuses = [Ok(status(1)), Err("refused".into()), Ok(status(3))];
        let members = View::of(&status(1), &statuses, Vec::new(), Vec::new()).members;
        let roll = RollView::of(8_000, &members, 10_000);
        assert_eq!(
            (roll.done, roll.left),
            (vec!["n1".into()], vec!["n2".into(), "n3".into()])
        );
    }

    #[test]
    fn clients_are_counted_by_release() {
        let with = |node: u64, binary: &str| Status {
            clients: vec![client::wire::ConnectedClients {
                binary: binary.into(),
                connections: node,
            }],
            ..status(node)
        };
        let statuses = [Ok(with(1, "0.1.0")), Ok(with(2, "0.2.0")), Ok(with(3, "0.1.0"))];
        let view = View::of(&with(1, "0.1.0"), &statuses, Vec::new(), Vec::new());
        assert_eq!(view.clients, [("0.1.0".to_owned(), 4), ("0.2.0".to_owned(), 2)].into());
    }
}
