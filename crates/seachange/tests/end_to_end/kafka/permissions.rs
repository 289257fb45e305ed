//! Per-collection write grants also apply to Kafka records that are commands.

use machine::kafka::Code;
use serde_json::{Value, json};

use super::{Connection, PORT, batch_of};
use crate::permissions::{LIBRARIAN, Secured};

#[tokio::test(flavor = "multi_thread")]
async fn records_respect_collection_grants() {
    let node = Secured::start(&PORT, &[]).await;
    for collection in ["books", "pay"] {
        node.admin("PUT", &format!("/v1/collections/{collection}"), &Value::Null)
            .await;
    }
    node.admin("PUT", "/v1/roles/librarian", &json!({"grants": LIBRARIAN}))
        .await;
    node.admin("PUT", "/v1/roles/librarian/holders/anonymous", &Value::Null)
        .await;
    let mut leader = Connection::to_leader(&node.cluster).await;
    let [books, pay] = ["books", "pay"]
        .map(|name| json!({"writes": [{"collection": name, "how": "create", "document": {}}]}).to_string());
    let records = [("write", books.as_str()), ("write", pay.as_str())];
    for (count, code) in [(2, Code::TOPIC_AUTHORIZATION_FAILED), (1, Code::NONE)] {
        let batch = batch_of(&records[..count], 5, None);
        assert_eq!(leader.produce("documents.commands.in", batch).await.code, code);
    }
    for (collection, count) in [("books", 1), ("pay", 0)] {
        let path = format!("/v1/collections/{collection}/documents");
        let list = node.admin("GET", &path, &Value::Null).await;
        assert_eq!(list["documents"].as_array().unwrap().len(), count, "{collection}");
    }
}
