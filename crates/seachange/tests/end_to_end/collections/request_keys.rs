//! Writes with an `Idempotency-Key`.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn keyed_writes_are_applied_once() {
    let (cluster, environment) = cluster(3).await;
    let mut node = Node::first(&cluster, &environment);
    for media in ["application/json", "image/png"] {
        let (headers, mut responses) = ([("content-type", media), ("idempotency-key", media)], Vec::new());
        for address in cluster.addresses() {
            node.address = address;
            let response = node.request("POST", "/orders/documents", &headers, "{}").await;
            responses.push((response.status, response.body));
            let other = node.request("POST", "/orders/documents", &headers, "[]").await;
            assert_eq!(
                (other.status, other.json::<Value>().unwrap()["reason"].take()),
                (422, json!("idempotency_key_reused"))
            );
        }
        assert_eq!(responses, vec![(201, responses[0].1.clone()); 3]);
    }
    let listed = node.json("GET", "/orders/documents", "").await.1;
    assert_eq!(listed["documents"].as_array().unwrap().len(), 2);
    node.ok("DELETE", "/orders", "").await;
    let retry = node
        .request(
            "POST",
            "/orders/documents",
            &[("idempotency-key", "application/json")],
            "{}",
        )
        .await;
    assert_eq!((retry.status, node.json("GET", "/orders", "").await.0), (201, 404));

    let admin = client::Admin::new(environment, client::Options::new(cluster.addresses())).unwrap();
    admin.change_setting("idempotency-key-bytes", Some(1)).await.unwrap();
    let full = node
        .request("POST", "/orders/documents", &[("idempotency-key", "new")], "{}")
        .await;
    assert_eq!(full.json::<Value>().unwrap()["reason"], "idempotency_keys_full");
    assert_eq!((full.status, node.json("GET", "/orders", "").await.0), (503, 404));
}

#[tokio::test(flavor = "multi_thread")]
async fn uncopied_keys_are_reported() {
    let ((source, environment), (target, _)) = tokio::join!(cluster(1), cluster(1));
    let (line, from) = (crate::binary::CommandLine::of(&target), source.addresses().remove(0));
    let write = async |cluster, headers: &[(&str, &str)]| {
        let node = Node::first(cluster, &environment);
        node.request("POST", "/orders/documents", headers, "{}").await.status
    };
    let (copy, keyed) = (
        ["migrate", "start", "--from", &from, "--app", "documents"],
        [("idempotency-key", "a")],
    );
    for (headers, warns) in [(&[][..], false), (&keyed, true)] {
        assert_eq!(write(&source, headers).await, 201);
        let copied = line.run(&copy);
        assert_eq!(
            (copied.code, copied.err.contains("idempotency keys")),
            (0, warns),
            "{}",
            copied.err
        );
    }

    let following = line.json(&[&copy[..], &["--follow"]].concat())["id"].to_string();
    line.ok(&["migrate", "stop", &following]);
    assert_eq!(write(&target, &keyed).await, 503);
    crate::binary::assert_mentions(&line.run(&["status"]).out, &["migration of documents"]);
}
