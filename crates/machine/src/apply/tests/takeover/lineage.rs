//! Tests of what a cluster knows about the clusters that served before it.

use super::*;
use crate::migration::model::lineage::{LineageStep, RevertProgress, RevertStage};

impl Run {
    /// Fences `source`, and transfers its client state as the leader does.
    fn prepares_takeover(&mut self, source: &mut Run) -> (ChangeId, Index) {
        let change = self.takes_over(source.machine.catalog().cluster.id);
        let (addresses, hold_ms) = (vec!["127.0.0.1:1".to_owned()], 5000);
        let fence = source.hands_over_to(self, change, HandoverStep::Fence { addresses, hold_ms });
        self.takeover_step(change, TakeoverStep::Fenced { fence }).unwrap();
        let (catalog, from) = (self.machine.catalog().clone(), source.machine.catalog().cluster.id);
        let after = catalog.takeover().unwrap().1.last.clone();
        let (mut rows, more) = source.machine.export_client_state(&after, &source.rows).unwrap();
        catalog.reset_unreplicated_consumers(from, self.machine.consumers(), &mut rows);
        let step = TakeoverStep::Carry {
            time: source.machine.time(),
            predecessors: source.machine.catalog().cluster.service.predecessors.clone(),
            after,
            rows,
            all: !more,
        };
        self.takeover_step(change, step).unwrap();
        (change, fence)
    }

    fn hands_over_to(&mut self, other: &Run, change: ChangeId, step: HandoverStep) -> Index {
        let to = other.machine.catalog().cluster.id;
        done(self.control(Body::HandOver(HandOver { to, change, step }))).unwrap()
    }

    fn succeeds(&mut self, source: &mut Run) -> ChangeId {
        let (change, fence) = self.prepares_takeover(source);
        source.hands_over_to(self, change, HandoverStep::Commit { fence });
        self.opens(change, fence);
        change
    }

    /// Runs a command after `idle` other entries, and returns the index that the application saw.
    fn seen_index(&mut self, idle: usize) -> u64 {
        (0..idle).for_each(|_| drop(self.control(Body::Tick)));
        self.notes.act = Some(|context| context.put("notes", b"seen", context.index().0.to_string().as_bytes()));
        assert_eq!(self.outcome("put", ""), "applied ");
        self.table("notes")["seen"].parse().unwrap()
    }

    fn lineage_step(&mut self, step: LineageStep) -> Result<Index, &'static str> {
        done(self.control(Body::StepLineage(step)))
    }

    fn cleanup(&self) -> Option<String> {
        self.machine.catalog().lineage.relatives[&BLUE].cleanup.clone()
    }
}

fn cluster_at(id: ClusterId, level: Level) -> Run {
    let mut run = Run::of(id, level);
    run.switched(1, 1, &[]);
    run
}

#[test]
fn application_index_never_goes_backwards() {
    let (mut serving, mut other) = (cluster_at(BLUE, LEVEL_MAX), cluster_at(GREEN, LEVEL_MAX));
    for idle in [500, 200, 0, 50] {
        let before = serving.seen_index(idle);
        other.succeeds(&mut serving);
        assert!(other.seen_index(0) > before, "after {idle} entries");
        (serving, other) = (other, serving);
    }
}

#[test]
fn query_index_stops_at_the_fence() {
    let (mut blue, mut green) = both_clusters();
    blue.seen_index(100);
    let (change, fence) = green.prepares_takeover(&mut blue);
    blue.control(Body::Tick);
    let seen = |run: &Run| run.machine.catalog().query_index(run.machine.applied());
    let last = seen(&blue);
    green.opens(change, fence);
    assert_eq!(seen(&green), last);
}

#[test]
fn level_2_is_sent_no_index_offset() {
    let (mut blue, mut green) = (cluster_at(BLUE, Level(2)), cluster_at(GREEN, LEVEL_MAX));
    let before = blue.seen_index(100);
    green.succeeds(&mut blue);
    assert!(green.seen_index(100) > before);
    // The transfer is refused if it has a row that level 2 does not know.
    blue.succeeds(&mut green);
    assert_eq!(*blue.machine.catalog().lineage, Default::default());
}

#[test]
fn reopened_cluster_continues_after_copied_entries() {
    let (mut blue, mut green) = (cluster_at(BLUE, LEVEL_MAX), cluster_at(GREEN, LEVEL_MAX));
    blue.seen_index(100);
    let change = green.succeeds(&mut blue);
    let since = green.machine.catalog().changes[&change].switch_index;
    let before = green.seen_index(300);
    let table = MigrationTable {
        from: "notes".into(),
        to: "notes".into(),
        program: String::new(),
        undo: String::new(),
        command: String::new(),
    };
    let plan = PlanMigration {
        tables: vec![table],
        streams: Vec::new(),
        since,
        ..events_of(GREEN)
    };
    let Decision::Planned(change) = blue.control(Body::PlanMigration(plan)) else {
        panic!("the plan was rejected");
    };
    let batch = ImportRows {
        change,
        table: 0,
        after: format!("e{}", since.unwrap()),
        rows: Vec::new(),
        next: "later".into(),
        reached: Some(green.machine.applied()),
    };
    done(blue.control(Body::ImportRows(batch))).unwrap();
    blue.hand_over(ChangeId(0), HandoverStep::Reopen).unwrap();
    assert!(blue.seen_index(0) > before);
    assert!(blue.machine.catalog().related_clusters().contains_key(&GREEN));
}

#[test]
fn consumer_of_unreplicated_stream_is_reset() {
    let offset = |run: &Run| run.machine.consumers().get(STREAM, "audit").unwrap().offset;
    let (mut blue, mut green) = both_clusters();
    green.succeeds(&mut blue);
    assert_eq!(offset(&green), Offset(0));
    blue.succeeds(&mut green);
    assert_eq!(offset(&blue), Offset(1), "it resumes in its own stream");

    let (blue, mut green) = both_clusters();
    green.control(Body::PlanMigration(events_of(BLUE)));
    let (rows, _) = blue.machine.export_client_state(b"", &blue.rows).unwrap();
    let (catalog, mut kept) = (green.machine.catalog(), rows.clone());
    catalog.reset_unreplicated_consumers(BLUE, green.machine.consumers(), &mut kept);
    assert_eq!(kept, rows, "the stream is copied");
}

#[test]
fn source_session_is_served_elsewhere() {
    for (source, target, whole, is_elsewhere) in [
        (3, 3, true, true),
        (3, 3, false, true),
        (2, 3, false, true),
        (2, 2, true, false),
    ] {
        let (mut blue, mut green) = (cluster_at(BLUE, Level(source)), cluster_at(GREEN, Level(target)));
        let session = blue.session();
        let own = green.machine.catalog().session_id(Index(1));
        let plan = events_of(BLUE);
        green.control(Body::PlanMigration(PlanMigration { whole, ..plan }));
        let mut code = |session| match green.request(idempotency_key(session, 1), "put", "a one").outcome {
            Outcome::Failed(failure) => Some(failure.code()),
            Outcome::SessionExpired => None,
            other => panic!("{other:?}"),
        };
        let expected = is_elsewhere.then_some(FailureCode::ServedElsewhere);
        assert_eq!(code(session), expected, "from level {source} to {target}");
        assert_eq!(code(own), None);
    }
}

#[test]
fn revert_cannot_fail_once_fenced() {
    let (mut blue, mut green) = both_clusters();
    let change = green.succeeds(&mut blue);
    let revert = |hold_ms| LineageStep::RequestRevert {
        change,
        hold_ms,
        excluded: Vec::new(),
    };
    let advance = |request, stage| {
        let progress = RevertProgress {
            stage,
            ..RevertProgress::default()
        };
        LineageStep::AdvanceRevert { request, progress }
    };
    let first = green.lineage_step(revert(1)).unwrap();
    assert_eq!(green.lineage_step(revert(1)), Ok(first), "a retry");
    assert_eq!(green.lineage_step(revert(2)), Err("step_refused"));
    assert_eq!(green.step(change, Step::Finalize), "step_refused");
    green.lineage_step(advance(first, RevertStage::Failed)).unwrap();

    let second = green.lineage_step(revert(2)).unwrap();
    let stale = Err("takeover_passed");
    assert_eq!(green.lineage_step(advance(first, RevertStage::Failed)), stale);
    let (back, fence) = blue.prepares_takeover(&mut green);
    assert_eq!(green.lineage_step(advance(second, RevertStage::Failed)), stale);
    green.hands_over_to(&blue, back, HandoverStep::Commit { fence });
    assert_eq!(green.lineage_step(advance(second, RevertStage::Failed)), stale);
    green.lineage_step(advance(second, RevertStage::Completed)).unwrap();
    assert_eq!(green.lineage_step(revert(2)), Err("step_refused"));
}

#[test]
fn cleanup_is_pending_until_done_or_forced() {
    let (mut blue, mut green) = both_clusters();
    let change = green.succeeds(&mut blue);
    let finalize = |force| LineageStep::Finalize { change, force };
    let failure = LineageStep::RecordCleanup {
        cluster: BLUE,
        error: Some("down".to_owned()),
    };
    let forget = LineageStep::Forget { cluster: BLUE };
    assert_eq!(green.lineage_step(forget.clone()), Err("step_refused"));
    green.lineage_step(finalize(false)).unwrap();
    assert_eq!(green.machine.catalog().changes[&change].stage, Stage::Finalized);
    green.lineage_step(failure.clone()).unwrap();
    assert_eq!(green.cleanup().as_deref(), Some("down"));
    green.lineage_step(finalize(false)).unwrap();
    assert_eq!(green.cleanup().as_deref(), Some(""));
    green.lineage_step(finalize(true)).unwrap();
    green.lineage_step(failure).unwrap();
    assert_eq!(green.cleanup(), None);

    assert!(green.machine.catalog().related_clusters().contains_key(&BLUE));
    green.lineage_step(forget.clone()).unwrap();
    assert_eq!(green.machine.catalog().related_clusters(), Successors::new());
    assert_eq!(green.lineage_step(forget), Err("step_refused"));
    let successor = LineageStep::Forget { cluster: GREEN };
    assert_eq!(blue.lineage_step(successor), Err("step_refused"));
}

#[test]
fn restored_cluster_knows_its_origin() {
    for (level, origins) in [(Level(2), vec![]), (LEVEL_MAX, vec![GREEN])] {
        let (mut blue, mut green) = (cluster_at(BLUE, level), cluster_at(GREEN, level));
        blue.seen_index(100);
        green.succeeds(&mut blue);
        let row = Row::system(green.machine.catalog().to_bytes());
        let founder = register(9, "a");
        let (row, _) = crate::restore_row(SYSTEM_TABLE, CATALOG_KEY, row, ClusterId(5), false, &founder).unwrap();
        let restored = Catalog::from_bytes(&row.document).unwrap();
        assert_eq!(restored.lineage.restored_from, origins);
        let offset = green.machine.catalog().lineage.index_offset;
        assert_eq!(restored.lineage.index_offset, offset);
        assert_eq!(restored.related_clusters(), Successors::new());
    }
}
