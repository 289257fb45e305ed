//! Tests of row schemas in plans and in writes.

use super::*;
use crate::{CommandSchema, RowSchema, limits};

fn object(properties: Value) -> Value {
    json!({"type": "object", "properties": properties})
}

fn declaring(shape: u16, properties: Value) -> Layout {
    let mut layout = Layout::new(&[table("t", shape, &Vec::from_iter(1..shape))], &[]);
    layout.contract.row_schemas = [("t".into(), RowSchema::new(object(properties).to_string()))].into();
    layout
}

/// Returns a layout with one optional field for each letter.
fn fields(letters: &str) -> Layout {
    declaring(1, letters.chars().map(|it| (it.to_string(), json!({}))).collect())
}

fn with_serde(mut layout: Layout) -> Layout {
    for schema in layout.contract.row_schemas.values_mut() {
        *schema = RowSchema::new(schema.text().replacen('{', r#"{"x-decoder":"serde","#, 1));
    }
    layout
}

fn statuses(shape: u16, values: &[u8]) -> Layout {
    declaring(shape, json!({"a": {}, "b": {}, "status": {"enum": values}}))
}

/// Returns a shop whose conversions keep only the field `a`.
fn deployed(layout: &Layout) -> Shop {
    let migrate: Migrate = Rc::new(|_, _, row| Some(json!({"a": row["a"]})));
    let mut shop = Shop::new(Level(4), &layout.tables, migrate, Rc::new(|_, input| input));
    shop.deploy(layout);
    shop
}

pub(super) fn preview(shop: &Shop, new: &Layout) -> crate::change::Preview {
    let mut plan = PlanApplication {
        manifest: Run::manifest(3, 1, &[]),
        code: Code::Native,
        finalize: new.finalize,
    };
    plan.manifest.tables.clone_from(&new.tables);
    let safeguards = Safeguards {
        contract: Some(Box::new(new.contract.clone())),
        ..Safeguards::default()
    };
    crate::change::preview(shop.catalog(), &plan, &safeguards)
}

fn rewrite(shop: &mut Shop, document: Value) -> Value {
    shop.put("t", "k", document);
    shop.rows("t")["k"].take()
}

/// Returns a shop with the fields `a` and `b`, in which a reverted version wrote `c`.
fn reverted() -> Shop {
    let mut shop = deployed(&fields("ab"));
    shop.upgrade(&fields("abc"));
    shop.put("t", "k", json!({"a": 1, "b": 1, "c": 1}));
    shop.revert();
    shop
}

#[test]
fn later_raise_keeps_the_open_stores() {
    let mut shop = deployed(&fields("ab"));
    shop.upgrade(&fields("abc"));
    let before = shop.catalog().clone();
    assert!(!before.remainders.is_empty());
    super::layouts::raise(&mut shop);
    assert_eq!(shop.catalog().remainders, before.remainders);
    assert_eq!(shop.catalog().table_next, before.table_next);
}

/// Returns a layout whose rows have a tag. A union has the field `note` only for the tag 1.
pub(super) fn tagged(table_name: &str, is_union: bool) -> Layout {
    let variant = |properties| json!({"type": "object", "required": ["tag"], "properties": properties});
    let schema = if is_union {
        json!({"oneOf": [variant(json!({"tag": {"const": 1}, "note": {}})), variant(json!({"tag": {"const": 2}}))]})
    } else {
        variant(json!({"tag": {"enum": [1, 2]}, "note": {}}))
    };
    let mut layout = Layout::new(&[table(table_name, 1, &[])], &[]);
    layout.contract.row_schemas = [(table_name.into(), RowSchema::new(schema.to_string()))].into();
    layout
}

#[test]
fn level_5_preserves_fields_of_other_variants() {
    for name in ["t", "renamed"] {
        // The level rises before the upgrade, while it is open, after the revert, or never.
        for raised_at in [Some(0), Some(1), Some(2), None] {
            let mut shop = deployed(&tagged("t", true));
            let mut flat = tagged(name, false);
            if name != "t" {
                flat.contract.moves = vec![table_move("t", name, programs("", ""), programs("", ""))];
            }
            if raised_at == Some(0) {
                super::layouts::raise(&mut shop);
            }
            shop.upgrade(&flat);
            shop.put(name, "k", json!({"tag": 2, "note": "x"}));
            if raised_at == Some(1) {
                super::layouts::raise(&mut shop);
            }
            shop.revert();
            shop.settle();
            if raised_at == Some(2) {
                super::layouts::raise(&mut shop);
            }
            let row = rewrite(&mut shop, json!({"tag": 2}));
            assert_eq!(row["note"] == "x", raised_at.is_some(), "{name}, {raised_at:?}: {row}");
        }
    }
}

/// Returns a shop at level 4 with a union, in which a reverted version wrote `note` for the tag 2.
fn reverted_variant() -> Shop {
    let mut shop = deployed(&tagged("t", true));
    shop.upgrade(&tagged("t", false));
    shop.put("t", "k", json!({"tag": 2, "note": "x"}));
    shop.revert();
    shop
}

#[test]
fn raise_protects_fields_of_archived_versions() {
    let (mut shop, mut union) = (reverted_variant(), tagged("t", true));
    union.finalize = true;
    for _ in 0..=limits::RECENT_VERSIONS_RETAINED {
        shop.upgrade(&union);
    }
    assert!(shop.catalog().row_schema("notes", Version(3), "t").is_none());
    super::layouts::raise(&mut shop);
    assert_eq!(rewrite(&mut shop, json!({"tag": 2}))["note"], "x");
}

#[test]
fn raise_protects_fields_of_replaced_versions() {
    let mut shop = deployed(&tagged("t", true));
    shop.upgrade(&tagged("t", false));
    shop.put("t", "k", json!({"tag": 2, "note": "x"}));
    shop.upgrade(&tagged("t", true).replacing());
    super::layouts::raise(&mut shop);
    assert_eq!(rewrite(&mut shop, json!({"tag": 2}))["note"], "x");
}

#[test]
fn variant_fields_survive_a_restore_until_purged() {
    let mut shop = reverted_variant();
    super::layouts::raise(&mut shop);
    shop.run = shop.run.restored(1);
    assert_eq!(rewrite(&mut shop, json!({"tag": 2}))["note"], "x");
    assert!(matches!(shop.purge(), Decision::Done { .. }));
    assert_eq!(rewrite(&mut shop, json!({"tag": 2})), json!({"tag": 2}));
}

#[test]
fn level_5_import_preserves_undeclared_fields() {
    use crate::apply::tests::migration_fixtures as fixtures;
    for (is_raised, expected) in [(false, json!({"a": 2})), (true, json!({"a": 2, "c": 1}))] {
        let mut shop = reverted();
        if is_raised {
            super::layouts::raise(&mut shop);
        }
        let plan = fixtures::plan(vec![fixtures::table("t", "t")]);
        let change = fixtures::planned(shop.run.control(Body::PlanMigration(plan)));
        let row = ImportedRow {
            cursor: "k".into(),
            key: "k".into(),
            shape: Shape(1),
            document: Some(r#"{"a":2}"#.into()),
            until: None,
        };
        shop.apply(Body::ImportRows(ImportRows {
            change,
            table: 0,
            after: String::new(),
            rows: vec![row],
            next: "k".into(),
            reached: None,
        }));
        assert_eq!(shop.rows("t")["k"], expected);
    }
}

#[test]
fn level_5_displaces_fields_of_the_new_variant() {
    for (is_raised, expected) in [(false, &[][..]), (true, &["k/note=1"])] {
        let mut shop = deployed(&tagged("t", true));
        if is_raised {
            super::layouts::raise(&mut shop);
        }
        shop.upgrade(&tagged("t", false));
        shop.put("t", "k", json!({"tag": 2, "note": 1}));
        shop.revert();
        assert_eq!(rewrite(&mut shop, json!({"tag": 1})), json!({"tag": 1}));
        assert_eq!(shop.retained(Purpose::Displaced), expected);
    }
}

#[test]
fn new_enum_value_requires_finalize() {
    let mut shop = deployed(&statuses(1, &[1]));
    let mut wider = statuses(1, &[1, 2]);
    assert_rejected(&shop.try_plan(&wider), "shape_not_converted", "/status");
    wider.finalize = true;
    shop.upgrade(&wider);
}

#[test]
fn replacement_is_compared_with_revert_target() {
    let mut shop = deployed(&statuses(1, &[1, 2]));
    shop.upgrade(&statuses(1, &[1]));
    assert_rejected(
        &shop.try_plan(&statuses(1, &[1, 3]).replacing()),
        "shape_not_converted",
        "/status",
    );
    shop.plan_replacement(&statuses(1, &[1, 2]));
}

#[test]
fn uncertain_comparisons_warn() {
    let none = Layout::new(&[table("t", 1, &[])], &[]);
    let pattern = |pattern| declaring(1, json!({"a": {"type": "string", "pattern": pattern}}));
    let mut refined = fields("a");
    for schema in refined.contract.row_schemas.values_mut() {
        *schema = RowSchema::new(schema.text().replacen('{', r#"{"x-refined":true,"#, 1));
    }
    for (old, new, expected) in [
        (&none, &none, 0),
        (&fields("a"), &fields("ab"), 0),
        (&fields("ab"), &fields("ac"), 0),
        (&with_serde(fields("ab")), &with_serde(fields("ac")), 1),
        (&refined, &fields("a"), 1),
        (&refined, &refined, 0),
        (&none, &fields("a"), 1),
        (&fields("a"), &none, 1),
        (&pattern("x"), &pattern("y"), 1),
        (&statuses(1, &[1, 2]), &statuses(1, &[1]), 1),
    ] {
        let mut shop = deployed(old);
        let checks = preview(&shop, new).checks;
        assert_eq!(checks.iter().filter(|it| it.name == "row_schemas").count(), expected);
        shop.plan(new);
    }
}

#[test]
fn abandoned_shape_keeps_its_values() {
    let mut shop = deployed(&fields("a"));
    shop.upgrade(&statuses(2, &[1, 2]));
    shop.put("t", "k", json!({"a": 1, "status": 2}));
    shop.revert();
    assert_rejected(&shop.try_plan(&statuses(2, &[1])), "shape_not_converted", "/status");
    shop.deploy(&declaring(2, json!({"a": {}})));
    assert_eq!(rewrite(&mut shop, json!({"a": 2})), json!({"a": 2, "status": 2}));
}

#[test]
fn invalid_restored_value_is_displaced() {
    let mut shop = deployed(&fields("a"));
    shop.upgrade(&Layout::new(&[table("t", 2, &[1])], &[]));
    shop.put("t", "k", json!({"a": 1, "b": 1, "status": 2}));
    shop.revert();
    shop.deploy(&statuses(2, &[1]));
    shop.settle();
    assert_eq!(shop.rows("t")["k"], json!({"a": 1, "b": 1}));
    assert_eq!(shop.retained(Purpose::Displaced), ["k/status=2"]);
}

#[test]
fn optional_payload_field_requires_level_4() {
    let payload = |properties| {
        let (mut layout, schema) = (Layout::default(), object(properties).to_string());
        layout.contract.schemas = vec![CommandSchema {
            command: "put".into(),
            version: 1,
            constraints: Digest::of(schema.as_bytes()),
            schema,
        }];
        layout
    };
    for level in [3, 4] {
        let mut shop = Shop::new(Level(level), &[], Rc::new(|_, _, _| None), Rc::new(|_, input| input));
        shop.deploy(&payload(json!({"a": {}})));
        assert_rejected(&shop.try_plan(&payload(json!({"b": {}}))), "schema_changed", "put");
        let decision = shop.try_plan(&payload(json!({"a": {}, "b": {}})));
        assert_eq!(matches!(decision, Decision::Planned(_)), level == 4);
    }
}

#[test]
fn redeployment_can_add_schemas() {
    let mut shop = deployed(&fields("a"));
    for layout in [Layout::new(&[table("t", 1, &[])], &[]), fields("a")] {
        shop.upgrade(&layout);
        shop.revert();
        shop.version -= 1;
    }
    assert_rejected(&shop.try_plan(&fields("ab")), "version_reused", "version 3");
}

#[test]
fn schemas_have_their_own_limit() {
    let sized = |bytes| declaring(1, json!({"a": {"description": "x".repeat(bytes)}}));
    let mut shop = deployed(&sized(limits::CONTRACT_BYTES_MAX));
    assert_rejected(
        &shop.try_plan(&sized(limits::ROW_SCHEMAS_BYTES_MAX)),
        "manifest_invalid",
        "row schemas",
    );
}

#[test]
fn catalog_limits_all_row_schemas() {
    let layout = fields("a");
    let mut shop = deployed(&layout);
    let rest = limits::CATALOG_ROW_SCHEMAS_BYTES_MAX - 2 * layout.contract.row_schemas["t"].text().len();
    let other = Contract {
        row_schemas: [("t".into(), RowSchema::new(" ".repeat(rest)))].into(),
        ..Contract::default()
    };
    let contracts = &mut shop.run.machine.catalog_mut().contracts;
    contracts.insert("other".into(), [(Version(1), other)].into());
    assert_rejected(&shop.try_plan(&fields("ab")), "manifest_invalid", "all applications");
    shop.plan(&layout);
}

#[test]
fn reverted_fields_outlive_dropped_fields() {
    let mut shop = reverted();
    shop.deploy(&fields("ab"));
    shop.upgrade(&fields("a"));
    assert_eq!(rewrite(&mut shop, json!({"a": 2})), json!({"a": 2, "b": 1, "c": 1}));
    shop.step(Step::Finalize);
    assert_eq!(rewrite(&mut shop, json!({"a": 3})), json!({"a": 3, "c": 1}));
    shop.purge();
    assert_eq!(rewrite(&mut shop, json!({"a": 4})), json!({"a": 4}));
}

#[test]
fn finalization_removes_markers() {
    let mut shop = reverted();
    for letters in ["abc", "ad"] {
        shop.deploy(&fields(letters));
        shop.settle();
        assert_eq!(shop.catalog().stores("notes"), []);
    }
}

#[test]
fn automatic_revert_preserves_fields() {
    let mut shop = reverted();
    shop.upgrade(&fields("abc"));
    shop.code.broken = Some(Version(shop.version));
    assert_eq!(rewrite(&mut shop, json!({"a": 2})), json!({"a": 2, "c": 1}));
}

#[test]
fn deletion_discards_undeclared_fields() {
    let mut shop = reverted();
    shop.write(json!([["t", "k", null], ["t", "k", {"a": 2}]]));
    assert_eq!(shop.rows("t")["k"], json!({"a": 2}));
}

#[test]
fn changed_array_is_displaced() {
    let list = |item| declaring(1, json!({"list": {"type": "array", "items": object(item)}}));
    let mut shop = deployed(&list(json!({"a": {}})));
    shop.upgrade(&list(json!({"a": {}, "b": {}})));
    let row = rewrite(&mut shop, json!({"list": [{"a": 1, "b": 1}]}));
    shop.revert();
    assert_eq!(rewrite(&mut shop, json!({"list": [{"a": 1}]})), row);
    shop.put("t", "k", json!({"list": [{"a": 2}]}));
    assert_eq!(shop.retained(Purpose::Displaced), [r#"k/list=[{"a":1,"b":1}]"#]);
}

#[test]
fn reverted_fields_outlive_their_layout() {
    let one = table_move("t", "u", programs("", ""), programs("", ""));
    for mut layout in [
        declaring(2, json!({"a": {}})),
        Layout::new(&[table("u", 1, &[])], &[one]),
    ] {
        for (finalize, is_written) in [(false, false), (false, true), (true, false), (true, true)] {
            let mut shop = reverted();
            layout.finalize = finalize;
            shop.upgrade(&layout);
            if is_written {
                shop.put(&layout.tables[0].name, "k", json!({"a": 2}));
            }
            if !finalize {
                shop.step(Step::Finalize);
            }
            shop.settle();
            assert_eq!(shop.retained(Purpose::Displaced), ["k/c=1"]);
            assert!(!shop.catalog().stores("notes").iter().any(|it| it.is_marker()));
        }
    }
}

#[test]
fn finalize_report_lists_dropped_fields() {
    let mut shop = reverted();
    shop.upgrade(&fields("a"));
    assert_eq!(shop.dropped("t"), ["k/b=1"]);
}

#[test]
fn dropped_field_survives_an_added_field() {
    let mut shop = deployed(&fields("a"));
    shop.put("t", "k", json!({"a": 1}));
    shop.upgrade(&fields("b"));
    assert_eq!(rewrite(&mut shop, json!({"b": 2})), json!({"a": 1, "b": 2}));
}

#[test]
fn renamed_field_is_displaced() {
    let (text, number) = (json!({"type": ["string", "null"]}), json!({"type": "number"}));
    let mut shop = deployed(&declaring(1, json!({"a/": object(json!({"old": text, "n": number}))})));
    shop.put("t", "k", json!({"a/": {"old": "x", "n": 1}}));
    shop.upgrade(&with_serde(declaring(1, json!({"a/": object(json!({"new": text}))}))));
    assert_eq!(
        rewrite(&mut shop, json!({"a/": {"new": "x"}})),
        json!({"a/": {"new": "x", "n": 1}})
    );
    assert_eq!(shop.retained(Purpose::Displaced), [r#"k/a~1/old="x""#]);
    shop.revert();
    assert_eq!(
        rewrite(&mut shop, json!({"a/": {"old": null}})),
        json!({"a/": {"old": null}})
    );
}

#[test]
fn preview_lists_the_row_check() {
    for (new, is_checked) in [
        (statuses(1, &[1, 2]), false),
        (statuses(1, &[1]), true),
        (statuses(2, &[1, 2]), true),
    ] {
        let steps = preview(&deployed(&statuses(1, &[1, 2])), &new).steps;
        assert_eq!(steps.iter().any(|it| it.name == "check"), is_checked);
    }
}
