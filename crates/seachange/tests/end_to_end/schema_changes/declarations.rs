//! Changes that need neither a conversion nor a move.

use serde_json::{Value, json};

use super::{Kind, Phase, check, items_with_index, items_with_schema};

#[tokio::test(flavor = "multi_thread")]
async fn declared_changes_lose_nothing() {
    check(&[
        create_table(),
        drop_table(),
        add_optional_field(),
        add_nested_optional_field(),
        add_index(),
        add_unique_index(),
        drop_unique_index(),
    ])
    .await;
}

fn create_table() -> Kind {
    Kind {
        new_tables: json!([{"name": "items"}, {"name": "notes"}]),
        initial: json!({"items/a#": {}}),
        upgraded: Phase::reads(json!({"items/a#": {}})).writes(json!({"notes/a#": {"text": "new"}})),
        reverted: Phase::reads(json!({"items/a#": {}})).writes(json!({"items/b#": {}})),
        upgraded_again: json!({"items/a#": {}, "items/b#": {}, "notes/a#": {"text": "new"}}),
        ..Kind::named("create_table")
    }
}

fn drop_table() -> Kind {
    Kind {
        old_tables: json!([{"name": "items"}, {"name": "notes"}]),
        new_tables: json!([{"name": "items"}]),
        initial: json!({"items/a#": {}, "notes/a#": {"text": "old"}}),
        upgraded: Phase::reads(json!({"items/a#": {}})).writes(json!({"items/b#": {}})),
        reverted: Phase::reads(json!({"items/a#": {}, "items/b#": {}, "notes/a#": {"text": "old"}}))
            .writes(json!({"items/b#": null, "notes/b#": {"text": "later"}})),
        upgraded_again: json!({"items/a#": {}}),
        ..Kind::named("drop_table")
    }
}

fn add_optional_field() -> Kind {
    Kind {
        old_tables: items_with_schema(1, json!({"size": {"type": "integer"}}), &["size"]),
        new_tables: items_with_schema(
            1,
            json!({"size": {"type": "integer"}, "note": {"type": "string"}}),
            &["size"],
        ),
        initial: json!({"items/a#": {"size": 1}}),
        upgraded: Phase::reads(json!({"items/a#": {"size": 1}})).writes(json!({
            "items/a#": {"size": 1, "note": "gift"},
            "items/b#": {"size": 2, "note": "sale"},
        })),
        reverted: Phase::reads(json!({
            "items/a#": {"size": 1, "note": "gift"},
            "items/b#": {"size": 2, "note": "sale"},
        }))
        .writes(json!({"items/a#": {"size": 3}, "items/c#": {"size": 4}}))
        .preserves(json!({"items/a#": {"size": 3, "note": "gift"}})),
        upgraded_again: json!({
            "items/a#": {"size": 3, "note": "gift"},
            "items/b#": {"size": 2, "note": "sale"},
            "items/c#": {"size": 4},
        }),
        ..Kind::named("add_optional_field")
    }
}

fn add_nested_optional_field() -> Kind {
    let tables = |fields: Value| {
        let address = json!({"type": "object", "properties": fields, "required": ["city"]});
        items_with_schema(1, json!({"address": address}), &["address"])
    };
    Kind {
        old_tables: tables(json!({"city": {"type": "string"}})),
        new_tables: tables(json!({"city": {"type": "string"}, "floor": {"type": "integer"}})),
        initial: json!({"items/a#": {"address": {"city": "Bern"}}}),
        upgraded: Phase::reads(json!({"items/a#": {"address": {"city": "Bern"}}}))
            .writes(json!({"items/a#": {"address": {"city": "Bern", "floor": 2}}})),
        reverted: Phase::reads(json!({"items/a#": {"address": {"city": "Bern", "floor": 2}}}))
            .writes(json!({"items/a#": {"address": {"city": "Chur"}}}))
            .preserves(json!({"items/a#": {"address": {"city": "Chur", "floor": 2}}})),
        upgraded_again: json!({"items/a#": {"address": {"city": "Chur", "floor": 2}}}),
        ..Kind::named("add_nested_optional_field")
    }
}

fn add_index() -> Kind {
    Kind {
        new_tables: items_with_index(1, "size", false),
        initial: json!({"items/a#": {"size": 1}, "items/b#": {"size": 1}}),
        upgraded: Phase::reads(json!({"items/a#": {"size": 1}, "items/b#": {"size": 1}}))
            .writes(json!({"items/a#": {"size": 2}})),
        reverted: Phase::reads(json!({"items/a#": {"size": 2}, "items/b#": {"size": 1}}))
            .writes(json!({"items/b#": null, "items/c#": {"size": 1}})),
        upgraded_again: json!({"items/a#": {"size": 2}, "items/c#": {"size": 1}}),
        ..Kind::named("add_index")
    }
}

fn add_unique_index() -> Kind {
    Kind {
        new_tables: items_with_index(1, "mail", true),
        initial: json!({"items/a#": {"mail": "ada#"}, "items/offender#": {"mail": "same"}}),
        repair: Some(json!({"items/offender#": null})),
        upgraded: Phase::reads(json!({"items/a#": {"mail": "ada#"}})).writes(json!({"items/b#": {"mail": "bob#"}})),
        reverted: Phase::reads(json!({"items/a#": {"mail": "ada#"}, "items/b#": {"mail": "bob#"}}))
            .writes(json!({"items/b#": {"mail": "eve#"}, "items/c#": {"mail": "bob#"}})),
        upgraded_again: json!({
            "items/a#": {"mail": "ada#"},
            "items/b#": {"mail": "eve#"},
            "items/c#": {"mail": "bob#"},
        }),
        duplicate: Some(json!({"items/d#": {"mail": "ada#"}})),
        ..Kind::named("add_unique_index")
    }
}

fn drop_unique_index() -> Kind {
    Kind {
        old_tables: items_with_index(1, "mail", true),
        new_tables: json!([{"name": "items"}]),
        initial: json!({"items/a#": {"mail": "ada#"}}),
        upgraded: Phase::reads(json!({"items/a#": {"mail": "ada#"}})).writes(json!({"items/b#": {"mail": "bob#"}})),
        reverted: Phase::reads(json!({"items/a#": {"mail": "ada#"}, "items/b#": {"mail": "bob#"}}))
            .writes(json!({"items/b#": {"mail": "eve#"}})),
        upgraded_again: json!({"items/a#": {"mail": "ada#"}, "items/b#": {"mail": "eve#"}}),
        duplicate: Some(json!({"items/c#": {"mail": "ada#"}})),
        final_writes: json!({"items/c#": {"mail": "ada#"}}),
        ..Kind::named("drop_unique_index")
    }
}
