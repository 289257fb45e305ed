//! Version 3 of the cloud resources example. Each change of a resource is recorded as an event, and resources and events
//! share equal properties. Events and property sets are history, so they outlast their resource.

mod share_properties;

use std::collections::BTreeMap;

use sdk::{Application, Blob, Command, Context, Group, Query, Refusal, Reply};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The application.
pub struct Resources;
sdk::export!(Resources);

/// A document of the table `resources`, keyed by resource id. The table `events` has its earlier states, keyed by `ID/REVISION`.
#[derive(Debug, Serialize, Deserialize)]
struct Resource {
    kind: String,
    /// The number of times that a property was set.
    revision: u64,
    /// The time at which a property was last set.
    #[serde(skip_serializing_if = "Option::is_none")]
    changed_ms: Option<u64>,
    /// A key of the table `property_sets`.
    property_set: String,
}

/// A document of the table `property_sets`, keyed by its hash. It never changes.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Properties {
    properties: BTreeMap<String, String>,
}

impl Properties {
    fn key(&self) -> Result<String, Refusal> {
        let hash = Sha256::digest(sdk::to_json(self)?);
        Ok(hash[..16].iter().map(|byte| format!("{byte:02x}")).collect())
    }

    fn load(context: &mut Context<'_>, key: &str) -> Result<Properties, Refusal> {
        Ok(context.table("property_sets").get(key)?.unwrap_or_default())
    }

    /// Stores the properties unless an equal set exists, and returns their key.
    fn store(&self, context: &mut Context<'_>) -> Result<String, Refusal> {
        let (key, mut sets) = (self.key()?, context.table("property_sets"));
        if !sets.contains(&key) {
            sets.put(&key, self)?;
        }
        Ok(key)
    }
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
                        property_set: Properties { properties }.store(context)?,
                    };
                    context.table("resources").put(&id, &resource)?;
                }
                Ok(Reply::empty())
            }
            "set" => {
                let Set { id, name, value } = command.json()?;
                let mut resource: Resource = context.table("resources").get(&id)?.ok_or_else(|| unknown(&id))?;
                context
                    .table("events")
                    .put(format!("{id}/{}", resource.revision), &resource)?;
                let mut properties = Properties::load(context, &resource.property_set)?;
                properties.properties.insert(name, value);
                resource.property_set = properties.store(context)?;
                resource.revision += 1;
                resource.changed_ms = Some(context.time_ms());
                context.table("resources").put(&id, &resource)?;
                Reply::json(&resource.revision)
            }
            "remove" => {
                let Id { id } = command.json()?;
                context.table::<Resource>("resources").delete(&id);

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
                let Resource {
                    kind,
                    revision,
                    property_set,
                    ..
                } = resource.ok_or_else(|| unknown(&id))?;
                let Properties { properties } = Properties::load(context, &property_set)?;
                Reply::json(&Found {
                    kind,
                    revision,
                    properties,
                })
            }
            "share-properties/up" => Group::convert(context, query, share_properties::up),
            "share-properties/down" => Group::convert(context, query, share_properties::down),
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
    fn equal_properties_are_stored_once() {
        let mut host = MemoryHost::new(&["resources", "events", "property_sets"], &[]);
        let import = ["a", "b"].map(|id| json!({"id": id, "kind": "server", "properties": {"size": "small"}}));
        host.apply(&Resources, "import", &json!(import)).expect("imported");
        assert_eq!(host.rows("property_sets").len(), 1);
        let set = json!({"id": "a", "name": "size", "value": "large"});
        assert_eq!(host.apply(&Resources, "set", &set), Ok(json!(1)));
        assert_eq!((host.rows("property_sets").len(), host.rows("events").len()), (2, 1));
        let found = host.query(&Resources, "find", &json!({"id": "b"})).expect("found");
        assert_eq!(found["properties"], json!({"size": "small"}));
    }
}
