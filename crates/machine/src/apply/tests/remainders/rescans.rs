//! Reverse migrations that run moves backward, and that are stopped or miss changes.

use super::clusters::Clusters;
use super::*;
use crate::limits::MIGRATION_WORK_ROWS_MAX;

/// Version 1 stores users by `id`. Version 2 stores them by `name`, and drops `note`.
fn rekeying(count: usize) -> Clusters {
    let program = Rc::new(|name: &str, input: Value| match name {
        "copy" => user(&input["document"]["id"], &input["document"]["name"]),
        field => input["document"][field].clone(),
    });
    let one = table_move("users", "names", programs("name", "copy"), programs("id", "copy"));
    let layouts = [&moves::layout(&["users"], &[]), &moves::layout(&["names"], &[one])];
    let mut clusters = Clusters::new([LEVEL_MAX; 2], layouts, Rc::new(|_, _, _| None), program);
    let rows = (0..count).map(|n| json!(["users", n.to_string(), noted(n, n)]));
    clusters.serving.write(rows.collect());
    clusters
}

fn user(id: &Value, name: &Value) -> Value {
    json!({"id": id, "name": name})
}

fn named(id: usize, name: usize) -> Value {
    user(&id.to_string().into(), &format!("n{name}").into())
}

fn noted(id: usize, name: usize) -> Value {
    let mut row = named(id, name);
    row["note"] = name.into();
    row
}

#[test]
fn stopped_migration_continues() {
    for is_trimmed in [false, true] {
        let mut clusters = rekeying(4);
        clusters.switch();
        clusters.serving.put("names", "n3", Value::Null);
        clusters.serving.put("names", "orphan", json!({"n": 1}));
        clusters.catch_up();
        clusters.trim_journal();
        clusters.interrupt(|clusters| {
            clusters.serving.write(json!([
                ["names", "n0", null],
                ["names", "n1", named(8, 1)],
                ["names", "n9", named(9, 9)],
                ["names", "orphan", null],
            ]));
            if is_trimmed {
                clusters.trim_journal();
            }
        });
        clusters.catch_up();
        let state = clusters.replication();
        assert_eq!(
            (state.resynchronizations, state.sources[0].untraced),
            (is_trimmed.into(), is_trimmed.into())
        );
        clusters.switch();
        let rows = json!({"2": noted(2, 2), "8": noted(8, 1), "9": named(9, 9)});
        assert_eq!(clusters.serving.rows("users"), rows);
        assert_eq!(clusters.serving.retained(Purpose::Reverted), [""; 0]);
    }
}

#[test]
fn swapped_keys_lose_no_value() {
    let mut clusters = rekeying(4);
    clusters.switch();
    let rows = json!([["names", "n0", named(3, 0)], ["names", "n3", named(0, 3)]]);
    clusters.serving.write(rows);
    clusters.trim_journal();
    clusters.switch();
    let rows = json!({"0": named(0, 3), "1": noted(1, 1), "2": noted(2, 2), "3": noted(3, 0)});
    assert_eq!(clusters.serving.rows("users"), rows);
    assert_eq!(
        clusters.serving.retained(Purpose::Displaced),
        [format!("3={}", noted(3, 3))]
    );
}

#[test]
fn list_spans_several_entries() {
    let mut clusters = rekeying(MIGRATION_WORK_ROWS_MAX + 100);
    clusters.switch();
    let rows = (1..MIGRATION_WORK_ROWS_MAX + 100).map(|n| json!(["names", format!("n{n}"), null]));
    clusters.serving.write(rows.collect());
    clusters.trim_journal();
    clusters.switch();
    assert_eq!(clusters.serving.rows("users"), json!({"0": noted(0, 0)}));
}

#[test]
fn rows_that_may_have_stayed_behind_remain() {
    let mut clusters = rekeying(3);
    clusters.mirrors_source = false;
    clusters.switch();
    clusters.serving.write(json!([
        ["names", "n0", null],
        ["names", "n1", named(7, 1)],
        ["names", "n2", null],
        ["names", "n9", named(2, 9)],
    ]));
    clusters.trim_journal();
    clusters.catch_up();
    assert_eq!(clusters.replication().sources[0].untraced, 3);
    let rows = json!({"0": noted(0, 0), "1": noted(1, 1), "2": named(2, 9), "7": named(7, 1)});
    assert_eq!(clusters.following.rows("users"), rows);
}

#[test]
fn stop_retains_an_incomplete_entry() {
    let mut clusters = rekeying(2);
    clusters.switch();
    clusters
        .serving
        .write(json!([["names", "n0", null], ["names", "n1", null]]));
    clusters.apply_page(1);
    assert!(clusters.replication().staged.is_some());
    clusters.interrupt(|_| {});
    clusters.catch_up();
    assert_eq!(clusters.replication().resynchronizations, 0);
}

#[test]
fn rows_with_an_unknown_key_retain_their_values() {
    let mut clusters = rekeying(2);
    clusters.switch();
    let known = clusters.following.code.program.clone();
    clusters.following.code.program =
        Rc::new(move |name, input| if name == "name" { json!([]) } else { known(name, input) });
    clusters.serving.put("names", "n0", Value::Null);
    clusters.trim_journal();
    clusters.catch_up();
    assert_eq!(clusters.replication().sources[0].untraced, 1);
    assert_eq!(clusters.following.rows("users")["1"], noted(1, 1));
}

#[test]
fn skipped_duplicate_affects_only_its_row() {
    let program = Rc::new(|name: &str, input: Value| {
        let key = input["key"].as_str().unwrap();
        name.strip_prefix("un")
            .map_or(json!(format!("{name}{key}")), |table| json!(key.strip_prefix(table)))
    });
    let union = ["a", "b"].map(|it| table_move(it, "all", programs(it, ""), programs(&format!("un{it}"), "")));
    let mut old = moves::layout(&["a", "b"], &[]);
    old.contract.indexes.push(TableIndex {
        name: "n".into(),
        table: "a".into(),
        fields: vec!["/n".into()],
        unique: true,
    });
    let layouts = [&old, &moves::layout(&["all"], &union)];
    let mut clusters = Clusters::new([LEVEL_MAX; 2], layouts, Rc::new(|_, _, _| None), program);
    clusters.switch();
    for key in ["a1", "a2", "b2"] {
        clusters.serving.put("all", key, json!({"n": 1}));
    }
    clusters.trim_journal();
    assert_eq!(clusters.skip_stuck_row(), "a2");
    clusters.catch_up();
    assert_eq!(clusters.following.rows("a"), json!({"1": {"n": 1}}));
    assert_eq!(clusters.following.rows("b"), json!({"2": {"n": 1}}));
}
