//! Timers and calls that travel in the journal, and their hold after a migration has ended without a cutover.

use super::clusters::Clusters;
use super::cutover::{clusters_at, first};
use super::*;
use crate::migration::model::assessment::FindingStatus;
use crate::{ResolveTimers, TimerAction};

/// Returns the write of a timer whose command stores the timer's key as a row.
fn timer(key: impl ToString, at_ms: u64) -> Value {
    let key = key.to_string();
    json!(["/timers", key, {"at_ms": at_ms, "command": "put", "payload": [["orders", key, 1]]}])
}

fn fired(shop: &mut Shop, time: u64) -> Vec<String> {
    shop.run_timers(time);
    shop.rows("orders").as_object().unwrap().keys().cloned().collect()
}

/// Returns clusters whose source has the timers `kept` and `cancelled`.
fn following(levels: [Level; 2]) -> Clusters {
    let mut clusters = clusters_at(levels, [&first(), &first()]);
    clusters.follow_whole_application();
    (clusters.serving).write(json!([timer("kept", 50_000), timer("cancelled", 50_000)]));
    clusters.catch_up();
    clusters
}

fn resolve(shop: &mut Shop, action: TimerAction) {
    let (application, keys) = ("notes".into(), Vec::new());
    let request = ResolveTimers {
        application,
        action,
        keys,
    };
    assert!(matches!(
        shop.run.control(Body::ResolveTimers(request)),
        Decision::Done { .. }
    ));
}

fn reopen(shop: &mut Shop) {
    let (to, change, step) = (ClusterId(0), ChangeId(0), HandoverStep::Reopen);
    let decision = shop.run.control(Body::HandOver(HandOver { to, change, step }));
    assert!(matches!(decision, Decision::Done { .. }));
}

fn losses(shop: &Shop, source: &Shop) -> Vec<String> {
    let gaps = shop.catalog().gaps(source.catalog().cluster.id).into_iter();
    gaps.filter(|it| it.status == FindingStatus::Loss)
        .map(|it| it.name)
        .collect()
}

#[test]
fn stream_is_listed_at_any_position() {
    let clusters = following([LEVEL_MAX; 2]);
    let (source, position) = (
        clusters.serving.catalog().cluster.id,
        clusters.serving.run.machine.applied(),
    );
    for (reached, code) in [(Index(1), "stream_gap"), (position, "later_events")] {
        let mut catalog = clusters.following.catalog().clone();
        let id = catalog.migrations().next().unwrap().0;
        let crate::Subject::Migration(migration) = &mut catalog.changes.get_mut(&id).unwrap().subject else {
            unreachable!()
        };
        migration.plan.streams = vec!["notes.events".into()];
        migration.streams = vec![crate::StreamProgress {
            reached: Some(reached),
            imported: 1,
        }];
        let listed = catalog.gaps(source).into_iter().find(|it| it.name == "notes.events");
        assert_eq!(listed.unwrap().code, code);
    }
}

#[test]
fn stopped_migration_holds_only_copied_timers() {
    for (action, expected) in [
        (TimerAction::ResumeHeld, &["kept", "new"][..]),
        (TimerAction::CancelHeld, &["new"]),
    ] {
        let mut clusters = following([LEVEL_MAX; 2]);
        assert_eq!(losses(&clusters.following, &clusters.serving), [""; 0]);
        clusters.stop();
        let target = &mut clusters.following;
        target.write(json!([timer("new", 50_000), ["/timers", "cancelled", null]]));
        assert_eq!(fired(target, 60_000), ["new"]);
        target.write(json!([timer("later", 900_000)]));
        resolve(target, action);
        assert_eq!(fired(target, 61_000), expected);
        assert!(fired(target, 900_000).contains(&"later".to_owned()));
        assert_eq!(target.run.machine.digest().rows, target.run.summed());
    }
}

#[test]
fn timers_stay_behind_below_level_5() {
    for levels in [[Level(4), LEVEL_MAX], [LEVEL_MAX, Level(4)]] {
        let mut clusters = following(levels);
        assert_eq!(losses(&clusters.following, &clusters.serving), ["notes:timers"]);
        clusters.stop();
        assert_eq!(clusters.following.catalog().held_schedules().count(), 0);
        assert_eq!(fired(&mut clusters.following, 60_000), [""; 0]);
    }
}

#[test]
fn reopened_cluster_has_the_timers_of_its_rows() {
    let mut clusters = following([LEVEL_MAX; 2]);
    clusters.switch();
    clusters.catch_up();
    (clusters.serving).write(json!([timer("new", 50_000), ["/timers", "cancelled", null]]));
    clusters.catch_up();
    clusters.serving.write(json!([timer("lost", 50_000)]));
    clusters.following.run.time = 55_000;
    reopen(&mut clusters.following);
    assert_eq!(fired(&mut clusters.following, 60_000), ["kept", "new"]);
}

#[test]
fn reopening_holds_timers_that_were_not_followed() {
    let mut clusters = following([LEVEL_MAX, Level(4)]);
    clusters.switch();
    clusters.catch_up();
    reopen(&mut clusters.following);
    assert_eq!(fired(&mut clusters.following, 60_000), [""; 0]);
    resolve(&mut clusters.following, TimerAction::ResumeHeld);
    assert_eq!(fired(&mut clusters.following, 61_000), ["cancelled", "kept"]);
}

#[test]
fn rescan_replaces_the_copied_timers() {
    let mut clusters = following([LEVEL_MAX; 2]);
    let many = (0..3000).map(|key| timer(format!("{key:0200}"), 900_000));
    clusters
        .serving
        .write(many.chain([json!(["/timers", "cancelled", null])]).collect());
    clusters.trim_journal();
    clusters.switch();
    assert_eq!(fired(&mut clusters.serving, 60_000), ["kept"]);
    let count = |shop: &Shop| shop.rows("/timers").as_object().unwrap().len();
    clusters.catch_up();
    assert_eq!(count(&clusters.serving), count(&clusters.following));
}

#[test]
fn fenced_cluster_refuses_trims_from_level_5() {
    for level in [Level(4), LEVEL_MAX] {
        let mut source = following([level; 2]).serving;
        let (addresses, hold_ms) = (vec!["other:1".to_owned()], 5000);
        let (to, change, step) = (ClusterId(8), ChangeId(1), HandoverStep::Fence { addresses, hold_ms });
        source.run.control(Body::HandOver(HandOver { to, change, step }));
        let starts = Default::default();
        let decision = source.run.control(Body::TrimStreams(TrimStreams { starts }));
        assert_eq!(matches!(decision, Decision::Refused { .. }), level == LEVEL_MAX);
    }
}

#[test]
fn large_hold_ends_in_batches() {
    let count = crate::limits::PURGE_ROWS_MAX + 1;
    for (action, remaining) in [(TimerAction::ResumeHeld, count + 2), (TimerAction::CancelHeld, count)] {
        let mut clusters = following([LEVEL_MAX; 2]);
        clusters.stop();
        let target = &mut clusters.following;
        for keys in Vec::from_iter(0..count).chunks(500) {
            target.write(keys.iter().map(|key| timer(key, 900_000)).collect());
        }
        let mut entries = 0;
        while target.catalog().held_schedules().count() > 0 {
            resolve(target, action);
            entries += 1;
        }
        assert!(entries > 1);
        let mut timers = 0;
        let mut count = |_: &[u8], _: &Bytes| {
            timers += 1;
            true
        };
        crate::tables::timers::scan_timers(&target.run.rows, &["notes".to_owned()].into(), &[], &mut count).unwrap();
        assert_eq!(timers, remaining);
    }
}

#[test]
fn mixed_timers_prevent_a_new_copy() {
    for (has_own, action, is_refused) in [
        (false, None, false),
        (true, None, true),
        (true, Some(TimerAction::CancelHeld), false),
        (false, Some(TimerAction::ResumeHeld), true),
    ] {
        let mut clusters = following([LEVEL_MAX; 2]);
        let plan = clusters.following.catalog().migrations().next().unwrap().2.plan.clone();
        clusters.stop();
        let target = &mut clusters.following;
        if has_own {
            target.write(json!([timer("own", 50_000)]));
        }
        action.into_iter().for_each(|action| resolve(target, action));
        let refusal = target.run.machine.refuse_mixed_schedule(&plan, &target.run.rows);
        assert_eq!(refusal.unwrap().is_some(), is_refused);
    }
}

#[test]
fn stop_holds_timers_and_awaits_confirmation() {
    let mut clusters = following([LEVEL_MAX; 2]);
    clusters.stop();
    let catalog = clusters.following.catalog();
    assert!(catalog.holds_schedule("notes") && !catalog.withholds_calls("notes"));
    assert!(!catalog.cluster.calls.is_paused);
    assert!(catalog.awaits_stop_confirmation(clusters.serving.catalog().cluster.id));
}

#[test]
fn copy_of_a_postponed_timer_runs() {
    let mut clusters = following([LEVEL_MAX; 2]);
    let held = crate::migration::model::schedules::ScheduleCopy::Held {
        calls_before: 0,
        has_calls: false,
        cancelled_up_to: None,
    };
    (clusters.serving.run.machine.catalog_mut().schedules).insert("notes".into(), held);
    assert_eq!(fired(&mut clusters.serving, 60_000), [""; 0]);
    clusters.catch_up();
    clusters.stop();
    resolve(&mut clusters.following, TimerAction::ResumeHeld);
    assert_eq!(fired(&mut clusters.following, 61_000), ["cancelled", "kept"]);
}

#[test]
fn table_that_the_source_moved_is_listed() {
    let mut clusters = following([LEVEL_MAX; 2]);
    let rename = table_move("orders", "sales", programs("", ""), programs("", ""));
    clusters
        .serving
        .upgrade(&Layout::new(&[table("sales", 1, &[])], &[rename]));
    clusters.catch_up();
    assert_eq!(losses(&clusters.following, &clusters.serving), ["notes:rows"]);
}

#[test]
fn gaps_announce_a_hold_from_level_5() {
    for (levels, is_held) in [([LEVEL_MAX, Level(4)], true), ([Level(4), LEVEL_MAX], false)] {
        let mut clusters = following(levels);
        clusters.switch();
        let gaps = clusters.following.catalog().gaps(clusters.serving.catalog().cluster.id);
        let timers = gaps.iter().find(|it| it.name == "notes:timers").unwrap();
        assert_eq!(timers.message.contains("held"), is_held);
    }
}

#[test]
fn new_migration_ends_the_wait_for_confirmation() {
    let mut clusters = following([LEVEL_MAX; 2]);
    let plan = clusters.following.catalog().migrations().next().unwrap().2.plan.clone();
    let source = plan.cluster;
    clusters.stop();
    let decision = clusters.following.run.control(Body::PlanMigration(plan));
    assert!(matches!(decision, Decision::Planned(_)), "{decision:?}");
    assert!(!clusters.following.catalog().awaits_stop_confirmation(source));
}
