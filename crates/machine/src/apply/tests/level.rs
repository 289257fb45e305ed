//! Tests of raising the level, holding it, and raising it without unavailable members.

use super::*;

impl Run {
    fn register_with_level(&mut self, nonce: u64, name: &str, level: u16) {
        self.control(Body::RegisterNode(RegisterNode {
            level_max: Level(level),
            ..register(nonce, name)
        }));
    }

    fn blockers(&self, without: impl IntoIterator<Item = u64>) -> Option<Vec<Option<NodeId>>> {
        let without = without.into_iter().map(NodeId).collect();
        let next = next_level(self.machine.catalog(), &without, TimeMs(0))?;
        Some(next.blockers.into_iter().map(|blocker| blocker.node).collect())
    }

    fn raise(&mut self, body: Body) -> Result<(), &'static str> {
        match self.control(body) {
            Decision::Refused { code, .. } => Err(code),
            _ => Ok(()),
        }
    }
}

/// Raises the level until the cluster has `feature`.
pub(super) fn enable(run: &mut Run, feature: Feature) {
    run.register_with_level(11, "a", feature.level().0);
    while !run.machine.catalog().has(feature) {
        let next = Level(run.machine.catalog().cluster.level.0 + 1);
        assert_eq!(run.raise(Body::RaiseLevel(next)), Ok(()));
    }
}

#[test]
fn level_raise_requires_all_members() {
    let mut run = Run::at(Level(1));
    run.register_with_level(12, "b", 1);
    assert_eq!(run.blockers([]), None, "no member supports a higher level");
    run.register_with_level(11, "a", 2);
    assert_eq!(run.blockers([]), Some(vec![Some(NodeId(2))]));
    assert_eq!(run.raise(Body::RaiseLevel(Level(2))), Err("level_unknown_to_member"));
    run.register_with_level(12, "b", 2);
    assert_eq!(run.blockers([]), Some(vec![]));
    assert_eq!(run.raise(Body::RaiseLevel(Level(1))), Err("level_out_of_order"));
    assert_eq!(run.raise(Body::RaiseLevel(Level(2))), Ok(()));
    assert_eq!(run.raise(Body::RaiseLevel(Level(2))), Err("level_out_of_order"));
    let catalog = run.machine.catalog();
    let raises: Vec<Raise> = catalog.raises().map(|(_, raise)| raise).collect();
    let [from, to] = [1, 2].map(Level);
    assert_eq!(raises, [Raise { from, to }]);
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
    let (id, _) = catalog.changes.first_key_value().expect("the change should exist");
    assert_eq!(run.step(*id, Step::Revert), "step_refused", "no level is ever lowered");
}

#[test]
fn held_level_is_reported_as_unsupported() {
    let mut run = Run::at(Level(1));
    for (nonce, name) in [(11, "a"), (12, "b")] {
        run.register_with_level(nonce, name, 2);
    }
    let holding = run.machine.catalog().hold_level();
    assert_eq!(holding.len(), 2);
    for hold in holding {
        run.control(Body::RegisterNode(hold));
    }
    // The hold is reported once, although both members record it.
    assert_eq!(run.blockers([]), Some(vec![Some(NodeId(1))]));
    assert_eq!(run.raise(Body::RaiseLevel(Level(2))), Err("level_unknown_to_member"));
    assert!(
        run.machine.catalog().hold_level().is_empty(),
        "every member already holds the level"
    );
    assert_eq!(run.machine.catalog().cluster.nodes[&NodeId(2)].holds(), Some(Level(2)));
    // One member is downgraded to the first release, whose registration clears its hold. The other member still holds
    // the level.
    run.register_with_level(12, "b", 1);
    run.register_with_level(12, "b", 2);
    assert_eq!(run.blockers([]), Some(vec![Some(NodeId(1))]));
    for release in run.machine.catalog().release_level() {
        run.control(Body::RegisterNode(release));
    }
    let node = &run.machine.catalog().cluster.nodes[&NodeId(2)];
    assert_eq!(
        (node.level_max, node.binary.as_str()),
        (Level(2), register(12, "b").binary.as_str())
    );
    assert_eq!(run.blockers([]), Some(vec![]));
}

#[test]
fn level_raise_can_exclude_a_minority() {
    let mut run = Run::at(Level(1));
    for (nonce, name, level) in [(11, "a", 2), (12, "b", 2), (13, "c", 1)] {
        run.register_with_level(nonce, name, level);
    }
    let index = run.machine.applied().next();
    run.machine
        .apply_members(index, [1, 2, 3].map(NodeId).into(), BTreeSet::new());
    assert_eq!(run.blockers([3]), Some(vec![]));
    assert_eq!(run.blockers([2, 3]), Some(vec![None]), "there would be no quorum");
    let without = |nodes: &[u64]| {
        let without = nodes.iter().copied().map(NodeId).collect();
        Body::RaiseWithout(RaiseWithout {
            level: Level(2),
            without,
        })
    };
    assert_eq!(run.raise(without(&[2, 3])), Err("level_unknown_to_member"));
    assert_eq!(
        run.raise(without(&[1])),
        Err("level_unknown_to_member"),
        "node 3 is not excluded"
    );
    assert_eq!(run.raise(without(&[3])), Ok(()));
    assert_eq!(run.machine.catalog().cluster.level, Level(2));
}

#[test]
fn digest_ignores_failure_messages_from_level_2() {
    for (level, equal) in [(Level(1), false), (Level(2), true)] {
        let digests = [
            |_: &mut dyn Context| {
                Err(Misuse::Failed(Failure::new(
                    FailureCode::Misuse,
                    "there is no such table",
                )))
            },
            |_: &mut dyn Context| {
                Err(Misuse::Failed(Failure::new(
                    FailureCode::Misuse,
                    "that table is unknown",
                )))
            },
        ]
        .map(|act: Act| {
            let mut run = Run::at(level);
            run.switched(1, 1, &[]);
            run.notes.act = Some(act);
            assert_eq!(run.outcome("put", "a one"), "failed application_misuse");
            run.machine.digest()
        });
        assert_eq!(digests[0] == digests[1], equal, "at level {level}");
    }
}

#[test]
fn outdated_binary_cannot_join() {
    for (level, joins) in [(Level(1), true), (Level(2), false)] {
        let mut run = Run::at(level);
        let decision = run.control(Body::RegisterNode(register(12, "b")));
        assert_eq!(matches!(decision, Decision::Registered(_)), joins, "{decision:?}");
    }
}
