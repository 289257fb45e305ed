//! Changes of rules by a principal that cannot read the documents, and file chunks at level 2.

use client::{Http, Options};
use serde_json::{Value, json};

use super::{ADMIN, Secured, request, text};
use crate::binary::CommandLine;
use crate::collections::upgraded_from_0_2_0;

const PAY: &str = "/v1/collections/pay";

#[tokio::test(flavor = "multi_thread")]
async fn rule_changes_reveal_no_documents() {
    let mut node = Secured::start(&[], &[]).await;
    node.add("deployer", &["change documents"]).await;
    let write = |id| json!({"how": "create", "id": format!("classified-{id}"), "document": {"iban": "classified"}});
    let writes = json!({"writes": (0..38).map(write).collect::<Vec<_>>()});
    node.admin("POST", &format!("{PAY}/bulk"), &writes).await;
    let put = async |principal, query: &str, rules: &Value| {
        let response = node
            .send(principal, request("PUT", &format!("{PAY}{query}"), rules.to_string()))
            .await;
        (response.status, response.json::<Value>().unwrap())
    };
    let reveals = |text: &Value| {
        let text = text.as_str().unwrap();
        text.contains("classified") || text.contains(|character: char| character.is_ascii_digit())
    };
    let days = |count: u64| json!({"expire_after_ms": count * 86_400_000});
    let unique = json!({"indexes": [{"name": "iban", "fields": ["iban"], "unique": true}]});
    for (rules, status) in [(json!({"schema": false}), 422), (unique, 409), (days(2), 409)] {
        for (principal, may_read) in [("deployer", false), (ADMIN, true)] {
            let (actual, problem) = put(principal, "", &rules).await;
            assert_eq!((actual, reveals(&problem["detail"])), (status, may_read), "{problem}");
        }
    }
    // The pattern backtracks exponentially on this string.
    let dense = json!("a".repeat(64) + "!");
    node.admin("PUT", &format!("{PAY}/documents/a-classified"), &dense)
        .await;
    for (principal, may_read) in [("deployer", false), (ADMIN, true)] {
        let (_, problem) = put(principal, "", &json!({"schema": {"pattern": "^(a|aa?)+$"}})).await;
        let actual = (&problem["code"], reveals(&problem["detail"]));
        assert_eq!(actual, (&json!("fuel_exhausted"), may_read), "{problem}");
    }
    let (status, changed) = put("deployer", "?shorten_expiry=true", &days(2)).await;
    assert_eq!((status, changed.get("expiry")), (200, None), "{changed}");

    node.admin("DELETE", PAY, &Value::Null).await;
    let (status, changed) = put("deployer", "", &days(1)).await;
    assert_eq!(
        (status, changed.get("expiry"), reveals(&changed["warnings"][0])),
        (200, None, false)
    );
}

/// At level 2, apply checks only the name of a command, so the HTTP server must check whose file a chunk belongs to.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn batched_chunks_need_write_at_level_2() {
    let environment = environment::real::environment();
    let cluster = upgraded_from_0_2_0(&environment, &[("/pay", "")]).await;
    let data = cluster.nodes()[0].data().display().to_string();
    let token = CommandLine::of(&cluster).ok(&["access", "begin", "--data", &data]);
    let mut node = Secured {
        http: Http::new(environment, Options::new(cluster.addresses())).unwrap(),
        tokens: [(ADMIN.to_owned(), token)].into(),
        cluster,
    };
    node.admin("PUT", "/v1/access", &json!({"required": true})).await;
    node.add("uploader", &["send documents piece"]).await;
    node.add("writer", &["send documents piece", "send documents write"])
        .await;
    assert_eq!(node.get("/v1/level").await["level"], 2);

    // A JSON string is a valid chunk: its opening quote is the length, 34, of the upload's name.
    let line = json!({"command": "piece", "payload": format!("pay.{:030}0000bytes", 1)}).to_string();
    for (principal, status, chunks) in [("uploader", 403, 0), ("writer", 200, 1)] {
        let batch = request("POST", "/v1/apps/documents/commands", line.clone());
        let response = node
            .send(principal, batch.header("content-type", "application/x-ndjson"))
            .await;
        assert_eq!(response.status, status, "{principal}: {}", text(&response));
        let stored = node.get("/v1/apps/documents/tables/pieces/rows").await;
        assert_eq!(stored["rows"].as_array().unwrap().len(), chunks, "{principal}");
    }
}
