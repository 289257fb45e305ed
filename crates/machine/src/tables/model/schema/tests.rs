use bytes::Bytes;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::tables::model::remainders::patch::Item;

fn declares_more(one: &Schema, other: &Schema) -> bool {
    undeclared::declares_more(one, other, Variants::Separate)
}

fn preserve(writer: &Schema, others: &[&Schema], stored: &[u8], written: &[u8]) -> Option<(Bytes, Vec<Item>)> {
    undeclared::preserve(writer, others, Variants::Separate, stored, written)
}

fn parse(schema: &Value) -> Schema {
    Schema::parse(schema.to_string().as_bytes())
}

fn of(kind: &str) -> Value {
    json!({"type": kind})
}

/// Returns the schema of `s.object`. A name that ends in `?` is optional.
fn object(fields: Value) -> Value {
    let fields = fields.as_object().unwrap();
    let properties: Value = fields
        .iter()
        .map(|(name, it)| (name.trim_end_matches('?'), it.clone()))
        .collect();
    let required: Vec<_> = fields.keys().filter(|name| !name.ends_with('?')).collect();
    json!({"type": "object", "properties": properties, "required": required})
}

fn with(mut schema: Value, keyword: &str, value: impl Into<Value>) -> Value {
    schema[keyword] = value.into();
    schema
}

fn array(items: Value) -> Value {
    with(of("array"), "items", items)
}

fn record(values: Value) -> Value {
    with(of("object"), "additionalProperties", values)
}

fn variant(name: &str) -> Value {
    with(object(json!({name: {}})), "additionalProperties", false)
}

fn outcome(result: Compatibility) -> String {
    match result {
        Compatibility::Compatible => "ok".into(),
        Compatibility::Incompatible { field, reason } => format!("{field}: {reason}"),
        Compatibility::Undecidable { field } => format!("{field}?"),
    }
}

#[track_caller]
fn widens(narrow: Value, wide: Value, back: &str) {
    let (narrow, wide) = (parse(&narrow), parse(&wide));
    assert_eq!(
        [compare(&narrow, &wide), compare(&wide, &narrow)].map(outcome),
        ["ok", back]
    );
}

#[test]
fn wider_scalars_are_incompatible_backwards() {
    let integer = |format| with(of("integer"), "format", format);
    widens(
        json!({"enum": ["a"]}),
        json!({"enum": ["a", "b"]}),
        ": value is not allowed",
    );
    widens(
        of("string"),
        json!({"type": ["string", "null"]}),
        ": null is not allowed",
    );
    widens(of("integer"), of("number"), ": type is not allowed");
    widens(integer("uint32"), integer("int64"), ": number is out of range");
    widens(
        with(of("integer"), "exclusiveMinimum", 0),
        with(of("integer"), "minimum", 0.5),
        "ok",
    );
    widens(
        with(of("string"), "maxLength", 3),
        of("string"),
        ": length is out of range",
    );
}

#[test]
fn incompatibility_names_the_field() {
    widens(object(json!({})), object(json!({"a?": of("string")})), "ok");
    widens(
        object(json!({"a": {}})),
        object(json!({})),
        "/a: required field is missing",
    );
    let variants = |names: &[&str]| json!({"oneOf": names.iter().map(|it| variant(it)).collect::<Value>()});
    widens(
        variants(&["A", "B"]),
        variants(&["A", "B", "C"]),
        "/C: field is not allowed",
    );
    let check = |field: &str, wrap: fn(Value) -> Value| {
        widens(
            wrap(of("integer")),
            wrap(of("number")),
            &format!("{field}: type is not allowed"),
        );
    };
    check("/*/*", |it| array(record(it)));
    check(
        "/1",
        |it| json!({"type": "array", "prefixItems": [{}, it], "items": false}),
    );
    check("/*", |it| {
        with(record(false.into()), "patternProperties", json!({"^\\d+$": it}))
    });
    check("/b", |it| object(json!({"a?": {"$ref": "#"}, "b": it})));
    check("", |it| json!({"$ref": "#/$defs/a%20~1", "$defs": {"a /": it}}));
    check("/a", |it| {
        object(json!({"a": {"$id": "a", "$ref": "#/$defs/b", "$defs": {"b": it}}}))
    });
    check("/a", |it| {
        let tagged = |tag| with(object(json!({"t": {"const": tag}})), "$ref", "#/$defs/a");
        json!({"oneOf": [tagged(1), tagged(2)], "$defs": {"a": object(json!({"a": it}))}})
    });
}

#[test]
fn unsupported_keywords_are_undecidable() {
    let pattern = with(of("string"), "pattern", "^a$");
    widens(pattern.clone(), of("string"), "?");
    widens(pattern.clone(), with(pattern.clone(), "title", "A"), "ok");
    widens(with(pattern.clone(), "maxLength", 1), pattern, "?");
    widens(of("string"), json!({}), "?");
    let [one, other] =
        ["null", "string"].map(|it| parse(&json!({"not": {"$ref": "#/$defs/a"}, "$defs": {"a": of(it)}})));
    assert_eq!(outcome(compare(&one, &other)), "?");
}

#[test]
fn added_default_is_undecidable() {
    let (text, defaulted) = (of("string"), with(of("string"), "default", "x"));
    let required = object(json!({"a": text, "b": text}));
    widens(required.clone(), object(json!({"a?": defaulted, "b": text})), "/a?");
    widens(
        required,
        object(json!({"a?": defaulted, "b?": text})),
        "/b: required field is missing",
    );
}

#[test]
fn removed_payload_field_is_reported() {
    let [more, fewer] = [json!({"a?": {}}), json!({})].map(|it| parse(&array(object(it))));
    assert_eq!(outcome(compare_payloads(&more, &fewer)), "/*/a: field would be ignored");
    assert_eq!(outcome(compare_payloads(&fewer, &more)), "ok");
    assert!(declares_more(&more, &fewer) && !declares_more(&fewer, &more));
}

#[test]
fn only_definite_violations_are_reported() {
    let tagged = |tag| object(json!({"t": {"const": tag}, "a/": of("null")}));
    for (schema, document, pointer) in [
        (json!({"maximum": 9007199254740992_u64}), "9007199254740993", Some("")),
        (json!({"type": "integer", "const": 0}), "-0.0", None),
        (json!({"maxLength": 1, "pattern": "a"}), r#""\ud83d\ude00""#, None),
        (
            json!({"anyOf": [tagged(1), tagged(2)]}),
            r#"{"t":2,"a/":1}"#,
            Some("/a~1"),
        ),
        (json!({}), "bytes", None),
        (of("object"), "bytes", Some("")),
    ] {
        let violation = parse(&schema).violation(document.as_bytes());
        assert_eq!(violation.map(|it| it.pointer).as_deref(), pointer, "{schema}");
    }
}

#[test]
fn exponential_and_cyclic_schemas_terminate() {
    let recursive = array(json!({"$ref": "#"}));
    let document = format!("{}1{}", "[".repeat(20), "]".repeat(20)).replace('1', &"1".repeat(4096));
    for schema in [
        json!({"$ref": "#"}),
        json!({"allOf": vec![json!({"anyOf": [of("null"), of("string")]}); 64]}),
        json!({"anyOf": vec![recursive; 8]}),
    ] {
        assert_eq!(parse(&schema).violation(document.as_bytes()), None);
    }
}

fn write(schema: &Value, stored: &Value, written: &Value) -> Option<(Value, Vec<String>)> {
    let (document, displaced) = preserve(
        &parse(schema),
        &[],
        stored.to_string().as_bytes(),
        written.to_string().as_bytes(),
    )?;
    Some((
        serde_json::from_slice(&document).unwrap(),
        displaced.into_iter().map(|it| it.pointer).collect(),
    ))
}

#[test]
fn undeclared_fields_survive_a_write() {
    let state = |tag: &str| object(json!({tag: {}, "items": array(object(json!({"seat": {}})))}));
    let schema = json!({"anyOf": [state("held"), state("sold")]});
    let stored = json!({"held": 1, "items": [{"seat": 1, "note": 2}], "note": 3});
    let sell = |items| write(&schema, &stored, &json!({"sold": 1, "items": items})).unwrap();
    let sold = |items| json!({"sold": 1, "items": items, "note": 3});
    assert_eq!(sell(json!([{"seat": 1}])), (sold(stored["items"].clone()), vec![]));
    assert_eq!(
        sell(json!([{"seat": 2}])),
        (sold(json!([{"seat": 2}])), vec!["/items".into()])
    );
    assert!(sell(json!([{"seat": 2, "note": 2}])).1.is_empty());
}

#[test]
fn removed_entries_stay_removed() {
    let (empty, stored) = (object(json!({})), json!({"a": {"x": 1}}));
    for schema in [
        json!({}),
        of("object"),
        record(empty.clone()),
        object(json!({"a?": empty})),
    ] {
        assert_eq!(write(&schema, &stored, &json!({})), None);
    }
    assert_eq!(
        write(&record(empty), &stored, &json!({"a": {}})),
        Some((stored, vec![]))
    );
}

#[test]
fn forbidden_and_oversized_fields_are_displaced() {
    let half = "x".repeat(crate::limits::DOCUMENT_BYTES_MAX / 2);
    for (schema, value) in [(variant("a"), ""), (object(json!({"a": {}})), &half)] {
        let written = json!({"a": value});
        assert!(write(&schema, &json!({"b": value}), &written) == Some((written, vec!["/b".into()])));
    }
}

#[track_caller]
fn compares(writer: Value, reader: Value, expected: &str) {
    assert_eq!(outcome(compare(&parse(&writer), &parse(&reader))), expected);
}

fn tagged(tag: &str, mut fields: Value) -> Value {
    fields["t"] = json!({"const": tag});
    object(fields)
}

#[test]
fn overlapping_one_of_is_undecidable() {
    let one_of = |one: &Value, other: &Value| json!({"oneOf": [one, other]});
    let (integer, text) = (of("integer"), of("string"));
    let [low, high] = [("maximum", 0), ("minimum", 1)].map(|(keyword, it)| with(integer.clone(), keyword, it));
    compares(one_of(&low, &high), one_of(&integer, &high), "?");
    let [a, b] = ["^a", "^b"].map(|it| with(text.clone(), "pattern", it));
    compares(one_of(&a, &b), with(one_of(&a, &b), "title", "Copy"), "ok");
    compares(
        one_of(&integer, &with(integer.clone(), "minimum", 0)),
        json!({"maximum": -1}),
        "?",
    );
    let names = |names| with(of("object"), "propertyNames", names);
    compares(names(a.clone()), names(one_of(&a, &text)), "/*?");
    let (a, b) = (tagged("a", json!({})), tagged("b", json!({})));
    widens(a.clone(), one_of(&a, &b), "/t: value is not allowed");
}

#[test]
fn shared_keywords_need_the_same_context() {
    let contains = with(of("array"), "contains", of("null"));
    compares(with(contains.clone(), "minContains", 0), contains, "?");
    let rules = |one, other| json!({"allOf": [{"if": of("null"), "then": one}, {"if": of("string"), "then": other}]});
    compares(rules(true, false), rules(false, true), "?");
    let closed = with(of("array"), "unevaluatedItems", false);
    compares(with(closed.clone(), "items", true), closed, "?");
    let (fields, closed) = (object(json!({"a": {}})), json!({"unevaluatedProperties": false}));
    let nested = with(closed.clone(), "allOf", json!([fields]));
    compares(nested.clone(), json!({"allOf": [fields, closed]}), "?");
    compares(with(nested.clone(), "additionalProperties", true), nested.clone(), "?");
    compares(with(fields, "unevaluatedProperties", false), nested, "ok");
    let embedded = |kind| json!({"$ref": "urn:a", "$defs": {"a": with(of(kind), "$id", "urn:a")}});
    compares(embedded("null"), embedded("string"), "?");
}

#[test]
fn draft_7_ignores_keywords_beside_references() {
    let schema =
        json!({"$ref": "#/definitions/a", "properties": {"b": of("null")}, "definitions": {"a": object(json!({}))}});
    assert!(parse(&schema).violation(br#"{"b":1}"#).is_some());
    let schema = with(schema, "$schema", "http://json-schema.org/draft-07/schema#");
    assert_eq!(parse(&schema).violation(br#"{"b":1}"#), None);
    assert_eq!(write(&schema, &json!({"b": null}), &json!({})), None);
}

#[test]
fn draft_7_tuples_keep_undeclared_fields() {
    let schema = with(array(json!([object(json!({}))])), "additionalItems", false);
    let stored = json!([{"a": 1}]);
    assert_eq!(write(&schema, &stored, &json!([{}])), Some((stored, vec![])));
    assert!(parse(&schema).violation(b"[{},1]").is_some());
}

#[test]
fn empty_serde_struct_is_not_a_map() {
    let (empty, stored) = (with(of("object"), "x-decoder", "serde"), json!({"a": 1}));
    assert_eq!(
        write(&with(empty.clone(), "additionalProperties", true), &stored, &json!({})),
        None
    );
    assert!(declares_more(&parse(&object(json!({"a?": {}}))), &parse(&empty)));
    assert_eq!(write(&empty, &stored, &json!({})), Some((stored, vec![])));
}

#[test]
fn field_of_another_variant_is_undeclared() {
    let union = |sold| json!({"oneOf": [tagged("held", json!({"note?": {}})), tagged("sold", sold)]});
    let (old, new) = (union(json!({})), union(json!({"note?": {}})));
    assert!(declares_more(&parse(&new), &parse(&old)) && !declares_more(&parse(&old), &parse(&new)));
    let (stored, sold) = (json!({"t": "sold", "note": 1}), json!({"t": "sold"}));
    assert_eq!(
        undeclared_fields(&parse(&old), stored.to_string().as_bytes())
            .unwrap()
            .len(),
        1
    );
    assert_eq!(write(&old, &stored, &sold), Some((stored.clone(), vec![])));
    assert_eq!(
        write(&array(old.clone()), &json!([stored]), &json!([sold])),
        Some((json!([stored]), vec![]))
    );
    assert_eq!(write(&old, &json!({"t": "held", "note": 1}), &sold), None);
}

#[test]
fn unexamined_values_are_displaced() {
    let (stored, written) = (json!({"a": 1}), json!({}));
    assert_eq!(
        write(&json!({"$ref": "#"}), &stored, &written),
        Some((written.clone(), vec!["".into()]))
    );
    let limited = with(object(json!({})), "maxProperties", 0);
    assert_eq!(write(&limited, &stored, &written), Some((written, vec!["/a".into()])));
    let (_, displaced) = preserve(&parse(&object(json!({}))), &[], br#"{"a":1,"\ud800":2}"#, b"{}").unwrap();
    assert_eq!(displaced.len(), 1);
}

/// Generates a schema, with documents that a writer produces. They include every distinguishable kind of document.
fn model() -> impl Strategy<Value = (Value, Vec<Value>)> {
    let leaves = vec![
        (of("null"), vec![Value::Null]),
        (json!({"enum": [1]}), vec![json!(1)]),
        (json!({"enum": [1, 2]}), vec![json!(1), json!(2)]),
        (of("integer"), vec![json!(1), json!(2), json!(3)]),
    ];
    prop::sample::select(leaves).prop_recursive(2, 8, 2, |inner| {
        (0..5, inner.clone(), inner).prop_map(|(form, (a, left), (b, right))| {
            let singles = left.iter().map(|a| json!({"a": a}));
            let pairs = left
                .iter()
                .flat_map(|a| right.iter().map(move |b| json!({"a": a, "b": b})));
            match form {
                0 => (object(json!({"a": a})), singles.collect()),
                1 => (object(json!({"a": a, "b": b})), pairs.collect()),
                2 => (object(json!({"a": a, "b?": b})), singles.chain(pairs).collect()),
                3 => (array(a), vec![json!([]), json!(left)]),
                _ => (json!({"anyOf": [a, b]}), [left, right].concat()),
            }
        })
    })
}

#[test]
fn field_of_one_variant_is_undeclared_in_others() {
    let union = |bank| parse(&json!({"oneOf": [tagged("card", json!({"note?": {}})), tagged("bank", bank)]}));
    let flat = |tags: &[&str]| parse(&object(json!({"t": {"enum": tags}, "note?": {}})));
    assert!(declares_more(&flat(&["card", "bank"]), &union(json!({}))));
    assert!(!declares_more(&flat(&["card", "bank"]), &union(json!({"note?": {}}))));
    assert!(!declares_more(&flat(&["card", "cash"]), &union(json!({}))));
    let (flat, union) = (flat(&["card", "bank"]), union(json!({})));
    assert!(!undeclared::declares_more(&flat, &union, Variants::Merged));
}

#[test]
fn large_union_covers_an_equal_one() {
    let variants = (0..300).map(|at| object(json!({format!("v{at}"): of("integer")})));
    let union = json!({"oneOf": Vec::from_iter(variants)});
    assert!(!declares_more(
        &parse(&union),
        &parse(&with(union.clone(), "title", "Copy"))
    ));
}

#[test]
fn unknown_tag_selects_all_variants() {
    let (first, second) = (json!({"enum": [1]}), json!({"enum": [2]}));
    let one = object(json!({"t": {"enum": [1, 3]}, "p": object(json!({"k": second, "x?": {}}))}));
    let other = json!({"anyOf": [
        object(json!({"t": first, "p": object(json!({"k": first, "x?": {}}))})),
        object(json!({"t": second, "p": object(json!({"k": second}))})),
    ]});
    assert!(declares_more(&parse(&one), &parse(&other)));
}

#[test]
fn field_of_a_narrower_variant_is_undeclared() {
    let untagged = object(json!({"a": {"enum": [1, 2]}}));
    let old = json!({"anyOf": [untagged, object(json!({"a": {"enum": [1]}, "b": of("null")}))]});
    let new = object(json!({"a": {"enum": [1, 2]}, "b": of("integer")}));
    let stored = json!({"a": 2, "b": 1});
    assert_eq!(write(&old, &stored, &json!({"a": 2})), Some((stored, vec![])));
    assert!(declares_more(&parse(&new), &parse(&old)));
}

proptest! {
    #[test]
    fn comparison_agrees_with_validation((schema, documents) in model(), readers in prop::collection::vec(model(), 8)) {
        let writer = parse(&schema);
        let reads = |reader: &Schema| documents.iter().all(|it| reader.violation(it.to_string().as_bytes()).is_none());
        let copy = parse(&with(schema, "title", "Copy"));
        prop_assert!(reads(&writer) && !declares_more(&writer, &copy));
        prop_assert_eq!(compare_payloads(&writer, &copy), Compatibility::Compatible);
        for reader in readers.iter().map(|(schema, _)| parse(schema)) {
            let result = outcome(compare(&writer, &reader));
            prop_assert!(result.ends_with('?') || (result == "ok") == reads(&reader), "{result}");
        }
    }

    #[test]
    fn preserved_documents_stay_readable((old, written) in model(), (new, stored) in model()) {
        for (stored, written) in stored.iter().rev().zip(&written) {
            if let Some((merged, _)) = write(&old, stored, written) {
                prop_assert!(declares_more(&parse(&new), &parse(&old)));
                prop_assert_eq!(parse(&old).violation(merged.to_string().as_bytes()), None);
                prop_assert!(write(&old, stored, &merged).is_none_or(|(again, _)| again == merged));
            }
        }
    }

    #[test]
    fn numbers_are_compared_exactly(bound in -300..300, value in -30..30, is_integer: bool) {
        let kind = if is_integer { "integer" } else { "number" };
        for (keyword, expected) in [("minimum", value * 10 >= bound), ("exclusiveMaximum", value * 10 < bound)] {
            let schema = Schema::parse(format!(r#"{{"type":"{kind}","{keyword}":{bound}e-1}}"#).as_bytes());
            prop_assert_eq!(schema.violation(format!("{value}.0").as_bytes()).is_none(), expected);
        }
    }

    #[test]
    fn malformed_input_does_not_panic((schema, documents) in model(), at: usize, noise in r#"[{}\[\]":,a1\\é]{0,3}"#) {
        let [text, document] = [&schema, &documents[0]].map(|value| {
            let mut text = value.to_string();
            text.insert_str(at % text.len(), &noise);
            text.into_bytes()
        });
        let (damaged, intact) = (Schema::parse(&text), parse(&schema));
        for (one, other) in [(&damaged, &intact), (&intact, &damaged)] {
            let _ = (compare(one, other), declares_more(one, other), one.violation(&document));
            preserve(one, &[], &document, documents[0].to_string().as_bytes());
            prop_assert_eq!(preserve(one, &[], &document, &document), None);
        }
    }
}

#[test]
fn change_of_variant_displaces_unread_fields() {
    let (narrow, wide) = (object(json!({"a?": {}})), object(json!({"a?": {}, "x?": {}})));
    for (bank, card, stored, written, pointer) in [
        (json!({}), json!({"p?": {}}), json!(1), None, "/p"),
        (json!({}), json!({"p?": {}}), json!(1), Some(json!(2)), "/p"),
        (
            json!({"p": narrow}),
            json!({"p": wide}),
            json!({"x": 1}),
            Some(json!({})),
            "/p/x",
        ),
        (
            json!({"p": narrow}),
            json!({"p": {}}),
            json!({"x": 1}),
            Some(json!({})),
            "/p/x",
        ),
        (
            json!({"p": array(narrow)}),
            json!({"p": array(wide)}),
            json!([{"x": 1}]),
            Some(json!([{}])),
            "/p",
        ),
    ] {
        let schema = json!({"oneOf": [tagged("bank", bank), tagged("card", card)]});
        let stored = json!({"t": "bank", "p": stored});
        let written = written.map_or(json!({"t": "card"}), |it| json!({"t": "card", "p": it}));
        assert_eq!(
            write(&schema, &stored, &written),
            Some((written, vec![pointer.to_owned()]))
        );
    }
    let declared = json!({"oneOf": [tagged("bank", json!({"p": {}})), tagged("card", json!({}))]});
    assert_eq!(
        write(&declared, &json!({"t": "bank", "p": 1}), &json!({"t": "card"})),
        None
    );
}

#[test]
fn fields_stay_with_their_variant() {
    let union = |card, bank| json!({"oneOf": [tagged("card", card), tagged("bank", bank)]});
    let old = parse(&union(json!({}), json!({})));
    let new = parse(&union(
        json!({"note?": {}, "cvv?": {}, "ref?": of("integer")}),
        json!({"note?": {}, "ref?": of("string")}),
    ));
    let stored = br#"{"t":"card","note":1,"cvv":2,"ref":7}"#;
    let (document, displaced) = preserve(&old, &[&new], stored, br#"{"t":"bank"}"#).unwrap();
    let displaced: Vec<_> = displaced.iter().map(|item| item.pointer.as_str()).collect();
    assert_eq!(document, r#"{"t":"bank","note":1}"#);
    assert_eq!(displaced, ["/cvv", "/ref"]);
}
