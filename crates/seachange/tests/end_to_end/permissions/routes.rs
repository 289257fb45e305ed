//! Calls every HTTP route as every role, and compares the results with `routes.txt`.

use std::collections::{BTreeMap, BTreeSet};

use client::{HttpRequest, ResponseStart};
use machine::{ANONYMOUS, BUILT_IN, Digest};
use serde_json::{Value, json};

use super::{ADMIN, LIBRARIAN, Secured, request, text};
use crate::binary::{CommandLine, app, cluster, program, start_cluster};
use crate::calls::Receiver;
use crate::timers::Alarm;

/// A principal with a token but no role.
const STRANGER: &str = "stranger";
const CUSTOM_ROLES: [(&str, &[&str]); 4] = [
    ("librarian", &LIBRARIAN),
    ("writer", &["send documents write"]),
    ("deployer", &["change documents"]),
    ("clerk", &["send ledger transfer", "read ledger accounts"]),
];
/// The sections of `routes.txt`. Each runs against its own cluster.
const SECTIONS: [&str; 4] = ["one node", "voter down", "successor", "predecessor"];
/// A role that may see the cluster's status and little else.
const BYSTANDER: &str = "gateway";
/// Text that occurs in the stored data, and must not occur in a rejection.
const SECRET: &str = "classified";

/// One line of `routes.txt`.
#[derive(Debug)]
struct Case {
    method: String,
    path: String,
    permitted: Vec<String>,
    /// The status for the first permitted principal, if it is not a success. The line must then give the reason.
    status: Option<u16>,
    media: Option<String>,
    body: String,
}

impl Case {
    fn parse(line: &str) -> Case {
        let (line, reason) = line.split_once(" # ").unwrap_or((line, ""));
        let mut columns = line.split(" | ").map(str::trim);
        let (method, path) = columns.next().unwrap().split_once(' ').unwrap();
        let mut words: Vec<&str> = columns.next().unwrap().split_whitespace().collect();
        let status = words.pop_if(|word| word.parse::<u16>().is_ok());
        assert!(
            status.is_none() || !reason.is_empty(),
            "give the reason why this request cannot succeed: {line}"
        );
        let roles = BUILT_IN.into_iter().chain(CUSTOM_ROLES.map(|(name, _)| name));
        let permitted = words.into_iter().flat_map(|word| match word {
            "public" => principals().collect(),
            "any" => roles.clone().collect(),
            "readers" => vec!["reader", "client", "author", "operator", "admin", "cluster"],
            "none" => Vec::new(),
            name => vec![principals().find(|known| *known == name).expect(name)],
        });
        Case {
            method: method.to_owned(),
            path: path.to_owned(),
            permitted: permitted.map(str::to_owned).collect(),
            status: status.map(|status| status.parse().unwrap()),
            body: columns.next().unwrap_or_default().to_owned(),
            media: columns.next().map(str::to_owned),
        }
    }

    fn request(&self) -> HttpRequest {
        let body = match self.body.strip_prefix('@') {
            Some(file) => std::fs::read(app(file)).unwrap(),
            None => self.body.clone().into_bytes(),
        };
        let request = request(&self.method, &self.path, body);
        request.header("content-type", self.media.as_deref().unwrap_or("application/json"))
    }

    /// Returns the same request with a body, a media type, a parameter and a precondition that no route accepts.
    fn malformed_request(&self) -> HttpRequest {
        let separator = if self.path.contains('?') { '&' } else { '?' };
        let request = request(&self.method, &format!("{}{separator}unknown=1", self.path), "{");
        request
            .header("content-type", "text/csv")
            .header("if-match", "unquoted")
    }

    /// Returns the route that serves the case. As in the router, a literal segment takes precedence over a parameter.
    fn route<'r>(&self, routes: &'r BTreeSet<(String, String)>) -> &'r (String, String) {
        let segments: Vec<&str> = self.path.split('?').next().unwrap().split('/').collect();
        let matches = |(method, template): &&(String, String)| {
            let mut pairs = template.split('/').zip(&segments);
            method.eq_ignore_ascii_case(&self.method)
                && template.split('/').count() == segments.len()
                && pairs.all(|(expected, actual)| expected.starts_with('{') || expected == *actual)
        };
        let best = routes
            .iter()
            .filter(matches)
            .min_by_key(|(_, template)| template.matches('{').count());
        best.unwrap_or_else(|| panic!("no route serves {self:?}"))
    }
}

fn principals() -> impl Iterator<Item = &'static str> {
    let custom = CUSTOM_ROLES.map(|(name, _)| name);
    [ANONYMOUS, STRANGER].into_iter().chain(BUILT_IN).chain(custom)
}

/// Returns the lines of `routes.txt`, each with the name of its section.
fn table() -> Vec<(String, String)> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/end_to_end/permissions/routes.txt");
    let (table, mut section, mut lines) = (std::fs::read_to_string(path).unwrap(), "", Vec::new());
    for line in table.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            Some(name) => section = name,
            None => lines.push((section.to_owned(), line.to_owned())),
        }
        assert!(SECTIONS.contains(&section), "no test runs section {section:?}");
    }
    lines
}

/// Creates the principals and runs the section's `setup` and `wait` lines. Returns its cases, with their variables replaced.
async fn prepare(node: &mut Secured, section: &str, other_address: &str) -> Vec<Case> {
    for role in BUILT_IN.into_iter().filter(|role| *role != ADMIN) {
        node.add(role, &[]).await;
    }
    // Grants for a single collection, such as `write.books`, require level 3.
    let is_level_2 = node.get("/v1/level").await["level"] == 2;
    for (role, grants) in CUSTOM_ROLES {
        let mut grants = grants.to_vec();
        grants.retain(|grant| !(is_level_2 && grant.contains('.')));
        node.add(role, &grants).await;
    }
    node.add_token(STRANGER, &[]).await;
    let module = std::fs::read(app("ledger-2/ledger.wasm")).unwrap();
    let mut variables = BTreeMap::from([
        ("$address".to_owned(), other_address.to_owned()),
        ("$module".to_owned(), Digest::of(&module).to_string()),
    ]);
    let mut cases = Vec::new();
    for (_, line) in table().into_iter().filter(|(name, _)| name == section) {
        let replace = |line: String, (name, value): (&String, &String)| line.replace(name, value);
        let line = variables.iter().fold(line, replace);
        if let Some((path, expected)) = line.strip_prefix("wait: ").and_then(|rest| rest.split_once(" | ")) {
            node.wait_until(path, |response| response.to_string().contains(expected))
                .await;
            continue;
        }
        let Some((name, setup)) = line.strip_prefix("setup").and_then(|rest| rest.split_once(": ")) else {
            cases.push(Case::parse(&line));
            continue;
        };
        let case = Case::parse(setup);
        let response = node.send(&case.permitted[0], case.request()).await;
        assert!(response.status < 300, "{line}: {response:?}");
        if let Some((variable, pointer)) = name.trim().split_once('=') {
            let value: Value = response.json().unwrap();
            let value = value.pointer(pointer).unwrap_or_else(|| panic!("{line}: {value}"));
            variables.insert(format!("${variable}"), value.to_string().replace('"', ""));
        }
    }
    cases
}

fn remove_members(value: &mut Value, names: &[&str]) {
    match value {
        Value::Object(members) => {
            members.retain(|name, _| !names.contains(&name.as_str()));
            members.values_mut().for_each(|member| remove_members(member, names));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| remove_members(item, names)),
        _ => {}
    }
}

/// Returns the state that clients can observe, except the audit stream and fields that change without a request.
async fn state(node: &Secured) -> BTreeMap<String, Value> {
    let mut paths = Vec::new();
    for application in node.get("/v1/apps").await["apps"].as_array().unwrap() {
        let application = application["name"].as_str().unwrap();
        paths.extend(["", "/timers", "/timers/failed", "/calls"].map(|part| format!("apps/{application}{part}")));
        for table in node.get(&format!("/v1/apps/{application}/tables")).await["tables"]
            .as_array()
            .unwrap()
        {
            paths.push(format!(
                "apps/{application}/tables/{}/rows",
                table["name"].as_str().unwrap()
            ));
        }
    }
    let lists = "access calls changes/all collections consumers entries/skipped handover level migrations roles settings \
                 streams takeovers tls tokens topics";
    let mut state = BTreeMap::new();
    for path in paths.into_iter().chain(lists.split_whitespace().map(str::to_owned)) {
        let mut value = node.get(&format!("/v1/{path}")).await;
        // Old versions are garbage-collected in the background. A new version would appear as a change.
        remove_members(
            &mut value,
            &[
                "index",
                "blockers",
                "bytes",
                "segments",
                "oldest_ms",
                "next_attempt_in_ms",
            ],
        );
        if path.starts_with("apps") && !path.ends_with("/rows") {
            remove_members(&mut value, &["versions"]);
        }
        if let Some(streams) = value.get_mut("streams").and_then(Value::as_array_mut) {
            streams.retain(|stream| stream["name"] != machine::AUDIT_STREAM);
        }
        state.insert(path, value);
    }
    for member in node.get("/v1/members").await["members"].as_array().unwrap() {
        let fields = json!([member["voter"], member["drained"], member["zone"]]);
        state.insert(format!("member {}", member["name"]), fields);
    }
    state
}

/// Returns the status and body of a failed request. The body of a success is not read, because some never end.
async fn failure(node: &Secured, principal: &str, request: HttpRequest) -> Option<(u16, String)> {
    let request = node.signed(principal, request);
    match node.http.send_to_for_lines(node.address(), &request).await.unwrap() {
        ResponseStart::Lines(_) => None,
        ResponseStart::Whole(response) => Some((response.status, text(&response))),
    }
}

async fn check_rejections(node: &Secured, cases: &[Case], faults: &mut Vec<String>) {
    let mut before = state(node).await;
    let mut applied = Value::Null;
    for case in cases {
        let name = format!("{} {}", case.method, case.path);
        let is_rejected = |principal: &&str| !case.permitted.iter().any(|permitted| permitted == principal);
        for principal in principals().filter(is_rejected) {
            let result = failure(node, principal, case.request()).await;
            let is_right = result.as_ref().is_some_and(|(status, body)| {
                (*status == 403 || *status == 401 && principal == ANONYMOUS) && !body.contains(SECRET)
            });
            if !is_right {
                faults.push(format!("{name} must reject {principal}: {result:?}"));
            }
            if principal == BYSTANDER {
                let malformed = failure(node, principal, case.malformed_request()).await;
                if malformed != result {
                    faults.push(format!("{name} parses before it authorizes: {malformed:?}"));
                }
            }
        }
        // Only a log entry can change the state.
        let now = node.get("/v1/access").await["index"].take();
        if std::mem::replace(&mut applied, now) != applied {
            let after = state(node).await;
            for (path, value) in before.iter().filter(|(path, value)| after.get(*path) != Some(value)) {
                faults.push(format!("{name} changed {path} from {value} to {:?}", after.get(path)));
            }
            before = after;
        }
    }
}

/// The first principal must get the expected status, which shows that the arguments are valid. Later ones may find the work done.
async fn check_permitted(node: &Secured, cases: &[Case], faults: &mut Vec<String>) {
    for case in cases {
        for (position, principal) in case.permitted.iter().enumerate() {
            let result = failure(node, principal, case.request()).await;
            let status = result.as_ref().map(|(status, _)| *status);
            if matches!(status, Some(401 | 403)) || position == 0 && status != case.status {
                faults.push(format!(
                    "{} {} must permit {principal}: {result:?}",
                    case.method, case.path
                ));
            }
        }
    }
}

/// Runs one section of `routes.txt`. `other_address` is the value of `$address`.
async fn check_section(node: &mut Secured, section: &str, other_address: &str) {
    let cases = prepare(node, section, other_address).await;
    assert!(!cases.is_empty(), "section {section} is empty");
    let mut faults = Vec::new();
    check_rejections(node, &cases, &mut faults).await;
    check_permitted(node, &cases, &mut faults).await;
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// Returns the routes for which `routes.txt` has no case.
fn uncovered(routes: &BTreeSet<(String, String)>) -> Vec<(String, String)> {
    let lines = table().into_iter().map(|(_, line)| line);
    let cases = lines.filter(|line| !line.starts_with("setup") && !line.starts_with("wait"));
    let covered: BTreeSet<_> = cases.map(|line| Case::parse(&line).route(routes).clone()).collect();
    routes.difference(&covered).cloned().collect()
}

/// The server's own tests check that its OpenAPI document lists exactly the routes that it serves.
#[tokio::test(flavor = "multi_thread")]
async fn every_route_has_a_line() {
    let description = Secured::start(&[], &[]).await.get("/v1/openapi.json").await;
    let mut routes = BTreeSet::new();
    for (path, operations) in description["paths"].as_object().unwrap() {
        let methods = operations.as_object().unwrap().keys();
        routes.extend(methods.map(|method| (method.clone(), path.clone())));
    }
    assert_eq!(uncovered(&routes), [], "add a line to routes.txt");

    // A new method, a new path, and a path that an existing template also matches.
    for (method, path) in [
        ("delete", "/v1/status"),
        ("get", "/v1/new"),
        ("post", "/v1/changes/{change}/new"),
    ] {
        let (route, mut extended) = ((method.to_owned(), path.to_owned()), routes.clone());
        extended.insert(route.clone());
        assert_eq!(uncovered(&extended), [route]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_permits_only_its_roles() {
    let receiver = Receiver::start(|_, _| None).await;
    let flags = ["--endpoints-file", &receiver.endpoints_file("caller")];
    let cluster = start_cluster(program(), 1, &flags, &environment::real::environment()).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    line.ok(&["app", "install", Alarm::new(1, "").path()]);
    line.ok(&["app", "upgrade", "alarm", Alarm::new(2, "").path()]);
    line.install("caller-wat");
    let mut node = Secured::secure(cluster).await;
    let address = node.address().to_owned();
    check_section(&mut node, "one node", &address).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn level_and_member_routes_permit_only_their_roles() {
    let mut node = Secured::start_mixed(3).await;
    node.cluster.stop_node(2).await.unwrap();
    let has_leader = |members: &Value| matches!(members["leader"].as_u64(), Some(1 | 2));
    node.wait_until("/v1/members", has_leader).await;
    check_section(&mut node, "voter down", "").await;
    // The leader would refuse a real raise here, before it reaches the log.
    let events = node.audit("reader").await;
    assert!(events.iter().any(|event| event["entry"] == "RaiseLevel"), "{events:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn takeover_routes_permit_only_their_roles() {
    let (source, _) = cluster(1).await;
    let address = source.nodes()[0].http();
    check_section(&mut Secured::start(&[], &[]).await, "successor", address).await;
    check_section(&mut Secured::start(&[], &[]).await, "predecessor", address).await;
}
