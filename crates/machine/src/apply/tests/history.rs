//! Identifiers that clients hold are not issued again after a recovery, a restore or a takeover.

use super::*;
use crate::SYSTEM_TABLE;
use crate::state::system::CATALOG_KEY;

/// The first level with [`Feature::UniqueIds`].
const UNIQUE: Level = Level(3);

impl Run {
    /// Returns a cluster whose commands each emit one random number.
    fn drawing_at(level: Level) -> Run {
        let mut run = Run::at(level);
        run.switched(1, 1, &[]);
        run.notes.act = Some(|context| {
            let number = context.random();
            context.emit("notes.log", None, &number.to_be_bytes())
        });
        run
    }

    /// Returns a node that restarts from a copy of this node's state.
    fn fork(&mut self) -> Run {
        self.machine.save(&mut self.rows);
        Run {
            machine: Machine::load(&self.rows).unwrap(),
            rows: self.rows.clone(),
            notes: Notes {
                act: self.notes.act,
                ..Notes::default()
            },
            time: self.time,
        }
    }

    pub(super) fn recovered(&mut self, nonce: u64) -> Run {
        let mut run = self.fork();
        let how = Recover {
            survivor: NodeId(1),
            dead: [NodeId(2)].into(),
            held: run.machine.applied(),
            committed: run.machine.applied(),
            reason: String::new(),
        };
        run.control(Body::Recover(how.with_nonce(nonce)));
        run
    }

    /// Returns the cluster that results if node 2 is promoted with this node's state.
    pub(super) fn promoted(&mut self) -> Run {
        let mut run = self.fork();
        let (voters, held) = (BTreeSet::from([NodeId(2)]), run.machine.applied());
        let recovery = Recover {
            survivor: NodeId(2),
            dead: [NodeId(1)].into(),
            held,
            committed: held,
            reason: String::new(),
        };
        run.control(Body::PromoteStandbys(crate::standby::Promotion {
            recovery: recovery.with_nonce(1),
            held_term: Term(1),
            era: crate::standby::Era::default().next(),
            counted: voters.clone(),
            reinstated: Default::default(),
            voters,
        }));
        run
    }

    pub(super) fn restored(&mut self, random: u64) -> Run {
        let mut run = self.fork();
        let row = run.rows.get(SYSTEM_TABLE, CATALOG_KEY).unwrap().unwrap();
        let cluster = run.machine.catalog().cluster.id.restored(random);
        let (row, _) = restore_row(SYSTEM_TABLE, CATALOG_KEY, row, cluster, false, &register(11, "a")).unwrap();
        *run.machine.catalog_mut() = Catalog::from_bytes(&row.document).unwrap();
        run
    }

    pub(super) fn opened(&mut self) -> SessionId {
        let Decision::SessionOpened { session, index } = self.control(Body::OpenSession) else {
            panic!("no session was opened");
        };
        assert_eq!(index, self.machine.applied());
        session
    }

    /// Issues several identifiers of each kind at consecutive indexes, so that the indexes of forks overlap.
    fn issue(&mut self) -> Vec<(&'static str, u64)> {
        let mut issued = Vec::new();
        for _ in 0..8 {
            issued.push(("session", self.opened().0));
        }
        for _ in 0..8 {
            issued.push(("producer", self.operate(crate::kafka::Operation::NewProducer).unwrap()));
        }
        for _ in 0..8 {
            assert_eq!(self.outcome("put", "a b"), "applied ");
            let (_, event) = self.rows.events.pop().unwrap();
            issued.push(("random", u64::from_be_bytes(event.value[..].try_into().unwrap())));
        }
        issued
    }
}

/// Returns the kinds of identifier that more than one of the clusters issues.
fn reused(clusters: impl IntoIterator<Item = Run>) -> BTreeSet<&'static str> {
    let mut seen = BTreeSet::new();
    let issued = clusters.into_iter().flat_map(|mut run| run.issue());
    issued.filter(|id| !seen.insert(*id)).map(|(kind, _)| kind).collect()
}

#[test]
fn recoveries_reuse_no_identifier() {
    let mut original = Run::drawing_at(UNIQUE);
    let (mut first, same_plan_again) = (original.recovered(1), original.recovered(2));
    let second = first.recovered(3);
    assert_eq!(reused([original, first, same_plan_again, second]), [].into());
}

#[test]
fn restores_reuse_no_identifier() {
    let mut original = Run::drawing_at(UNIQUE);
    // At level 2 these two cluster ids give the same session ids.
    let (mut first, second) = (original.restored(0x5a5a_0000_0001), original.restored(0xc3c3_0000_0001));
    let recovered = first.recovered(1);
    assert_eq!(reused([original, first, second, recovered]), [].into());
}

#[test]
fn level_2_derivations_are_frozen() {
    let mut original = Run::drawing_at(Level(2));
    assert_eq!(original.opened().0, (7 << 40) + original.machine.applied().0);
    let recovered = original.recovered(1);
    assert_eq!(reused([original, recovered]), ["producer", "random", "session"].into());
}

#[test]
fn raise_after_recovery_prevents_reuse() {
    let raised = |mut run: Run| {
        run.control(Body::RegisterNode(RegisterNode {
            level_max: UNIQUE,
            ..register(11, "a")
        }));
        run.control(Body::RaiseLevel(UNIQUE));
        assert!(run.machine.catalog().has(Feature::UniqueIds));
        run
    };
    let mut original = Run::drawing_at(Level(2));
    let (first, second) = (raised(original.recovered(1)), raised(original.recovered(2)));
    assert_eq!(reused([original.fork(), first, second]), [].into());
    // The lost entries may include a raise.
    assert_eq!(
        reused([raised(original.fork()), raised(original.recovered(1))]),
        [].into()
    );
}

#[test]
fn level_2_restore_differs_from_its_source() {
    let mut original = Run::drawing_at(Level(2));
    let unlucky = original.restored(0x5a5a_0000_0007);
    assert_eq!(reused([original, unlucky]), [].into());
}

#[test]
fn level_2_restore_invalidates_feed_cursors() {
    let since = |run: &Run| run.machine.catalog().feed("notes", "notes").unwrap().since;
    let mut original = Run::drawing_at(Level(2));
    original.switch_feed("notes", true);
    assert_ne!(since(&original.restored(9)), since(&original));
}

#[test]
fn successor_does_not_reissue_carried_sessions() {
    let sessions = |cluster, level| {
        let mut run = Run::of(ClusterId(cluster), level);
        (0..8).map(|_| run.opened()).collect::<BTreeSet<_>>()
    };
    let successor = 7 + (1 << 12);
    assert_eq!(sessions(7, Level(2)), sessions(successor, Level(2)));
    for level in [Level(1), Level(2), UNIQUE] {
        assert!(sessions(7, level).is_disjoint(&sessions(successor, UNIQUE)));
    }
}

#[test]
fn only_lost_sessions_expire() {
    let mut original = Run::drawing_at(UNIQUE);
    let survived = original.opened();
    let mut recovered = original.recovered(1);
    let lost: Vec<SessionId> = (0..4).map(|_| original.opened()).collect();
    recovered.issue();
    let mut is_expired = |session| {
        let idempotency_key = IdempotencyKey {
            session,
            sequence: Sequence(1),
            settled: Sequence(1),
        };
        recovered.request(Some(idempotency_key), "put", "a b").outcome == Outcome::SessionExpired
    };
    assert!(!is_expired(survived));
    assert!(lost.into_iter().all(is_expired));
}

#[test]
fn session_ids_are_exact_as_doubles() {
    for cluster in [1, 7, 1 << 52, u64::MAX] {
        let run = Run::of(ClusterId(cluster), UNIQUE);
        for index in [1, 1 << 40, (1 << 52) - 1, u64::MAX] {
            let SessionId(id) = run.machine.catalog().session_id(Index(index));
            assert!((1 << 52..1 << 53).contains(&id), "{id}");
        }
    }
}

#[test]
fn level_3_derivations_are_frozen() {
    let mut original = Run::drawing_at(UNIQUE);
    let mut recovered = original.recovered(1);
    let firsts = |run: &mut Run| format!("{:?}", run.issue().into_iter().step_by(8).collect::<Vec<_>>());
    expect_test::expect![[r#"[("session", 6507291372525238), ("producer", 61447), ("random", 16071868375234283304)]"#]]
        .assert_eq(&firsts(&mut original));
    expect_test::expect![[
        r#"[("session", 7274672821833496), ("producer", 6435885106877720283), ("random", 14454577472344858457)]"#
    ]]
    .assert_eq(&firsts(&mut recovered));
}
