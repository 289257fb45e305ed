use super::*;

fn validate(schema: &str, document: &str) -> String {
    let schema = parse(schema).unwrap();
    Validator::new(&schema).validate(document).err().unwrap_or_default()
}

fn warnings(schema: &str) -> Result<Vec<String>, String> {
    check(&parse(schema).unwrap()).map_err(|refusal| String::from_utf8_lossy(refusal.as_bytes()).into_owned())
}

/// Checks lines of the form `SCHEMA | valid document | invalid document | message`.
fn check_cases(cases: &str) {
    for case in cases.lines() {
        let [schema, valid, invalid, message] = case.trim().split(" | ").collect::<Vec<_>>()[..] else {
            panic!("{case}");
        };
        assert!(warnings(schema).is_ok(), "{schema}: {:?}", warnings(schema));
        assert_eq!(
            [validate(schema, valid), validate(schema, invalid)],
            ["", message],
            "{schema}"
        );
    }
}

#[test]
fn assertions_report_their_violation() {
    check_cases(
        r#"{"type":["integer","null"]} | 1999.0 | 1999.5 | the document must be of type ["integer","null"]
        {"enum":["a",{"b":[1],"c":2}]} | {"c":2,"b":[1.0]} | {"b":[1]} | the document must be one of ["a",{"b":[1],"c":2}]
        {"maxLength":2.0} | "é\ud83d\ude00" | "abc" | the document must have at most 2.0 characters
        {"minItems":1,"uniqueItems":true} | [1,"1",[1]] | [1,2,1.0] | the document must not contain duplicate items
        {"required":["a/b"]} | {"a/b":null} | {} | /a~1b is required
        {"dependentRequired":{"a":["b"]}} | {"b":1} | {"a":1} | /b is required
        {"maxProperties":0} | null | {"a":1} | the document must have at most 0 properties"#,
    );
}

#[test]
fn numbers_are_exact() {
    check_cases(
        r#"{"maximum":0.1} | 1e-1 | 0.10000000000000000001 | the document must be at most 0.1
        {"exclusiveMinimum":9007199254740992} | 9007199254740993 | 9007199254740992.0 | the document must be greater than 9007199254740992
        {"multipleOf":0.01} | 19.99 | 19.991 | the document must be a multiple of 0.01
        {"type":"integer"} | 1e400 | 1.0000000000000000001 | the document must be of type "integer"
        {"const":1e20,"x-exact-numbers":{"/const":"100000000000000000001"}} | 100000000000000000001 | 1e20 | the document must be 100000000000000000001"#,
    );
}

#[test]
fn applicators_locate_their_violation() {
    check_cases(
        r#"{"prefixItems":[{"type":"string"}],"items":false} | ["a"] | ["a",1] | /1 is not allowed by the schema
        {"contains":{"const":1},"maxContains":1} | [1,2] | [1,1] | the document must have at most 1 items that match `contains`
        {"patternProperties":{"^x-":true},"additionalProperties":false} | {"x-a":1} | {"a":1} | /a is not allowed by the schema
        {"propertyNames":{"maxLength":1}} | {"a":1} | {"ab":1} | /ab has a name that does not match the schema {"maxLength":1}
        {"if":{"minimum":5},"then":{"maximum":6},"else":{"const":0}} | 0 | 7 | the document must be at most 6
        {"dependentSchemas":{"a":{"not":{}}}} | {} | {"a":1} | the document must not match the schema {}
        {"oneOf":[{"minimum":1},{"maximum":2}]} | 3 | 2 | the document must match only one of the schemas [{"minimum":1},{"maximum":2}]
        {"anyOf":[{"type":"null"},{"type":"string","minLength":1}]} | null | "" | the document must have at least 1 characters
        {"oneOf":[{"properties":{"k":{"const":1}},"required":["a"]},{"properties":{"k":{"const":2}},"required":["b"]}]} | {"k":1,"a":0} | {"k":2} | /b is required"#,
    );
}

#[test]
fn only_successful_subschemas_evaluate() {
    check_cases(
        r#"{"anyOf":[true,{"properties":{"a":{"const":1}}}],"unevaluatedProperties":false} | {"a":1} | {"a":2} | /a is not allowed by the schema
        {"allOf":[{"prefixItems":[true]},{"unevaluatedItems":false}]} | [] | [1] | /0 is not allowed by the schema
        {"contains":{"const":1},"unevaluatedItems":{"const":2}} | [2,1] | [1,3] | /1 must be 2"#,
    );
}

#[test]
fn patterns_follow_ecma_262() {
    check_cases(
        r#"{"pattern":"^\\d$"} | "1" | "٣" | the document must match the pattern "^\\d$"
        {"pattern":"^a$"} | "a" | "a\n" | the document must match the pattern "^a$"
        {"pattern":"^(?!\\.)\\p{L}"} | "é" | ".a" | the document must match the pattern "^(?!\\.)\\p{L}"
        {"pattern":"a\\-\\_"} | "xa-_" | "a" | the document must match the pattern "a\\-\\_""#,
    );
}

#[test]
fn references_resolve_within_the_schema() {
    check_cases(
        r##"{"$ref":"#/$defs/a%20b","$defs":{"a b":{"const":1}}} | 1 | 2 | the document must be 1
        {"$id":"https://a.invalid/x/","$ref":"../y#z","$defs":{"a":{"$id":"/y","$defs":{"b":{"$anchor":"z","const":1}}}}} | 1 | 2 | the document must be 1
        {"$ref":"list","$defs":{"a":{"$dynamicAnchor":"item","const":1},"b":{"$id":"list","$dynamicAnchor":"item","items":{"$dynamicRef":"#item"}}}} | [1] | [2] | /0 must be 1
        {"$ref":"https://json-schema.org/draft/2020-12/schema"} | {"not":{}} | {"not":{"minLength":-1}} | /not/minLength must be at least 0"##,
    );
    let deep = "[".repeat(100) + &"]".repeat(100);
    assert_eq!(validate(r##"{"type":"array","items":{"$ref":"#"}}"##, &deep), "");
}

#[test]
fn schemas_of_0_2_0_keep_their_meaning() {
    for schema in [
        r##"{"$ref":"#/$defs/a%20b","$defs":{"a%20b":{"const":"a"}}}"##,
        r##"{"allOf":[{"$id":"inner","$ref":"#/$defs/a"}],"$defs":{"a":{"const":"a"}}}"##,
        r##"{"$ref":"#/default","default":{"const":"a"}}"##,
        r#"{"$schema":"https://a.invalid/","$id":5,"minLength":0.5,"maxItems":-1}"#,
    ] {
        assert_eq!(validate(schema, r#""a""#), "", "{schema}");
        assert_ne!(validate(schema, r#""""#), "", "{schema}");
    }
}

#[test]
fn stored_cycles_keep_their_meaning() {
    let endless = r##"{"anyOf":[{"const":1},{"$ref":"#/$defs/a"}],"$defs":{"a":{"$ref":"#/$defs/a"}}}"##;
    assert_eq!(validate(endless, "1"), "");
    assert_eq!(
        validate(endless, "2"),
        r##"the document must match one of the schemas [{"const":1},{"$ref":"#/$defs/a"}]"##
    );
    let nested = r##"{"type":"object","properties":{"x":{"$id":"x","$ref":"#"}}}"##;
    assert_eq!(validate(nested, r#"{"x":{"x":{}}}"#), "");
    assert_eq!(validate(nested, r#"{"x":1}"#), r#"/x must be of type "object""#);
}

#[test]
fn rounded_numbers_match_their_originals() {
    for (schema, valid, invalid) in [
        (r#"{"enum":[1e20]}"#, "100000000000000000001", "100000000000001000000"),
        (r#"{"maximum":1e20}"#, "100000000000000000001", "100000000000001000000"),
        (
            r#"{"const":{"a":[1e20]}}"#,
            r#"{"a":[100000000000000000001]}"#,
            r#"{"b":[1e20]}"#,
        ),
        (
            r#"{"maximum":1e20,"x-exact-numbers":{"/maximum":"1e20"}}"#,
            "1e20",
            "100000000000000000001",
        ),
    ] {
        assert_eq!(validate(schema, valid), "", "{schema}");
        assert_ne!(validate(schema, invalid), "", "{schema}");
    }
}

#[test]
fn new_cycles_are_refused() {
    for schema in [
        r##"{"not":{"$ref":"#"}}"##,
        r##"{"if":{"$dynamicRef":"#"}}"##,
        r##"{"items":{"$ref":"#/$defs/a"},"$defs":{"a":{"oneOf":[{"$ref":"#/items"}]}}}"##,
    ] {
        assert!(warnings(schema).unwrap_err().contains("cycle"), "{schema}");
    }
    let shared = r##"{"allOf":[{"$ref":"#/$defs/a"},{"$ref":"#/$defs/a"}],"$defs":{"a":{"items":{"$ref":"#"}}}}"##;
    assert_eq!(warnings(shared), Ok(Vec::new()));
}

#[test]
fn invalid_or_remote_schema_is_refused() {
    for (schema, fact) in [
        (r#"{"$ref":"other.json"}"#, "never fetched"),
        (r#"{"not":{"$dynamicRef":"https://a.invalid/b#c"}}"#, "never fetched"),
        (r#"{"$schema":"https://a.invalid/meta"}"#, "never fetched"),
        (r##"{"$ref":"#/default","default":{"type":"text"}}"##, "type must be"),
        (r#"{"properties":{"a":{"pattern":"("}}}"#, "/properties/a"),
        (r#"{"patternProperties":{"a\\Z":true}}"#, "ECMA-262"),
        (r#"{"pattern":"[[:alpha:]]"}"#, "ECMA-262"),
        (r#"{"required":"title"}"#, "array of strings"),
        (r#"{"items":[{}]}"#, "prefixItems"),
        (r#"{"anyOf":[]}"#, "non-empty"),
        (r#"{"maxLength":"5"}"#, "integer"),
        (r#"{"multipleOf":0}"#, "positive"),
        ("7", "an object or a boolean"),
    ] {
        let refusal = warnings(schema).unwrap_err();
        assert!(
            refusal.contains("invalid_schema") && refusal.contains(fact),
            "{refusal}"
        );
    }
}

#[test]
fn unenforced_keywords_cause_warnings() {
    let found = warnings(r#"{"properties":{"mail":{"format":"email"},"format":{}},"requried":[],"x-mine":1}"#);
    let expected = [
        "format is an annotation, so values are not checked against it (/properties/mail/format)",
        "unknown keywords are ignored (/requried)",
    ];
    assert_eq!(found.unwrap(), expected);
    assert_eq!(validate(r#"{"format":"email"}"#, r#""none""#), "");
}
