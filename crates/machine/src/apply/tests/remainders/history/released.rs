//! The warnings about shapes and steps that can give wrong data.

use super::*;

fn stepped(steps: &[(&str, &str)]) -> Layout {
    let mut layout = layout(&[]);
    layout.contract.steps = Vec::from_iter(steps.iter().map(|(name, table)| TableStep {
        name: (*name).to_owned(),
        ..groups(1, "x", &[(table, "key")]).groups.remove(0).step
    }));
    layout
}

fn warnings(shop: &Shop, layout: &Layout) -> Vec<String> {
    let checks = schemas::preview(shop, layout).checks.into_iter();
    checks.filter(|it| it.name == "layouts").map(|it| it.what).collect()
}

#[test]
fn lookup_of_a_later_field_is_reported() {
    let (mut shop, mut both) = (shop(), stepped(&[("first", "accounts"), ("second", "posts")]));
    both.contract.steps[1]
        .reads
        .insert("accounts".into(), Some(vec!["/zone".into()]));
    assert!(warnings(&shop, &both)[0].contains("first"));
    shop.deploy(&moved_schemas::declaring(layout(&[]), &["name"], &[]));
    assert!(warnings(&shop, &both)[0].contains("zone"));
    both.contract.steps[1]
        .reads
        .insert("accounts".into(), Some(vec!["/name".into()]));
    assert_eq!(warnings(&shop, &both), [""; 0]);
}

#[test]
fn reused_step_name_is_reported() {
    let (mut shop, [cents, euros]) = (shop(), [("cents", "accounts"), ("euros", "accounts")]);
    shop.deploy(&stepped(&[cents]));
    assert_eq!(warnings(&shop, &stepped(&[("cents", "posts")])).len(), 1);
    shop.deploy(&stepped(&[euros]));
    for (steps, count) in [
        (&[cents][..], 1),
        (&[euros, cents], 1),
        (&[cents, euros], 0),
        (&[euros], 0),
        (&[], 0),
    ] {
        assert_eq!(warnings(&shop, &stepped(steps)).len(), count, "{steps:?}");
    }
}

#[test]
fn reused_shape_is_reported() {
    let (mut shop, reshaped) = (shop(), |shape| {
        Layout::new(&TABLES.map(|name| table(name, shape, &[1])), &[])
    });
    shop.upgrade(&reshaped(2));
    shop.step(Step::Revert);
    for (layout, count) in [
        (reshaped(2), 0),
        (reshaped(3), 0),
        (moved_schemas::declaring(reshaped(2), &["a"], &[]), 1),
    ] {
        assert_eq!(warnings(&shop, &layout).len(), count);
    }
}

#[test]
fn omitted_step_is_reported() {
    let (mut shop, mut new) = (shop(), stepped(&[("extract", "accounts")]));
    new.tables.push(table("settings", 1, &[]));
    new.contract.steps[0].to.insert("settings".into(), crate::Grouping::Key);
    shop.upgrade(&new);
    shop.revert();
    assert_eq!([&new, &layout(&[])].map(|it| warnings(&shop, it).len()), [0, 0]);
    new.contract.steps.clear();
    assert!(warnings(&shop, &new)[0].contains("settings"));
}
