//! Version 1 of the cloud resources example, in which each resource is one document that includes its properties.

use std::collections::BTreeMap;

use sdk::{Application, Command, Context, Query, Refusal, Reply};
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
        let mut resources = context.table::<Resource>("resources");
        match command.name {
            "import" => {
                for Import { id, kind, properties } in command.json::<Vec<Import>>()? {
                    let resource = Resource {
                        kind,
                        revision: 0,
                        properties,
                    };
                    resources.put(&id, &resource)?;
                }
                Ok(Reply::empty())
            }
            "set" => {
                let Set { id, name, value } = command.json()?;
                let mut resource = resources.get(&id)?.ok_or_else(|| unknown(&id))?;
                resource.revision += 1;
                resource.properties.insert(name, value);
                resources.put(&id, &resource)?;
                Reply::json(&resource.revision)
            }
            "remove" => {
                resources.delete(command.json::<Id>()?.id);
                Ok(Reply::empty())
            }
            _ => Err(command.unknown()),
        }
    }

    fn query(&self, context: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        match query.name {
            "find" => {
                let Id { id } = query.json()?;
                let resource = context.table::<Resource>("resources").get(&id)?;
                Reply::json(&resource.ok_or_else(|| unknown(&id))?)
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
        let mut host = MemoryHost::new(&["resources"], &[]);
        let import = json!([{"id": "db", "kind": "server", "properties": {"size": "small"}}]);
        host.apply(&Resources, "import", &import).expect("imported");
        let set = json!({"id": "db", "name": "zone", "value": "east"});
        assert_eq!(host.apply(&Resources, "set", &set), Ok(json!(1)));
        let found = host.query(&Resources, "find", &json!({"id": "db"}));
        let all = json!({"kind": "server", "revision": 1, "properties": {"size": "small", "zone": "east"}});
        assert_eq!(found, Ok(all));
        host.apply(&Resources, "remove", &json!({"id": "db"})).expect("removed");
        let gone = host.apply(&Resources, "set", &set).expect_err("it is gone");
        assert_eq!(gone["code"], "unknown_resource");
    }
}
