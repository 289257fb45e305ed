//! Internal commands, which only an application's timers and calls can run, and the endpoints of those calls.
//!
//! A manifest marks a command with `internal = true`, and lists `endpoints`. The released [`Manifest`] and
//! [`CommandSpec`](crate::wire::v1::CommandSpec) cannot gain those fields, so the types here keep them beside the manifest.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::wire::v1::{Manifest, ManifestError, PlanRequest};

const FIELD: &str = "internal";
const ENDPOINTS: &str = "endpoints";
const NOT_BOOLEAN: &str = "`internal` of a command must be true or false";
const NOT_NAMES: &str = "`endpoints` must be an array of names";

/// A [`Manifest`] that may mark commands as `internal`, and may list `endpoints`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtendedManifest {
    /// The manifest, including the internal commands.
    pub manifest: Manifest,
    /// The names of the internal commands.
    pub internal_commands: BTreeSet<String>,
    /// The names of the endpoints that the version may call.
    pub endpoints: BTreeSet<String>,
}

impl From<Manifest> for ExtendedManifest {
    fn from(manifest: Manifest) -> Self {
        ExtendedManifest {
            manifest,
            internal_commands: BTreeSet::new(),
            endpoints: BTreeSet::new(),
        }
    }
}

impl ExtendedManifest {
    /// Parses `manifest.toml`.
    ///
    /// # Errors
    /// Returns an error if `text` is not a valid manifest.
    pub fn from_toml(text: &str) -> Result<ExtendedManifest, ManifestError> {
        let invalid = |error: toml::de::Error| ManifestError(error.to_string());
        let mut table: toml::Table = toml::from_str(text).map_err(invalid)?;
        let endpoints = table.remove(ENDPOINTS);
        let commands = table.get_mut("commands").and_then(toml::Value::as_array_mut);
        let take = |command: &mut toml::Value| Some(command.as_table_mut()?.remove(FIELD)?.as_bool());
        let marks: Vec<Mark> = commands.into_iter().flatten().map(take).collect();
        if marks.iter().all(Option::is_none) && endpoints.is_none() {
            // Parsing the text itself gives errors with line numbers.
            return Manifest::from_toml(text).map(ExtendedManifest::from);
        }
        let manifest: Manifest = table.try_into().map_err(invalid)?;
        let internal_commands = marked(&manifest, &marks).map_err(|reason| ManifestError(reason.to_owned()))?;
        let endpoints = endpoints.map(toml::Value::try_into).transpose();
        let endpoints = endpoints.map_err(|_| ManifestError(NOT_NAMES.to_owned()))?;
        Ok(ExtendedManifest {
            manifest,
            internal_commands,
            endpoints: endpoints.unwrap_or_default(),
        })
    }
}

/// A command's `internal` field: `None` if it is absent, `Some(None)` if it is not a boolean.
type Mark = Option<Option<bool>>;

fn marked(manifest: &Manifest, marks: &[Mark]) -> Result<BTreeSet<String>, &'static str> {
    if marks.contains(&Some(None)) {
        return Err(NOT_BOOLEAN);
    }
    let commands = manifest.commands.iter().zip(marks);
    let internal = commands.filter(|(_, mark)| **mark == Some(Some(true)));
    Ok(internal.map(|(command, _)| command.name.clone()).collect())
}

/// A [`PlanRequest`] whose manifest may mark commands as `internal`, and may list `endpoints`.
///
/// Without those fields its JSON is that of the `PlanRequest`. With them, a cluster below level 3 rejects it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtendedPlanRequest {
    /// The plan, whose manifest includes the internal commands.
    pub plan: PlanRequest,
    /// The names of the internal commands.
    pub internal_commands: BTreeSet<String>,
    /// The names of the endpoints that the version may call.
    pub endpoints: BTreeSet<String>,
}

impl ExtendedPlanRequest {
    /// Returns a request that marks the named commands of the plan's manifest as internal.
    #[must_use]
    pub fn new(plan: PlanRequest, internal_commands: BTreeSet<String>) -> Self {
        ExtendedPlanRequest {
            plan,
            internal_commands,
            endpoints: BTreeSet::new(),
        }
    }

    /// Sets the endpoints that the version may call.
    #[must_use]
    pub fn with_endpoints(self, endpoints: BTreeSet<String>) -> Self {
        ExtendedPlanRequest { endpoints, ..self }
    }
}

fn commands_of(plan: &mut Value) -> impl Iterator<Item = &mut Value> {
    let commands = plan.pointer_mut("/manifest/commands").and_then(Value::as_array_mut);
    commands.into_iter().flatten()
}

impl Serialize for ExtendedPlanRequest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.internal_commands.is_empty() && self.endpoints.is_empty() {
            return self.plan.serialize(serializer);
        }
        let mut plan = serde_json::to_value(&self.plan).map_err(ser::Error::custom)?;
        for name in &self.internal_commands {
            let command = commands_of(&mut plan).find(|command| command["name"] == **name);
            let unknown = || ser::Error::custom(format!("internal command {name:?} is not in the manifest"));
            command.ok_or_else(unknown)?[FIELD] = true.into();
        }
        if !self.endpoints.is_empty() {
            plan["manifest"][ENDPOINTS] = self.endpoints.iter().cloned().collect();
        }
        plan.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ExtendedPlanRequest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Box::<RawValue>::deserialize(deserializer)?;
        let mut plan = json::parse(text.get()).map_err(de::Error::custom)?;
        let take = |command: &mut Value| Some(command.as_object_mut()?.remove(FIELD)?.as_bool());
        let marks: Vec<Mark> = commands_of(&mut plan).map(take).collect();
        let manifest = plan.get_mut("manifest").and_then(Value::as_object_mut);
        let endpoints = manifest.and_then(|manifest| manifest.remove(ENDPOINTS));
        let plan = if marks.iter().all(Option::is_none) && endpoints.is_none() {
            serde_json::from_str(text.get())
        } else {
            serde_json::from_value(plan)
        };
        let plan: PlanRequest = plan.map_err(de::Error::custom)?;
        let internal_commands = marked(&plan.manifest, &marks).map_err(de::Error::custom)?;
        let endpoints = endpoints.map(serde_json::from_value).transpose();
        let endpoints = endpoints.map_err(|_| de::Error::custom(NOT_NAMES))?;
        Ok(ExtendedPlanRequest::new(plan, internal_commands).with_endpoints(endpoints.unwrap_or_default()))
    }
}

/// The response to `GET /v1/apps/{app}/internal-commands`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct InternalCommands {
    /// Command names by application version. Versions without internal commands are omitted.
    #[cfg_attr(feature = "openapi", schema(value_type = BTreeMap<String, Vec<String>>))]
    pub versions: BTreeMap<u32, BTreeSet<String>>,
    /// Endpoint names by application version. Versions without endpoints are omitted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "openapi", schema(value_type = BTreeMap<String, Vec<String>>))]
    pub endpoints: BTreeMap<u32, BTreeSet<String>>,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn manifest_marks_internal_commands() {
        let parse = |fields: &str| {
            let commands = format!("[{{ name = 'hold', internal = false }}, {{ name = 'release', {fields} }}]");
            ExtendedManifest::from_toml(&format!("application = 'a'\nversion = 1\ncommands = {commands}"))
        };
        let parsed = parse("internal = true").unwrap();
        assert_eq!(parsed.internal_commands, ["release".to_owned()].into());
        assert_eq!(parsed.manifest.commands.len(), 2);
        for invalid in ["internal = 'yes'", "internl = true", "internal = true, version = 2"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn endpoints_travel_beside_the_manifest() {
        let parse = |endpoints| ExtendedManifest::from_toml(&format!("application = 'a'\nversion = 1\n{endpoints}"));
        assert!(parse("endpoints = 'payments'").is_err());
        let parsed = parse("endpoints = ['payments']").unwrap();
        let plan = serde_json::json!({"manifest": parsed.manifest, "code": {"native": true}});
        let plan: ExtendedPlanRequest = serde_json::from_str(&plan.to_string()).unwrap();
        let plan = plan.with_endpoints(parsed.endpoints);
        let text = serde_json::to_string(&plan).unwrap();
        assert_eq!(serde_json::from_str::<ExtendedPlanRequest>(&text).unwrap(), plan);
        assert!(
            serde_json::from_str::<PlanRequest>(&text).is_err(),
            "a released node must reject it"
        );
    }

    #[test]
    fn plan_carries_internal_commands() {
        let body = |internal: Value| {
            let commands = json!([{"name": "hold"}, {"name": "release", "internal": internal}]);
            json!({"manifest": {"application": "a", "version": 1, "commands": commands}, "code": {"native": true}})
        };
        let parse = |text: String| serde_json::from_str::<ExtendedPlanRequest>(&text);
        let mut plan = parse(body(true.into()).to_string()).unwrap();
        assert_eq!(plan.internal_commands, ["release".to_owned()].into());
        assert_eq!(parse(serde_json::to_string(&plan).unwrap()).unwrap(), plan);
        assert!(parse(body(1.into()).to_string()).is_err());
        plan.internal_commands = ["misspelt".to_owned()].into();
        assert!(serde_json::to_string(&plan).is_err());
        // Released clusters must accept a plan without internal commands.
        let public = parse(body(false.into()).to_string()).unwrap();
        let text = serde_json::to_string(&public).unwrap();
        assert_eq!(serde_json::from_str::<PlanRequest>(&text).unwrap(), public.plan);
    }
}
