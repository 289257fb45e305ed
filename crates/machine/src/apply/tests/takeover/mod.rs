//! Tests of takeovers, in which one cluster starts to serve another cluster's clients.

mod access;
mod addresses;
mod calls;
mod commands;
mod lineage;

use super::*;
use crate::SYSTEM_TABLE;
use crate::state::sessions::Sessions;
use crate::state::system::CATALOG_KEY;

const BLUE: ClusterId = ClusterId(7);
const GREEN: ClusterId = ClusterId(9000);
const STREAM: &str = "notes.log";

/// Returns two clusters with the same application.
fn both_clusters() -> (Run, Run) {
    let (mut blue, mut green) = (Run::with_notes(&[("a", "one")]), Run::of(GREEN, LEVEL_MAX));
    green.switched(1, 1, &[]);
    blue.control(Body::CommitConsumer(CommitConsumer {
        stream: STREAM.into(),
        consumer: "audit".into(),
        offset: Offset(1),
        expected: None,
        reset: false,
    }));
    (blue, green)
}

impl Run {
    fn session(&mut self) -> SessionId {
        match self.control(Body::OpenSession) {
            Decision::SessionOpened { session, .. } => session,
            other => panic!("{other:?}"),
        }
    }

    fn hand_over(&mut self, change: ChangeId, step: HandoverStep) -> Result<Index, &'static str> {
        let to = GREEN;
        done(self.control(Body::HandOver(HandOver { to, change, step })))
    }

    fn fence(&mut self, change: ChangeId) -> Index {
        let addresses = vec!["127.0.0.1:1".to_owned()];
        let step = HandoverStep::Fence {
            addresses,
            hold_ms: 5000,
        };
        self.hand_over(change, step).unwrap()
    }

    fn takes_over(&mut self, cluster: ClusterId) -> ChangeId {
        let plan = PlanTakeover {
            from: vec!["127.0.0.1:2".into()],
            cluster,
            hold_ms: 5000,
            excluded: vec![],
        };
        match self.control(Body::PlanTakeover(plan)) {
            Decision::Planned(change) => change,
            other => panic!("{other:?}"),
        }
    }

    fn takeover_step(&mut self, change: ChangeId, step: TakeoverStep) -> Result<Index, &'static str> {
        done(self.control(Body::StepTakeover(StepTakeover { change, step })))
    }

    /// Transfers all client state from another cluster, one page per entry.
    fn carry_from(&mut self, other: &Run, change: ChangeId) -> Result<Index, &'static str> {
        let mut after = Bytes::new();
        loop {
            let (rows, more) = other.machine.export_client_state(&after, &other.rows).unwrap();
            let next = rows.last().map(|row| row.key.clone()).unwrap_or_default();
            let step = TakeoverStep::Carry {
                time: other.machine.time(),
                predecessors: other.machine.catalog().cluster.service.predecessors.clone(),
                after,
                rows,
                all: !more,
            };
            let taken = self.takeover_step(change, step.clone());
            if !more || taken.is_err() {
                return taken;
            }
            assert_eq!(
                self.takeover_step(change, step),
                Err("takeover_passed"),
                "an earlier leader's"
            );
            after = next;
        }
    }

    /// Activates the transferred state, and starts serving.
    fn opens(&mut self, change: ChangeId, fence: Index) {
        let forced = false;
        while self.machine.catalog().takeover().is_some() {
            self.takeover_step(change, TakeoverStep::Open { fence, forced })
                .unwrap();
        }
    }
}

/// Returns a plan that copies a stream's events from another cluster.
fn events_of(cluster: ClusterId) -> PlanMigration {
    PlanMigration {
        application: "notes".into(),
        from: vec!["127.0.0.1:1".into()],
        cluster,
        tables: vec![],
        streams: vec![STREAM.into()],
        since: None,
        follow: true,
        whole: false,
        rate: 1,
        deadline: None,
    }
}

fn done(decision: Decision) -> Result<Index, &'static str> {
    match decision {
        Decision::Done { index } => Ok(index),
        Decision::Refused { code, .. } => Err(code),
        other => panic!("{other:?}"),
    }
}

fn idempotency_key(session: SessionId, sequence: u64) -> Option<IdempotencyKey> {
    let (sequence, settled) = (Sequence(sequence), Sequence(1));
    Some(IdempotencyKey {
        session,
        sequence,
        settled,
    })
}

#[test]
fn takeover_transfers_sessions_and_consumers() {
    let (mut blue, mut green) = both_clusters();
    let session = blue.session();
    let first = blue.request(idempotency_key(session, 1), "put", "a two");
    assert_eq!(first.outcome, Outcome::Applied("one".into()));

    let change = green.takes_over(BLUE);
    let fence = blue.fence(change);
    assert_eq!(blue.fence(change), fence, "a retry returns the same fence");
    let request = Request {
        caller: None,
        request_key: None,
        idempotency_key: idempotency_key(session, 2),
        application: "notes".into(),
        command: "put".into(),
        version: 1,
        payload: "a three".into(),
    };
    let behind = Body::Requests(vec![request]);
    assert_eq!(blue.entry(behind.clone()), Ok(Output::Void));
    assert!(matches!(
        blue.control(Body::OpenSession),
        Decision::Refused {
            code: "not_serving",
            ..
        }
    ));
    assert_eq!(blue.table("notes")["a"], "two");

    let late = TimeMs(green.time + 3_600_000);
    blue.time = late.0;
    blue.control(Body::Tick);
    green.takeover_step(change, TakeoverStep::Fenced { fence }).unwrap();
    assert_eq!(green.entry(behind.clone()), Ok(Output::Void), "it does not serve yet");
    let open = TakeoverStep::Open { fence, forced: false };
    assert_eq!(
        green.takeover_step(change, open.clone()),
        Err("takeover_passed"),
        "the sessions have not been transferred"
    );
    green.carry_from(&blue, change).unwrap();
    let elsewhere = TakeoverStep::Open {
        fence: Index(1),
        forced: false,
    };
    assert_eq!(
        green.takeover_step(change, elsewhere),
        Err("takeover_passed"),
        "the fence does not match"
    );
    let commit = HandoverStep::Commit { fence };
    let handed_over = blue.hand_over(change, commit.clone());
    assert_eq!(
        blue.hand_over(change, commit),
        handed_over,
        "a retry returns the same result"
    );
    assert_eq!(
        blue.hand_over(change, HandoverStep::Lift { fence: Some(fence) }),
        Err("handed_over")
    );
    green.takeover_step(change, open).unwrap();
    assert!(green.machine.time() >= late);

    assert_eq!(
        green.request(idempotency_key(session, 1), "put", "a two"),
        first,
        "the other cluster's reply"
    );
    assert!(!green.table("notes").contains_key("a"), "it was not applied again");
    assert_ne!(green.session().0 >> 40, session.0 >> 40);
    let consumer = green.machine.consumers().get(STREAM, "audit").unwrap();
    assert_eq!(consumer.offset, Offset(1));
    assert_eq!(blue.entry(behind), Ok(Output::Void));
    assert!(green.machine.catalog().cluster.service.predecessors.contains(&BLUE));
    let loaded = Machine::load(&{
        let mut rows = green.rows.clone();
        green.machine.save(&mut rows);
        rows
    });
    assert_eq!(loaded.unwrap().catalog(), green.machine.catalog());
}

#[test]
fn lifted_fence_cannot_commit() {
    let (mut blue, mut green) = both_clusters();
    let change = green.takes_over(BLUE);
    let fence = blue.fence(change);
    assert_eq!(
        blue.hand_over(ChangeId(1), HandoverStep::Commit { fence }),
        Err("fence_lifted"),
        "the fence belongs to another change"
    );
    blue.hand_over(change, HandoverStep::Lift { fence: None }).unwrap();
    assert_eq!(
        blue.hand_over(change, HandoverStep::Commit { fence }),
        Err("fence_lifted")
    );
    assert_eq!(blue.outcome("put", "a two"), "applied one");
    let again = blue.fence(change);
    assert_ne!(again, fence);
    assert_eq!(
        blue.hand_over(change, HandoverStep::Commit { fence }),
        Err("fence_lifted"),
        "a late message"
    );
    blue.hand_over(change, HandoverStep::Lift { fence: Some(again) })
        .unwrap();

    green.takeover_step(change, TakeoverStep::Fenced { fence }).unwrap();
    assert_eq!(green.step(change, Step::Abort), "done");
    assert!(
        !green.machine.catalog().serves(),
        "the other cluster may have handed over"
    );
    let reason = "it serves on".to_owned();
    green
        .takeover_step(change, TakeoverStep::Fail { reason, lifted: true })
        .unwrap();
    assert_eq!(green.outcome("put", "b one"), "applied ");
}

#[test]
fn reverse_takeover_replaces_stale_client_state() {
    let (mut blue, mut green) = both_clusters();
    let session = blue.session();
    let change = green.takes_over(BLUE);
    let fence = blue.fence(change);
    green.takeover_step(change, TakeoverStep::Fenced { fence }).unwrap();
    green.carry_from(&blue, change).unwrap();
    blue.hand_over(change, HandoverStep::Commit { fence }).unwrap();
    green.opens(change, fence);
    let later = green.request(idempotency_key(session, 1), "put", "a four");

    let back = blue.takes_over(GREEN);
    let addresses = vec!["127.0.0.1:1".to_owned()];
    let step = |step| {
        Body::HandOver(HandOver {
            to: BLUE,
            change: back,
            step,
        })
    };
    let fence = done(green.control(step(HandoverStep::Fence { addresses, hold_ms: 1 }))).unwrap();
    blue.takeover_step(back, TakeoverStep::Fenced { fence }).unwrap();
    blue.carry_from(&green, back).unwrap();
    done(green.control(step(HandoverStep::Commit { fence }))).unwrap();
    blue.opens(back, fence);
    assert_eq!(blue.request(idempotency_key(session, 1), "put", "a four"), later);
    assert_eq!(green.machine.catalog().changes[&change].stage, Stage::Reverted);
    assert_eq!(
        blue.machine.digest().rows,
        blue.summed(),
        "no staged rows should remain"
    );
}

#[test]
fn takeover_merges_tokens_and_preserves_revocations() {
    let (mut blue, mut green) = both_clusters();
    let change_access = |run: &mut Run, request| {
        let caller = Some(Caller {
            owner: Some(NodeId(1)),
            ..Caller::named(OWNER)
        });
        let from = String::new();
        done(run.control(Body::ChangeAccess(request).requested_by(Requester { caller, from })))
    };
    let token = |name: &str| ChangeAccess::AddToken {
        scram: crate::ScramKeys {
            stored: Digest([0; 32]),
            server: Digest([0; 32]),
        },
        principal: name.to_owned(),
        hash: Digest::of(name.as_bytes()),
        expires: None,
        roles: ["client".to_owned()].into(),
    };
    change_access(&mut blue, token("ada")).unwrap();
    change_access(&mut blue, token("bob")).unwrap();
    change_access(&mut green, token("eve")).unwrap();
    let known = |run: &Run| {
        let access = &run.machine.catalog().cluster.access;
        let names: BTreeSet<String> = access.tokens.values().map(|token| token.principal.clone()).collect();
        names.into_iter().collect::<Vec<_>>().join(" ")
    };
    let change = green.takes_over(BLUE);
    let fence = blue.fence(change);
    green.takeover_step(change, TakeoverStep::Fenced { fence }).unwrap();
    green.carry_from(&blue, change).unwrap();
    assert_eq!(known(&green), "eve", "it has not taken over yet");
    blue.hand_over(change, HandoverStep::Commit { fence }).unwrap();
    green.opens(change, fence);
    assert_eq!(known(&green), "ada bob eve");
    let token = TokenId::of(&Digest::of(b"bob"));
    change_access(&mut green, ChangeAccess::RevokeToken { token }).unwrap();

    let back = blue.takes_over(GREEN);
    let to = BLUE;
    let step = |step| Body::HandOver(HandOver { to, change: back, step });
    let addresses = vec!["127.0.0.1:1".to_owned()];
    let fence = done(green.control(step(HandoverStep::Fence { addresses, hold_ms: 1 }))).unwrap();
    blue.takeover_step(back, TakeoverStep::Fenced { fence }).unwrap();
    blue.carry_from(&green, back).unwrap();
    done(green.control(step(HandoverStep::Commit { fence }))).unwrap();
    blue.opens(back, fence);
    assert_eq!(known(&blue), "ada eve");
}

#[test]
fn copied_events_retain_offsets_and_times() {
    let mut green = Run::of(GREEN, LEVEL_MAX);
    green.switched(1, 1, &[]);
    let Decision::Planned(change) = green.control(Body::PlanMigration(events_of(BLUE))) else {
        panic!("the plan was rejected");
    };
    let event = ImportedEvent {
        time: TimeMs(5),
        key: None,
        value: "x".into(),
        version: 2,
    };
    let mut take = |from: u64, count: usize| {
        done(green.control(Body::ImportEvents(ImportEvents {
            change,
            stream: 0,
            from: Offset(from),
            events: vec![event.clone(); count],
            reached: Some(Index(9)),
        })))
    };
    assert_eq!(
        take(40, 1),
        Err("no_filling"),
        "the stream's start must be set without events"
    );
    take(40, 0).unwrap();
    take(40, 2).unwrap();
    assert_eq!(take(40, 2), Err("no_filling"), "an earlier leader's");
    assert_eq!(take(50, 1), Err("no_filling"), "a gap");
    let times: Vec<_> = green
        .rows
        .events
        .iter()
        .map(|(_, event)| (event.offset.0, event.time.0, event.version))
        .collect();
    assert_eq!(times, [(40, 5, 2), (41, 5, 2)]);
    assert_eq!(green.machine.stream_starts()[STREAM], Offset(40));
    assert_eq!(green.machine.catalog().changes[&change].stage, Stage::Ready);
    // The source trimmed the events before offset 50 before they were copied.
    let mut take = |from: u64, events: Vec<ImportedEvent>| {
        done(green.control(Body::ImportEvents(ImportEvents {
            change,
            stream: 0,
            from: Offset(from),
            events,
            reached: None,
        })))
    };
    take(50, Vec::new()).unwrap();
    take(50, vec![event]).unwrap();
    assert_eq!(green.machine.stream_starts()[STREAM], Offset(50));
    assert_eq!(green.rows.events.last().unwrap().1.offset, Offset(50));
}

#[test]
fn fence_duration_successors_and_pages_are_bounded() {
    use crate::limits::{CLIENT_STATE_PAGE_BYTES, CLIENT_STATE_REPLY_BYTES_MAX, FENCE_MS_MAX, SUCCESSORS_MAX};
    let (mut blue, _) = both_clusters();
    for (request, provided) in [(FENCE_MS_MAX, FENCE_MS_MAX), (FENCE_MS_MAX + 1, FENCE_MS_MAX)] {
        let addresses = vec!["127.0.0.1:1".to_owned()];
        let hold_ms = request;
        let fence = HandoverStep::Fence { addresses, hold_ms };
        blue.hand_over(ChangeId(1), fence).unwrap();
        let Serving::Fenced { fence } = blue.machine.catalog().cluster.service.serving.clone() else {
            panic!("the cluster should not be serving");
        };
        assert_eq!(fence.until.0, blue.time + provided);
        blue.hand_over(ChangeId(1), HandoverStep::Lift { fence: None }).unwrap();
    }

    let mut announced = |to: usize| {
        let step = HandoverStep::Announce {
            addresses: vec!["127.0.0.1:1".to_owned()],
        };
        let (to, change) = (ClusterId(to as u64 + 100_000), ChangeId(0));
        done(blue.control(Body::HandOver(HandOver { to, change, step })))
    };
    // The cluster that requested the fence already counts as a successor.
    assert!((1..SUCCESSORS_MAX).all(|to| announced(to).is_ok()));
    assert_eq!(announced(SUCCESSORS_MAX), Err("handover_invalid"));

    // Each reply contains the previous document, so the sessions become large.
    let large = "x".repeat(CLIENT_STATE_PAGE_BYTES / 2);
    let sessions: Vec<SessionId> = (0..3).map(|_| blue.session()).collect();
    for sequence in 1..=6 {
        for session in &sessions {
            blue.request(idempotency_key(*session, sequence), "put", &format!("a {large}"));
        }
    }
    let (rows, more) = blue.machine.export_client_state(&[], &blue.rows).unwrap();
    assert!(more && rows.len() == 1, "{} rows", rows.len());
    assert!(rows[0].value.len() as u64 <= CLIENT_STATE_REPLY_BYTES_MAX);
    let mut sessions = Sessions::default();
    assert_eq!(sessions.adopt(SessionId(1), &rows[0].value, TimeMs(1)), Ok(()));
}

#[test]
fn failed_takeover_discards_staged_state() {
    let (mut blue, mut green) = both_clusters();
    let session = blue.session();
    let change = green.takes_over(BLUE);
    let step = HandoverStep::Fence {
        addresses: vec!["127.0.0.1:1".to_owned()],
        hold_ms: 1,
    };
    let third = Body::HandOver(HandOver { to: BLUE, change, step });
    assert_eq!(
        done(green.control(third.clone())),
        Err("not_serving"),
        "the cluster is itself about to take over"
    );

    let fence = blue.fence(change);
    green.takeover_step(change, TakeoverStep::Fenced { fence }).unwrap();
    green.carry_from(&blue, change).unwrap();
    let reason = "too slow".to_owned();
    let unsure = TakeoverStep::Fail {
        reason: reason.clone(),
        lifted: false,
    };
    green.takeover_step(change, unsure).unwrap();
    assert!(
        !green.machine.catalog().serves(),
        "the other cluster may have handed over"
    );
    green
        .takeover_step(change, TakeoverStep::Fail { reason, lifted: true })
        .unwrap();
    assert_eq!(
        green.request(idempotency_key(session, 1), "put", "a two").outcome,
        Outcome::SessionExpired
    );
    assert_eq!(green.machine.consumers().count(), 0);
    assert_eq!(green.machine.digest().rows, green.summed());
    done(green.control(third)).unwrap();
}

#[test]
fn reopening_expires_all_sessions() {
    let (mut blue, _) = both_clusters();
    let session = blue.session();
    let change = ChangeId(9);
    assert_eq!(blue.hand_over(change, HandoverStep::Reopen), Err("handover_invalid"));
    let fence = blue.fence(change);
    blue.hand_over(change, HandoverStep::Commit { fence }).unwrap();
    blue.hand_over(change, HandoverStep::Reopen).unwrap();
    let unsure = blue.request(idempotency_key(session, 1), "put", "a two");
    assert_eq!(
        unsure.outcome,
        Outcome::SessionExpired,
        "the other cluster may have applied it"
    );
    assert_eq!(blue.outcome("put", "a two"), "applied one");
}

/// The other cluster may have run the timer. Level 2 must continue to run it again, as release 0.2.0 does.
#[test]
fn reopening_discards_timers_after_row_expiries() {
    for (level, runs) in [(2, 1), (3, 0)] {
        let mut blue = Run::of(BLUE, Level(level));
        blue.switched(1, 1, &[]);
        blue.notes.act = Some(|context| {
            for row in 0..crate::limits::TIMERS_OF_ENTRY_MAX {
                let key = row.to_string();
                context.put("notes", key.as_bytes(), b"{}")?;
                context.put("/until/notes", key.as_bytes(), b"8000")?;
            }
            context.put(TIMERS, b"late", br#"{"at_ms":9000,"command":"put","payload":"a one"}"#)
        });
        assert_eq!(blue.outcome("put", ""), "applied ");
        blue.notes.act = None;
        let change = ChangeId(9);
        let fence = blue.fence(change);
        blue.hand_over(change, HandoverStep::Commit { fence }).unwrap();
        blue.time = 10_000;
        blue.hand_over(change, HandoverStep::Reopen).unwrap();
        let ran = [blue.run_timers(10_000), blue.run_timers(10_000)].concat();
        assert_eq!(ran.len(), runs, "level {level}");
        assert_eq!(blue.machine.timer_next(), None);
    }
}

#[test]
fn recovered_cluster_waits_for_ownership_resolution() {
    let lost = || {
        let (mut blue, _) = both_clusters();
        let addresses = vec!["127.0.0.1:1".to_owned()];
        blue.hand_over(ChangeId(0), HandoverStep::Announce { addresses })
            .unwrap();
        blue.control(Body::Recover(Recover {
            survivor: NodeId(1),
            dead: [].into(),
            held: Index(7),
            committed: Index(6),
            reason: "two disks are gone".into(),
        }));
        let request = Request {
            caller: None,
            request_key: None,
            idempotency_key: None,
            application: "notes".into(),
            command: "put".into(),
            version: 1,
            payload: "a two".into(),
        };
        assert_eq!(blue.entry(Body::Requests(vec![request])), Ok(Output::Void));
        let Serving::Unresolved { index, .. } = blue.machine.catalog().cluster.service.serving else {
            panic!("the cluster should not be serving");
        };
        (blue, index)
    };
    let (mut blue, index) = lost();
    // Only a response for the current recovery index counts.
    let fence = Some(Index(index.0 + 1));
    blue.hand_over(ChangeId(0), HandoverStep::Lift { fence }).unwrap();
    assert!(!blue.machine.catalog().serves());
    let fence = Some(index);
    blue.hand_over(ChangeId(0), HandoverStep::Lift { fence }).unwrap();
    assert!(blue.machine.catalog().serves());

    let (mut blue, index) = lost();
    blue.hand_over(ChangeId(5), HandoverStep::Commit { fence: index })
        .unwrap();
    let successor = blue.machine.catalog().cluster.service.successor().cloned().unwrap();
    assert_eq!((successor.to, successor.change), (GREEN, ChangeId(5)));

    let (mut blue, _) = lost();
    blue.hand_over(ChangeId(0), HandoverStep::Reopen).unwrap();
    let service = blue.machine.catalog().cluster.service.clone();
    assert_eq!((service.serving, service.successors.len()), (Serving::Here, 0));
}

#[test]
fn restored_cluster_must_query_its_successors() {
    let (mut blue, _) = both_clusters();
    let change = ChangeId(5);
    let fence = blue.fence(change);
    blue.hand_over(change, HandoverStep::Commit { fence }).unwrap();
    let founder = RegisterNode {
        nonce: 9,
        name: "a".into(),
        peer_address: "127.0.0.1:3".into(),
        http_address: "127.0.0.1:4".into(),
        level_max: LEVEL_MAX,
        binary: "1".into(),
    };
    let row = Row {
        shape: Shape(1),
        document: blue.machine.catalog().to_bytes().into(),
    };
    let cluster = ClusterId(1234);
    let (row, _) = crate::restore_row(SYSTEM_TABLE, CATALOG_KEY, row, cluster, false, &founder).unwrap();
    let catalog = Catalog::from_bytes(&row.document).unwrap();
    let Serving::Unresolved { pending, own, .. } = &catalog.cluster.service.serving else {
        panic!("the cluster should not be serving");
    };
    assert_eq!((pending.keys().next(), *own), (Some(&GREEN), BLUE));
}

#[test]
fn reverse_takeover_tolerates_changed_addresses() {
    let (mut blue, mut green) = both_clusters();
    let change = ChangeId(5);
    let fence = blue.fence(change);
    blue.hand_over(change, HandoverStep::Commit { fence }).unwrap();
    let back = blue.takes_over(GREEN);
    let step = HandoverStep::Fence {
        addresses: vec!["127.0.0.1:9".to_owned()],
        hold_ms: 1,
    };
    assert_eq!(blue.hand_over(ChangeId(6), step), Ok(fence));
    green.session();
    let there = green.machine.applied();
    blue.takeover_step(back, TakeoverStep::Fenced { fence: there }).unwrap();
    assert_eq!(
        blue.machine.catalog().cluster.service.serving,
        Serving::TakingOver { change: back }
    );
}

#[test]
fn migration_from_predecessor_is_rejected() {
    let (blue, mut green) = both_clusters();
    let (change, fence) = (green.takes_over(BLUE), Index(9));
    green.takeover_step(change, TakeoverStep::Fenced { fence }).unwrap();
    green.carry_from(&blue, change).unwrap();
    green.opens(change, fence);
    // The predecessor's outdated rows would overwrite those that clients now write to this cluster.
    assert_eq!(
        done(green.control(Body::PlanMigration(events_of(BLUE)))),
        Err("migration_invalid")
    );
    let other = green.control(Body::PlanMigration(events_of(ClusterId(77))));
    assert!(matches!(other, Decision::Planned(_)), "{other:?}");
}

#[test]
fn failed_timers_are_transferred() {
    for level in [Level(2), LEVEL_MAX] {
        let (mut blue, mut green) = (Run::with_failed_timer(), Run::of(GREEN, level));
        green.switched(1, 1, &[]);
        // These fill more than one page only because of their failure records.
        blue.act_once(|context| {
            let timer = br#"{"at_ms":1,"command":"trap","payload":7}"#;
            (0..300_u32).try_for_each(|key| context.put(TIMERS, &key.to_be_bytes(), timer))
        });
        blue.notes.act = Some(|_| {
            let why = Some("x".repeat(2000));
            Err(Misuse::Failed(Cause::Trapped { reason: why }.into()))
        });
        while blue.failed_timers().len() < 301 {
            blue.run_next();
        }
        let change = green.takes_over(BLUE);
        let fence = blue.fence(change);
        let cancel = ResolveTimers {
            application: "notes".into(),
            action: TimerAction::Cancel,
            keys: vec!["t".into()],
        };
        assert_eq!(done(blue.control(Body::ResolveTimers(cancel))), Err("not_serving"));
        assert!(blue.machine.export_client_state(b"", &blue.rows).unwrap().1);
        green.takeover_step(change, TakeoverStep::Fenced { fence }).unwrap();
        green.carry_from(&blue, change).unwrap();
        green.opens(change, fence);
        if level == LEVEL_MAX {
            let failures = |run: &mut Run| {
                let mut all = run.failed_timers();
                all.iter_mut().for_each(|one| drop(one["retry_at_ms"].take()));
                all
            };
            assert_eq!(failures(&mut green), failures(&mut blue));
        } else {
            assert_eq!((green.failed_timers().len(), green.pending_timers().len()), (0, 301));
            assert_eq!(green.run_timers(blue.time + 9000)[0], "\"invoice 7\"");
        }
    }
}

#[test]
fn reopening_pauses_unknown_keys() {
    let (mut blue, change) = (Run::with_notes_at(LEVEL_MAX, &[]), ChangeId(1));
    let is_applied = |run: &mut Run, key| matches!(run.entry(Body::Requests(vec![super::request_keys::keyed(key, "a b")])), Ok(Output::Replies(all)) if matches!(all[0].outcome, Outcome::Applied(_)));
    assert!(is_applied(&mut blue, "known"));
    let fence = blue.fence(change);
    blue.hand_over(change, HandoverStep::Commit { fence }).unwrap();
    blue.hand_over(change, HandoverStep::Reopen).unwrap();
    assert!(is_applied(&mut blue, "known") && !is_applied(&mut blue, "unknown"));
    assert!(blue.machine.rejects_keys());
    blue.control(Body::ChangeSetting(ChangeSetting {
        setting: Setting::IdempotencyKeysPaused,
        value: None,
    }));
    assert!(is_applied(&mut blue, "unknown"));
}
