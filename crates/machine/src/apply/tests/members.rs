//! Tests of membership changes, which are planned, switched by the leader, and completed by Raft's configuration entry.

use super::*;

impl Run {
    fn of_four() -> Run {
        let mut run = Run::at(Level(2));
        for (nonce, name) in [(12, "b"), (13, "c"), (14, "d")] {
            run.joins(nonce, name);
        }
        run.voters([1, 2, 3], [4]);
        run
    }

    fn joins(&mut self, nonce: u64, name: &str) -> Decision {
        self.control(Body::RegisterNode(RegisterNode {
            level_max: Level(2),
            ..register(nonce, name)
        }))
    }

    pub(super) fn voters(&mut self, voters: impl IntoIterator<Item = u64>, learners: impl IntoIterator<Item = u64>) {
        let index = self.machine.applied().next();
        let ids = |ids: Vec<u64>| ids.into_iter().map(NodeId).collect();
        let (voters, learners) = (voters.into_iter().collect(), learners.into_iter().collect());
        self.machine.apply_members(index, ids(voters), ids(learners));
    }

    fn plan_members(&mut self, voters: impl IntoIterator<Item = u64>) -> Result<ChangeId, &'static str> {
        let plan = PlanMembers {
            before: self.machine.catalog().voters.clone(),
            voters: voters.into_iter().map(NodeId).collect(),
            degrade: false,
            reason: "its disk is gone".into(),
            ..PlanMembers::default()
        };
        match self.control(Body::PlanMembers(plan)) {
            Decision::Planned(change) => Ok(change),
            Decision::Refused { code, .. } => Err(code),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn removal_names_a_blocker_until_it_ends() {
    let mut run = Run::of_four();
    let change = run.plan_members([1, 2]).expect("planned");
    assert!(matches!(first_blocker(&run, change), BlockerKind::FutureVoters { .. }));
    run.step(change, Step::Switch);
    assert!(matches!(first_blocker(&run, change), BlockerKind::FutureVoters { .. }));
    run.voters([1, 2], [4]);
    assert_eq!(change::report(run.machine.catalog(), change, TimeMs(0)).blockers, []);
}

#[test]
fn replaced_member_id_is_never_reused() {
    let mut run = Run::of_four();
    let change = run.plan_members([1, 2, 4]).expect("planned");
    let blockers = change::report(run.machine.catalog(), change, TimeMs(0)).blockers;
    assert_eq!(blockers[0].node, Some(NodeId(4)));
    assert_eq!(run.plan_members([1, 2]), Err("change_running"));
    run.step(change, Step::Switch);
    assert_eq!(
        run.step(change, Step::Abort),
        "done",
        "too few nodes may be reachable to change the configuration"
    );
    let change = run.plan_members([1, 2, 4]).expect("the second plan should be accepted");
    run.step(change, Step::Switch);
    // Joint consensus: both configurations apply temporarily.
    run.voters([1, 2, 3, 4], []);
    assert_eq!(
        run.step(change, Step::Abort),
        "step_refused",
        "the configuration is already changing"
    );
    assert_eq!(run.machine.catalog().changes[&change].stage, Stage::Switched);
    run.voters([1, 2, 4], []);
    let catalog = run.machine.catalog().clone();
    assert_eq!(catalog.changes[&change].stage, Stage::Finalized);
    assert!(catalog.was_removed(NodeId(3)) && !catalog.was_removed(NodeId(4)) && !catalog.was_removed(NodeId(5)));
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&*catalog));
    let joined = run.joins(15, "c");
    assert_eq!(joined, Decision::Registered(NodeId(5)));
}

#[test]
fn membership_plans_are_validated_and_abortable() {
    let mut run = Run::of_four();
    assert_eq!(run.plan_members([]), Err("members_invalid"));
    assert_eq!(run.plan_members([1, 2, 3]), Err("members_invalid"));
    assert_eq!(run.plan_members([1, 2, 9]), Err("unknown_node"));
    let late = PlanMembers {
        before: [1, 2].map(NodeId).into(),
        voters: [NodeId(1)].into(),
        degrade: true,
        reason: String::new(),
        ..PlanMembers::default()
    };
    let late = run.control(Body::PlanMembers(late));
    assert!(
        matches!(late, Decision::Refused { .. }),
        "node 3 is also a voter: {late:?}"
    );
    let change = run.plan_members([1, 2]).expect("planned");
    assert_eq!(run.step(change, Step::Finalize), "step_refused");
    run.step(change, Step::Abort);
    assert_eq!(run.machine.catalog().changes[&change].stage, Stage::Aborted);
    run.voters([1, 2], []);
    assert!(
        !run.machine.catalog().was_removed(NodeId(3)),
        "the plan did not remove node 3"
    );
}

#[test]
fn demoted_voter_stays_and_dropped_learner_leaves() {
    let mut run = Run::of_four();
    let beside = |demoted: &[u64], dropped: &[u64], way| MembershipOptions {
        demoted: demoted.iter().copied().map(NodeId).collect(),
        dropped: dropped.iter().copied().map(NodeId).collect(),
        direction: way,
        ..MembershipOptions::default()
    };
    let plan = |run: &mut Run, voters: &[u64], beside: MembershipOptions| {
        let plan = PlanMembers {
            before: run.machine.catalog().voters.clone(),
            voters: voters.iter().copied().map(NodeId).collect(),
            options: beside,
            ..PlanMembers::default()
        };
        run.control(Body::PlanMembers(plan))
    };
    for (voters, refused) in [
        (&[1, 2][..], beside(&[1], &[], PlanDirection::Joint)),
        (&[1, 2, 3], beside(&[], &[2], PlanDirection::Joint)),
        (&[1, 2, 3], beside(&[], &[9], PlanDirection::Joint)),
        (&[1, 4], beside(&[], &[], PlanDirection::OneStep)),
    ] {
        let decision = plan(&mut run, voters, refused);
        assert!(
            matches!(
                decision,
                Decision::Refused {
                    code: "members_invalid",
                    ..
                }
            ),
            "{decision:?}"
        );
    }
    let Decision::Planned(change) = plan(&mut run, &[1, 2], beside(&[3], &[4], PlanDirection::Joint)) else {
        panic!("the plan should be accepted");
    };
    run.step(change, Step::Switch);
    run.voters([1, 2], [4]);
    assert_eq!(
        run.machine.catalog().changes[&change].stage,
        Stage::Switched,
        "node 4 is still a member"
    );
    run.voters([1, 2], []);
    let catalog = run.machine.catalog().clone();
    assert_eq!(catalog.changes[&change].stage, Stage::Finalized);
    assert!(catalog.was_removed(NodeId(4)) && !catalog.was_removed(NodeId(3)));
    assert!(
        catalog.member_attributes(NodeId(3)).learner,
        "the node must not be promoted again"
    );
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&*catalog));
    // A registered node that never joined the Raft group can also be dropped.
    run.joins(15, "e");
    let Decision::Planned(change) = plan(&mut run, &[1, 2], beside(&[], &[5], PlanDirection::Joint)) else {
        panic!("the plan should be accepted");
    };
    run.step(change, Step::Switch);
    assert!(run.machine.catalog().was_removed(NodeId(5)));
}

#[test]
fn member_attributes_last_until_removal() {
    let mut run = Run::of_four();
    let note = |run: &mut Run, node, what| {
        let node = NodeId(node);
        run.control(Body::UpdateMember(UpdateMember { node, update: what }))
    };
    let is_refused = |decision| matches!(decision, Decision::Refused { .. });
    assert!(
        is_refused(note(&mut run, 9, MemberUpdate::Lead)),
        "node 9 does not exist"
    );
    assert!(
        is_refused(note(&mut run, 4, MemberUpdate::Lead)),
        "node 4 is not a voter"
    );
    assert!(
        is_refused(note(&mut run, 1, MemberUpdate::Learner { stays: true })),
        "node 1 is a voter"
    );
    let zone = |bytes| MemberUpdate::Zone {
        name: "z".repeat(bytes),
    };
    assert!(is_refused(note(&mut run, 1, zone(crate::limits::ZONE_BYTES_MAX + 1))));
    assert!(!is_refused(note(&mut run, 3, zone(crate::limits::ZONE_BYTES_MAX))));
    assert!(!is_refused(note(&mut run, 3, MemberUpdate::Drained { is: true })));
    assert!(run.machine.catalog().is_drained(NodeId(3)));
    note(&mut run, 2, MemberUpdate::Lead);
    assert_eq!(
        run.machine
            .catalog()
            .cluster
            .members
            .leadership_request
            .map(|(_, node)| node),
        Some(NodeId(2))
    );
    let change = run.plan_members([1, 2, 4]).expect("planned");
    run.step(change, Step::Switch);
    run.voters([1, 2, 4], []);
    assert!(run.machine.catalog().cluster.members.attributes.is_empty());
}

#[test]
fn recovery_removes_dead_members_and_starts_epoch() {
    let mut run = Run::of_four();
    let change = run.plan_members([1, 2, 4]).expect("planned");
    run.voters([1], [4]);
    run.control(Body::Recover(Recover {
        survivor: NodeId(1),
        dead: [2, 3].map(NodeId).into(),
        held: Index(7),
        committed: Index(6),
        reason: "two disks are gone".into(),
    }));
    let catalog = run.machine.catalog().clone();
    assert_eq!((catalog.epoch(), catalog.changes[&change].stage), (2, Stage::Aborted));
    assert!(catalog.was_removed(NodeId(2)) && !catalog.was_removed(NodeId(4)));
    assert!(
        catalog.removal_reason(NodeId(2)).contains("epoch 2"),
        "{}",
        catalog.removal_reason(NodeId(2))
    );
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&*catalog));
}

#[test]
fn voter_can_be_added_before_it_exists() {
    let mut run = Run::of_four();
    let plan = |run: &mut Run, name: &str, way| {
        let newcomer = Newcomer {
            name: name.to_owned(),
            peer_address: "h:7".to_owned(),
        };
        let plan = PlanMembers {
            before: run.machine.catalog().voters.clone(),
            voters: [1, 2, 3].map(NodeId).into(),
            options: MembershipOptions {
                direction: way,
                expected: vec![newcomer],
                ..MembershipOptions::default()
            },
            ..PlanMembers::default()
        };
        assert_eq!(PlanMembers::from_bytes(&plan.to_bytes()).as_ref(), Ok(&plan));
        run.control(Body::PlanMembers(plan))
    };
    for (name, way) in [
        ("e", PlanDirection::Joint),
        ("c", PlanDirection::BeforeData),
        ("", PlanDirection::BeforeData),
        (UNNAMED, PlanDirection::BeforeData),
    ] {
        let refused = plan(&mut run, name, way);
        assert!(
            matches!(
                refused,
                Decision::Refused {
                    code: "members_invalid",
                    ..
                }
            ),
            "{refused:?}"
        );
    }
    assert_eq!(
        run.machine.catalog().cluster.node_next,
        NodeId(5),
        "no node was registered"
    );
    let Decision::Planned(change) = plan(&mut run, "e", PlanDirection::BeforeData) else {
        panic!("the plan was rejected")
    };
    assert_eq!(run.machine.catalog().cluster.nodes[&NodeId(5)].name, "e");
    run.step(change, Step::Abort);
    assert!(run.machine.catalog().was_removed(NodeId(5)), "the plan was aborted");
    let Decision::Planned(change) = plan(&mut run, "e", PlanDirection::BeforeData) else {
        panic!("the plan was rejected")
    };
    run.step(change, Step::Switch);
    run.voters([1, 2, 3, 6], [4]);
    assert_eq!(run.machine.catalog().changes[&change].stage, Stage::Finalized);
    assert_eq!(
        run.joins(15, "x"),
        Decision::Registered(NodeId(7)),
        "an unexpected node gets a new id"
    );
    let older = run.control(Body::RegisterNode(register(18, "e")));
    assert!(
        matches!(older, Decision::Refused { .. }),
        "its binary does not support the level: {older:?}"
    );
    assert_eq!(run.joins(16, "e"), Decision::Registered(NodeId(6)));
    assert_eq!(
        run.joins(17, "e"),
        Decision::Registered(NodeId(8)),
        "the reserved id is already in use"
    );
}

#[test]
fn unnamed_node_replaces_no_member() {
    let mut run = Run::of_four();
    run.joins(15, UNNAMED);
    run.voters([1, 2, 3], [4, 5]);
    let founder = run.machine.catalog().cluster.nodes[&NodeId(1)].name.clone();
    assert_eq!(founder, UNNAMED);
    assert_eq!(run.machine.catalog().namesake(NodeId(5)), None);
    let (node, what) = (NodeId(5), MemberUpdate::Named);
    run.control(Body::UpdateMember(UpdateMember { node, update: what }));
    assert_eq!(run.machine.catalog().namesake(NodeId(5)), Some(NodeId(1)));
}
