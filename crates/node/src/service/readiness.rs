//! Decides whether this node can serve requests and counts toward the quorum. The edge adds the checks that concern the leader.

use std::time::Duration;

use environment::timeout;
use host::Registry;
use machine::{ApplicationVersion, Catalog, Code, NodeId, NotReady};

use super::handle::Handle;
use super::problems;
use crate::state::applied_state::AppliedSummary;

/// Maximum time that a check waits for startup to finish, so that a node with little to replay passes its first check.
const STARTUP_WAIT: Duration = Duration::from_millis(400);

/// Returns the reason that the node is not ready to serve, or `None` if it is ready.
pub async fn obstacle(handle: &Handle) -> Option<NotReady> {
    let (applied_state, lifecycle) = (&handle.applied_state, handle.maintenance.lifecycle());
    let metadata = lifecycle.metadata();
    // Check this before waiting for startup, because startup needs a leader, and the election may need this node's
    // vote.
    if let (Some(from), None) = (metadata.votes_from, &metadata.repair) {
        return Some(NotReady::LostEntries { until: from });
    }
    if let Some(reason) = handle.vitals.fault() {
        return Some(NotReady::Stalled(reason));
    }
    let startup = timeout(
        handle.leader.environment(),
        STARTUP_WAIT,
        applied_state.started.reach(machine::Index(1)),
    );
    if startup.await.is_err() {
        return Some(NotReady::Starting);
    }
    let (summary, metadata) = (applied_state.summary(), lifecycle.metadata());
    let (catalog, node) = (&summary.catalog, handle.node);
    metadata
        .repair
        .map(|_| NotReady::Rebuilding)
        .or_else(|| diverged(&summary, node).map(NotReady::Diverged))
        .or_else(|| awaits_vote(catalog, node, handle.group.is_established_voter()).map(NotReady::NotVoter))
        .or_else(|| missing_code(catalog, &handle.registry).map(NotReady::CodeMissing))
        .or_else(|| {
            applied_state
                .service_fault(catalog)
                .map(|fault| fault.message)
                .or_else(|| problems::unresolved_ownership(catalog))
                .map(NotReady::NotServing)
        })
}

pub(super) fn diverged(summary: &AppliedSummary, node: NodeId) -> Option<String> {
    if !summary.differing().contains(&node) {
        return None;
    }
    let mark = summary.comparison.mark;
    match summary.comparison.difference(node, &summary.catalog.voters) {
        // The node reported this digest before it was rebuilt.
        Some(difference) if summary.marked() != Some((mark, difference.own)) => None,
        Some(_) => Some(format!(
            "the node's data diverged from the majority's before entry {mark}"
        )),
        None => Some(format!(
            "the node's data differed from another member's before entry {mark}, and no majority shows which is correct: run \
             `seachange rebuild` on the incorrect node, then `seachange verify`"
        )),
    }
}

/// Returns the reason that a node is not ready if it is due to become a voter but does not vote yet. An orchestrator
/// stops the next node as soon as this one is ready, so the node must be a voter by then.
fn awaits_vote(catalog: &Catalog, node: NodeId, votes: bool) -> Option<String> {
    let is_learner = catalog.member_attributes(node).learner || catalog.cluster.members.options.demoted.contains(&node);
    let is_spare = catalog.desired_voters().is_some() && catalog.namesake(node).is_none();
    if votes || is_learner || is_spare || catalog.is_with_standbys(node) {
        return None;
    }
    Some(match catalog.namesake(node) {
        Some(old) => format!(
            "the node does not vote yet: it replaces node {old}, which has the same name, once that node has stopped responding"
        ),
        None => "the node does not vote yet: it becomes a voter once it has caught up".to_owned(),
    })
}

/// Returns a message if the code of a version that commands may call is not ready. Versions that an upgrade is still
/// preparing are not checked.
fn missing_code(catalog: &Catalog, registry: &Registry) -> Option<String> {
    missing_version(catalog, registry).map(describe_missing)
}

pub(super) fn missing_version<'c>(catalog: &'c Catalog, registry: &Registry) -> Option<&'c ApplicationVersion> {
    let applications = catalog.applications.values();
    let mut activated = applications.flat_map(|application| {
        // A binary may drop a superseded native version before the cluster has retired it.
        let is_active = |version: &&ApplicationVersion| application.active == Some(version.manifest.version);
        let versions = application.activated_versions();
        versions.filter(move |version| version.code != Code::Native || is_active(version))
    });
    activated.find(|version| {
        let manifest = &version.manifest;
        !catalog.is_retired(&manifest.application, manifest.version) && !registry.is_ready(&version.code, manifest)
    })
}

pub(super) fn describe_missing(missing: &ApplicationVersion) -> String {
    let reason = match missing.code {
        Code::Wasm { .. } => "its module is not compiled yet. If this persists, check the node's log",
        Code::Native => "it is not linked into this binary",
    };
    let (application, version) = (&missing.manifest.application, missing.manifest.version);
    format!("the node cannot run version {version} of {application}: {reason}")
}

#[cfg(test)]
mod tests {
    use machine::{Application, Comparison, Digest, Index, Manifest, MeterNumber, StateDigest, Version};

    use super::*;

    const ME: NodeId = NodeId(1);

    #[test]
    fn only_deliberate_learners_need_no_vote() {
        let mut catalog = Catalog::default();
        assert_eq!(awaits_vote(&catalog, ME, true), None);
        assert!(awaits_vote(&catalog, ME, false).is_some());
        catalog.cluster.members.options.demoted.insert(ME);
        assert_eq!(awaits_vote(&catalog, ME, false), None, "it is being demoted");
        catalog.cluster.members.options.demoted.clear();
        catalog.cluster.members.attributes.entry(ME).or_default().learner = true;
        assert_eq!(awaits_vote(&catalog, ME, false), None);
    }

    #[test]
    fn divergence_is_judged_by_the_current_digest() {
        let digest = |rows| StateDigest { rows, history: 0 };
        let is_diverged = |reported: &[u128], own: u128| {
            let comparison = Comparison {
                mark: Index(9),
                found: (1..).map(NodeId).zip(reported.iter().copied().map(digest)).collect(),
            };
            let catalog = Catalog {
                voters: [1, 2, 3].map(NodeId).into(),
                ..Catalog::default()
            };
            let summary = AppliedSummary {
                catalog: catalog.into(),
                comparison: comparison.into(),
                marked: Some((
                    Index(9),
                    crate::state::pending_digest::PendingDigest::new(digest(own), Default::default()),
                )),
                ..AppliedSummary::default()
            };
            diverged(&summary, ME).is_some()
        };
        assert!(!is_diverged(&[5, 5, 5], 5));
        assert!(!is_diverged(&[5, 5, 6], 5), "another node diverged");
        assert!(is_diverged(&[6, 5, 5], 6));
        assert!(!is_diverged(&[6, 5, 5], 5), "it was rebuilt since");
        assert!(is_diverged(&[6, 5], 6), "there is no majority");
    }

    #[test]
    fn only_activated_modules_must_be_compiled() {
        let version = ApplicationVersion {
            manifest: Manifest {
                application: "ledger".into(),
                version: Version(1),
                about: String::new(),
                commands: Vec::new(),
                queries: Vec::new(),
                tables: Vec::new(),
                streams: Vec::new(),
            },
            code: Code::Wasm {
                module: Digest([7; 32]),
                meter: MeterNumber(1),
            },
        };
        let check = |active: Option<Version>| {
            let application = Application {
                active,
                versions: [(Version(1), version.clone())].into(),
                tables: Default::default(),
                reversible: None,
                history: active.map(|active| (Index(5), active)).into_iter().collect(),
            };
            let mut catalog = Catalog::default();
            catalog.applications.insert("ledger".into(), application);
            missing_code(&catalog, &Registry::new(Vec::new()))
        };
        assert_eq!(check(None), None, "the version is being prepared");
        assert!(check(Some(Version(1))).is_some());
    }
}
