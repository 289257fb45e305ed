//! Changes that convert a table's documents.

use serde_json::{Value, json};

use super::{Kind, Phase, check, items_with_index, items_with_schema};

#[tokio::test(flavor = "multi_thread")]
async fn shape_changes_lose_nothing() {
    check(&[
        add_required_field(),
        add_computed_field(),
        rename_indexed_field(),
        drop_required_field(),
        change_indexed_type(),
        forbid_null(),
        add_check(),
        allow_null(),
        make_converted_values_unique(),
        fix_values(),
    ])
    .await;
}

fn add_required_field() -> Kind {
    Kind {
        up: |row| row["currency"] = json!("USD"),
        down: |row| drop(remove(row, "currency")),
        initial: json!({"items/a#": {"price": 1}, "items/b#": {"price": 2}}),
        upgraded: Phase::reads(json!({
            "items/a#": {"price": 1, "currency": "USD"},
            "items/b#": {"price": 2, "currency": "USD"},
        }))
        .writes(json!({
            "items/a#": {"price": 5000, "currency": "JPY"},
            "items/c#": {"price": 3, "currency": "EUR"},
        })),
        reverted: Phase::reads(json!({
            "items/a#": {"price": 5000},
            "items/b#": {"price": 2},
            "items/c#": {"price": 3},
        }))
        .writes(json!({"items/a#": {"price": 6000}, "items/d#": {"price": 4}})),
        upgraded_again: json!({
            "items/a#": {"price": 6000, "currency": "JPY"},
            "items/b#": {"price": 2, "currency": "USD"},
            "items/c#": {"price": 3, "currency": "EUR"},
            "items/d#": {"price": 4, "currency": "USD"},
        }),
        ..Kind::named("add_required_field")
    }
}

fn add_computed_field() -> Kind {
    Kind {
        up: |row| row["slug"] = lowercase(&row["name"]),
        down: |row| drop(remove(row, "slug")),
        initial: json!({"items/a#": {"name": "Ada"}}),
        upgraded: Phase::reads(json!({"items/a#": {"name": "Ada", "slug": "ada"}})).writes(json!({
            "items/a#": {"name": "Ada", "slug": "countess"},
            "items/b#": {"name": "Bob", "slug": "bob"},
        })),
        reverted: Phase::reads(json!({"items/a#": {"name": "Ada"}, "items/b#": {"name": "Bob"}}))
            .writes(json!({"items/b#": {"name": "Rob"}})),
        upgraded_again: json!({
            "items/a#": {"name": "Ada", "slug": "countess"},
            "items/b#": {"name": "Rob", "slug": "rob"},
        }),
        ..Kind::named("add_computed_field")
    }
}

fn rename_indexed_field() -> Kind {
    Kind {
        old_tables: items_with_index(1, "name", false),
        new_tables: items_with_index(2, "title", false),
        up: |row| row["title"] = remove(row, "name"),
        down: |row| row["name"] = remove(row, "title"),
        initial: json!({"items/a#": {"name": "x"}, "items/b#": {"name": "y"}}),
        upgraded: Phase::reads(json!({"items/a#": {"title": "x"}, "items/b#": {"title": "y"}}))
            .writes(json!({"items/a#": {"title": "y"}, "items/c#": {"title": "z"}})),
        reverted: Phase::reads(json!({
            "items/a#": {"name": "y"},
            "items/b#": {"name": "y"},
            "items/c#": {"name": "z"},
        }))
        .writes(json!({"items/a#": {"name": "z"}, "items/c#": null})),
        upgraded_again: json!({"items/a#": {"title": "z"}, "items/b#": {"title": "y"}}),
        ..Kind::named("rename_indexed_field")
    }
}

fn drop_required_field() -> Kind {
    let without_price = |shape| items_with_schema(shape, json!({"size": {"type": "integer"}}), &["size"]);
    Kind {
        old_tables: items_with_schema(
            1,
            json!({"size": {"type": "integer"}, "price": {"type": "integer"}}),
            &["size", "price"],
        ),
        new_tables: without_price(2),
        rejected: Some((without_price(1), "price")),
        up: |row| drop(remove(row, "price")),
        down: |row| row["price"] = json!(0),
        initial: json!({"items/a#": {"size": 1, "price": 777}, "items/b#": {"size": 2, "price": 888}}),
        upgraded: Phase::reads(json!({"items/a#": {"size": 1}, "items/b#": {"size": 2}}))
            .writes(json!({"items/a#": {"size": 3}, "items/c#": {"size": 4}})),
        reverted: Phase::reads(json!({
            "items/a#": {"size": 3, "price": 777},
            "items/b#": {"size": 2, "price": 888},
            "items/c#": {"size": 4, "price": 0},
        }))
        .writes(json!({"items/c#": {"size": 5, "price": 999}})),
        upgraded_again: json!({"items/a#": {"size": 3}, "items/b#": {"size": 2}, "items/c#": {"size": 5}}),
        ..Kind::named("drop_required_field")
    }
}

fn change_indexed_type() -> Kind {
    Kind {
        old_tables: items_with_index(1, "size", false),
        new_tables: items_with_index(2, "size", false),
        up: |row| row["size"] = json!(row["size"].as_str().unwrap().parse::<u64>().unwrap()),
        down: |row| row["size"] = json!(row["size"].to_string()),
        initial: json!({
            "items/a#": {"size": "007"},
            "items/b#": {"size": "10"},
            "items/offender#": {"size": "large"},
        }),
        repair: Some(json!({"items/offender#": null})),
        upgraded: Phase::reads(json!({"items/a#": {"size": 7}, "items/b#": {"size": 10}}))
            .writes(json!({"items/b#": {"size": 7}, "items/c#": {"size": 9}})),
        reverted: Phase::reads(json!({
            "items/a#": {"size": "007"},
            "items/b#": {"size": "7"},
            "items/c#": {"size": "9"},
        }))
        .writes(json!({"items/c#": {"size": "11"}})),
        upgraded_again: json!({"items/a#": {"size": 7}, "items/b#": {"size": 7}, "items/c#": {"size": 11}}),
        ..Kind::named("change_indexed_type")
    }
}

fn forbid_null() -> Kind {
    Kind {
        old_tables: items_with_schema(1, json!({"note": {"type": ["string", "null"]}}), &["note"]),
        new_tables: items_with_schema(2, json!({"note": {"type": "string"}}), &["note"]),
        up: fill_note,
        initial: json!({"items/a#": {"note": null}, "items/b#": {"note": null}}),
        upgraded: Phase::reads(json!({"items/a#": {"note": "none"}, "items/b#": {"note": "none"}}))
            .writes(json!({"items/b#": {"note": "gift"}})),
        reverted: Phase::reads(json!({"items/a#": {"note": null}, "items/b#": {"note": "gift"}}))
            .writes(json!({"items/c#": {"note": null}})),
        upgraded_again: json!({
            "items/a#": {"note": "none"},
            "items/b#": {"note": "gift"},
            "items/c#": {"note": "none"},
        }),
        ..Kind::named("forbid_null")
    }
}

fn add_check() -> Kind {
    Kind {
        old_tables: items_with_schema(1, json!({"size": {"type": "integer"}}), &["size"]),
        new_tables: items_with_schema(2, json!({"size": {"type": "integer", "minimum": 0}}), &["size"]),
        up: |row| row["size"] = json!(row["size"].as_i64().unwrap().max(0)),
        initial: json!({"items/a#": {"size": -1}, "items/b#": {"size": -2}}),
        upgraded: Phase::reads(json!({"items/a#": {"size": 0}, "items/b#": {"size": 0}}))
            .writes(json!({"items/b#": {"size": 5}})),
        reverted: Phase::reads(json!({"items/a#": {"size": -1}, "items/b#": {"size": 5}}))
            .writes(json!({"items/c#": {"size": -3}})),
        upgraded_again: json!({"items/a#": {"size": 0}, "items/b#": {"size": 5}, "items/c#": {"size": 0}}),
        ..Kind::named("add_check")
    }
}

fn allow_null() -> Kind {
    Kind {
        old_tables: items_with_schema(1, json!({"note": {"type": "string"}}), &["note"]),
        new_tables: items_with_schema(2, json!({"note": {"type": ["string", "null"]}}), &["note"]),
        down: fill_note,
        initial: json!({"items/a#": {"note": "gift"}}),
        upgraded: Phase::reads(json!({"items/a#": {"note": "gift"}})).writes(json!({
            "items/a#": {"note": null},
            "items/b#": {"note": null},
            "items/c#": {"note": null},
        })),
        reverted: Phase::reads(json!({
            "items/a#": {"note": "none"},
            "items/b#": {"note": "none"},
            "items/c#": {"note": "none"},
        }))
        .writes(json!({"items/b#": {"note": "sale"}})),
        upgraded_again: json!({
            "items/a#": {"note": null},
            "items/b#": {"note": "sale"},
            "items/c#": {"note": null},
        }),
        ..Kind::named("allow_null")
    }
}

fn make_converted_values_unique() -> Kind {
    Kind {
        new_tables: items_with_index(2, "mail", true),
        up: |row| row["mail"] = lowercase(&row["mail"]),
        initial: json!({
            "items/a#": {"mail": "Ada#"},
            "items/offender_a#": {"mail": "Eve#"},
            "items/offender_b#": {"mail": "EVE#"},
        }),
        repair: Some(json!({"items/offender_a#": null, "items/offender_b#": null})),
        upgraded: Phase::reads(json!({"items/a#": {"mail": "ada#"}})).writes(json!({"items/b#": {"mail": "bob#"}})),
        reverted: Phase::reads(json!({"items/a#": {"mail": "Ada#"}, "items/b#": {"mail": "bob#"}}))
            .writes(json!({"items/b#": {"mail": "Rob#"}})),
        upgraded_again: json!({"items/a#": {"mail": "ada#"}, "items/b#": {"mail": "rob#"}}),
        duplicate: Some(json!({"items/c#": {"mail": "ada#"}})),
        ..Kind::named("make_converted_values_unique")
    }
}

fn fix_values() -> Kind {
    Kind {
        up: |row| row["mail"] = lowercase(&row["mail"]),
        initial: json!({"items/a#": {"mail": "ADA"}, "items/b#": {"mail": "BOB"}}),
        upgraded: Phase::reads(json!({"items/a#": {"mail": "ada"}, "items/b#": {"mail": "bob"}}))
            .writes(json!({"items/b#": {"mail": "Rob"}})),
        reverted: Phase::reads(json!({"items/a#": {"mail": "ADA"}, "items/b#": {"mail": "Rob"}}))
            .writes(json!({"items/c#": {"mail": "EVE"}})),
        upgraded_again: json!({
            "items/a#": {"mail": "ada"},
            "items/b#": {"mail": "Rob"},
            "items/c#": {"mail": "eve"},
        }),
        ..Kind::named("fix_values")
    }
}

fn remove(row: &mut Value, field: &str) -> Value {
    row.as_object_mut().unwrap().remove(field).unwrap()
}

fn lowercase(text: &Value) -> Value {
    json!(text.as_str().unwrap().to_lowercase())
}

fn fill_note(row: &mut Value) {
    if row["note"].is_null() {
        row["note"] = json!("none");
    }
}
