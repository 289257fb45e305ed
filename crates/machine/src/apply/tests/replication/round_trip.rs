//! Tests of the check that the reverse mapping leads back to each source row.

use super::*;

fn with_maps(map: &str, reverse_map: &str) -> Mapping {
    with_rules(TableMapping {
        map: map.into(),
        reverse_map: reverse_map.into(),
        ..TableMapping::default()
    })
}

/// Returns the number of irreversible rows of a verified migration.
#[track_caller]
fn irreversible(pair: &Pair) -> u64 {
    pair.verified();
    assert_eq!(pair.migration().tables[0].left_out, 0);
    pair.state().sources[0].irreversible
}

/// Returns a pair in which only `a` leads back. `b` leads to another row, `c` to none, and `d` to an invalid key.
fn with_wrong_keys() -> Pair {
    with_rows(&[
        r#"a {"to":"w","from":"a"}"#,
        r#"b {"to":"x","from":"a"}"#,
        r#"c {"to":"y"}"#,
        r#"d {"to":"z","from":4}"#,
    ])
}

#[test]
fn count_follows_changes_and_reruns() {
    let mut pair = with_wrong_keys();
    pair.mapping = with_maps("rekey", "unkey");
    pair.migrate(false);
    pair.migrate(true);
    assert_eq!((irreversible(&pair), pair.verified().len()), (3, 4));
    for (row, count) in [(r#"b {"to":"x","from":"b"}"#, 2), ("c gone", 1), (r#"a {"to":"w"}"#, 2)] {
        write(&mut pair.source, &[row]);
        pair.catch_up();
        assert_eq!(irreversible(&pair), count, "{row}");
    }
    assert_eq!(pair.state().sources[0].irreversible_key, "a");
    pair.target.step(pair.change, Step::Abort);
    pair.mapping = with_maps("rekey", "");
    pair.migrate(false);
    assert_eq!(irreversible(&pair), 0, "the whole table has no inverse");
}

#[test]
fn only_parts_may_lead_to_other_rows() {
    let mut pair = with_rows(&[r#"a {"a":1,"to":"x"}"#, r#"b {"b":2,"to":"y"}"#]);
    for (map, reverse_map, count) in [("part", "both", 0), ("part", "first", 1), ("rekey", "both", 2)] {
        pair.mapping = with_maps(map, reverse_map);
        pair.migrate(false);
        assert_eq!(irreversible(&pair), count, "{map} {reverse_map}");
    }
}

/// Returns a pair whose target's version moves the rows of [`with_wrong_keys`] to other keys.
fn with_moved_keys() -> Pair {
    let direction = |key: &str| Direction {
        key: Some(MoveProgram::Jq { text: key.into() }),
        document: None,
    };
    let rekey = TableMove {
        from: "notes".into(),
        to: "notes".into(),
        since: Version(2),
        forward: direction(".to"),
        back: direction(".from"),
    };
    let mut pair = with_wrong_keys();
    pair.target = cluster(8, 2, vec![rekey]);
    pair.mapping = from_version(&pair.target, 1).unwrap();
    pair
}

#[test]
fn back_key_of_a_move_is_checked() {
    let mut pair = with_moved_keys();
    pair.migrate(true);
    assert_eq!(irreversible(&pair), 3);
}

#[test]
fn takeover_requires_key_programs_from_level_4() {
    let mut pair = with_moved_keys();
    pair.migrate(true);
    pair.target.notes.missing = Some("notes");
    let (reason, lifted) = (String::new(), true);
    let step = Body::StepTakeover(StepTakeover {
        change: pair.change,
        step: TakeoverStep::Fail { reason, lifted },
    });
    assert!(pair.target.entry(step.clone()).is_ok());
    level::enable(&mut pair.target, Feature::Remainders);
    assert!(matches!(pair.target.entry(step), Err(Stop::Park(_))));
}

/// Returns a pair whose map gives `a` two children, and `b` one.
fn with_children(reverse_map: &str) -> Pair {
    let mut pair = with_rows(&[r#"a {"all":{"x":1,"y":2}}"#, r#"b {"all":{"x":3}}"#]);
    pair.mapping = with_maps("children", reverse_map);
    pair
}

#[test]
fn overlap_is_reported_before_the_switch() {
    for (reverse_map, has_feature, key) in [("shared", true, "a"), ("separate", true, ""), ("shared", false, "")] {
        let mut pair = with_children(reverse_map);
        if has_feature {
            level::enable(&mut pair.target, Feature::MapOverlaps);
        }
        pair.migrate(true);
        assert_eq!(irreversible(&pair), 0);
        let source = &pair.state().sources[0];
        assert_eq!(source.overlap_key, key, "{reverse_map}");
        assert_eq!(
            &Replication::from_bytes(&pair.state().to_bytes()).unwrap(),
            pair.state()
        );
    }
}

#[test]
fn overwritten_rows_count_until_resolved() {
    for (reverse_map, has_feature) in [("shared", true), ("separate", true), ("shared", false)] {
        let mut pair = with_children(reverse_map);
        if has_feature {
            level::enable(&mut pair.source, Feature::MapOverlaps);
        }
        pair.migrate(true);
        pair.switch_and_reverse();
        let steps: [(&[&str], u64); 7] = [
            (&[r#"b/x {"all":{"x":4}}"#], 0),
            (&[r#"a/z {"all":{"z":5}}"#], 2),
            (&[r#"a/x {"all":{"x":6}}"#], 2),
            // The deletions also remove the field with the value of `a/x`.
            (&["a/y gone", "a/z gone"], 1),
            (&[r#"a/x {"all":{"x":7}}"#], 0),
            (&[r#"c/x {"all":{"x":8}}"#, r#"c/y {"all":{"y":9}}"#], 1),
            (&["c/x gone", "c/y gone"], 0),
        ];
        for (rows, count) in steps {
            assert!(write(&mut pair.source, rows));
            pair.catch_up();
            let count = if has_feature && reverse_map == "shared" {
                count
            } else {
                0
            };
            assert_eq!(pair.state().sources[0].overwritten, count, "{reverse_map} {rows:?}");
        }
        assert_eq!(pair.verified(), [r#"a {"all":{"x":7}}"#, r#"b {"all":{"x":4}}"#]);
    }
}
