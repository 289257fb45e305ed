//! Shared rows that `up` computes from an aggregate.

use super::*;

/// Returns a migration that counts each account's posts in the new table `summaries`.
fn summary() -> DataMigration {
    let mut migration = groups(1, "summary", &[("posts", "key")]);
    let conversion = &mut migration.groups[0];
    conversion.step.to.insert("summaries".into(), "shared".parse().unwrap());
    conversion.aggregates = [aggregate(AggregateFunction::Count, "posts", "/account", None)].into();
    migration
}

fn post(key: &str, account: &str) -> Value {
    json!(["posts", key, {"account": account}])
}

/// Upgrades a shop with two posts of the account `a`, applies `new`, and reverts.
fn reverted_after(new: Value) -> (Shop, Layout) {
    let tables = ["accounts", "posts", "log", "summaries"];
    let (mut shop, summarized) = (shop(), derived(&tables, history(&[summary()])));
    shop.write(json!([post("1", "a"), post("2", "a")]));
    shop.upgrade(&summarized);
    shop.write(new);
    shop.revert();
    (shop, summarized)
}

#[test]
fn unchanged_summary_is_restored() {
    let (annotated, empty) = (json!({"posts": 3, "note": 1}), json!({"posts": 0}));
    let (mut shop, summarized) = reverted_after(json!([
        post("3", "a"),
        ["summaries", "a", annotated],
        ["summaries", "b", empty]
    ]));
    for _ in 0..2 {
        shop.upgrade(&summarized);
        assert_eq!(shop.rows("summaries"), json!({"a": annotated, "b": empty}));
        assert_eq!(shop.retained(Purpose::Displaced), [""; 0]);
        shop.revert();
    }
}

#[test]
fn changed_summary_is_computed_again() {
    let cases = [
        (
            json!([post("3", "a"), ["summaries", "a", {"posts": 3}]]),
            json!(["posts", "1", null]),
            2,
        ),
        (
            json!([["posts", "1", null], ["summaries", "a", {"posts": 1}]]),
            post("3", "a"),
            2,
        ),
        (json!([["summaries", "a", {"posts": 2, "note": 1}]]), post("3", "a"), 3),
    ];
    for (new, old, count) in cases {
        for is_during_backfill in [false, true] {
            let (mut shop, summarized) = reverted_after(new.clone());
            if is_during_backfill {
                shop.plan(&summarized);
                assert_eq!(shop.blockers(), []);
                shop.write(json!([old]));
                assert_eq!(shop.blockers(), []);
                shop.step(Step::Switch);
            } else {
                shop.write(json!([old]));
                shop.upgrade(&summarized);
            }
            assert_eq!(shop.rows("summaries"), json!({"a": {"posts": count}}), "{new}");
            let has_note = |text: String| text.contains("note");
            assert_eq!(
                has_note(shop.retained(Purpose::Displaced).concat()),
                has_note(new.to_string())
            );
        }
    }
}

#[test]
fn summary_follows_its_last_group() {
    let (mut shop, summarized) =
        reverted_after(json!([post("3", "b"), ["summaries", "b", {"posts": 1}], ["summaries", "c", {"posts": 0}]]));
    shop.write(json!([post("3", "c")]));
    shop.upgrade(&summarized);
    assert_eq!(shop.rows("summaries"), json!({"a": {"posts": 2}, "c": {"posts": 1}}));
}

#[test]
fn summaries_have_one_conversion() {
    let mut migration = summary();
    let mut other = groups(1, "summary", &[("posts", "key"), ("log", "key")])
        .groups
        .remove(1);
    other.step.to.insert("summaries".into(), "shared".parse().unwrap());
    migration.groups.push(other);
    assert!(history(std::slice::from_ref(&migration)).check().is_err());
    migration.groups[0].aggregates.clear();
    history(&[migration]).check().unwrap();
}
