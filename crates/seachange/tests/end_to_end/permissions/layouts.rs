//! Reads in the layout of the previous version.

use super::*;
use crate::binary::{app, assert_mentions, cluster};

#[tokio::test(flavor = "multi_thread")]
async fn old_layout_needs_its_source_tables() {
    let (cluster, _) = cluster(2).await;
    let line = CommandLine::of(&cluster);
    line.install("resources-1");
    line.ok(&[
        "send",
        "resources",
        "import",
        r#"[{"id": "a", "kind": "server", "properties": {"zone": "east"}}]"#,
    ]);
    line.ok(&["app", "upgrade", "resources", &app("resources-2").display().to_string()]);
    let finalize = format!("/v1/changes/{}/finalize", line.last_change().id);
    let mut node = Secured::secure(cluster).await;
    node.add("narrow", &["read resources resources"]).await;
    node.add("billing", &["read resources resources", "read resources properties"])
        .await;
    let read = async |principal, route: &str| {
        let request = request("GET", &format!("/v1/apps/resources/tables/resources/{route}"), "");
        node.send_to(
            node.cluster.nodes()[1].http(),
            principal,
            request.header("seachange-app-version", "1"),
        )
        .await
    };
    for route in ["rows/a", "rows"] {
        assert_mentions(&text(&read("billing", route).await), &["east"]);
        assert_eq!(read("narrow", route).await.status, 403);
    }
    let preview = node.admin("POST", &format!("{finalize}/dry-run"), &Value::Null).await;
    assert_mentions(&preview["warnings"].to_string(), &["billing", "version 1"]);
    node.admin("POST", &finalize, &Value::Null).await;
    assert_eq!(
        read("billing", "rows/a").await.json::<Value>().unwrap()["reason"],
        "layout_unavailable"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_clients_name_their_version() {
    let (cluster, _) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("resources-1");
    line.ok(&[
        "send",
        "resources",
        "import",
        r#"[{"id": "a", "kind": "server", "properties": {"zone": "east"}}]"#,
    ]);
    line.ok(&["app", "upgrade", "resources", &app("resources-2").display().to_string()]);
    let (environment, options) = (
        environment::real::environment(),
        client::Options::new(cluster.addresses()),
    );
    let client = client::Client::connect(environment.clone(), options.clone()).unwrap();
    let admin = client::Admin::new(environment, options).unwrap();
    let get = |version| client.get_for_version(("resources", version), "resources", "a", Default::default());
    for version in [1, 2] {
        assert_eq!(
            format!("{:?}", get(version).await.unwrap()).contains("east"),
            version == 1
        );
    }
    let change = line.last_change().id;
    let preview = admin.preview_finalize(change, &Default::default()).await.unwrap();
    assert_mentions(&preview.warnings.concat(), &["version 1"]);
    for name in ["resources", "other"] {
        let rows = admin
            .for_version(name, 1)
            .scan_rows("resources", "resources", &Default::default())
            .await
            .unwrap();
        assert_eq!(
            serde_json::to_string(&rows).unwrap().contains("east"),
            name == "resources"
        );
    }
    line.ok(&["change", "finalize", &change.to_string()]);
    assert_eq!(get(1).await.unwrap_err().code(), client::wire::Code::UnknownTable);
}
