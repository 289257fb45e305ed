//! Timers, calls and sessions that a takeover copies while the source serves.

use super::*;
use crate::apply::tests::migration_fixtures as fixtures;
use crate::calls;
use crate::migration::model::journal::{ControlJournal, JournalStep};
use crate::migration::model::precopy;
use crate::migration::model::replication::{Replicate, ReplicationOptions};
use crate::request_keys::model::LOSS_NAME;
use crate::tables::model::timers::TIMER_TABLE;

struct Cutover {
    source: Shop,
    target: Shop,
    change: ChangeId,
}

/// Returns the write of a timer whose command stores the timer's key as a row.
fn timer(key: impl ToString, at_ms: u64) -> Value {
    let key = key.to_string();
    json!(["/timers", key, {"at_ms": at_ms, "command": "put", "payload": [["fired", key, 1]]}])
}

/// Returns the timers, their time index and their failure records.
fn timers(shop: &Shop) -> Vec<(&Vec<u8>, &Row)> {
    let rows = shop
        .run
        .rows
        .rows
        .iter()
        .filter(|((table, key), _)| *table == TIMER_TABLE && key[0] <= 2);
    rows.map(|((_, key), row)| (key, row)).collect()
}

impl Cutover {
    /// Plans a takeover from a source with three pages of timers. `own` has the target's earlier writes.
    fn new(own: Value) -> Cutover {
        let [mut source, mut target] = [8, 7].map(|id| {
            let mut shop = super::moves::shop(&["fired"]);
            (shop.run, shop.version) = (Run::of(ClusterId(id), LEVEL_MAX), 0);
            let mut layout = Layout::new(&[table("fired", 1, &[])], &[]);
            layout.contract.endpoints = ["bank".to_owned()].into();
            shop.upgrade(&layout);
            shop
        });
        source.write((1000..6000).map(|key| timer(key, 900_000)).collect());
        target.write(own);
        let step = JournalStep::AddReader { cluster: ClusterId(7) };
        source.run.control(Body::ControlJournal(ControlJournal {
            application: "notes".into(),
            step,
        }));
        let plan = PlanMigration {
            whole: true,
            ..fixtures::plan(vec![fixtures::table("fired", "fired")])
        };
        let options = ReplicationOptions::default();
        let migration = fixtures::planned(target.run.control(Body::Replicate(Replicate::Plan {
            plan,
            options,
            mapping: Default::default(),
        })));
        target
            .run
            .machine
            .catalog_mut()
            .changes
            .get_mut(&migration)
            .unwrap()
            .stage = Stage::Ready;
        let plan = PlanTakeover {
            from: vec!["source:1".into()],
            cluster: ClusterId(8),
            hold_ms: 5000,
            excluded: vec![],
        };
        let change = fixtures::planned(target.run.control(Body::PlanTakeover(plan)));
        Cutover { source, target, change }
    }

    fn try_step(&mut self, step: TakeoverStep) -> Decision {
        self.target.run.control(Body::StepTakeover(StepTakeover {
            change: self.change,
            step,
        }))
    }

    #[track_caller]
    fn step(&mut self, step: TakeoverStep) {
        let decision = self.try_step(step);
        assert!(matches!(decision, Decision::Done { .. }), "{decision:?}");
    }

    fn read(&self, request: &[u8]) -> Vec<ClientStateRow> {
        self.source
            .run
            .machine
            .export_client_state(request, &self.source.run.rows)
            .unwrap()
            .0
    }

    fn next_page(&self) -> Option<TakeoverStep> {
        let after = self
            .target
            .catalog()
            .precopy_cursor(self.change, self.target.catalog().takeover()?.1)
            .unwrap();
        let page = Box::<precopy::Page>::from_bytes(&self.read(&after.page_request())[0].value).unwrap();
        (!after.covers(self.source.run.machine.applied())).then_some(TakeoverStep::Precopy {
            after,
            page,
            fence: None,
        })
    }

    fn catch_up(&mut self) {
        while let Some(page) = self.next_page() {
            self.step(page);
        }
    }

    /// Completes the takeover with one page and one activation. Returns the number of rows in that page, except the one that
    /// lists the application's commands.
    fn open(&mut self) -> usize {
        let (fence, after) = (self.source.run.machine.applied(), Bytes::new());
        self.catch_up();
        self.step(TakeoverStep::Fenced { fence });
        let rows = self.read(
            &self
                .target
                .catalog()
                .precopied(self.change)
                .unwrap()
                .rest_request(&after),
        );
        let count = rows.len() - 1;
        self.step(TakeoverStep::Carry {
            time: self.source.run.machine.time(),
            predecessors: BTreeSet::new(),
            after,
            rows,
            all: true,
        });
        self.step(TakeoverStep::Open { fence, forced: false });
        assert!(self.target.catalog().takeover().is_none());
        self.clean();
        count
    }

    fn clean(&mut self) {
        while self.target.catalog().precopy_to_clean().is_some() {
            self.step(TakeoverStep::Clean);
        }
        assert_eq!(self.target.run.machine.digest().rows, self.target.run.summed());
    }
}

#[test]
fn copy_follows_changes_and_restarts() {
    for restarts in [false, true] {
        let mut it = Cutover::new(json!([]));
        it.step(it.next_page().unwrap());
        it.source.write(json!([
            timer(1000, 5000),
            timer(5999, 800_000),
            ["/timers", "1001", null],
            timer(0, 700_000)
        ]));
        it.catch_up();
        it.source.run_timers(5000);
        it.source.write(
            (2000..5000)
                .map(|key| json!(["/timers", key.to_string(), null]))
                .collect(),
        );
        if restarts {
            it.source.run.machine.tracking.items = Default::default();
        }
        assert_eq!(it.open(), 1);
        assert!(timers(&it.target) == timers(&it.source));
    }
}

#[test]
fn copies_run_only_after_the_takeover() {
    for succeeds in [false, true] {
        let mut it = Cutover::new(json!([timer("own", 5000)]));
        it.source.write(json!([timer("copied", 5000)]));
        it.catch_up();
        it.target.run.time = 6000;
        it.target.apply(Body::RunTimers(RunTimers { due: TimeMs(6000) }));
        assert_eq!(it.target.rows("fired"), json!({}));
        if succeeds {
            it.open();
        } else {
            for change in [it.change, ChangeId(it.change.0 - 1)] {
                assert_eq!(it.target.run.step(change, Step::Abort), "done");
            }
            it.target.apply(Body::RunTimers(RunTimers { due: TimeMs(6000) }));
            it.clean();
        }
        it.target.run_timers(7000);
        assert_eq!(
            it.target.rows("fired"),
            if succeeds {
                json!({"own": 1, "copied": 1})
            } else {
                json!({"own": 1})
            }
        );
        assert_eq!(timers(&it.target).is_empty(), !succeeds);
    }
}

#[test]
fn forced_takeover_repeats_no_timer() {
    let mut it = Cutover::new(json!([]));
    it.source.write(json!([timer("once", 5000)]));
    it.catch_up();
    it.source.run_timers(5000);
    let fence = it.source.run.machine.applied();
    for step in [
        TakeoverStep::Fenced { fence },
        TakeoverStep::Open { fence, forced: true },
    ] {
        assert_rejected(&it.try_step(step), "takeover_passed", "stale");
    }
    let Some(TakeoverStep::Precopy { after, page, .. }) = it.next_page() else {
        panic!("the copy is outdated")
    };
    it.step(TakeoverStep::Precopy {
        after,
        page,
        fence: Some(fence),
    });
    it.step(TakeoverStep::Open { fence, forced: true });
    assert!(timers(&it.target) == timers(&it.source));
}

#[test]
fn many_own_timers_are_left_alone() {
    let mut it = Cutover::new((0..101).map(|key| timer(key, 900_000)).collect());
    it.catch_up();
    assert_eq!(timers(&it.target).len(), 2 * 101);
    assert!(
        it.target
            .catalog()
            .precopied(it.change)
            .unwrap()
            .applications
            .is_empty()
    );
}

#[test]
fn differing_copy_fails_the_takeover() {
    let mut it = Cutover::new(json!([]));
    it.catch_up();
    it.source.write(json!([timer(1000, 800_000)]));
    it.source.run.machine.tracking.items.changes.clear();
    it.source.write(json!([timer(1000, 700_000)]));
    for _ in 0..2 {
        assert_rejected(&it.try_step(it.next_page().unwrap()), "takeover_invalid", "timer");
    }
}

#[test]
fn only_current_sessions_are_activated() {
    for restarts in [false, true] {
        let mut it = Cutover::new(json!([]));
        for (id, used) in [(1, 0), (2, 500), (3, 500)] {
            it.source.run.machine.sessions.open(SessionId(id), None, TimeMs(used));
        }
        it.catch_up();
        it.target.run.machine.sessions.copies.take_if(|_| restarts);
        // This replaces session 3, and evicts session 1.
        it.source.run.machine.sessions.open(
            SessionId(3),
            Some("ada".into()),
            TimeMs(crate::limits::SESSION_IDLE_MS_MAX + 1),
        );
        assert_eq!(it.open(), 2);
        assert_eq!(
            [1, 2, 3].map(|id| it.target.run.machine.sessions.has(SessionId(id))),
            [false, true, true]
        );
    }
}

fn call(key: impl ToString) -> Value {
    json!(["/calls", key.to_string(), {"endpoint": "bank", "path": "/pay", "at_most_once": true}])
}

#[test]
fn calls_are_copied_but_not_sent() {
    let mut it = Cutover::new(json!([]));
    it.source.write((0..2500).map(call).collect());
    it.catch_up();
    assert_eq!(it.target.run.machine.calls().of("notes").pending, 2500);
    assert!(!it.target.catalog().serves_application("notes"));
    let cancel = calls::Resolve {
        application: "notes".into(),
        keys: vec!["3".into()],
        action: calls::Action::Cancel,
    };
    assert_rejected(
        &it.target.run.control(Body::ResolveCalls(cancel)),
        "step_refused",
        "takeover",
    );

    let load = |shop: &Shop, key| calls::load(&shop.run.rows, "notes", key).unwrap();
    let begin = calls::Update {
        call: load(&it.source, "2").unwrap().reference("2"),
        step: calls::Step::Begin,
    };
    it.source.run.control(Body::UpdateCalls(vec![begin]));
    it.source.write(json!([["/calls", "1", null], call("new")]));
    assert_eq!(it.open(), 1);
    assert_eq!(
        it.target.run.machine.calls().routes,
        it.source.run.machine.calls().routes
    );
    let is_unsent = |key| Some(load(&it.target, key)?.is_unsent(&it.target.catalog().cluster.calls));
    assert_eq!(
        ["1", "2", "3", "new"].map(is_unsent),
        [None, Some(false), Some(true), Some(true)]
    );
}

#[test]
fn abort_deletes_only_copied_calls() {
    for own in [0, 1] {
        let mut it = Cutover::new((0..own).map(call).collect());
        it.source.write((0..2500).map(call).collect());
        it.catch_up();
        assert_eq!(it.target.run.step(it.change, Step::Abort), "done");
        it.clean();
        assert_eq!(it.target.run.machine.calls().of("notes").pending, own);
    }
}

#[test]
fn scan_visits_each_item_once() {
    let mut it = Cutover::new(json!([]));
    it.source.write((0..3000).map(call).collect());
    it.source
        .run
        .operate_all((0..3000).map(|_| crate::kafka::Operation::NewProducer));
    let mut keys = Vec::new();
    while let Some(step) = it.next_page() {
        if let TakeoverStep::Precopy { page, .. } = &step {
            keys.extend(page.items.iter().map(|(key, _)| key.clone()));
        }
        assert!(keys.is_sorted_by(|one, next| one < next));
        it.step(step);
    }
    assert_eq!(keys.len(), 11_000);
}

#[test]
fn copied_keys_need_a_takeover() {
    let requests = |keys: std::ops::Range<u32>| {
        Body::Requests(
            keys.map(|key| crate::apply::tests::request_keys::keyed(&key.to_string(), "a b"))
                .collect(),
        )
    };
    let mut it = Cutover::new(json!([]));
    it.target.run.time += 25 * 3_600_000;
    let early = it.source.run.entry(requests(0..3000));
    it.catch_up();
    let late = it.source.run.entry(requests(3000..6000));
    let Ok(Output::Replies(replies)) = it.target.run.entry(requests(0..1)) else {
        panic!("no reply")
    };
    assert!(matches!(&replies[0].outcome, Outcome::Failed(it) if it.code() == FailureCode::ServedElsewhere));
    it.source.run.machine.pause_new_keys();
    it.open();
    assert!(it.target.run.entry(requests(0..3000)) == early);
    assert!(it.target.run.machine.rejects_keys());
    assert!(it.target.run.entry(requests(3000..6000)) == late);
}

#[test]
fn cutover_transfers_pauses_of_other_clusters() {
    for (stopped_source, remains) in [(7, false), (9, true)] {
        let mut it = Cutover::new(json!([]));
        let plan = |cluster| PlanMigration {
            cluster: ClusterId(cluster),
            ..fixtures::plan(vec![])
        };
        for (run, cluster) in [(&mut it.source.run, stopped_source), (&mut it.target.run, 8)] {
            let now = run.machine.time();
            run.machine.catalog_mut().pause_keys_after_stop(&plan(cluster), now);
        }
        it.open();
        assert_eq!(is_paused(&mut it.target.run, "notes"), remains);
        assert!(!is_paused(&mut it.target.run, "other"));
        it.target.run.time += 25 * 3_600_000;
        assert!(!is_paused(&mut it.target.run, "notes"));
    }
}

/// Starts to follow cluster 9, without keeping the application from serving.
fn follow_third_cluster(run: &mut Run) -> ChangeId {
    let plan = PlanMigration {
        cluster: ClusterId(9),
        ..fixtures::plan(vec![fixtures::table("fired", "fired")])
    };
    fixtures::planned(run.control(Body::PlanMigration(plan)))
}

#[test]
fn cutover_from_a_follower_pauses_new_keys() {
    let mut it = Cutover::new(json!([]));
    follow_third_cluster(&mut it.source.run);
    it.open();
    assert!(is_paused(&mut it.target.run, "notes"));
}

#[test]
fn raise_pauses_keys_of_ended_migration() {
    let stop: fn(&mut Run, ChangeId) = |run, migration| drop(run.step(migration, crate::Step::Abort));
    let restore: fn(&mut Run, ChangeId) = |run, _| *run = run.restored(1);
    let switch: fn(&mut Run, ChangeId) = |run, _| end_by_takeover(run, &[]);
    let exclude: fn(&mut Run, ChangeId) = |run, _| end_by_takeover(run, &[LOSS_NAME]);
    let reopen: fn(&mut Run, ChangeId) = |run, _| {
        let at = (run.machine.applied(), run.machine.time());
        crate::migration::end_from(run.machine.catalog_mut(), ClusterId(9), at);
    };
    let cases = [
        (reopen, 1, true),
        (reopen, 25, false),
        (stop, 1, true),
        (stop, 25, false),
        (restore, 25, true),
        (switch, 1, false),
        (exclude, 1, true),
        (exclude, 25, false),
    ];
    for (case, (end, hours, expected)) in cases.into_iter().enumerate() {
        let mut run = Run::at(Level(3));
        run.finalize_tables(1, &[("fired", 1)]);
        let migration = follow_third_cluster(&mut run);
        end(&mut run, migration);
        run.time += hours * 3_600_000;
        for node in run.machine.catalog_mut().cluster.nodes.values_mut() {
            node.level_max = Level(4);
        }
        run.control(Body::RaiseLevel(Level(4)));
        assert_eq!(is_paused(&mut run, "notes"), expected, "{case}");
    }
}

fn end_by_takeover(run: &mut Run, excluded: &[&str]) {
    let migration = run.machine.catalog().migrations().next().unwrap().0;
    run.machine.catalog_mut().changes.get_mut(&migration).unwrap().stage = Stage::Ready;
    let change = fixtures::planned(run.control(Body::PlanTakeover(PlanTakeover {
        from: vec!["source:1".into()],
        cluster: ClusterId(9),
        hold_ms: 5000,
        excluded: excluded.iter().map(|it| it.to_string()).collect(),
    })));
    let fence = Index(0);
    let carry = TakeoverStep::Carry {
        time: run.machine.time(),
        predecessors: BTreeSet::new(),
        after: Bytes::new(),
        rows: vec![],
        all: true,
    };
    for step in [
        TakeoverStep::Fenced { fence },
        carry,
        TakeoverStep::Open { fence, forced: true },
    ] {
        let decision = run.control(Body::StepTakeover(StepTakeover { change, step }));
        assert!(matches!(decision, Decision::Done { .. }), "{decision:?}");
    }
    assert_eq!(run.machine.catalog().changes[&migration].stage, Stage::Finalized);
}

fn is_paused(run: &mut Run, application: &str) -> bool {
    let mut request = crate::apply::tests::request_keys::keyed(&run.machine.applied().to_string(), "a b");
    request.application = application.to_owned();
    let Ok(Output::Replies(replies)) = run.entry(Body::Requests(vec![request])) else {
        panic!("no reply")
    };
    replies[0].outcome == Outcome::Failed(crate::Cause::KeysPaused.into())
}

fn set(run: &mut Run, setting: crate::Setting, value: u64) {
    let value = Some(value);
    run.control(Body::ChangeSetting(crate::ChangeSetting { setting, value }));
}

#[test]
fn stopped_migration_pauses_new_keys() {
    for is_accepted in [false, true] {
        let mut it = Cutover::new(json!([]));
        let migration = it.target.catalog().migrations().next().unwrap().0;
        let run = &mut it.target.run;
        set(run, crate::Setting::IdempotencyKeysPaused, 0);
        for change in [it.change, migration] {
            run.step(change, crate::Step::Abort);
            assert_eq!(run.machine.catalog().changes[&change].stage, Stage::Aborted);
        }
        fixtures::planned(run.control(Body::Replicate(Replicate::Plan {
            plan: fixtures::plan(vec![fixtures::table("fired", "fired")]),
            options: ReplicationOptions::default(),
            mapping: Default::default(),
        })));
        assert!(is_paused(run, "notes") && !is_paused(run, "other"));
        assert_eq!(
            run.machine.catalog().setting(crate::Setting::IdempotencyKeysPaused),
            None
        );
        if is_accepted {
            set(run, crate::Setting::IdempotencyKeysPaused, 0);
        } else {
            run.time += 25 * 3_600_000;
        }
        set(run, crate::Setting::IdempotencyKeySeconds, 7 * 86_400);
        assert!(!is_paused(run, "notes"));
    }
}

#[test]
fn restored_migration_pauses_new_keys() {
    let mut it = Cutover::new(json!([]));
    it.target.run.time += 25 * 3_600_000;
    let run = &mut it.target.run.restored(1);
    assert!(is_paused(run, "notes") && !is_paused(run, "other"));
    set(run, crate::Setting::IdempotencyKeysPaused, 0);
    assert!(!is_paused(run, "notes"));
}

#[test]
fn copied_replies_keep_their_owners() {
    use crate::apply::tests::purged_replies::{in_session, is_rejected, purge};
    use crate::apply::tests::request_keys::keyed;
    let mut it = Cutover::new(json!([]));
    let mut requests = vec![keyed("key", "[]"), in_session(&mut it.source.run, "[]")];
    it.source.apply(Body::RequestsBy(RequestsBy(requests.clone())));
    it.source.run.time += 1000;
    it.source.write(json!([]));
    it.catch_up();
    requests.push(in_session(&mut it.source.run, "[]"));
    it.source.apply(Body::Requests(requests[2..].to_vec()));
    it.open();
    assert_eq!(purge(&mut it.target.run), 0);
    assert!(requests.iter().all(|request| is_rejected(&mut it.target.run, request)));
}
