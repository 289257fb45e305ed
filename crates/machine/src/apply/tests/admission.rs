//! Tests of the restriction of joining to admitted names.

use super::*;
use crate::limits::ADMITTED_NAMES_MAX;

pub(super) fn node(nonce: u64, name: &str) -> RegisterNode {
    RegisterNode {
        level_max: LEVEL_MAX,
        ..register(nonce, name)
    }
}

impl Run {
    /// Creates a cluster with the voters a and b.
    pub(super) fn of_two() -> Run {
        let mut run = Run::at(LEVEL_MAX);
        run.control(Body::RegisterNode(node(12, "b")));
        run
    }

    pub(super) fn outcome_of(&mut self, body: Body) -> &'static str {
        match self.control(body) {
            Decision::Refused { code, .. } => code,
            _ => "done",
        }
    }

    /// Plans and completes a change to these voters, which removes all others.
    pub(super) fn keep_voters(&mut self, voters: &[u64]) {
        let voters: BTreeSet<NodeId> = voters.iter().copied().map(NodeId).collect();
        let plan = PlanMembers {
            before: self.machine.catalog().voters.clone(),
            voters: voters.clone(),
            ..PlanMembers::default()
        };
        assert_eq!(self.outcome_of(Body::PlanMembers(plan)), "done");
        let index = self.machine.applied().next();
        self.machine.apply_members(index, voters, BTreeSet::new());
    }

    fn restricted() -> Run {
        let mut run = Run::of_two();
        run.control(Body::ChangeAdmission(ChangeAdmission::Restrict));
        run
    }

    fn admit(&mut self, name: &str) -> &'static str {
        self.outcome_of(Body::ChangeAdmission(ChangeAdmission::Admit { name: name.into() }))
    }

    fn join_as(&mut self, nonce: u64, name: &str, certified: &str) -> &'static str {
        let (node, certified) = (node(nonce, name), vec![certified.to_owned()]);
        self.outcome_of(Body::JoinNode(JoinNode { node, certified }))
    }

    fn admitted(&self) -> Vec<&str> {
        let names = &self.machine.catalog().cluster.admission.names;
        names.iter().map(String::as_str).collect()
    }
}

#[test]
fn joining_requires_an_admitted_and_certified_name() {
    let mut run = Run::restricted();
    assert_eq!(run.admitted(), ["a", "b"]);
    assert_eq!(run.join_as(13, "c", "c"), "node_invalid");
    run.admit("c");
    assert_eq!(run.join_as(13, "c", "d"), "node_invalid");
    assert_eq!(run.outcome_of(Body::RegisterNode(node(13, "c"))), "node_invalid");
    assert_eq!(run.join_as(13, "c", "C"), "done");
    assert_eq!(run.outcome_of(Body::RegisterNode(node(13, "c"))), "done");
    run.control(Body::ChangeAdmission(ChangeAdmission::Open));
    assert_eq!(run.outcome_of(Body::RegisterNode(node(14, "d"))), "done");
}

#[test]
fn removal_withdraws_but_replacement_retains_admission() {
    let mut run = Run::restricted();
    assert_eq!(run.join_as(22, "b", "b"), "done");
    run.keep_voters(&[1, 3]);
    assert_eq!(run.admitted(), ["a", "b"]);
    run.keep_voters(&[1]);
    assert_eq!(run.admitted(), ["a"]);
    assert_eq!(run.join_as(32, "b", "b"), "node_invalid");
}

#[test]
fn recovery_and_renaming_withdraw_admission() {
    let mut run = Run::restricted();
    run.control(Body::Recover(Recover {
        survivor: NodeId(1),
        dead: [NodeId(2)].into(),
        held: Index(1),
        committed: Index(1),
        reason: String::new(),
    }));
    assert_eq!(run.admitted(), ["a"]);
    assert_eq!(run.outcome_of(Body::RegisterNode(node(11, "z"))), "done");
    assert!(run.admitted().is_empty());
}

#[test]
fn promotion_retains_admission_of_old_members() {
    let mut run = Run::restricted();
    run.control(Body::PromoteStandbys(crate::standby::Promotion {
        recovery: Recover {
            survivor: NodeId(1),
            dead: [NodeId(2)].into(),
            held: Index(1),
            committed: Index(1),
            reason: String::new(),
        },
        held_term: crate::Term(1),
        era: crate::standby::Era { number: 1 },
        voters: [NodeId(1)].into(),
        counted: [NodeId(1)].into(),
        reinstated: Default::default(),
    }));
    assert!(run.machine.catalog().was_removed(NodeId(2)));
    assert_eq!(run.admitted(), ["a", "b"]);
}

#[test]
fn repeated_restriction_does_not_undo_withdrawal() {
    let mut run = Run::restricted();
    let withdraw = || Body::ChangeAdmission(ChangeAdmission::Withdraw { name: "b".into() });
    assert_eq!(run.outcome_of(withdraw()), "done");
    assert_eq!(run.outcome_of(withdraw()), "node_invalid");
    run.control(Body::ChangeAdmission(ChangeAdmission::Restrict));
    assert_eq!(run.admitted(), ["a"]);
}

#[test]
fn planned_newcomer_must_be_admitted() {
    let mut run = Run::restricted();
    let (name, peer_address) = ("c".to_owned(), "127.0.0.1:1".to_owned());
    let plan = Body::PlanMembers(PlanMembers {
        before: run.machine.catalog().voters.clone(),
        voters: run.machine.catalog().voters.clone(),
        options: MembershipOptions {
            direction: PlanDirection::BeforeData,
            expected: vec![Newcomer { name, peer_address }],
            ..MembershipOptions::default()
        },
        ..PlanMembers::default()
    });
    assert_eq!(run.outcome_of(plan.clone()), "members_invalid");
    run.admit("c");
    assert_eq!(run.outcome_of(plan), "done");
}

#[test]
fn admitted_names_are_validated_and_bounded() {
    let mut run = Run::of_two();
    for name in ["", "a\nb", &"x".repeat(crate::limits::ADDRESS_BYTES_MAX + 1)] {
        assert_eq!(run.admit(name), "node_invalid");
    }
    for number in 0..ADMITTED_NAMES_MAX {
        assert_eq!(run.admit(&number.to_string()), "done");
    }
    assert_eq!(run.admit("more"), "too_many_nodes");
}

#[test]
fn attributed_entry_requires_its_own_feature() {
    let by = Requester {
        caller: None,
        from: String::new(),
    };
    let restrict = Body::ChangeAdmission(ChangeAdmission::Restrict).requested_by(by.clone());
    assert_eq!(restrict.needs(), Some(Feature::Admission));
    assert_eq!(Body::Tick.requested_by(by).needs(), Some(Feature::Access));
}
