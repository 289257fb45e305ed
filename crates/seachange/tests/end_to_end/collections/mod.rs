//! The document store, used over plain HTTP without any application code.

mod command_line;
mod conversions;
mod drops;
mod expiry;
mod input;
mod limits;
mod rejected;
mod request_keys;
mod schemas;
mod search;
mod versions;

use client::{Http, HttpRequest, HttpResponse, Options};
use environment::Environment;
use seachange::demo::local_cluster::LocalCluster;
use serde_json::{Value, json};

use crate::binary::{CommandLine, cluster, program, start_cluster};
use crate::releases::V0_2_0;
use crate::wait::wait_until;

/// Starts a node of 0.2.0, sends it a `PUT` for each path under `/v1/collections`, and restarts it with the current binary.
/// It is then at level 2.
pub async fn upgraded_from_0_2_0(environment: &Environment, puts: &[(&str, &str)]) -> LocalCluster {
    let mut cluster = start_cluster(&V0_2_0.program(), 1, &[], environment).await;
    let node = Node::first(&cluster, environment);
    for (path, body) in puts {
        node.ok("PUT", path, body).await;
    }
    assert!(cluster.stop_node(0).await.unwrap().success());
    cluster.set_program(0, program());
    cluster.restart(0).await.unwrap();
    cluster.settled().await.unwrap();
    cluster
}

/// An HTTP client for one node of a cluster.
struct Node {
    http: Http,
    address: String,
}

impl Node {
    fn first(cluster: &LocalCluster, environment: &Environment) -> Node {
        Node {
            http: Http::new(environment.clone(), Options::new(cluster.addresses())).unwrap(),
            address: cluster.addresses()[0].clone(),
        }
    }

    /// Sends a request that must succeed, and returns the body.
    async fn ok(&self, method: &str, path: &str, body: &str) -> Value {
        let (status, body) = self.json(method, path, body).await;
        assert!(matches!(status, 200 | 201 | 204), "{method} {path}: {status} {body}");
        body
    }

    async fn request(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> HttpResponse {
        let mut request = HttpRequest::post(format!("/v1/collections{path}"), body.to_owned());
        request.method = method.parse().unwrap();
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        self.http.send_to(&self.address, &request).await.unwrap()
    }

    /// Sends a request, and returns the status and the JSON body.
    async fn json(&self, method: &str, path: &str, body: &str) -> (u16, Value) {
        let response = self.request(method, path, &[], body).await;
        (
            response.status,
            serde_json::from_slice(&response.body).unwrap_or_default(),
        )
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn documents_work_without_setup() {
    let (cluster, environment) = cluster(3).await;
    let addresses = cluster.addresses();
    let leader = cluster.leader().await.unwrap();
    let at = |position: usize| {
        let options = Options::new(addresses.clone());
        Node {
            http: Http::new(environment.clone(), options).unwrap(),
            address: addresses[position].clone(),
        }
    };
    // A follower installs the application, creates the collection, and writes.
    let node = at((leader + 1) % 3);
    let dune = r#"{"title":"Dune", "author":"Frank Herbert", "price":9.990}"#;
    let first = node.request("PUT", "/books/documents/dune", &[], dune).await;
    assert_eq!(first.status, 201, "{first:?}");
    let state = first.headers["etag"].to_str().unwrap().to_owned();
    let other = at((leader + 2) % 3);
    let read = other.request("GET", "/books/documents/dune", &[], "").await;
    assert_eq!((read.status, &read.body[..]), (200, dune.as_bytes()));
    assert_eq!(read.headers["etag"], state);
    let unchanged = other
        .request("GET", "/books/documents/dune", &[("if-none-match", &state)], "")
        .await;
    assert_eq!(unchanged.status, 304);

    let patch = [
        ("if-match", state.as_str()),
        ("content-type", "application/merge-patch+json"),
    ];
    let patched = node
        .request("PATCH", "/books/documents/dune", &patch, r#"{"year":1965}"#)
        .await;
    assert_eq!(patched.status, 200, "{patched:?}");
    let late = node
        .request("PATCH", "/books/documents/dune", &patch, r#"{"year":1966}"#)
        .await;
    assert_eq!(late.status, 412, "{late:?}");
    let again = node
        .request("PUT", "/books/documents/dune", &[("if-none-match", "*")], "{}")
        .await;
    assert_eq!(again.status, 412, "{again:?}");

    let more = json!({"writes": [
        {"how": "create", "id": "emma", "document": {"title": "Emma", "author": "Jane Austen"}},
        {"how": "create", "id": "mansfield", "document": {"title": "Mansfield Park", "author": "Jane Austen"}}
    ]});
    assert_eq!(node.json("POST", "/books/bulk", &more.to_string()).await.0, 200);
    let rules = json!({"indexes": [{"name": "author", "fields": ["author"]}], "versions": 2, "schema": {"required": ["title"]}});
    let (status, changed) = node.json("PUT", "/books", &rules.to_string()).await;
    assert_eq!((status, &changed["done"]), (200, &json!(true)), "{changed}");
    let (_, found) = other
        .json(
            "GET",
            "/books/documents?by=author&equals=Jane%20Austen&reverse=true",
            "",
        )
        .await;
    let ids: Vec<&Value> = found["documents"]
        .as_array()
        .unwrap()
        .iter()
        .map(|found| &found["id"])
        .collect();
    assert_eq!(ids, ["mansfield", "emma"]);
    let (status, refused) = node.json("POST", "/books/documents", r#"{"name":"x"}"#).await;
    assert_eq!(
        (status, &refused["code"]),
        (422, &json!("document_invalid")),
        "{refused}"
    );

    assert_eq!(
        node.json("PUT", "/books/documents/emma", r#"{"title":"Emma 2"}"#)
            .await
            .0,
        200
    );
    let (_, versions) = other.json("GET", "/books/documents/emma/versions", "").await;
    assert_eq!(versions["documents"][1]["document"]["title"], "Emma", "{versions}");
    assert_eq!(
        other.json("GET", "/books/documents/emma?version=1", "").await.1["title"],
        "Emma"
    );
    assert_eq!(node.json("DELETE", "/nowhere/documents/emma", "").await.0, 404);
    assert_eq!(
        node.request("DELETE", "/books/documents/emma", &[], "").await.status,
        204
    );
    assert_eq!(other.json("GET", "/books/documents/emma", "").await.0, 404);

    // Rules that the existing documents violate are rejected, and do not block later changes.
    let equal = json!({"indexes": [{"name": "year", "fields": ["kind"], "unique": true}]});
    for id in ["x", "y"] {
        let path = format!("/books/documents/{id}");
        assert_eq!(node.json("PUT", &path, r#"{"title":"X","kind":"novel"}"#).await.0, 201);
    }
    let (status, refused) = node.json("PUT", "/books", &equal.to_string()).await;
    assert_eq!(
        (status, &refused["code"]),
        (409, &json!("document_duplicate")),
        "{refused}"
    );
    let (status, refused) = node.json("PUT", "/books", r#"{"schema":{"required":["year"]}}"#).await;
    assert_eq!(
        (status, &refused["code"]),
        (422, &json!("document_invalid")),
        "{refused}"
    );
    assert_eq!(node.json("PUT", "/cars", "").await.0, 200);
    let (_, all) = other.json("GET", "", "").await;
    assert_eq!(all["collections"].as_array().unwrap().len(), 2, "{all}");
    assert_eq!(node.json("DELETE", "/cars", "").await.0, 200);
    assert_eq!(node.json("GET", "/cars", "").await.0, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn binary_documents_are_stored_up_to_limit() {
    use client::wire::limits::BLOB_BYTES_MAX;

    let (cluster, environment) = cluster(1).await;
    let node = Node {
        http: Http::new(environment, Options::new(cluster.addresses())).unwrap(),
        address: cluster.addresses()[0].clone(),
    };
    let ask = async |method: &str, path: &str, media: &str, body: Vec<u8>| {
        let mut request = HttpRequest::post(format!("/v1/collections/files/documents{path}"), body);
        request.method = method.parse().unwrap();
        node.http
            .send_to(&node.address, &request.header("content-type", media))
            .await
            .unwrap()
    };
    // The data starts with the gzip magic bytes, but must not be decompressed.
    let mut whole: Vec<u8> = (0..BLOB_BYTES_MAX)
        .map(|position| u8::try_from(position % 251).unwrap())
        .collect();
    whole[..2].copy_from_slice(&[0x1f, 0x8b]);
    let written = ask("PUT", "/photo", "image/png", whole.clone()).await;
    assert_eq!(written.status, 201, "{written:?}");
    let read = ask("GET", "/photo", "text/plain", Vec::new()).await;
    assert_eq!(
        (read.status, &read.headers["content-type"]),
        (200, &"image/png".parse().unwrap())
    );
    assert!(read.body == whole, "{} bytes", read.body.len());
    // A request that is sent twice in a session is applied once.
    let session = node
        .http
        .send_to(&node.address, &HttpRequest::post("/v1/sessions", ""))
        .await
        .unwrap();
    let session: Value = serde_json::from_slice(&session.body).unwrap();
    let twice = [(); 2].map(|()| {
        let request = HttpRequest::post("/v1/collections/files/documents", &b"\x00once"[..]);
        let request = request
            .header("content-type", "audio/ogg")
            .header("seachange-sequence", "1");
        request.header("seachange-session", session["session"].to_string())
    });
    let [first, again] = [
        node.http.send_to(&node.address, &twice[0]).await,
        node.http.send_to(&node.address, &twice[1]).await,
    ];
    let [first, again] = [first.unwrap(), again.unwrap()];
    assert_eq!((first.status, &first.body), (201, &again.body), "{first:?} {again:?}");
    let id: Value = serde_json::from_slice(&first.body).unwrap();
    let path = format!("/{}", id["id"].as_str().unwrap());
    assert_eq!(ask("GET", &path, "text/plain", Vec::new()).await.body, &b"\x00once"[..]);
    assert_eq!(ask("DELETE", &path, "text/plain", Vec::new()).await.status, 204);
    assert_eq!(
        ask("PUT", "/form", "multipart/form-data; boundary=x", b"--x".to_vec())
            .await
            .status,
        415
    );
    whole.push(0);
    assert_eq!(ask("PUT", "/photo", "image/png", whole).await.status, 413);
    let listed = node.json("GET", "/files/documents", "").await.1;
    assert_eq!(
        listed["documents"][0]["value"],
        json!({"media": "image/png", "bytes": BLOB_BYTES_MAX})
    );
    assert_eq!(
        ask("PATCH", "/photo", "application/json", b"{}".to_vec()).await.status,
        422
    );
    assert_eq!(ask("DELETE", "/photo", "text/plain", Vec::new()).await.status, 204);
    let line = CommandLine::of(&cluster);
    assert_eq!(line.ok(&["scan", "documents", "pieces"]), "");

    // The CLI also sends and prints bytes unmodified.
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), b"\x01a\x00\x00\x00\x00bytes \xff\n").unwrap();
    line.ok(&["send", "documents", "piece", "--bytes", file.path().to_str().unwrap()]);
    let raw = std::process::Command::new(crate::binary::program())
        .args([
            "get",
            "documents",
            "pieces",
            "a/00000000",
            "--raw",
            "--at",
            &node.address,
        ])
        .output()
        .unwrap();
    assert_eq!(raw.stdout, b"bytes \xff\n");
    std::fs::write(file.path(), vec![0; (1 << 20) + 1]).unwrap();
    let large = line.fails(
        1,
        &["send", "documents", "piece", "--bytes", file.path().to_str().unwrap()],
    );
    assert!(large.contains("1048576 bytes"), "{large}");
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_application_named_documents_is_not_replaced() {
    let (cluster, environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let directory = tempfile::tempdir().unwrap();
    let counter = crate::binary::app("counter-wat");
    let manifest = std::fs::read_to_string(counter.join("manifest.toml")).unwrap();
    let manifest = manifest.replace("application = \"counter\"", "application = \"documents\"");
    let manifest = manifest.replace("counter.counted", "documents.counted");
    assert!(manifest.contains("\"documents\""), "{manifest}");
    std::fs::write(directory.path().join("manifest.toml"), manifest).unwrap();
    std::fs::copy(counter.join("counter.wasm"), directory.path().join("counter.wasm")).unwrap();
    line.ok(&["app", "install", &directory.path().display().to_string()]);
    let node = Node {
        http: Http::new(environment, Options::new(cluster.addresses())).unwrap(),
        address: cluster.addresses()[0].clone(),
    };
    let (status, refused) = node.json("PUT", "/books/documents/a", "{}").await;
    assert_eq!((status, &refused["code"]), (409, &json!("change_refused")), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn permanent_drop_deletes_versions_and_files() {
    let (cluster, environment) = cluster(1).await;
    let node = Node {
        http: Http::new(environment, Options::new(cluster.addresses())).unwrap(),
        address: cluster.addresses()[0].clone(),
    };
    assert_eq!(node.json("PUT", "/secret", r#"{"versions": 5}"#).await.0, 200);
    for iban in ["DE1", "DE2"] {
        let document = json!({"iban": iban}).to_string();
        assert!(node.json("PUT", "/secret/documents/x", &document).await.0 < 300);
    }
    let file = HttpRequest::put("/v1/collections/secret/documents/file", &b"\x00secret"[..]);
    let file = file.header("content-type", "image/png");
    assert_eq!(node.http.send_to(&node.address, &file).await.unwrap().status, 201);
    assert_eq!(node.json("DELETE", "/secret?for_good=true", "").await.0, 200);
    let line = CommandLine::of(&cluster);
    for table in ["history", "pieces"] {
        assert_eq!(line.ok(&["scan", "documents", table]), "");
    }
    assert_eq!(node.json("PUT", "/secret", "").await.0, 200);
    assert_eq!(node.json("GET", "/secret/documents/x?version=1", "").await.0, 404);
}
