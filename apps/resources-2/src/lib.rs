//! Version 2 of the cloud resources example. Properties are stored in a separate table, so that listing resources does
//! not read them.

use std::collections::BTreeMap;

use sdk::{Application, Blob, Command, Context, Query, Refusal, Reply};
use serde::{Deserialize, Serialize};

/// The application.
pub struct Resources;
sdk::export!(Resources);

/// A document of the table `resources`, keyed by resource id.
#[derive(Debug, Serialize, Deserialize)]
struct Resource {
    kind: String,
    /// The number of times that a property was set.
    revision: u64,
    /// The time at which a property was last set. Version 1 does not have this field, and preserves it.
    #[serde(skip_serializing_if = "Option::is_none")]
    changed_ms: Option<u64>,
}

/// A document of the table `properties`, keyed by resource id.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Properties {
    properties: BTreeMap<String, String>,
}

/// A document of the table `files`, keyed by resource id. It is also the payload of the command `attach`.
#[derive(Serialize, Deserialize)]
struct Attached {
    id: String,
    file: Blob,
}

/// The reply to the query `find`, as in version 1.
#[derive(Serialize)]
struct Found {
    kind: String,
    revision: u64,
    properties: BTreeMap<String, String>,
}

/// One resource in the payload of the command `import`.
#[derive(Deserialize)]
struct Import {
    id: String,
    kind: String,
    #[serde(default)]
    properties: BTreeMap<String, String>,
}

/// Payload of command `set`.
#[derive(Deserialize)]
struct Set {
    id: String,
    name: String,
    value: String,
}

/// Payload of command `remove` and of query `find`.
#[derive(Deserialize)]
struct Id {
    id: String,
}

impl Application for Resources {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        match command.name {
            "import" => {
                for Import { id, kind, properties } in command.json::<Vec<Import>>()? {
                    let resource = Resource {
                        kind,
                        revision: 0,
                        changed_ms: None,
                    };
                    context.table("resources").put(&id, &resource)?;
                    context.table("properties").put(&id, &Properties { properties })?;
                }
                Ok(Reply::empty())
            }
            "set" => {
                let Set { id, name, value } = command.json()?;
                let now = context.time_ms();
                let mut resources = context.table::<Resource>("resources");
                let mut resource = resources.get(&id)?.ok_or_else(|| unknown(&id))?;
                resource.revision += 1;
                resource.changed_ms = Some(now);
                resources.put(&id, &resource)?;
                let mut all = context.table::<Properties>("properties");
                let mut properties = all.get(&id)?.unwrap_or_default();
                properties.properties.insert(name, value);
                all.put(&id, &properties)?;
                Reply::json(&resource.revision)
            }
            "remove" => {
                let Id { id } = command.json()?;
                context.table::<Resource>("resources").delete(&id);
                context.table::<Properties>("properties").delete(&id);
                let mut files = context.table::<Attached>("files");
                if let Some(attached) = files.get(&id)? {
                    files.delete(&id);
                    attached.file.delete(context);
                }
                Ok(Reply::empty())
            }
            "attach" => {
                let attached: Attached = command.json()?;
                if !context.table::<Resource>("resources").contains(&attached.id) {
                    return Err(unknown(&attached.id));
                }
                attached.file.keep(context)?;
                let mut files = context.table::<Attached>("files");
                let before = files.get(&attached.id)?;
                files.put(&attached.id, &attached)?;
                if let Some(before) = before.filter(|before| before.file != attached.file) {
                    before.file.delete(context);
                }
                Ok(Reply::empty())
            }
            "piece" => Blob::take(context, command),
            _ => Err(command.unknown()),
        }
    }

    fn query(&self, context: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        match query.name {
            "find" => {
                let Id { id } = query.json()?;
                let resource = context.table::<Resource>("resources").get(&id)?;
                let Resource { kind, revision, .. } = resource.ok_or_else(|| unknown(&id))?;
                let Properties { properties } = context.table("properties").get(&id)?.unwrap_or_default();
                Reply::json(&Found {
                    kind,
                    revision,
                    properties,
                })
            }
            _ => Err(query.unknown()),
        }
    }
}

fn unknown(id: &str) -> Refusal {
    Refusal::coded(
        "unknown_resource",
        format!("there is no resource {id}: import it first"),
    )
}

#[cfg(test)]
mod tests {
    use sdk::testing::MemoryHost;
    use serde_json::json;

    use super::*;

    #[test]
    fn properties_are_set_and_found() {
        let mut host = MemoryHost::new(&["resources", "properties", "files", "pieces"], &[]);
        let import = json!([{"id": "db", "kind": "server", "properties": {"size": "small"}}]);
        host.apply(&Resources, "import", &import).expect("imported");
        let set = json!({"id": "db", "name": "zone", "value": "east"});
        assert_eq!(host.apply(&Resources, "set", &set), Ok(json!(1)));
        let found = host.query(&Resources, "find", &json!({"id": "db"}));
        let all = json!({"kind": "server", "revision": 1, "properties": {"size": "small", "zone": "east"}});
        assert_eq!(found, Ok(all));
        let piece = Command {
            name: "piece",
            version: 1,
            payload: b"\x01a\0\0\0\0manual",
        };
        host.apply_command(&Resources, piece).expect("taken");
        let file = json!({"media": "text/plain", "bytes": 6, "upload": "a", "pieces": 1});
        let attach = json!({"id": "db", "file": file});
        host.apply(&Resources, "attach", &attach).expect("attached");
        assert_eq!((host.rows("files").len(), host.rows("pieces").len()), (1, 1));
        host.apply(&Resources, "remove", &json!({"id": "db"})).expect("removed");
        assert_eq!((host.rows("files").len(), host.rows("pieces").len()), (0, 0));
        let late = host.apply(&Resources, "attach", &attach).expect_err("it is gone");
        assert_eq!(late["code"], "unknown_resource");
        let gone = host.apply(&Resources, "set", &set).expect_err("it is gone");
        assert_eq!(gone["code"], "unknown_resource");
    }
}
