//! The functions of the tests' migrations, selected by the part of the name after the timestamp.

use super::*;

fn row(table: &str, key: &str, document: Value) -> Value {
    json!({"table": table, "key": key, "document": document})
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn with(document: &Value, field: &str, value: Value) -> Value {
    let mut document = document.clone();
    match value {
        Value::Null => drop(document.as_object_mut().unwrap().remove(field)),
        value => document[field] = value,
    }
    document
}

/// Runs the function `NAME/TABLE/DIRECTION` on a row. The migration `FIELD` adds that field, and `cents` changes a unit.
pub(in super::super) fn migrate(function: &str, document: &Value) -> Value {
    let (label, is_up) = (function[15..].split('/').next().unwrap(), function.ends_with("/up"));
    let amount = document["amount"].as_u64().unwrap_or_default();
    match (label, is_up) {
        ("cents", true) | ("euros", false) => with(document, "amount", (amount * 100).into()),
        ("cents", false) | ("euros", true) => with(document, "amount", (amount / 100).into()),
        (field, true) => with(document, field, 0.into()),
        (field, false) => with(document, field, Value::Null),
    }
}

/// Turns an account's optional `role` into a child row. The old layout shows only the first child.
fn roles(is_up: bool, id: &str, rows: &[Value]) -> Vec<Value> {
    let role = rows.iter().find_map(|it| it["document"].get("role"));
    match role {
        _ if rows.iter().all(|it| it["table"] != "accounts") => Vec::new(),
        None => vec![row("accounts", id, json!({}))],
        Some(role) if is_up => vec![
            row("accounts", id, json!({})),
            row(
                "roles",
                &format!("{id}/{}", text(role)),
                json!({"account": id, "role": role}),
            ),
        ],
        Some(role) => vec![row("accounts", id, json!({"role": role}))],
    }
}

/// Runs the function `query`. `None` is a trap.
pub(in super::super) fn run(query: &str, input: &Value, context: &mut dyn Context) -> Option<Value> {
    let mut get = |table: &str, key: &str| {
        Some(
            context
                .get(table, key.as_bytes())
                .ok()?
                .map_or(Value::Null, |it| parse(&it)),
        )
    };
    let (function, id) = (&query[15..], text(&input["id"]));
    match function {
        "rekey/timers/put/up" => return Some(json!([["log", "timer", get("/new-key/accounts", text(&input[0][2]))?]])),
        "rekey/timers/put/down" => {
            return Some(json!([["log", "timer", get("/old-key/accounts", text(&input[0][2]))?]]));
        }
        "rekey/calls/trap/up" => return get("/new-key/accounts", text(input)),
        "rekey/calls/trap/down" => return get("/old-key/accounts", text(input)),
        _ => {}
    }
    if function.starts_with("roles/") {
        return Some(roles(function == "roles/up", id, input["rows"].as_array()?).into());
    }
    let mut rows = Vec::new();
    for (table, key, it) in input["rows"]
        .as_array()?
        .iter()
        .map(|it| (text(&it["table"]), text(&it["key"]), &it["document"]))
    {
        let mut aggregate = |name: &str, by: Value| get(&format!("/aggregate/{name}"), &by.to_string());
        rows.extend(match function {
            "counter/up" => {
                let names = ["count", "sum", "min", "max", "first"].into_iter();
                let totals = names
                    .map(|name| aggregate(name, json!([id])))
                    .collect::<Option<Value>>()?;
                Some(row(table, key, with(it, "totals", totals)))
            }
            "summary/up" => {
                let count = aggregate("count", json!([it["account"]]))?;
                let summary = row("summaries", text(&it["account"]), json!({"posts": count}));
                return Some(json!([row(table, key, it.clone()), summary]));
            }
            "counter/down" => Some(row(table, key, with(it, "totals", Value::Null))),
            "counter.2/up" | "regroup/up" => {
                Some(row(table, key, with(&with(it, "old", Value::Null), "new", 0.into())))
            }
            "counter.2/down" | "regroup/down" => {
                Some(row(table, key, with(&with(it, "new", Value::Null), "old", 0.into())))
            }
            "merge/up" => (aggregate("first", json!([it["email"]]))? == key).then(|| row(table, key, it.clone())),
            "merge.2/up" => {
                let email = get("accounts", text(&it["account"]))?["email"].clone();
                let first = get("/aggregate/first", &json!([email]).to_string())?;
                Some(row(table, key, with(it, "account", first)))
            }
            "merge/down" | "merge.2/down" | "summary/down" => Some(row(table, key, it.clone())),
            "rekey/up" => Some(row(
                table,
                text(&get("/new-key/accounts", key)?),
                with(it, "login", Value::Null),
            )),
            "rekey/down" => {
                let key = it.get("login").cloned().or_else(|| get("/old-key/accounts", key))?;
                Some(row(table, text(&key), with(it, "login", Value::Null)))
            }
            "rekey.2/up" => Some(row(
                table,
                key,
                with(it, "account", get("/new-key/accounts", text(&it["account"]))?),
            )),
            "rekey.2/down" => Some(row(
                table,
                key,
                with(it, "account", get("/old-key/accounts", text(&it["account"]))?),
            )),
            "composite/up" | "prefixed/up" => Some(row(
                table,
                &format!("{}/{}", text(&it["account"]), text(&it["name"])),
                with(it, "old", Value::Null),
            )),
            "composite/down" => Some(row(table, key, with(it, "old", 0.into()))),
            "prefixed/down" => Some(row(table, text(&it["name"]), with(it, "old", 0.into()))),
            "keyed/up" => Some(row(table, text(&it["name"]), it.clone())),
            "keyed/down" => Some(row(table, text(&get("/old-key/posts", key)?), it.clone())),
            _ => return None,
        });
    }
    Some(rows.into())
}
