//! `GET /v1/openapi.json`: the OpenAPI description, generated from the handlers.

pub(crate) mod docs;
pub(crate) mod errors;
pub(crate) mod fixups;

use std::sync::LazyLock;

use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde_json::{Value, json};
use utoipa::OpenApi;
use utoipa::openapi::tag::TagBuilder;
use utoipa::openapi::{InfoBuilder, LicenseBuilder};

use super::routes::{Described, PERMISSIONS, ROUTES};
use crate::http::error_sets::AnyProblems;
use crate::security::route_permission::RoutePermission;

/// The tags and their descriptions, in the order in which a new user needs them.
const TAGS: [(&str, &str); 11] = [
    (
        "commands",
        "Commands change an application's state. Each is applied exactly once, on every node, in the same order.",
    ),
    (
        "reads",
        "Table reads and application queries. Reads are linearizable unless the request specifies stale \
             consistency.",
    ),
    (
        "documents",
        "Collections of JSON documents and files, which can be used without writing an application.",
    ),
    (
        "streams",
        "Events that applications emit. They can be read in order, without gaps, from any offset.",
    ),
    (
        "applications",
        "Installed applications, with their versions and manifests.",
    ),
    ("migrations", "Migration of data from another running cluster."),
    (
        "changes",
        "Installing, upgrading and reverting applications without downtime.",
    ),
    ("cluster", "Members, status, and live updates about the cluster."),
    (
        "access",
        "Authentication and authorization: roles, tokens and rejected clients.",
    ),
    ("health", "Health checks for load balancers and supervisors."),
    (
        "about",
        "The API's OpenAPI description, error codes and interactive reference, and the web console.",
    ),
];

/// The name, description and example of each path parameter that several operations share. An operation declares
/// only its other path parameters, or one that it describes differently.
const PATH_PARAMETERS: [(&str, &str, &str); 10] = [
    ("app", "The application's name.", "ledger"),
    ("collection", "The collection.", "books"),
    ("holder", "A principal, or `group:NAME`.", "ada"),
    ("id", "The document's id.", "dune"),
    ("name", "The consumer's name.", "audit"),
    ("role", "The role's name.", "clerk"),
    ("stream", "The stream's name.", "ledger.transfers"),
    ("table", "The table's name.", "accounts"),
    ("group", "The consumer group's name.", "billing"),
    ("topic", "The topic's name.", "orders"),
];

const ABOUT: &str = "The API for commands, reads, streams and changes in a Seachange cluster. Any node accepts any request, and a \
     node that is not the leader forwards writes to the leader. Errors are problem details (RFC 9457) with a stable \
     `code`; `GET /v1/errors` describes each code. The examples use the sample application `ledger`: `seachange app \
     install apps/ledger-1`.";

/// Builds the OpenAPI document.
pub(crate) fn document() -> utoipa::openapi::OpenApi {
    let mut document = Described::openapi();
    let license = env!("CARGO_PKG_LICENSE");
    let license = LicenseBuilder::new().name(license).identifier(Some(license)).build();
    document.info = InfoBuilder::new()
        .title("Seachange")
        .version(concat!("v1, ", env!("CARGO_PKG_VERSION")))
        .description(Some(ABOUT))
        .license(Some(license))
        .build();
    let tags = TAGS
        .iter()
        .map(|(name, about)| TagBuilder::new().name(*name).description(Some(*about)).build());
    document.tags = Some(tags.collect());
    document
}

/// Returns the OpenAPI document as it is served, in JSON.
pub(crate) fn text() -> Bytes {
    static TEXT: LazyLock<Bytes> = LazyLock::new(|| {
        // Serialization cannot fail for strings, numbers and maps, and a test verifies the output.
        let mut value = serde_json::to_value(document()).unwrap_or_default();
        add_path_parameters(&mut value);
        fixups::fix_document(&mut value);
        strip_doc_links(&mut value);
        add_security_schemes(&mut value);
        serde_json::to_vec(&value).unwrap_or_default().into()
    });
    TEXT.clone()
}

/// Adds the shared path parameters that an operation does not declare itself, in the order of the path.
fn add_path_parameters(document: &mut Value) {
    for route in ROUTES {
        let path = route.pattern;
        let method = &route.method.as_str().to_lowercase();
        let names = path
            .split('/')
            .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
        for (position, name) in names.enumerate() {
            let declared = &mut document["paths"][path][method]["parameters"];
            let mut parameters = declared.as_array().cloned().unwrap_or_default();
            if let Some((_, description, example)) = PATH_PARAMETERS.iter().find(|(shared, ..)| *shared == name)
                && parameters.iter().all(|parameter| parameter["name"] != name)
            {
                let parameter = json!({
                    "name": name, "in": "path", "description": description, "required": true,
                    "schema": {"type": "string"}, "example": example,
                });
                parameters.insert(position.min(parameters.len()), parameter);
                *declared = parameters.into();
            }
        }
    }
}

/// Adds the security scheme, and marks the routes that need no credentials.
fn add_security_schemes(document: &mut Value) {
    document["components"]["securitySchemes"] = json!({"token": {
        "type": "http",
        "scheme": "bearer",
        "description": "A cluster token, or a JWT from the cluster's identity provider. A client certificate can be used \
             instead. On loopback, credentials are optional until the cluster requires them.",
    }});
    document["security"] = json!([{}, {"token": []}]);
    for (route, permission) in ROUTES.iter().zip(PERMISSIONS) {
        if *permission == RoutePermission::Public {
            document["paths"][route.pattern][route.method.as_str().to_lowercase()]["security"] = json!([]);
        }
    }
}

/// Converts rustdoc links in descriptions to plain code spans: [`Row`] becomes `Row`.
fn strip_doc_links(value: &mut Value) {
    match value {
        Value::String(text) if text.contains("[`") => *text = text.replace("[`", "`").replace("`]", "`"),
        Value::Array(values) => values.iter_mut().for_each(strip_doc_links),
        Value::Object(fields) => fields.values_mut().for_each(strip_doc_links),
        Value::String(_) | Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Get the OpenAPI description
///
/// Returns an OpenAPI 3.1 document that is generated from the handlers.
#[utoipa::path(
    get, path = "/v1/openapi.json", tag = "about", operation_id = "openapi",
    responses((status = 200, description = "The OpenAPI document.", body = Object), AnyProblems),
)]
pub(crate) async fn show() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], text()).into_response()
}
