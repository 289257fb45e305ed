//! Rejected requests have no effect and reveal nothing.

mod activity;
mod audit;
mod collections;
mod documents;
mod health;
mod layouts;
mod remainders;
mod routes;
mod takeover;

use std::collections::BTreeMap;

use client::wire::HERE_HEADER;
use client::{Http, HttpRequest, HttpResponse, Options};
use seachange::demo::local_cluster::LocalCluster;
use serde_json::{Value, json};

use crate::binary::{CommandLine, program, start_cluster};
use crate::releases::V0_2_0;
use crate::served::json_of;
use crate::wait::poll;

const ADMIN: &str = "admin";
/// Grants to read and write the collection `books`.
pub const LIBRARIAN: [&str; 3] = [
    "read documents books",
    "send documents write.books",
    "send documents piece.books",
];

/// A cluster that requires credentials, and the tokens of its principals.
pub struct Secured {
    pub cluster: LocalCluster,
    http: Http,
    tokens: BTreeMap<String, String>,
}

impl Secured {
    /// Starts a node and installs the example applications `apps`.
    pub async fn start(flags: &[&str], apps: &[&str]) -> Secured {
        let environment = environment::real::environment();
        let cluster = start_cluster(program(), 1, flags, &environment).await;
        let line = CommandLine::of(&cluster);
        apps.iter().for_each(|name| line.install(name));
        Secured::secure(cluster).await
    }

    /// Starts `nodes` nodes of 0.2.0 with `ledger-1`, and upgrades all but the last one. The cluster stays at level 2.
    async fn start_mixed(nodes: usize) -> Secured {
        let released = V0_2_0.program();
        let cluster = start_cluster(&released, nodes, &[], &environment::real::environment()).await;
        CommandLine::of(&cluster).install("ledger-1");
        let mut secured = Secured::secure(cluster).await;
        for node in 0..nodes - 1 {
            assert!(secured.cluster.stop_node(node).await.unwrap().success());
            secured.cluster.set_program(node, program());
            secured.cluster.restart(node).await.unwrap();
            let has_registered = |level: &Value| level["nodes"][node]["knows"] == machine::LEVEL_MAX.0;
            secured.wait_until("/v1/level", has_registered).await;
        }
        secured
    }

    /// Creates the first administrator, and requires credentials.
    async fn secure(cluster: LocalCluster) -> Secured {
        let environment = environment::real::environment();
        let line = CommandLine::at(cluster.nodes()[0].http().to_owned());
        let data = cluster.nodes()[0].data().display().to_string();
        let node = Secured {
            http: Http::new(environment, Options::new(cluster.addresses())).unwrap(),
            tokens: [(ADMIN.to_owned(), line.ok(&["access", "begin", "--data", &data]))].into(),
            cluster,
        };
        node.admin("PUT", "/v1/access", &json!({"required": true})).await;
        node
    }

    /// Creates a principal with a role of the same name. Without grants, the role must be built in.
    async fn add(&mut self, name: &str, grants: &[&str]) {
        if !grants.is_empty() {
            self.admin("PUT", &format!("/v1/roles/{name}"), &json!({"grants": grants}))
                .await;
        }
        self.add_token(name, &[name]).await;
    }

    async fn add_token(&mut self, name: &str, roles: &[&str]) {
        let created = self
            .admin("POST", "/v1/tokens", &json!({"principal": name, "roles": roles}))
            .await;
        self.tokens
            .insert(name.to_owned(), created["token"].as_str().unwrap().to_owned());
    }

    /// Adds the principal's token to a request. The principal `anonymous` has none.
    fn signed(&self, principal: &str, request: HttpRequest) -> HttpRequest {
        match principal {
            machine::ANONYMOUS => request,
            _ => request.header("authorization", format!("Bearer {}", self.tokens[principal])),
        }
    }

    fn address(&self) -> &str {
        self.cluster.nodes()[0].http()
    }

    async fn send(&self, principal: &str, request: HttpRequest) -> HttpResponse {
        self.send_to(self.address(), principal, request).await
    }

    async fn send_to(&self, address: &str, principal: &str, request: HttpRequest) -> HttpResponse {
        let request = self.signed(principal, request);
        self.http.send_to(address, &request).await.unwrap()
    }

    /// Sends a request that must succeed, as the administrator. A `null` body is omitted.
    pub async fn admin(&self, method: &str, path: &str, body: &Value) -> Value {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let response = self.send(ADMIN, request(method, path, body)).await;
        assert!(response.status < 300, "{method} {path}: {response:?}");
        serde_json::from_slice(&response.body).unwrap_or_default()
    }

    /// Reads from this cluster, even if another one has taken over.
    async fn get(&self, path: &str) -> Value {
        let response = self.send(ADMIN, here(request("GET", path, ""))).await;
        assert_eq!(response.status, 200, "{path}: {response:?}");
        response.json().unwrap()
    }

    /// Repeats a read until it succeeds with a response that `is_expected`.
    async fn wait_until(&self, path: &str, is_expected: impl Fn(&Value) -> bool) {
        poll(&environment::real::environment(), async || {
            let response = self.send(ADMIN, here(request("GET", path, ""))).await;
            let is_done = response.status == 200 && is_expected(&response.json().unwrap());
            is_done.then_some(()).ok_or_else(|| format!("{path}: {response:?}"))
        })
        .await;
    }

    /// Returns the events of the audit stream that record a request of `principal`.
    async fn audit(&self, principal: &str) -> Vec<Value> {
        // A node serves the events that it has. This read makes it catch up first.
        self.get("/v1/streams").await;
        let response = self
            .send(ADMIN, here(request("GET", "/v1/streams/audit?from=0", "")))
            .await;
        assert_eq!(response.status, 200, "{response:?}");
        let events = text(&response);
        let values = events.lines().map(|event| json_of(event)["value"].take());
        values.filter(|value| value["by"] == principal).collect()
    }
}

fn request(method: &str, path: &str, body: impl Into<bytes::Bytes>) -> HttpRequest {
    let mut request = HttpRequest::post(path.to_owned(), body.into());
    request.method = method.parse().unwrap();
    request
}

/// Addresses a request to the cluster that receives it, instead of its successor.
fn here(request: HttpRequest) -> HttpRequest {
    request.header(HERE_HEADER, "1")
}

fn text(response: &HttpResponse) -> String {
    String::from_utf8_lossy(&response.body).into_owned()
}
