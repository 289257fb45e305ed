//! The values of the later version after a cutover is reverted. The layouts are those of `cutover.rs` and `moves.rs`.

use super::clusters::Clusters;
use super::cutover::{clusters_at, first, moved, new, old, reshaped};
use super::*;

fn renamed() -> Layout {
    let one = table_move("orders", "sales", programs("", ""), programs("", ""));
    Layout::new(&[table("sales", 2, &[1])], &[one])
}

fn switched(old: &Layout, new: &Layout) -> Clusters {
    let mut clusters = clusters_at([LEVEL_MAX; 2], [old, new]);
    clusters.switch();
    clusters
}

fn splitting() -> Clusters {
    switched(&moves::layout(&["users"], &[]), &moves::split())
}

#[test]
fn upgrade_restores_the_discarded_clusters_values() {
    for (layout, is_rescanned) in [reshaped(), moved(), renamed()]
        .iter()
        .flat_map(|it| [(it, false), (it, true)])
    {
        let (mut clusters, name) = (switched(&first(), layout), &layout.tables[0].name);
        for key in ["kept", "reopened", "deleted"] {
            clusters.serving.put(name, key, new("screening", 1, "JPY"));
        }
        if is_rescanned {
            clusters.trim_journal();
        }
        clusters.switch();
        let mut shop = clusters.into_serving();
        assert!(
            shop.retained(Purpose::Reverted)
                .contains(&r#"kept/currency="JPY""#.into())
        );
        shop.put("orders", "kept", old("open", 2, 0));
        shop.put("orders", "reopened", old("sold", 1, 0));
        shop.put("orders", "reopened", old("open", 1, 0));
        shop.write(json!([
            ["orders", "deleted", null],
            ["orders", "deleted", old("open", 1, 0)]
        ]));
        shop.deploy(layout);
        shop.settle();
        let rows = json!({
            "kept": new("screening", 2, "JPY"), "reopened": new("open", 1, "JPY"), "deleted": new("open", 1, "USD"),
        });
        assert_eq!(shop.rows(name), rows);
        assert_eq!(shop.retained(Purpose::Displaced), [r#"reopened/status="screening""#]);
    }
}

#[test]
fn exact_rows_leave_no_store() {
    for layout in [reshaped(), moved(), renamed()] {
        let mut clusters = switched(&first(), &layout);
        for currency in ["JPY", "USD"] {
            clusters
                .serving
                .put(&layout.tables[0].name, "a", new("open", 1, currency));
        }
        clusters.switch();
        assert_eq!(clusters.into_serving().catalog().stores("notes"), []);
    }
}

#[test]
fn copied_values_can_be_purged() {
    for layout in [reshaped(), moved()] {
        let mut clusters = switched(&first(), &layout);
        clusters.serving.put("orders", "a", new("open", 1, "JPY"));
        clusters.switch();
        let mut shop = clusters.into_serving();
        assert!(shop.stores_text("JPY"));
        assert!(matches!(shop.purge(), Decision::Done { .. }));
        shop.settle();
        assert!(!shop.stores_text("JPY"));
    }
}

#[test]
fn prepared_upgrade_receives_the_values() {
    for layout in [reshaped(), moved()] {
        let mut clusters = clusters_at([LEVEL_MAX; 2], [&first(), &layout]);
        clusters.serving.put("orders", "a", old("open", 1, 0));
        clusters.serving.plan(&layout);
        clusters.serving.settle();
        clusters.switch();
        clusters.serving.put("orders", "a", new("open", 1, "JPY"));
        clusters.switch();
        clusters.serving.step(Step::Switch);
        assert_eq!(clusters.serving.rows("orders")["a"], new("open", 1, "JPY"));
    }
}

#[test]
fn largest_rows_fit_into_pages() {
    let mut clusters = switched(&first(), &reshaped());
    let text = |letter: &str, tenths| letter.repeat(crate::limits::DOCUMENT_BYTES_MAX / 10 * tenths);
    // The whole array differs after a round trip, so each change has three large values.
    clusters.serving.code.migrate = Rc::new(|_, (_, to), row| Some(json!([row[0], to])));
    for letter in ["a", "b", "c"] {
        clusters.serving.put("orders", letter, json!([text(letter, 9), 2]));
        clusters.serving.put("orders", "large", json!([text(letter, 9), 7]));
    }
    clusters.catch_up();
    assert_eq!(clusters.replication().resynchronizations, 0);
    assert_eq!(clusters.following.retained(Purpose::Reverted).len(), 1);
}

#[test]
fn rows_without_a_back_key_return() {
    let program = Rc::new(|name: &str, input: Value| input["document"][name].clone());
    let layouts = [&moves::layout(&["users"], &[]), &moves::rekeyed()];
    let mut clusters = Clusters::new([LEVEL_MAX; 2], layouts, Rc::new(|_, _, _| None), program);
    clusters.switch();
    let rows = json!([["users", "pinned", {"id": "1"}], ["users", "orphan", {"n": 1}], ["users", "deleted", {}]]);
    clusters.serving.write(rows);
    (0..2).for_each(|_| clusters.switch());
    clusters.serving.put("users", "deleted", Value::Null);
    clusters.catch_up();
    assert_eq!(clusters.replication().sources[0].untraced, 0);
    let rows = clusters.serving.rows("users");
    clusters.switch();
    let mut shop = clusters.into_serving();
    assert_eq!(shop.rows("users"), json!({"1": {"id": "1"}}));
    shop.upgrade(&moves::rekeyed());
    assert_eq!(shop.rows("users"), rows);
}

#[test]
fn parts_keep_their_absence_and_expiry() {
    let mut clusters = splitting();
    for key in ["partial", "short", "long"] {
        clusters
            .serving
            .write(json!([["users", key, {"n": 1}], ["codes", key, {"code": 5}]]));
    }
    let writes = json!([
        ["users", "partial", null],
        ["/until/codes", "short", 10_000],
        ["/until/users", "long", 10_000]
    ]);
    clusters.serving.write(writes);
    clusters.switch();
    let mut shop = clusters.into_serving();
    let stores = shop.page(crate::remainders::Request::Summary).stores;
    assert_eq!(stores.iter().map(|it| it.totals.absent).sum::<u64>(), 1);
    shop.run_timers(10_000);
    shop.upgrade(&moves::split());
    assert_eq!(shop.rows("users"), json!({"short": {"n": 1}}));
    assert_eq!(shop.rows("codes"), json!({"partial": {"code": 5}, "long": {"code": 5}}));
}

#[test]
fn rescan_removes_a_deleted_retained_row() {
    let mut clusters = splitting();
    clusters.serving.put("codes", "a", json!({"own": 1}));
    clusters.catch_up();
    assert_eq!(clusters.following.retained(Purpose::Reverted), [r#"a={"own":1}"#]);
    clusters.serving.put("codes", "a", Value::Null);
    clusters.trim_journal();
    clusters.catch_up();
    assert_eq!(clusters.following.retained(Purpose::Reverted), [""; 0]);
}

#[test]
fn rescan_keeps_parts_that_outlived_their_row() {
    let mut clusters = splitting();
    for (key, at) in [("before", 10_000), ("during", 20_000), ("deleted", 90_000)] {
        let rows = json!([["users", key, {"n": 1}], ["/until/users", key, at], ["codes", key, {"code": 5}]]);
        clusters.serving.write(rows);
    }
    clusters.serving.put("codes", "partial", json!({"code": 5}));
    clusters.switch();
    clusters.serving.run_timers(10_000);
    clusters.catch_up();
    clusters.serving.run_timers(20_000);
    for key in ["deleted", "partial"] {
        clusters.serving.put("users", key, Value::Null);
        clusters.trim_journal();
        clusters.catch_up();
    }
    // A scan cannot tell whether `during` has expired or was deleted.
    assert_eq!(clusters.replication().sources[0].untraced, 1);
    clusters.switch();
    assert_eq!(
        clusters.serving.rows("codes"),
        json!({"before": {"code": 5}, "during": {"code": 5}})
    );
}

#[test]
fn displaced_values_follow_moved_rows() {
    for keys in [["", ""], ["key", "unkey"]] {
        let program = Rc::new(|name: &str, input: Value| match name {
            "key" => json!("b"),
            "unkey" => json!("a"),
            _ => json!({"n": input["document"]["n"].as_u64().map(|n| n / 10 * 10)}),
        });
        let one = table_move(
            "orders",
            "sales",
            programs(keys[0], "round"),
            programs(keys[1], "round"),
        );
        let layouts = [&first(), &moves::layout(&["sales"], &[one])];
        let mut clusters = Clusters::new([LEVEL_MAX; 2], layouts, Rc::new(|_, _, _| None), program);
        let key = if keys[0].is_empty() { "a" } else { "b" };
        for n in [11, 32] {
            clusters.serving.put("orders", "a", json!({"n": n}));
            clusters.switch();
            clusters.serving.put("sales", key, json!({"n": 20}));
            clusters.switch();
        }
        clusters.switch();
        assert_eq!(
            clusters.into_serving().retained(Purpose::Displaced),
            [format!("{key}/n=32")]
        );
    }
}

#[test]
fn latest_displaced_value_survives_each_cutover() {
    for (layout, is_later) in [reshaped(), renamed()].iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut clusters = clusters_at([LEVEL_MAX; 2], [&first(), layout]);
        let mut sides = [("orders", old("", 1, 0)), (&layout.tables[0].name, new("", 1, "USD"))];
        if is_later {
            clusters.switch();
            sides.reverse();
        }
        for (status, (table, mut row)) in ["first", "sold", "second", "sold"]
            .into_iter()
            .zip(sides.into_iter().cycle())
        {
            row["status"] = status.into();
            clusters.serving.put(table, "a", row);
            clusters.switch();
        }
        assert_eq!(clusters.serving.retained(Purpose::Displaced), [r#"a/status="second""#]);
    }
}

#[test]
fn late_follower_revives_no_deleted_part() {
    for (row, is_rescanned) in [(Value::Null, false), (json!({"n": 2}), true)] {
        let mut clusters = splitting();
        let rows = json!([["users", "a", {"n": 1}], ["/until/users", "a", 10_000], ["codes", "a", {"code": 5}]]);
        clusters.serving.write(rows);
        clusters.switch();
        clusters.serving.put("users", "a", row);
        clusters.serving.run_timers(20_000);
        if is_rescanned {
            clusters.trim_journal();
        }
        clusters.switch();
        assert_eq!(clusters.serving.rows("codes"), json!({}));
        assert_eq!(
            clusters.serving.retained(Purpose::Displaced).len(),
            usize::from(is_rescanned)
        );
    }
}

#[test]
fn detours_of_large_rows_are_bounded() {
    let cases = [reshaped(), renamed()].map(|layout| [Level(4), LEVEL_MAX].map(|level| (layout.clone(), level)));
    for (layout, level) in cases.into_iter().flatten() {
        let mut clusters = clusters_at([level; 2], [&first(), &layout]);
        clusters.switch();
        let mut row = json!({"status": "open", "n": "x".repeat(200 << 10), "currency": "JPY"});
        clusters.serving.put(&layout.tables[0].name, "a", row.clone());
        clusters.switch();
        for field in ["a", "b", "c", "d"] {
            row = clusters.serving.rows("orders")["a"].clone();
            let mut changed = row.clone();
            changed[field] = json!(1);
            clusters
                .serving
                .write(json!([["orders", "a", changed], ["orders", "a", row]]));
        }
        let stores = clusters.serving.page(crate::remainders::Request::Summary).stores;
        let copies = stores.iter().map(|it| it.totals.bytes).sum::<u64>() / (200 << 10);
        let displaced = clusters.serving.retained(Purpose::Displaced);
        if level < LEVEL_MAX {
            assert_eq!((copies, displaced.len()), (2, 0));
        } else {
            assert_eq!((copies, displaced), (0, vec![r#"a/currency="JPY""#.to_owned()]));
        }
    }
}

#[test]
fn stopped_reverse_migration_discards_nothing() {
    let mut clusters = clusters_at([LEVEL_MAX; 2], [&first(), &reshaped()]);
    clusters.serving.put("orders", "a", old("open", 1, 7));
    clusters.switch();
    clusters.stop();
    assert_eq!(clusters.serving.retained(Purpose::Previous), ["a/price=7"]);
    assert!(!clusters.into_serving().stores_text("price"));
}

#[test]
fn values_that_stayed_behind_are_displaced() {
    for layout in [reshaped(), moved()] {
        let mut clusters = clusters_at([LEVEL_MAX; 2], [&first(), &layout]);
        clusters.serving.upgrade(&layout);
        clusters.serving.put("orders", "a", new("open", 1, "JPY"));
        clusters.serving.revert();
        clusters.switch();
        for currency in ["CHF", "EUR"] {
            clusters.serving.put("orders", "a", new("open", 2, currency));
        }
        clusters.switch();
        assert_eq!(clusters.serving.retained(Purpose::Displaced), [r#"a/currency="JPY""#]);
    }
}

#[test]
fn expiring_part_marks_its_merged_table() {
    let layouts = [&moves::layout(&["users", "codes"], &[]), &moves::merged()];
    let mut clusters = clusters_at([LEVEL_MAX; 2], layouts);
    clusters.catch_up();
    let rows = json!([["users", "a", {"name": 1}], ["codes", "a", {"code": 1}], ["/until/codes", "a", 10_000]]);
    clusters.serving.write(rows);
    clusters.catch_up();
    assert_eq!(clusters.following.catalog().expiring.len(), 1);
}

#[test]
fn joined_row_expires_with_its_last_part() {
    let program = Rc::new(|name: &str, input: Value| {
        let (verb, field) = name.split_once('_').unwrap();
        let mut row = input["target"]
            .as_object()
            .filter(|_| verb == "join")
            .cloned()
            .unwrap_or_default();
        row.remove(field);
        row.extend(input["document"].get(field).map(|value| (field.into(), value.clone())));
        json!((!row.is_empty()).then_some(row))
    });
    let part = |it| {
        table_move(
            "whole",
            it,
            programs("", &format!("take_{it}")),
            programs("", &format!("join_{it}")),
        )
    };
    let layouts = [
        &moves::layout(&["whole"], &[]),
        &moves::layout(&["a", "b"], &["a", "b"].map(part)),
    ];
    for is_rescanned in [false, true] {
        let mut clusters = Clusters::new([LEVEL_MAX; 2], layouts, Rc::new(|_, _, _| None), program.clone());
        clusters.serving.put("whole", "routed", json!({"a": 1}));
        for key in ["both", "rewritten", "one", "removed"] {
            clusters.serving.put("whole", key, json!({"a": 1, "b": 1}));
        }
        clusters.switch();
        for writes in [
            json!([
                ["/until/a", "routed", 10_000],
                ["/until/a", "both", 10_000],
                ["/until/a", "one", 10_000]
            ]),
            json!([
                ["/until/b", "both", 10_000],
                ["/until/b", "rewritten", 10_000],
                ["/until/a", "removed", 10_000]
            ]),
            json!([["b", "removed", null], ["/until/a", "rewritten", 10_000],
                ["b", "rewritten", {"b": 1, "own": 1}], ["/until/b", "rewritten", 10_000]]),
        ] {
            clusters.serving.write(writes);
        }
        if is_rescanned {
            clusters.trim_journal();
        }
        clusters.switch();
        clusters.serving.run_timers(10_000);
        assert_eq!(clusters.serving.rows("whole"), json!({"one": {"a": 1, "b": 1}}));
    }
}

/// Sends the commands in entries of `size` after a cutover, and returns the follower's rows and the values that
/// either cluster has displaced.
fn after_commands(mut clusters: Clusters, table: &str, commands: &[Value], size: usize) -> (Value, Vec<String>) {
    for entry in commands.chunks(size) {
        let outcomes = clusters.serving.send_all(entry);
        assert!(
            outcomes.iter().all(|it| matches!(it, Outcome::Applied(_))),
            "{outcomes:?}"
        );
    }
    // Pages end within entries.
    while clusters.apply_page(3) {}
    clusters.catch_up();
    assert_eq!(clusters.replication().resynchronizations, 0);
    let displaced = [&mut clusters.serving, &mut clusters.following].map(|it| it.retained(Purpose::Displaced));
    (clusters.following.rows(table), displaced.concat())
}

fn with_held_orders(levels: [Level; 2], layout: &Layout) -> Clusters {
    let mut clusters = clusters_at(levels, [&first(), layout]);
    for key in ["a", "b", "c"] {
        clusters.serving.put("orders", key, old("held", 1, 7));
    }
    clusters.switch();
    clusters
}

#[test]
fn revert_is_independent_of_batching() {
    for layout in [reshaped(), moved(), renamed()] {
        let (name, open, sold) = (&layout.tables[0].name, new("open", 1, "USD"), new("sold", 1, "USD"));
        let commands = [
            json!([[name, "a", sold], [name, "c", null]]),
            json!([[name, "b", sold], [name, "b", new("open", 2, "USD")]]),
            json!([[name, "a", open], [name, "d", sold]]),
            json!([[name, "c", open], [name, "d", null]]),
        ];
        // A shape conversion runs at each write, and a move only once per command.
        let (status, displaced) = match layout.tables[0].shape.0 {
            1 => ("held", &["a"][..]),
            _ => ("open", &["a", "b"][..]),
        };
        let rows = json!({"a": old("open", 1, 7), "b": old(status, 2, 7), "c": old("open", 1, 0)});
        let displaced = Vec::from_iter(displaced.iter().map(|key| format!(r#"{key}/status="held""#)));
        for size in 1..=commands.len() {
            let result = after_commands(with_held_orders([LEVEL_MAX; 2], &layout), "orders", &commands, size);
            assert_eq!(result, (rows.clone(), displaced.clone()), "{size}");
        }
    }
}

#[test]
fn joined_parts_are_independent_of_batching() {
    let commands = [
        json!([["users", "a", {"n": 1}], ["/until/users", "a", 90_000]]),
        json!([["codes", "a", {"code": 5}], ["codes", "b", {"code": 6}]]),
        json!([["users", "a", {"n": 2}], ["codes", "b", null]]),
        json!([["users", "b", {"n": 3}]]),
    ];
    let [separate, batched] = [1, 4].map(|size| after_commands(splitting(), "users", &commands, size));
    assert_eq!(separate.0, json!({"a": {"n": 2, "code": 5}, "b": {"n": 3}}));
    assert_eq!(separate, batched);
}

#[test]
fn level_4_merges_net_changes() {
    let commands = ["sold", "open"].map(|status| json!([["orders", "a", new(status, 1, "USD")]]));
    for levels in [[Level(4), LEVEL_MAX], [LEVEL_MAX, Level(4)]] {
        let (rows, _) = after_commands(with_held_orders(levels, &moved()), "orders", &commands, 2);
        assert_eq!(rows["a"], old("held", 1, 7));
    }
}

#[test]
fn rows_that_arrive_after_an_upgrade_are_recorded() {
    for is_late in [false, true] {
        let mut clusters = switched(&first(), &first());
        clusters.serving.put("orders", "a", old("held", 1, 7));
        if !is_late {
            clusters.catch_up();
        }
        clusters.serving.upgrade(&reshaped());
        let switch = clusters.serving.catalog().last_switch_index("notes");
        clusters.following.upgrade(&reshaped());
        clusters.serving.put("orders", "b", new("open", 1, "JPY"));
        clusters.catch_up();
        let catalog = clusters.following.catalog();
        let (migration, ..) = catalog.migrations().next().unwrap();
        let upgrade = catalog.applications["notes"].reversible.unwrap();
        assert_eq!(
            catalog.has_copied_only_later_rows(migration, upgrade, switch),
            Some(!is_late)
        );
    }
}

#[test]
fn revert_in_the_source_delivers_late_values() {
    let mut clusters = switched(&first(), &first());
    clusters.catch_up();
    clusters.serving.put("orders", "a", old("held", 1, 7));
    clusters.serving.upgrade(&reshaped());
    clusters.following.upgrade(&reshaped());
    clusters.catch_up();
    clusters.serving.revert();
    clusters.catch_up();
    clusters.following.revert();
    assert_eq!(clusters.following.rows("orders")["a"], old("held", 1, 7));
}
