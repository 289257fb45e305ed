//! Filters, counts, and indexes over array elements.

use machine::limits::{INDEXED_ELEMENTS_MAX, SCAN_ROWS_MAX};

use super::*;

impl Node {
    /// Returns every page of a list or a count.
    async fn pages(&self, path: &str) -> Vec<Value> {
        let mut pages = vec![self.ok("GET", path, "").await];
        while let Some(next) = pages[pages.len() - 1]["next"].as_str() {
            let page = self.ok("GET", &format!("{path}&cursor={next}"), "").await;
            pages.push(page);
        }
        pages
    }

    async fn ids(&self, path: &str) -> Vec<Value> {
        let pages = self.pages(path).await;
        let documents = pages.iter().flat_map(|page| page["documents"].as_array().unwrap());
        documents.map(|document| document["id"].clone()).collect()
    }
}

fn filter(filter: &Value) -> String {
    format!("filter={}", client::escape(filter.to_string()))
}

#[tokio::test(flavor = "multi_thread")]
async fn filter_and_count_examine_bounded_pages() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    let numbers: Vec<usize> = (0..SCAN_ROWS_MAX + 2).collect();
    for numbers in numbers.chunks(4000) {
        let write = |n: &usize| json!({"how": "create", "id": format!("{n:05}"), "document": {"n": n}});
        let writes = json!({"writes": numbers.iter().map(write).collect::<Vec<_>>()});
        node.ok("POST", "/many/bulk", &writes.to_string()).await;
    }
    let counts = node.pages("/many/count?prefix=").await;
    assert_eq!(
        Vec::from_iter(counts.iter().map(|page| &page["count"])),
        [SCAN_ROWS_MAX, 2]
    );

    let last = filter(&json!({"n": SCAN_ROWS_MAX + 1}));
    let pages = node.pages(&format!("/many/documents?{last}")).await;
    assert_eq!((&pages[0]["documents"], &pages[0]["more"]), (&json!([]), &json!(true)));
    assert_eq!(pages[1]["documents"][0]["document"]["n"], SCAN_ROWS_MAX + 1);

    let some = filter(&json!({"n": {"$in": [1, 2, 3, 600, 900]}}));
    let ids = node
        .ids(&format!("/many/documents?{some}&end=00700&limit=3&reverse=true"))
        .await;
    assert_eq!(ids, ["00600", "00003", "00002", "00001"]);
    let misspelled = node
        .ok(
            "GET",
            &format!("/many/count?end=00009&{}", filter(&json!({"m": 1}))),
            "",
        )
        .await;
    assert!(
        misspelled["warnings"][0].as_str().unwrap().contains("\"m\""),
        "{misspelled}"
    );
    for query in ["filter", "filter=1", &format!("{last}&{some}")] {
        assert_eq!(
            node.json("GET", &format!("/many/count?{query}"), "").await.0,
            400,
            "{query}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn element_index_lists_each_document_once() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    let too_many = json!({"tags": Vec::from_iter(0..=INDEXED_ELEMENTS_MAX)}).to_string();
    node.ok("PUT", "/books/documents/a", &too_many).await;
    node.ok("PUT", "/books/documents/b", r#"{"tags":["y","x"]}"#).await;
    let rules = r#"{"indexes":[{"name":"tags","fields":["tags/*"]}]}"#;
    assert_eq!(node.json("PUT", "/books", rules).await.1["code"], "document_invalid");
    node.ok("PUT", "/books/documents/a", r#"{"tags":["z","y"]}"#).await;
    assert_eq!(node.ok("PUT", "/books", rules).await.get("warnings"), None);
    assert_eq!(
        node.json("PUT", "/books/documents/c", &too_many).await.1["code"],
        "effects_too_large"
    );
    for (query, expected) in [
        ("equals=y", &["a", "b"][..]),
        ("equals=x", &["b"]),
        ("prefix=", &["b", "a"]),
        ("start=y&reverse=true", &["b", "a"]),
    ] {
        assert_eq!(
            node.ids(&format!("/books/documents?by=tags&limit=1&{query}")).await,
            expected,
            "{query}"
        );
    }
    assert_eq!(node.ok("GET", "/books/count?by=tags", "").await["count"], 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_index_warns_about_unmatched_fields() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    let warnings = async |fields: Value| {
        let rules = json!({"indexes": [{"name": "by", "fields": fields}]}).to_string();
        node.ok("PUT", "/people", &rules).await["warnings"].take()
    };
    let empty = warnings(json!(["mail", "address.city"])).await;
    assert!(
        empty[0].as_str().unwrap().contains("address/city") && empty[1].is_null(),
        "{empty}"
    );
    node.ok("PUT", "/people/documents/a", r#"{"address":{"city":"Ulm"},"a.b":1}"#)
        .await;
    let fields = json!(["address/city", "a.b", "mial"]);
    let filled = warnings(fields.clone()).await;
    assert!(
        filled[0].as_str().unwrap().contains("mial") && filled[1].is_null(),
        "{filled}"
    );
    assert_eq!(warnings(fields).await, Value::Null);
}
