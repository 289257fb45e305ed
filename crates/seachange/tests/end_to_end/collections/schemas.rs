//! Schemas and JSON Patch, from the request to the module.

use super::*;

const JSON_PATCH: (&str, &str) = ("content-type", "application/json-patch+json");

#[tokio::test(flavor = "multi_thread")]
async fn schema_is_exact_and_reports_annotations() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    let rules = r#"{"schema":{"maximum":18446744073709551617,"pattern":"^(?!\\.)\\p{L}","format":"email"}}"#;
    for _ in 0..2 {
        let changed = node.ok("PUT", "/a", rules).await;
        assert!(
            changed["warnings"][0].as_str().unwrap().contains("/format"),
            "{changed}"
        );
    }
    // The rules stay exact when a client reads them and writes them back.
    let copy = node.ok("GET", "/a", "").await["rules"].to_string();
    node.ok("PUT", "/b", &copy).await;
    for collection in ["a", "b"] {
        for (document, status) in [
            ("18446744073709551617", 201),
            ("18446744073709551618", 422),
            (r#""é""#, 201),
            (r#"".a""#, 422),
            ("null", 201),
        ] {
            let (actual, body) = node.json("POST", &format!("/{collection}/documents"), document).await;
            assert_eq!(actual, status, "{collection} {document}: {body}");
        }
    }
    let remote = format!(r#"{{"schema":{{"$ref":"http://{}/v1/openapi.json"}}}}"#, node.address);
    assert_eq!(node.json("PUT", "/a", &remote).await.1["code"], "document_invalid");
}

#[tokio::test(flavor = "multi_thread")]
async fn recursive_schema_covers_the_deepest_document() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    let definitions = json!({
        "optional": {"anyOf": [{"type": "null"}, {"allOf": [{"$ref": "#/$defs/tree"}]}]},
        "tree": {"type": "object", "properties": {"a": {"$ref": "#/$defs/optional"}}},
    });
    let rules = json!({"schema": {"$ref": "#/$defs/tree", "$defs": definitions}});
    node.ok("PUT", "/trees", &rules.to_string()).await;
    let deep = (0..edge::limits::DOCUMENT_DEPTH_MAX).fold(Value::Null, |inner, _| json!({"a": inner}));
    node.ok("PUT", "/trees/documents/a", &deep.to_string()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn json_patch_is_atomic() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    node.ok("PUT", "/books/documents/a", r#"{"n":1.10,"tags":[]}"#).await;
    let append = r#"{"op":"add","path":"/tags/-","value":1e400}"#;
    for (second, status) in [
        (r#"{"op":"test","path":"/n","value":1.2}"#, 412),
        (r#"{"op":"remove","path":"/none"}"#, 422),
        (r#"{"op":"test","path":"/n","value":1.1}"#, 200),
    ] {
        let patch = format!("[{append},{second}]");
        let response = node.request("PATCH", "/books/documents/a", &[JSON_PATCH], &patch).await;
        assert_eq!(response.status, status, "{response:?}");
    }
    let bulk = format!(r#"{{"writes":[{{"how":"patch","id":"a","document":[{append}]}}]}}"#);
    node.ok("POST", "/books/bulk", &bulk).await;
    let read = node.request("GET", "/books/documents/a", &[], "").await;
    assert_eq!(read.body, r#"{"n":1.10,"tags":[1e400,1e400]}"#);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn data_of_0_2_0_survives_the_new_module() {
    let environment = environment::real::environment();
    let schema = r##"{"schema":{"properties":{"n":{"$id":"n","$ref":"#/$defs/a%20b"}},"$defs":{"a%20b":{"minimum":1}}},
        "indexes":[{"name":"tags","fields":["tags/*"]}]}"##;
    let puts = [("/old", schema), ("/old/documents/a", r#"{"n":1,"tags":["x"]}"#)];
    let cluster = upgraded_from_0_2_0(&environment, &puts).await;
    let node = Node::first(&cluster, &environment);
    let patch = async |value: u32| {
        let patch = json!([{"op": "replace", "path": "/n", "value": value}]).to_string();
        node.request("PATCH", "/old/documents/a", &[JSON_PATCH], &patch)
            .await
            .status
    };
    let count = async |query: &str| node.ok("GET", &format!("/old/count?{query}"), "").await["count"].take();
    assert_eq!(patch(2).await, 415);
    assert_eq!(node.json("PUT", "/new/documents/a", "null").await.0, 422);
    assert_eq!(node.json("GET", "/new", "").await.0, 404);
    assert_eq!(
        count(&format!("filter={}", client::escape(r#"{"tags/*":"x"}"#))).await,
        1
    );
    assert_eq!(count("by=tags&equals=x").await, 0);

    let line = CommandLine::of(&cluster);
    wait_until(&environment, async || line.run(&["level", "raise"]).code == 0).await;
    wait_until(&environment, async || count("by=tags&equals=x").await == 1).await;
    wait_until(&environment, async || patch(2).await == 200).await;
    assert_eq!(patch(0).await, 422);
    node.ok("PUT", "/old", schema).await;
}
