//! Changes that move rows between tables or keys.

use serde_json::{Value, json};

use super::{Kind, Phase, check};

/// A time that no test reaches.
const EXPIRY_MS: u64 = 4_000_000_000_000;

#[tokio::test(flavor = "multi_thread")]
async fn moves_lose_nothing() {
    // Fills the code cache with the module that runs jq programs.
    crate::binary::program();
    check(&[
        rename_table(),
        swap_tables(),
        change_key(),
        split_table(),
        merge_tables(),
        merge_expiring_rows(),
    ])
    .await;
}

fn rename_table() -> Kind {
    Kind {
        new_tables: json!([{"name": "goods"}]),
        moves: json!([{"from": "items", "to": "goods"}]),
        counter: ["items/a#", "goods/a#"],
        initial: json!({"items/a#": {"size": 1}, "items/b#": {"size": 2}}),
        upgraded: Phase::reads(json!({"goods/a#": {"size": 1}, "goods/b#": {"size": 2}}))
            .writes(json!({"goods/b#": null, "goods/c#": {"size": 3}})),
        reverted: Phase::reads(json!({"items/a#": {"size": 1}, "items/c#": {"size": 3}}))
            .writes(json!({"items/a#": {"size": 4}, "items/d#": {"size": 5}})),
        upgraded_again: json!({"goods/a#": {"size": 4}, "goods/c#": {"size": 3}, "goods/d#": {"size": 5}}),
        ..Kind::named("rename_table")
    }
}

fn swap_tables() -> Kind {
    Kind {
        old_tables: json!([{"name": "items"}, {"name": "goods"}]),
        new_tables: json!([{"name": "items"}, {"name": "goods"}]),
        moves: json!([{"from": "items", "to": "goods"}, {"from": "goods", "to": "items"}]),
        counter: ["items/a#", "goods/a#"],
        initial: json!({"items/a#": {"size": 1}, "goods/a#": {"size": 2}}),
        upgraded: Phase::reads(json!({"goods/a#": {"size": 1}, "items/a#": {"size": 2}}))
            .writes(json!({"goods/b#": {"size": 3}, "items/a#": {"size": 4}})),
        reverted: Phase::reads(json!({"items/a#": {"size": 1}, "items/b#": {"size": 3}, "goods/a#": {"size": 4}}))
            .writes(json!({"items/b#": null, "goods/b#": {"size": 5}})),
        upgraded_again: json!({"goods/a#": {"size": 1}, "items/a#": {"size": 4}, "items/b#": {"size": 5}}),
        ..Kind::named("swap_tables")
    }
}

fn change_key() -> Kind {
    Kind {
        new_tables: json!([{"name": "items"}]),
        moves: json!([
            {"from": "items", "to": "items", "key": ".document.uuid", "back_key": ".document.id"},
        ]),
        counter: ["items/a#", "items/x#"],
        initial: json!({"items/a#": {"id": "a#", "uuid": "x#"}, "items/offender#": {}}),
        repair: Some(json!({"items/offender#": null})),
        upgraded: Phase::reads(json!({"items/x#": {"id": "a#", "uuid": "x#"}}))
            .writes(json!({"items/y#": {"id": "b#", "uuid": "y#"}, "items/z#": {"uuid": "z#"}})),
        reverted: Phase::reads(json!({
            "items/a#": {"id": "a#", "uuid": "x#"},
            "items/b#": {"id": "b#", "uuid": "y#"},
        }))
        .writes(json!({"items/b#": {"id": "b#", "uuid": "y#", "size": 1}})),
        upgraded_again: json!({
            "items/x#": {"id": "a#", "uuid": "x#"},
            "items/y#": {"id": "b#", "uuid": "y#", "size": 1},
            "items/z#": {"uuid": "z#"},
        }),
        ..Kind::named("change_key")
    }
}

fn split_table() -> Kind {
    Kind {
        new_tables: json!([{"name": "items"}, {"name": "prices"}]),
        moves: json!([{"from": "items", "to": "prices", "fields": ["price"]}]),
        initial: json!({"items/a#": {"size": 1, "price": 10}, "items/b#": {"size": 2, "price": 20}}),
        upgraded: Phase::reads(json!({
            "items/a#": {"size": 1},
            "items/b#": {"size": 2},
            "prices/a#": {"price": 10},
            "prices/b#": {"price": 20},
        }))
        .writes(json!({
            "prices/a#": {"price": 11},
            "items/b#": null,
            "items/c#": {"size": 3},
            "prices/b#": null,
            "prices/c#": {"price": 30},
        })),
        reverted: Phase::reads(json!({"items/a#": {"size": 1, "price": 11}, "items/c#": {"size": 3, "price": 30}}))
            .writes(json!({"items/c#": {"size": 4, "price": 40}})),
        upgraded_again: json!({
            "items/a#": {"size": 1},
            "items/c#": {"size": 4},
            "prices/a#": {"price": 11},
            "prices/c#": {"price": 40},
        }),
        ..Kind::named("split_table")
    }
}

fn merge_tables() -> Kind {
    Kind {
        old_tables: json!([{"name": "items"}, {"name": "prices"}]),
        new_tables: json!([{"name": "items"}]),
        moves: merge(),
        initial: json!({"items/a#": {"size": 1}, "prices/a#": {"price": 10}}),
        upgraded: Phase::reads(json!({"items/a#": {"size": 1, "price": 10}})).writes(json!({
            "items/a#": {"size": 1, "price": 11, "note": "gift"},
            "items/b#": {"size": 2, "price": 20},
        })),
        reverted: Phase::reads(json!({
            "items/a#": {"size": 1},
            "items/b#": {"size": 2},
            "prices/a#": {"price": 11},
            "prices/b#": {"price": 20},
        }))
        .writes(json!({"prices/a#": {"price": 12}})),
        upgraded_again: json!({
            "items/a#": {"size": 1, "price": 12, "note": "gift"},
            "items/b#": {"size": 2, "price": 20},
        }),
        ..Kind::named("merge_tables")
    }
}

fn merge_expiring_rows() -> Kind {
    Kind {
        old_tables: json!([{"name": "items"}, {"name": "prices"}]),
        new_tables: json!([{"name": "items"}]),
        moves: merge(),
        initial: json!({
            "items/a#": {"size": 1},
            "items/offender#": {"size": 9},
            "prices/a#": {"price": 10},
            "prices/offender#": {"price": 90},
            "/until/prices/offender#": EXPIRY_MS,
        }),
        repair: Some(json!({"items/offender#": null, "prices/offender#": null})),
        upgraded: Phase::reads(json!({"items/a#": {"size": 1, "price": 10}}))
            .writes(json!({"items/b#": {"size": 2, "price": 20}, "/until/items/b#": EXPIRY_MS})),
        reverted: Phase::reads(json!({
            "items/a#": {"size": 1},
            "items/b#": {"size": 2},
            "prices/a#": {"price": 10},
            "prices/b#": {"price": 20},
            "/until/items/b#": EXPIRY_MS,
            "/until/prices/b#": EXPIRY_MS,
        }))
        .writes(json!({
            "items/c#": {"size": 3},
            "prices/c#": {"price": 30},
            "/until/items/c#": EXPIRY_MS,
            "/until/prices/c#": EXPIRY_MS,
        })),
        upgraded_again: json!({
            "items/a#": {"size": 1, "price": 10},
            "items/b#": {"size": 2, "price": 20},
            "items/c#": {"size": 3, "price": 30},
            "/until/items/b#": EXPIRY_MS,
            "/until/items/c#": EXPIRY_MS,
        }),
        ..Kind::named("merge_expiring_rows")
    }
}

fn merge() -> Value {
    json!([
        {"from": "items", "to": "items", "fields": ["size", "count"]},
        {"from": "prices", "to": "items", "fields": ["price"]},
    ])
}
