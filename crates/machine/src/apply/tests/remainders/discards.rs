//! The report of an upgrade that is finalized at its switch.

use super::cutover::{clusters_at, first, moved, old, reshaped};
use super::*;
use crate::remainders::Discarded;

fn shop_at(level: Level) -> Shop {
    let mut shop = clusters_at([level; 2], [&first(), &first()]).serving;
    shop.put("orders", "a", old("held", 1, 7));
    shop.put("orders", "b", old("open", 1, 8));
    shop.put("orders", "c", old("open", 1, 0));
    shop
}

fn finalize(mut shop: Shop, mut layout: Layout) -> Option<Discarded> {
    layout.finalize = true;
    shop.upgrade(&layout);
    Some(shop.catalog().discards.get("notes")?.tables["orders"].clone())
}

fn refuse_down(shop: &mut Shop) {
    let both_ways = shop.code.migrate.clone();
    shop.code.migrate = Rc::new(move |version, shapes, row| both_ways(version, shapes, row).filter(|_| shapes.1 == 2));
}

fn counts(prices: u64, is_estimate: bool) -> Option<Discarded> {
    Some(Discarded {
        examined: 3,
        is_complete: true,
        is_estimate,
        values: prices + 1,
        fields: [("/price".into(), prices), ("/status".into(), 1)].into(),
    })
}

#[test]
fn discarded_values_are_counted_by_field() {
    for layout in [reshaped(), moved()] {
        assert_eq!(finalize(shop_at(LEVEL_MAX), layout.clone()), counts(2, false));
        assert_eq!(finalize(shop_at(Level(3)), layout), None);
    }
}

#[test]
fn one_way_conversions_give_an_estimate() {
    let mut one_way = moved();
    one_way.contract.moves[0].back = programs("", "");
    for layout in [reshaped(), one_way] {
        let mut shop = shop_at(LEVEL_MAX);
        refuse_down(&mut shop);
        assert_eq!(finalize(shop, layout), counts(3, true));
    }
}

#[test]
fn open_one_way_change_names_fields() {
    let mut shop = shop_at(LEVEL_MAX);
    shop.upgrade(&reshaped());
    refuse_down(&mut shop);
    let (table, after, limit) = ("orders".into(), Bytes::new(), 1);
    let values = shop
        .page(crate::remainders::Request::Dropped { table, after, limit })
        .values;
    assert_eq!(
        Vec::from_iter(values.iter().map(|it| &it.pointer)),
        ["/price", "/status"]
    );
}
