//! The contract of a version: what it declares in addition to its manifest.

use std::collections::{BTreeMap, BTreeSet};

use crate::log::codec::Codec;
use crate::manifest::{Error, is_name, nested_pointers};
use crate::tables::model::{indexes, json, moves};
use crate::{
    DeclaredDifference, Digest, EventContract, Feature, Manifest, RowSchema, Shape, TableIndex, TableMove, Version,
    limits, record,
};

/// The name of the application that runs jq programs, and of the query that invokes it.
pub const TRANSFORM: &str = "transform";

/// The declarations of a version that are not part of its [`Manifest`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Contract {
    /// The version of [`TRANSFORM`] that runs the programs. It is the one that was active when this version was
    /// planned.
    pub transform: Option<Version>,
    /// Programs that convert command payloads to accepted versions.
    pub upcasts: Vec<Upcast>,
    /// The versions and downcasts of emitted events.
    pub events: EventContract,
    /// The schemas of command payloads, for client authors.
    pub schemas: Vec<CommandSchema>,
    /// The differences from the previous version that a rehearsal should expect.
    pub differences: Vec<DeclaredDifference>,
    /// The secondary indexes of the version's tables.
    pub indexes: Vec<TableIndex>,
    /// Moves of rows from the previous version's tables.
    pub moves: Vec<TableMove>,
    /// The configuration that the version's code can read: a JSON object, or an empty string.
    pub config: String,
    /// Commands that only the application's timers and calls can run.
    pub internal: BTreeSet<String>,
    /// The names of the endpoints that the version may call.
    pub endpoints: BTreeSet<String>,
    /// Whether the idempotency keys of a command's calls derive from the command's own.
    pub propagates_keys: bool,
    /// The earlier shapes of each table that has a chain of conversions, oldest first.
    pub chains: BTreeMap<String, Vec<Shape>>,
    /// The schemas of rows, by table.
    pub row_schemas: BTreeMap<String, RowSchema>,
    /// Conversions of groups of rows from earlier layouts.
    pub steps: Vec<crate::TableStep>,
    /// The migrations from which the shapes, chains, steps and moves are derived, unless it is empty.
    pub history: crate::MigrationHistory,
}

/// The schema of one payload version of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandSchema {
    /// The command's name.
    pub command: String,
    /// The payload version.
    pub version: u16,
    /// A JSON Schema.
    pub schema: String,
    /// The digest of the parts of the schema that determine validity. Descriptive parts are excluded, so they may
    /// change.
    pub constraints: Digest,
}
record!(CommandSchema {
    command,
    version,
    schema,
    constraints
});

/// The part of a [`Contract`] that the original log format contained.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct CommandContract {
    pub(crate) transform: Option<Version>,
    upcasts: Vec<Upcast>,
}
record!(CommandContract { transform, upcasts });

/// A program that converts a command's payload to a later version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Upcast {
    /// The command's name.
    pub command: String,
    /// The input payload version.
    pub from: u16,
    /// The output payload version.
    pub to: u16,
    /// The jq source.
    pub program: String,
}
record!(Upcast {
    command,
    from,
    to,
    program
});

impl Upcast {
    fn describe(&self) -> String {
        let Upcast { command, from, to, .. } = self;
        format!("the upcast of command {command} from version {from} to {to}")
    }
}

impl Contract {
    /// Returns whether the contract declares nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Contract::default()
    }

    /// Returns the feature that the contract requires, or `None` if the first level is sufficient.
    pub(crate) fn needs(&self) -> Option<Feature> {
        // The first match is returned, so the highest level comes first.
        let needs = [
            (!self.history.is_empty(), Feature::MigrationHistory),
            (self.propagates_keys, Feature::DerivedCallKeys),
            (!self.steps.is_empty(), Feature::Steps),
            (!self.chains.is_empty(), Feature::ChainedConversions),
            (!self.row_schemas.is_empty(), Feature::RowSchemas),
            (!self.endpoints.is_empty(), Feature::Calls),
            (!self.internal.is_empty(), Feature::InternalCommands),
            (!self.indexes.is_empty(), Feature::Indexes),
            (!self.moves.is_empty(), Feature::Moves),
            (!self.config.is_empty(), Feature::Config),
        ];
        needs.into_iter().find_map(|(has, feature)| has.then_some(feature))
    }

    /// Returns the command part, which is encoded separately in the log and in the catalog.
    pub(crate) fn of_commands(&self) -> CommandContract {
        CommandContract {
            transform: self.transform,
            upcasts: self.upcasts.clone(),
        }
    }

    /// Replaces the command part.
    pub(crate) fn set_commands(&mut self, part: CommandContract) {
        let CommandContract { transform, upcasts } = part;
        self.transform = transform;
        self.upcasts = upcasts;
    }

    /// Returns whether the contract has any upcasts or downcasts.
    pub(crate) fn has_casts(&self) -> bool {
        !self.upcasts.is_empty() || !self.events.downcasts.is_empty()
    }

    /// Returns every jq program, each with a human-readable description.
    pub fn programs(&self) -> impl Iterator<Item = (String, &str)> {
        let upcasts = self.upcasts.iter().map(|cast| (cast.describe(), cast.program.as_str()));
        let conditions = self.differences.iter().filter_map(DeclaredDifference::program);
        let moves = self.moves.iter().flat_map(TableMove::programs);
        let steps = self.steps.iter().flat_map(|step| {
            step.jq_programs()
                .map(|(field, program)| (format!("`{field}` of step {}", step.name), program))
        });
        upcasts
            .chain(self.events.programs())
            .chain(conditions)
            .chain(moves)
            .chain(steps)
    }

    /// Returns a [pointer](Error::pointer) to each of [`Contract::programs`], in the same order.
    pub fn program_pointers(&self, manifest: &Manifest) -> impl Iterator<Item = String> {
        let casts = self
            .upcast_pointers(manifest)
            .chain(self.events.downcast_pointers(manifest));
        let conditions = self
            .differences
            .iter()
            .enumerate()
            .filter(|(_, declared)| declared.program().is_some())
            .map(|(position, _)| format!("/expected_differences/{position}/when"));
        let moves = self.moves.iter().zip(TableMove::pointers(&self.moves));
        let moves =
            moves.flat_map(|(one, pointer)| one.program_fields().map(move |field| format!("{pointer}/{field}")));
        let steps = self.steps.iter().enumerate().flat_map(|(position, step)| {
            step.jq_programs()
                .map(move |(field, _)| format!("/steps/{position}/{field}"))
        });
        casts
            .map(|cast| cast + "/program")
            .chain(conditions)
            .chain(moves)
            .chain(steps)
    }

    fn upcast_pointers(&self, manifest: &Manifest) -> impl Iterator<Item = String> {
        let commands = self.upcasts.iter().map(|cast| manifest.command_pointer(&cast.command));
        nested_pointers(commands, "upcasts")
    }

    /// Returns the chain of upcasts from `version` to a payload version that the manifest accepts, or `None` if there
    /// is no such chain.
    #[must_use]
    pub fn upcasts_of(&self, manifest: &Manifest, command: &str, version: u16) -> Option<Vec<&Upcast>> {
        let accepted = &manifest.command(command)?.versions;
        let (mut path, mut at) = (Vec::new(), version);
        while !accepted.contains(&at) {
            let next = self
                .upcasts
                .iter()
                // Validation rejects an upcast that does not increase the version, but this can run first and must
                // terminate.
                .find(|cast| cast.command == command && cast.from == at && cast.to > at)?;
            at = next.to;
            path.push(next);
        }
        Some(path)
    }

    /// Validates the contract, on its own and against its version's manifest. Every node does so before the contract
    /// takes effect.
    ///
    /// # Errors
    /// Returns the first problem, with its remedy.
    pub fn check(&self, manifest: &Manifest) -> Result<(), Error> {
        self.check_for(manifest, true)
    }

    /// Like [`Contract::check`], for a cluster that may lack [`Feature::StreamFormats`].
    pub(crate) fn check_for(&self, manifest: &Manifest, has_formats: bool) -> Result<(), Error> {
        self.check_size(manifest)?;
        if let Some((position, declared)) = self
            .differences
            .iter()
            .enumerate()
            .find(|(_, declared)| declared.is_blank())
        {
            let at = &declared.at;
            return Err(Error::new(
                format!("/expected_differences/{position}/when"),
                format!(
                    "the condition of the expected difference {at} is empty: omit `when` to always expect the difference"
                ),
            ));
        }
        let mut programs = self.programs().zip(self.program_pointers(manifest));
        if let Some(((what, _), pointer)) = programs.find(|((_, program), _)| program.trim().is_empty()) {
            return Err(Error::new(
                pointer,
                format!("{what} has no program: provide a jq program, or `.` to leave the input unchanged"),
            ));
        }
        for (cast, pointer) in self.upcasts.iter().zip(self.upcast_pointers(manifest)) {
            self.check_upcast(manifest, cast, &pointer)?;
        }
        for (schema, pointer) in self.schemas.iter().zip(self.schema_pointers(manifest)) {
            self.check_schema(manifest, schema, &pointer)?;
        }
        self.check_differences()?;
        self.check_endpoints()?;
        self.check_chains(manifest)?;
        self.check_row_schemas(manifest)?;
        if let Some(name) = self.internal.iter().find(|name| manifest.command(name).is_none()) {
            return Err(Error::new(
                "/commands",
                format!("internal command {name:?} is not listed under `commands`"),
            ));
        }
        if !self.config.is_empty() && !json::is_object(self.config.as_bytes()) {
            return Err(Error::new("/config", "its configuration must be a JSON object".into()));
        }
        indexes::check(&self.indexes, manifest)?;
        if !self.history.is_empty() {
            self.check_history(manifest)?;
        }
        moves::check(&self.moves, manifest)?;
        if self.history.is_empty() {
            crate::tables::model::steps::spec::check(&self.steps)?;
        }
        self.events.check(manifest, has_formats)
    }

    /// Returns the schema of a command's payload version, if one is declared.
    #[must_use]
    pub fn schema(&self, command: &str, version: u16) -> Option<&CommandSchema> {
        let mut schemas = self.schemas.iter();
        schemas.find(|schema| schema.command == command && schema.version == version)
    }

    pub(crate) fn schema_pointers(&self, manifest: &Manifest) -> Vec<String> {
        let commands = self.schemas.iter().map(|it| manifest.command_pointer(&it.command));
        nested_pointers(commands, "schemas").collect()
    }

    /// Returns a pointer to the declaration that contributes most to the contract's size.
    fn largest_declaration(&self, manifest: &Manifest) -> String {
        let programs = self.programs().map(|(_, program)| program.len());
        let schemas = self.schemas.iter().map(|it| it.schema.len());
        let others = [
            (self.config.len(), "/config"),
            (self.indexes.to_bytes().len(), "/tables"),
            (self.moves.to_bytes().len(), "/moves"),
            (
                self.conversion_bytes(),
                if self.history.is_empty() {
                    "/steps"
                } else {
                    "/migrations"
                },
            ),
        ];
        let largest = programs
            .zip(self.program_pointers(manifest))
            .chain(schemas.zip(self.schema_pointers(manifest)))
            .chain(others.map(|(bytes, pointer)| (bytes, pointer.to_owned())))
            .max();
        largest.map(|(_, pointer)| pointer).unwrap_or_default()
    }

    /// Returns the size of the history, or of the steps if they are not derived from one.
    fn conversion_bytes(&self) -> usize {
        match (self.history.is_empty(), self.steps.is_empty()) {
            (true, true) => 0,
            (true, false) => self.steps.to_bytes().len(),
            (false, _) => self.history.to_bytes().len(),
        }
    }

    fn check_size(&self, manifest: &Manifest) -> Result<(), Error> {
        // Do not count an empty list's length byte, so that older contracts have the same size as before.
        fn optional_bytes<T: Codec>(list: &Vec<T>) -> usize {
            if list.is_empty() { 0 } else { list.to_bytes().len() }
        }
        let bytes = self.of_commands().to_bytes().len()
            + self.events.to_bytes().len()
            + self.schemas.to_bytes().len()
            + optional_bytes(&self.differences)
            + optional_bytes(&self.indexes)
            + optional_bytes(&self.moves)
            + self.conversion_bytes()
            + self.config.len();
        if bytes > limits::CONTRACT_BYTES_MAX {
            return Err(Error::new(
                self.largest_declaration(manifest),
                format!(
                    "its programs and schemas total {bytes} bytes, which exceeds the limit of {} bytes",
                    limits::CONTRACT_BYTES_MAX
                ),
            ));
        }
        let count = self.upcasts.len().max(self.schemas.len());
        if count > limits::MANIFEST_ITEMS_MAX {
            let max = limits::MANIFEST_ITEMS_MAX;
            return Err(Error::new(
                "/commands",
                format!("{count} upcasts or schemas exceed the limit of {max}"),
            ));
        }
        Ok(())
    }

    fn check_schema(&self, manifest: &Manifest, schema: &CommandSchema, pointer: &str) -> Result<(), Error> {
        let CommandSchema { command, version, .. } = schema;
        let refuse = |reason: &str| {
            Err(Error::new(
                pointer,
                format!("the schema of version {version} of command {command}: {reason}"),
            ))
        };
        if self.upcasts_of(manifest, command, *version).is_none() {
            return refuse("that version is not accepted, either directly or through an upcast");
        }
        let same = |other: &&CommandSchema| other.command == *command && other.version == *version;
        if self.schemas.iter().filter(same).count() > 1 {
            return refuse("another schema is declared for the same version");
        }
        Ok(())
    }

    fn check_row_schemas(&self, manifest: &Manifest) -> Result<(), Error> {
        let (mut bytes, max) = (0, limits::ROW_SCHEMAS_BYTES_MAX);
        for (table, schema) in &self.row_schemas {
            let text = schema.text();
            bytes += text.len();
            let reason = if manifest.table(table).is_none() {
                format!("table {table:?} has a schema, but is not listed under `tables`")
            } else if bytes > max {
                format!("its row schemas exceed the total limit of {max} bytes: shorten or omit some of them")
            } else if !json::is_object(text.as_bytes()) && !matches!(text, "true" | "false") {
                format!("the schema of table {table} must be an object or a boolean: replace a path with its content")
            } else {
                continue;
            };
            return Err(Error::new(manifest.table_pointer(table) + "/schema", reason));
        }
        Ok(())
    }

    fn check_endpoints(&self) -> Result<(), Error> {
        let (count, max) = (self.endpoints.len(), limits::MANIFEST_ITEMS_MAX);
        if count > max {
            return Err(Error::new(
                "/endpoints",
                format!("{count} endpoints exceed the limit of {max}"),
            ));
        }
        match self.endpoints.iter().find(|name| !is_name(name)) {
            Some(name) => Err(Error::new(
                "/endpoints",
                format!(
                    "invalid endpoint name {name:?}: use characters from a-z 0-9 - _, starting with a letter. The nodes' \
                 configuration has the endpoint's URL"
                ),
            )),
            None => Ok(()),
        }
    }

    fn check_differences(&self) -> Result<(), Error> {
        let (count, max) = (self.differences.len(), limits::EXPECTED_MAX);
        if count > max {
            return Err(Error::new(
                format!("/expected_differences/{max}"),
                format!("{count} expected differences exceed the limit of {max}"),
            ));
        }
        match self
            .differences
            .iter()
            .enumerate()
            .find(|(_, declared)| !declared.at.is_valid())
        {
            Some((position, declared)) => Err(Error::new(
                format!("/expected_differences/{position}/at"),
                format!("{} is not a valid expected difference", declared.at),
            )),
            None => Ok(()),
        }
    }

    fn check_upcast(&self, manifest: &Manifest, cast: &Upcast, pointer: &str) -> Result<(), Error> {
        let Upcast { command, from, to, .. } = cast;
        let refuse = |reason: String| Err(Error::new(pointer, format!("{}: {reason}", cast.describe())));
        let Some(spec) = manifest.command(command) else {
            return refuse("the command is not listed under `commands`".to_owned());
        };
        if *from == 0 || to <= from {
            return refuse("the source version must be at least 1 and lower than the target version".to_owned());
        }
        if spec.versions.contains(from) {
            return refuse(format!(
                "version {from} is also accepted directly: remove either the upcast or that version"
            ));
        }
        let same = |other: &&Upcast| other.command == *command && other.from == *from;
        if self.upcasts.iter().filter(same).count() > 1 {
            return refuse("another upcast has the same source version".to_owned());
        }
        match self.upcasts_of(manifest, command, *from) {
            Some(path) if path.len() > limits::UPCASTS_MAX => refuse(format!(
                "it requires a chain of {} upcasts, which exceeds the limit of {}",
                path.len(),
                limits::UPCASTS_MAX
            )),
            Some(_) => Ok(()),
            None => refuse(format!(
                "the chain of upcasts does not end at an accepted version (accepted: {:?})",
                spec.versions
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Expected;
    use crate::manifest::CommandSpec;

    fn manifest(versions: &[u16]) -> Manifest {
        Manifest {
            application: "ledger".into(),
            version: Version(2),
            about: String::new(),
            commands: vec![CommandSpec {
                name: "transfer".into(),
                versions: versions.to_vec(),
            }],
            queries: vec![],
            tables: vec![],
            streams: vec![],
        }
    }

    fn contract(casts: &[(u16, u16)]) -> Contract {
        let upcast = |(from, to): &(u16, u16)| Upcast {
            command: "transfer".into(),
            from: *from,
            to: *to,
            program: format!(".version = {to}"),
        };
        Contract {
            upcasts: casts.iter().map(upcast).collect(),
            ..Contract::default()
        }
    }

    fn path(casts: &[(u16, u16)], version: u16) -> Option<Vec<u16>> {
        let contract = contract(casts);
        let path = contract.upcasts_of(&manifest(&[4]), "transfer", version)?;
        Some(path.iter().map(|cast| cast.to).collect())
    }

    #[test]
    fn expected_differences_are_bounded_and_validated() {
        let with = |count: usize, at: &Expected, when: &str| {
            let declared = DeclaredDifference {
                at: at.clone(),
                when: when.to_owned(),
            };
            Contract {
                differences: vec![declared; count],
                ..Contract::default()
            }
        };
        let check = |contract: Contract| contract.check(&manifest(&[1])).map_err(|error| error.reason);
        let at: Expected = "reply:transfer/fee".parse().unwrap();
        assert_eq!(check(with(limits::EXPECTED_MAX, &at, ".new == 1")), Ok(()));
        let many = check(with(limits::EXPECTED_MAX + 1, &at, ""));
        assert!(many.is_err_and(|reason| reason.contains(&format!("{} expected", limits::EXPECTED_MAX + 1))));
        let unfit = Expected {
            name: String::new(),
            ..at.clone()
        };
        assert!(check(with(1, &unfit, "")).is_err_and(|reason| reason.contains(&unfit.to_string())));
        // Only a difference with a condition has a program, and needs the transform application.
        let count = |when| with(1, &at, when).programs().count();
        assert_eq!((count(""), count("true")), (0, 1));
    }

    #[test]
    fn upcasts_chain_to_accepted_version() {
        let casts = [(1, 2), (2, 4), (3, 4)];
        assert_eq!(path(&casts, 4), Some(vec![]));
        assert_eq!(path(&casts, 3), Some(vec![4]));
        assert_eq!(path(&casts, 1), Some(vec![2, 4]));
        assert_eq!(path(&casts, 5), None);
        assert_eq!(path(&[(1, 2)], 1), None);
        // Cycles must terminate even though the contract is not validated yet.
        assert_eq!(path(&[(1, 2), (2, 1)], 1), None);
        assert_eq!(path(&[(1, 1)], 1), None);
        assert_eq!(contract(&casts).upcasts_of(&manifest(&[4]), "open", 1), None);
    }

    #[test]
    fn contract_is_validated_against_manifest() {
        let refusal = |casts: &[(u16, u16)]| {
            contract(casts)
                .check(&manifest(&[2, 4]))
                .err()
                .map(|error| error.reason)
        };
        let message = |casts: &[(u16, u16)], what: &str| {
            let report = refusal(casts);
            assert!(
                report.as_ref().is_some_and(|report| report.contains(what)),
                "{casts:?}: {report:?}"
            );
        };
        assert_eq!(refusal(&[(1, 2), (3, 4)]), None);
        message(&[(2, 4)], "also accepted directly");
        message(&[(1, 1)], "lower than the target");
        message(&[(0, 2)], "lower than the target");
        message(&[(1, 3)], "(accepted: [");
        message(&[(1, 2), (1, 4)], "same source version");
        message(&[(3, 4), (5, 2)], "lower than the target");
        let mut other = contract(&[(1, 2)]);
        other.upcasts[0].command = "open".into();
        assert!(
            other
                .check(&manifest(&[2]))
                .is_err_and(|error| error.reason.contains("`commands`"))
        );
        other = contract(&[(1, 2)]);
        other.upcasts[0].program = " ".into();
        assert!(
            other
                .check(&manifest(&[2]))
                .is_err_and(|error| error.reason.contains("no program"))
        );
        other.upcasts[0].program = "x".repeat(limits::CONTRACT_BYTES_MAX);
        assert!(
            other
                .check(&manifest(&[2]))
                .is_err_and(|error| error.reason.contains(&format!("{} bytes", limits::CONTRACT_BYTES_MAX)))
        );
        let schema = |version| CommandSchema {
            command: "transfer".into(),
            version,
            schema: "{}".into(),
            constraints: Digest::of(b"{}"),
        };
        let with = |versions: &[u16]| {
            let schemas = versions.iter().map(|version| schema(*version)).collect();
            let contract = Contract {
                schemas,
                ..contract(&[(1, 2)])
            };
            contract.check(&manifest(&[2])).map_err(|error| error.reason)
        };
        assert_eq!(with(&[1, 2]), Ok(()));
        assert!(with(&[3]).is_err_and(|reason| reason.contains("is not accepted")));
        assert!(with(&[2, 2]).is_err_and(|reason| reason.contains("another schema")));
        let too_many = format!("{} upcasts", limits::MANIFEST_ITEMS_MAX + 1);
        assert!(with(&[2; limits::MANIFEST_ITEMS_MAX + 1]).is_err_and(|reason| reason.contains(&too_many)));
        let many: Vec<(u16, u16)> = (10..=10 + limits::MANIFEST_ITEMS_MAX as u16)
            .map(|from| (from, from + 1))
            .collect();
        message(&many, &too_many);
        let long: Vec<(u16, u16)> = (10..=10 + limits::UPCASTS_MAX as u16)
            .map(|from| (from, from + 1))
            .collect();
        let accepted = manifest(&[11 + limits::UPCASTS_MAX as u16]);
        assert!(
            contract(&long)
                .check(&accepted)
                .is_err_and(|error| error.reason.contains("requires a chain"))
        );
    }
}
