//! The steps of the tests.

use super::*;

fn row(table: &str, key: &str, document: Value) -> Value {
    json!({"table": table, "key": key, "document": document})
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Turns the parent's field `tags` into rows of the table `children`.
fn split(id: &str, parent: &Value, children: &str) -> Vec<Value> {
    let tags = parent["tags"].as_array().into_iter().flatten();
    tags.map(|tag| {
        row(
            children,
            &format!("{id}/{}", text(tag)),
            json!({"parent": id, "tag": tag, "weight": 0}),
        )
    })
    .collect()
}

/// Runs the function `query`. `None` is a trap.
pub(in super::super) fn run(query: &str, input: &Value, context: &mut dyn Context) -> Option<Value> {
    let (id, rows) = (text(&input["id"]), input["rows"].as_array()?);
    let mut get = |table: &str, key: &str| {
        Some(
            context
                .get(table, key.as_bytes())
                .ok()?
                .map_or(Value::Null, |it| parse(&it)),
        )
    };
    let tags = Vec::from_iter(rows.iter().filter_map(|it| it["document"].get("tag")));
    let Some(parent) = rows.iter().find(|it| it["key"] == id).map(|it| &it["document"]) else {
        return Some(json!([]));
    };
    for number in 0..parent["lookups"].as_u64().unwrap_or(0) {
        get("/digest", &number.to_string())?;
    }
    let rows = match query {
        "owners/up" => vec![row("owners", text(&get("/new-key/owners", id)?), parent.clone())],
        "owners/down" => {
            let key = parent.get("login").cloned().or_else(|| get("/old-key/owners", id))?;
            vec![row("owners", text(&key), json!({"name": parent["name"]}))]
        }
        "orders/up" => {
            let (owner, set) = (
                get("owners", text(&parent["owner"]))?,
                parent["size"].to_string().to_lowercase(),
            );
            if owner.is_null() {
                return Some(json!([]));
            }
            let order =
                json!({"owner": get("/new-key/owners", text(&parent["owner"]))?, "name": owner["name"], "set": set});
            [
                vec![
                    row("orders", id, order),
                    row("sets", &set, json!({"size": parent["size"]})),
                ],
                split(id, parent, "tags"),
            ]
            .concat()
        }
        "orders/down" => {
            let (owner, set) = (
                get("/old-key/owners", text(&parent["owner"]))?,
                get("sets", text(&parent["set"]))?,
            );
            vec![row(
                "orders",
                id,
                json!({"owner": owner, "size": set.get("size")?, "tags": tags, "note": 0}),
            )]
        }
        "copy/down" if parent["hidden"] == true => Vec::new(),
        "copy/up" | "copy/down" | "other/up" | "other/down" => {
            let mut document = parent.clone();
            document.as_object_mut()?.remove("legacy");
            vec![row("owners", id, document)]
        }
        "left/up" | "right/up" => vec![row(text(&rows[0]["table"]), id, json!({"new": parent["old"]}))],
        "left/down" | "right/down" => vec![row(text(&rows[0]["table"]), id, json!({"old": parent["new"]}))],
        "first/up" | "second/up" => vec![
            row(text(&rows[0]["table"]), id, parent.clone()),
            row("sets", &parent["size"].to_string(), parent.clone()),
        ],
        "first/down" | "second/down" => vec![row(text(&rows[0]["table"]), id, parent.clone())],
        "carts/up" => vec![row("carts", id, json!({"tags": tags, "note": 0}))],
        "carts/down" => [vec![row("carts", id, json!({}))], split(id, parent, "lines")].concat(),
        _ => return None,
    };
    Some(rows.into())
}
