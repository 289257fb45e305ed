use std::time::{Duration, UNIX_EPOCH};

use client::wire::{ChangeRecord, Role};

use super::view::{ApplicationView, MemberView, RollView, View};
use crate::cli::output::{columns, grouped};
use crate::cli::style::{Highlight, paint};
use crate::commands::cluster::log_time;

/// Number of digest characters to display. This is enough to compare two digests by eye.
const DIGEST_SHOWN: usize = 12;

/// Formats the status as text. The last line says whether the cluster is healthy.
pub(super) fn describe(view: &View) -> String {
    let leader = match view.members.iter().find(|member| Some(member.node) == view.leader) {
        Some(leader) => format!("led by {}", leader.name),
        None => view.leader.map_or_else(
            || "WITHOUT A LEADER".to_owned(),
            |leader| format!("led by node {leader}"),
        ),
    };
    let mut parts = vec![format!(
        "cluster {}, level {}, term {}, {leader}, {} entries committed",
        view.cluster,
        view.level,
        view.term,
        grouped(view.committed)
    )];
    if !view.served_at.is_empty() {
        parts.push(format!(
            "Another cluster has taken over. Requests are forwarded to {}.",
            view.served_at.join(", ")
        ));
    }
    parts.push(members(view));
    parts.push(tolerance(view));
    if !view.applications.is_empty() {
        parts.push(applications(&view.applications));
    }
    for app in &view.applications {
        let describe = |warning| format!("Warning: {warning}. See `seachange app show {}`.", app.name);
        parts.extend(app.warnings.iter().map(describe));
    }
    if !view.changes.is_empty() {
        parts.push(view.changes.iter().map(change).collect::<Vec<_>>().join("\n"));
    }
    parts.extend(view.timers.describe());
    if !view.level_faults.is_empty() {
        parts.push(faults(view));
    }
    parts.extend(view.roll.as_ref().map(roll));
    parts.extend(clients(view));
    parts.extend(log_time::ahead(view.log_ahead_ms));
    parts.push(verdict(view));
    parts.join("\n\n")
}

fn members(view: &View) -> String {
    let heading = [
        "id", "name", "role", "http", "peer", "applied", "lag", "digest", "binary",
    ];
    let mut rows = vec![heading.map(str::to_owned).to_vec()];
    let number = |number: Option<u64>| number.map_or_else(|| "-".into(), grouped);
    rows.extend(view.members.iter().map(|member| {
        vec![
            member.node.to_string(),
            member.name.clone(),
            role(member, view.leader).to_owned(),
            member.http_address.clone(),
            member.peer_address.clone(),
            number(member.applied),
            number(member.lag),
            member.digest.as_deref().map_or("-", short).to_owned(),
            member.binary.clone(),
        ]
    }));
    columns(&rows)
}

/// Describes how many more voters can fail without losing the quorum.
fn tolerance(view: &View) -> String {
    match view.may_fail {
        None => "No quorum of voters is reachable: commands are blocked.".to_owned(),
        Some(0) => "No voter may fail: the cluster would lose its quorum.".to_owned(),
        Some(1) => "One more voter may fail.".to_owned(),
        Some(more) => format!("{more} more voters may fail."),
    }
}

fn role(member: &MemberView, leader: Option<u64>) -> &'static str {
    match (member.role, &member.parked) {
        (None, _) => "UNREACHABLE",
        (Some(_), Some(_)) => "PARKED",
        (Some(Role::Leader), None) if leader == Some(member.node) => "leader",
        // The node has not yet learned that it lost leadership.
        (Some(Role::Leader), None) => "was leader",
        (Some(Role::Candidate), None) => "candidate",
        (Some(Role::Learner), None) => "learner",
        (Some(Role::Follower), None) if member.voter => "voter",
        (Some(Role::Follower), None) => "learner",
    }
}

fn short(digest: &str) -> &str {
    digest.get(..DIGEST_SHOWN).unwrap_or(digest)
}

fn applications(applications: &[ApplicationView]) -> String {
    let mut rows = vec![["application", "version", "rollback"].map(str::to_owned).to_vec()];
    rows.extend(applications.iter().map(|app| {
        let back = app
            .reversible
            .map_or_else(String::new, |change| format!("seachange change revert {change}"));
        let version = app
            .in_force
            .map_or_else(|| "none yet".into(), |version| version.to_string());
        vec![app.name.clone(), version, back]
    }));
    columns(&rows)
}

fn change(change: &ChangeRecord) -> String {
    let from = change.from.map_or_else(String::new, |from| format!("{from} to "));
    format!(
        "change {}: {} version {from}{}, {}",
        change.id, change.application, change.to, change.stage
    )
}

fn roll(roll: &RollView) -> String {
    let since = UNIX_EPOCH + Duration::from_millis(roll.since_ms);
    let names = |names: &[String]| match names {
        [] => "none".to_owned(),
        names => names.join(", "),
    };
    format!(
        "Rolling restart in progress since {} (seachange roll). Restarted: {}; remaining: {}",
        humantime::format_rfc3339_seconds(since),
        names(&roll.done),
        names(&roll.left)
    )
}

fn clients(view: &View) -> Option<String> {
    let clients = view.clients.iter();
    let counts: Vec<String> = clients
        .map(|(binary, connections)| format!("{} of release {binary}", grouped(*connections)))
        .collect();
    (!counts.is_empty()).then(|| format!("clients: {}", counts.join(", ")))
}

fn faults(view: &View) -> String {
    let heading = format!(
        "Level {} has these known faults, which remain until the cluster's level is raised:",
        view.level
    );
    let faults = view.level_faults.iter().map(|fault| format!("- {fault}"));
    std::iter::once(heading).chain(faults).collect::<Vec<_>>().join("\n")
}

fn verdict(view: &View) -> String {
    if view.ok {
        return paint("The cluster is healthy.", Highlight::Good);
    }
    let text = format!("The cluster is unhealthy: {}.", view.wrongs.join("; "));
    paint(&text, Highlight::Bad)
}

#[cfg(test)]
mod tests {
    use client::wire::Status;

    use super::super::view::tests::status;
    use super::*;

    #[test]
    fn healthy_cluster_is_described() {
        let view = View::of(
            &status(1),
            &[1, 2, 3].map(|node| Ok(status(node))),
            Vec::new(),
            Vec::new(),
        );
        expect_test::expect![[r#"
            cluster c, level 2, term 2, led by n1, 20,000 entries committed

            id  name  role    http         peer          applied  lag  digest  binary
            1   n1    leader  127.0.0.1:1  127.0.0.1:11  20,000   0    d-1     0.1.0
            2   n2    voter   127.0.0.1:2  127.0.0.1:12  20,000   0    d-1     0.1.0
            3   n3    voter   127.0.0.1:3  127.0.0.1:13  20,000   0    d-1     0.1.0

            One more voter may fail.

            All is well."#]]
        .assert_eq(&describe(&view));
    }

    #[test]
    fn old_level_lists_faults_but_is_healthy() {
        let mut old = status(1);
        (old.level, old.level_faults) = (1, vec!["it forgets tables".into(), "it mixes replies up".into()]);
        let answers = [1, 2, 3].map(|node| Ok(Status { node, ..old.clone() }));
        let text = describe(&View::of(&old, &answers, Vec::new(), Vec::new()));
        let told = "Until the cluster's level is raised, level 1 keeps these faults:\n- it forgets tables\n\
                    - it mixes replies up\n\nAll is well.";
        assert!(text.ends_with(told), "{text}");
    }

    #[test]
    fn log_time_ahead_is_reported_but_healthy() {
        let answers = [1, 2, 3].map(|node| {
            let log_ahead_ms = 3_600_000;
            Ok(Status {
                log_ahead_ms,
                ..status(node)
            })
        });
        let text = describe(&View::of(&status(1), &answers, Vec::new(), Vec::new()));
        assert!(text.contains("Log time is 1h ahead of the clocks"), "{text}");
        assert!(text.ends_with("All is well."), "{text}");
    }

    #[test]
    fn unhealthy_cluster_is_described() {
        let mut parked = status(3);
        parked.parked = Some("entry 7 is of a kind that this binary does not know".into());
        let answers = [Ok(status(1)), Err("nobody answers".into()), Ok(parked)];
        let view = View::of(&status(1), &answers, Vec::new(), Vec::new());
        expect_test::expect![[r#"
            cluster c, level 2, term 2, led by n1, 20,000 entries committed

            id  name  role         http         peer          applied  lag  digest  binary
            1   n1    leader       127.0.0.1:1  127.0.0.1:11  20,000   0    d-1     0.1.0
            2   n2    UNREACHABLE  127.0.0.1:2  127.0.0.1:12  -        -    -       0.1.0
            3   n3    PARKED       127.0.0.1:3  127.0.0.1:13  20,000   0    d-1     0.1.0

            No voter may fail: commands would wait until it is back.

            Not all is well: node n2 cannot be reached: nobody answers; node n3 is parked: entry 7 is of a kind that this binary does not know."#]].assert_eq(&describe(&view));
    }
}
