//! Aggregates, and the limits of the groups that they replace.

use super::*;
use crate::limits::{STEP_AGGREGATES_MAX, STEP_GROUP_ROWS_MAX};

fn posts(numbers: std::ops::Range<usize>) -> Value {
    numbers
        .map(|it| json!(["posts", format!("p{it}"), {"account": "a", "amount": 0.1}]))
        .collect()
}

fn with_posts(count: usize) -> Shop {
    let mut shop = shop();
    shop.put("accounts", "a", json!({}));
    shop.write(posts(0..count));
    shop
}

#[test]
fn parent_can_have_many_children() {
    let mut shop = with_posts(STEP_GROUP_ROWS_MAX + 1);
    shop.put("accounts", "b", json!({}));
    shop.plan(&layout(&[counter(&[])]));
    assert_eq!(shop.blockers(), []);
    shop.write(json!([["posts", "q", {"account": "a", "amount": -7}], ["posts", "r", {"account": "a"}]]));
    shop.step(Step::Switch);
    let expected = json!({"a": {"totals": [1003, 93.1, -7, 0.1, "r"]}, "b": {"totals": [0, 0, null, null, null]}});
    assert_eq!(shop.rows("accounts"), expected);
    shop.step(Step::Finalize);
    shop.settle();
    assert!(!shop.stores_text("\"p5\""));
}

#[test]
fn changed_aggregate_is_computed_again() {
    let (mut shop, counted) = (with_posts(1), layout(&[counter(&[])]));
    let totals = |shop: &Shop| shop.rows("accounts")["a"]["totals"][0].clone();
    shop.upgrade(&counted);
    shop.write(json!([["posts", "q", {"account": "a"}], ["accounts", "a", {"totals": [99]}]]));
    shop.revert();
    shop.put("accounts", "a", json!({"name": "Ada"}));
    shop.upgrade(&counted);
    assert_eq!(totals(&shop), 99);
    shop.revert();
    shop.put("posts", "q", Value::Null);
    shop.upgrade(&counted);
    assert_eq!(totals(&shop), 1);
}

#[test]
fn unusable_operand_blocks_the_switch() {
    let mut shop = with_posts(2);
    shop.put("posts", "p0", json!({"account": "a", "amount": "many"}));
    shop.plan(&layout(&[counter(&[])]));
    assert!(matches!(&shop.blockers()[..], [BlockerKind::Step { pending }] if pending.status.failed == 1));
    shop.put("posts", "p0", json!({"account": "a", "amount": 2}));
    shop.step(Step::Switch);
    assert_eq!(shop.rows("accounts")["a"]["totals"][1], 2.1);
}

#[test]
fn duplicates_are_merged_in_one_release() {
    let mut merge = groups(1, "merge", &[("accounts", "key"), ("posts", "key")]);
    for part in &mut merge.groups {
        part.aggregates = [aggregate(AggregateFunction::First, "accounts", "/email", None)].into();
    }
    merge.groups[1]
        .step
        .reads
        .insert("accounts".into(), Some(vec!["/email".into()]));
    let mut shop = shop();
    shop.write(
        json!([["accounts", "b", {"email": "x"}], ["accounts", "c", {"email": "x"}], ["posts", "p", {"account": "c"}]]),
    );
    shop.plan(&layout(&[merge]));
    assert_eq!(shop.blockers().len(), 1);
    shop.put("accounts", "a", json!({"email": "x"}));
    shop.step(Step::Approve);
    shop.step(Step::Switch);
    assert_eq!(
        (shop.rows("accounts"), shop.rows("posts")),
        (json!({"a": {"email": "x"}}), json!({"p": {"account": "a"}}))
    );
    shop.assert_reserved("c");
    shop.put("posts", "p", json!({"account": "a", "text": 1}));
    shop.assert_reserved("c");
    shop.put("accounts", "b", json!({"email": "nothing refers to this key"}));
    shop.revert();
    assert_eq!(shop.rows("posts")["p"], json!({"account": "c", "text": 1}));
    assert_eq!(shop.rows("accounts").as_object().unwrap().len(), 3);
}

#[test]
fn aggregates_are_limited() {
    for (count, is_accepted) in [(STEP_AGGREGATES_MAX, true), (STEP_AGGREGATES_MAX + 1, false)] {
        let (mut migration, (_, spec)) = (counter(&[]), aggregate(AggregateFunction::Count, "posts", "/a", None));
        migration.groups[0].aggregates = (0..count).map(|it| (format!("a{it}"), spec.clone())).collect();
        assert_eq!(history(&[migration]).check().is_ok(), is_accepted);
    }
}

#[test]
fn full_group_fails_without_a_revert() {
    let nearly_full = STEP_GROUP_ROWS_MAX * 9 / 10;
    let mut shop = with_posts(nearly_full);
    shop.plan(&layout(&[groups(1, "regroup", &[("posts", "field:account")])]));
    assert_eq!(shop.blockers(), []);
    shop.write(posts(nearly_full..nearly_full + 1));
    assert!(shop.blockers()[0].to_string().contains("group \"a\""));
    shop.step(Step::Approve);
    shop.step(Step::Switch);
    shop.write(posts(nearly_full..STEP_GROUP_ROWS_MAX));
    let outcome = shop.send(posts(0..STEP_GROUP_ROWS_MAX + 1));
    assert!(
        matches!(&outcome, Outcome::Failed(it) if it.code() == crate::FailureCode::TooLarge),
        "{outcome:?}"
    );
    shop.step(Step::Finalize);
    shop.write(posts(0..STEP_GROUP_ROWS_MAX + 1));
}

#[test]
fn oversized_result_fails_without_a_revert() {
    let mut shop = shop();
    shop.upgrade(&layout(&[groups(1, "regroup", &[("posts", "key")])]));
    let outcome = shop.send(json!([["posts", "p", {"is_oversized": true}]]));
    assert!(
        matches!(&outcome, Outcome::Failed(it) if it.code() == crate::FailureCode::TooLarge),
        "{outcome:?}"
    );
}
