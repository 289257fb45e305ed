//! Tests of the migrations that follow a successor, so that a takeover can be reverted.

use super::*;

/// Returns a pair whose target has handed over to its source, and follows it.
fn switched(mirrors_source: bool) -> Pair {
    let mut pair = with_rows(&[r#"a {"n":1}"#, "b 2", r#"z {"n":3}"#]);
    pair.migrate(true);
    pair.switch();
    pair.options.mirrors_source = mirrors_source;
    pair.migrate(true);
    pair
}

#[test]
fn repeated_switches_need_no_scan() {
    let mut pair = switched(false);
    for round in 0..3 {
        act(&mut pair.source, swap_values);
        write(&mut pair.source, &["b gone".to_owned(), format!("new-{round} 1")]);
        pair.catch_up();
        pair.assert_mirrored(0);
        assert_eq!(pair.migration().tables[0].read, 3 + u64::from(round == 0));
        pair.switch();
        pair.migrate(true);
    }
}

#[test]
fn gap_is_repaired_only_for_a_mirror() {
    for mirrors_source in [true, false] {
        let mut pair = switched(mirrors_source);
        act(&mut pair.source, swap_values);
        write(&mut pair.source, &["b gone", "c 4"]);
        pair.trim_journal();
        if mirrors_source {
            pair.catch_up();
            pair.assert_mirrored(1);
        } else {
            pair.assert_blocked();
            assert_eq!(refusal(pair.resynchronize(true, false)), "step_refused");
        }
    }
}

#[test]
fn old_provenance_deletes_no_newer_rows() {
    let mut pair = switched(true);
    write(&mut pair.source, &["b newer"]);
    pair.catch_up();
    pair.switch();
    write(&mut pair.source, &["a gone", "b gone"]);
    pair.since = None;
    pair.migrate(true);
    assert_eq!(pair.verified(), ["b newer", r#"z {"n":3}"#]);
}

fn with_split() -> Pair {
    let mut pair = Pair::of(cluster(7, 1, Vec::new()), cluster(8, 2, split()));
    write(
        &mut pair.source,
        &[r#"a {"n":1,"color":"red"}"#, r#"b {"n":2,"color":"blue"}"#],
    );
    pair.mapping = from_version(&pair.target, 1).unwrap();
    pair
}

/// Returns a pair whose source has split rows, and whose target runs the earlier version.
fn with_merge() -> Pair {
    let mut pair = with_split();
    pair.migrate(false);
    pair.reverse_mapping();
    pair.source = std::mem::replace(&mut pair.target, cluster(9, 1, Vec::new()));
    pair
}

fn change_parts(context: &mut dyn Context) -> Result<(), Misuse> {
    context.put("colors", b"a", br#"{"color":"green"}"#)?;
    context.delete("colors", b"b")?;
    context.delete("notes", b"b")
}

#[test]
fn moves_run_in_both_directions() {
    let mut pair = with_split();
    pair.migrate(true);
    assert_eq!(pair.verified(), [r#"a {"n":1}"#, r#"b {"n":2}"#]);
    pair.switch_and_reverse();
    act(&mut pair.source, change_parts);
    pair.catch_up();
    assert_eq!(pair.verified(), [r#"a {"n":1,"color":"green"}"#]);
    pair.switch_and_reverse();
    write(&mut pair.source, &[r#"a {"n":5}"#]);
    pair.catch_up();
    assert_eq!(pair.verified(), [r#"a {"n":5}"#]);
    assert!(rows(&pair.target, "colors").is_empty());
}

#[test]
fn gap_is_repaired_through_moves() {
    let mut pair = with_split();
    pair.options.mirrors_source = true;
    pair.migrate(true);
    pair.switch_and_reverse();
    act(&mut pair.source, change_parts);
    pair.trim_journal();
    pair.catch_up();
    assert_eq!(pair.verified(), [r#"a {"n":1,"color":"green"}"#]);
    pair.switch_and_reverse();
    write(&mut pair.source, &["a gone", r#"c {"n":3}"#]);
    pair.trim_journal();
    pair.catch_up();
    assert_eq!(pair.verified(), [r#"c {"n":3}"#]);
    assert!(rows(&pair.target, "colors").is_empty());
}

#[test]
fn parts_are_merged_in_a_forward_migration() {
    let mut pair = with_merge();
    pair.migrate(false);
    assert_eq!(pair.verified().len(), 2);
    act(&mut pair.source, change_parts);
    pair.migrate(false);
    assert_eq!(pair.verified(), [r#"a {"n":1,"color":"green"}"#]);
}

#[test]
fn moves_in_the_old_cluster_block_the_migration() {
    let mut pair = with_rows(&[r#"a {"n":1}"#]);
    pair.migrate(true);
    pair.switch();
    pair.migrate(true);
    install_notes(&mut pair.target, Run::manifest(2, 1, &[]), Vec::new());
    pair.catch_up();
    pair.assert_mirrored(0);
    let mut moves = split();
    moves[1].to = "archive".into();
    moves.iter_mut().for_each(|one| one.since = Version(3));
    let mut manifest = Run::manifest(3, 1, &[]);
    manifest.tables.push(TableSpec {
        name: "archive".into(),
        ..manifest.tables[0].clone()
    });
    install_notes(&mut pair.target, manifest, moves);
    pair.assert_blocked();
}

#[test]
fn extended_row_regains_its_parts() {
    let mut pair = with_merge();
    act(&mut pair.source, |it| it.put(EXPIRES, b"a", b"5000"));
    pair.migrate(true);
    pair.target.time = 6000;
    pair.target.control(Body::RunTimers(RunTimers { due: TimeMs(5000) }));
    assert_eq!(pair.verified().len(), 1);
    act(&mut pair.source, |it| it.put(EXPIRES, b"a", b"900000"));
    pair.catch_up();
    assert_eq!(pair.verified()[0], r#"a {"n":1,"color":"red"} @900000"#);
}

/// Returns a pair that has switched with these rows, and follows its successor with these rules.
fn switched_with(rows: &[&str], program: &str, filter: &str, map: &str) -> Pair {
    let mut pair = with_rows(rows);
    pair.migrate(true);
    pair.switch();
    pair.tables[0].program = program.into();
    pair.mapping.tables = vec![TableMapping {
        filter: filter.into(),
        map: map.into(),
        ..TableMapping::default()
    }];
    pair.migrate(true);
    pair
}

#[test]
fn second_switch_restores_no_filtered_rows() {
    let mut pair = with_rows(&[r#"a "odd""#]);
    with_filter(&mut pair);
    pair.migrate(true);
    for rows in [&["b 2", "c 4", "d 6"][..], &["a 0", "b gone", "c 8"]] {
        pair.switch_and_reverse();
        write(&mut pair.source, rows);
        pair.catch_up();
    }
    assert_eq!(pair.verified(), ["d 6"]);
    assert_eq!(pair.state().sources[0].filtered, 2);
    write(&mut pair.source, &["a 2", "c gone", "d gone"]);
    pair.catch_up();
    assert_eq!((pair.verified().len(), pair.state().sources[0].filtered), (0, 1));
}

#[test]
fn row_without_output_loses_its_counterpart() {
    // The first program outputs null for these rows, and the second one fails on them.
    for program in ["ref", "strict"] {
        let mut pair = switched_with(&[r#"a {"bad":1}"#, r#"b {"bad":2}"#, "c 3"], program, "", "");
        write(&mut pair.source, &["a gone", r#"b {"bad":3}"#]);
        pair.catch_up();
        if pair.stuck().is_some() {
            pair.resume(true);
        }
        assert_eq!(pair.verified(), ["c 3"], "{program}");
        let source = &pair.state().sources[0];
        assert_eq!((source.filtered + source.skipped, source.untraced), (1, 0));
    }
}

#[test]
fn unknown_counterpart_is_counted() {
    let rows = [r#"a {"to":"a"}"#, r#"b {"to":"x","odd":1}"#, r#"c {"to":"c","odd":2}"#];
    let mut pair = switched_with(&rows, "", "odd", "rekey");
    // The filter rejects `a`, and the map does not lead back to `b`. This migration has filtered `d` itself.
    let steps = [("c gone", 0), ("d 4", 0), ("d gone", 0), ("a gone", 1), ("b gone", 2)];
    for (row, untraced) in steps {
        write(&mut pair.source, &[row]);
        pair.catch_up();
        assert_eq!(pair.state().sources[0].untraced, untraced, "{row}");
    }
    assert_eq!(pair.verified(), rows[..2]);
}
