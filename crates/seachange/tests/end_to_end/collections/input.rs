//! Rules that must hold for every way in which input reaches a collection.

use client::Admin;
use client::wire::{Code, Watched};

use super::*;

impl Node {
    /// Sends a command to the module directly, and returns the response.
    async fn command(&self, name: &str, payload: String) -> Value {
        let request = HttpRequest::post(format!("/v1/apps/documents/commands/{name}"), payload);
        serde_json::from_slice(&self.http.send_to(&self.address, &request).await.unwrap().body).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_commands_cannot_bypass_rules() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    let write = r#"{"writes":[{"collection":"books","how":"create","document":{"n":1,"n":2}}]}"#;
    for (rules, outcome) in [
        (r#"{"indexes":[{"name":"n","fields":["n"]}]}"#, "refused"),
        ("{}", "applied"),
    ] {
        // Release 0.2.0 ignored unknown parameters on this route.
        node.ok("PUT", "/books?x=1", rules).await;
        assert_eq!(
            node.command("write", write.to_owned()).await["outcome"],
            outcome,
            "{rules}"
        );
    }
    for command in ["extend_versions", "recompute_expiry", "clear_dropped"] {
        let payload = json!({"collection": "books", "timer": "t", "shorten": true});
        let response = node.command(command, payload.to_string()).await;
        assert_eq!(response["code"], Code::PermissionDenied.to_string(), "{response}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn json_routes_reject_other_media_types() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    let description: Value = node.http.get_json("/v1/openapi.json").await.unwrap();
    let mut accepting = Vec::new();
    let mut checked = 0;
    for (template, operations) in description["paths"].as_object().unwrap() {
        // A document can be a file of any type, and access recovery first requires the data directory's secret.
        if template.contains("/documents") || template == "/v1/access/recover" {
            continue;
        }
        // Release 0.2.0 accepted any media type on these routes.
        if template.contains("/consumers/") || ["/trim", "/reopen", "/force"].iter().any(|it| template.ends_with(it)) {
            continue;
        }
        let fill = |part| match part {
            "{step}" => "abort",
            "{name}" => "scan-seconds",
            "{change}" | "{entry}" | "{migration}" | "{takeover}" => "1",
            _ if str::starts_with(part, '{') => "a",
            _ => part,
        };
        let path = template.split('/').map(fill).collect::<Vec<_>>().join("/");
        for (method, operation) in operations.as_object().unwrap() {
            if operation.pointer("/requestBody/content/application~1json").is_none() {
                continue;
            }
            let mut request = HttpRequest::post(path.clone(), "{}").header("content-type", "application/xml");
            request.method = method.to_uppercase().parse().unwrap();
            let status = node.http.send_to(&node.address, &request).await.unwrap().status;
            accepting.extend((status != 415).then(|| format!("{method} {template}: {status}")));
            checked += 1;
        }
    }
    assert!(checked > 20 && accepting.is_empty(), "{checked} routes: {accepting:#?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn watch_parses_deepest_stored_schema() {
    let environment = environment::real::environment();
    let schema = format!("{}true{}", r#"{"not":"#.repeat(123), "}".repeat(123));
    let rules = format!(r#"{{"schema":{schema}}}"#);
    let cluster = upgraded_from_0_2_0(&environment, &[("/deep", &rules)]).await;
    let mut watch = Admin::new(environment, Options::new(cluster.addresses()))
        .unwrap()
        .watch();
    let application = loop {
        if let Watched::Application { application } = watch.next().await.unwrap().watched {
            break application;
        }
    };
    let config = &application.versions.last().unwrap().config;
    assert_eq!(config["deep"]["schema"].to_string(), schema);
}
