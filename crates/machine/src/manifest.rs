//! The manifest, which declares the commands, tables and streams of an application version.

use crate::log::codec::Codec;
use crate::{Shape, Version, limits, record};

/// The event version of a stream that declares none.
pub const EVENT_VERSION_FIRST: u16 = 1;

/// The name of the built-in application that stores collections.
pub const DOCUMENTS: &str = "documents";

/// A command that a version accepts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandSpec {
    /// Name, such as `transfer`.
    pub name: String,
    /// The accepted versions of the command's payload. Versions start at 1.
    pub versions: Vec<u16>,
}
record!(CommandSpec { name, versions });

/// A table that a version declares.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableSpec {
    /// Name, such as `accounts`.
    pub name: String,
    /// The shape in which this version writes and reads its documents.
    pub shape: Shape,
    /// The other shapes that this version's `migrate` can convert from and to.
    pub converts: Vec<Shape>,
}
record!(TableSpec { name, shape, converts });

/// The declaration of an application version: its commands, queries, tables and streams.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// The application's name.
    pub application: String,
    /// The version's number.
    pub version: Version,
    /// A one-line description.
    pub about: String,
    /// Commands by name.
    pub commands: Vec<CommandSpec>,
    /// Queries by name.
    pub queries: Vec<String>,
    /// Tables by name.
    pub tables: Vec<TableSpec>,
    /// Streams by name, each beginning with the application's name and a dot.
    pub streams: Vec<String>,
}
record!(Manifest {
    application,
    version,
    about,
    commands,
    queries,
    tables,
    streams
});

/// The reason why a manifest is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid manifest: {0}")]
pub struct Error(pub String);

/// Returns whether `name` is valid for an application, command, query, table or node: 1 to 64 characters from `a-z
/// 0-9 - _`, starting with a letter.
#[must_use]
pub fn is_name(name: &str) -> bool {
    let mut bytes = name.bytes();
    name.len() <= limits::NAME_BYTES_MAX
        && bytes.next().is_some_and(|byte| byte.is_ascii_lowercase())
        && bytes.all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte))
}

impl Manifest {
    /// Validates the manifest in isolation. Every node does this before the manifest takes effect.
    ///
    /// # Errors
    /// Returns the first problem found, with advice on how to fix it.
    pub fn check(&self) -> Result<(), Error> {
        let refuse = |text: String| Err(Error(text));
        if !is_name(&self.application) {
            return refuse(format!(
                "invalid application name {:?}: use 1 to {} characters from a-z 0-9 - _, starting with a letter",
                self.application,
                limits::NAME_BYTES_MAX
            ));
        }
        if self.version.0 == 0 {
            return refuse("the version must be at least 1".into());
        }
        let bytes = self.to_bytes().len();
        if bytes > limits::MANIFEST_BYTES_MAX {
            return refuse(format!(
                "its size of {bytes} bytes exceeds the limit of {} bytes",
                limits::MANIFEST_BYTES_MAX
            ));
        }
        self.check_counts()?;
        let commands = self.commands.iter().map(|command| &command.name);
        let tables = self.tables.iter().map(|table| &table.name);
        for name in commands.chain(&self.queries).chain(tables) {
            if !is_name(name) {
                return refuse(format!(
                    "invalid name {name:?}: use characters from a-z 0-9 - _, starting with a letter"
                ));
            }
        }
        for command in &self.commands {
            if command.versions.is_empty() || command.versions.contains(&0) {
                return refuse(format!(
                    "command {} must list at least one payload version, and versions start at 1",
                    command.name
                ));
            }
        }
        for table in &self.tables {
            if table.shape.0 == 0 || table.converts.contains(&table.shape) || table.converts.contains(&Shape(0)) {
                return refuse(format!(
                    "table {}: shapes start at 1, and `converts` must not include the table's own shape",
                    table.name
                ));
            }
        }
        let prefix = format!("{}.", self.application);
        for stream in &self.streams {
            if !stream.strip_prefix(&prefix).is_some_and(is_name) {
                return refuse(format!(
                    "stream {stream:?} must be named {prefix}NAME, so that it cannot collide with another \
                     application's streams"
                ));
            }
        }
        Ok(())
    }

    fn check_counts(&self) -> Result<(), Error> {
        let lists: [(&str, Vec<&String>); 4] = [
            ("commands", self.commands.iter().map(|command| &command.name).collect()),
            ("queries", self.queries.iter().collect()),
            ("tables", self.tables.iter().map(|table| &table.name).collect()),
            ("streams", self.streams.iter().collect()),
        ];
        for (what, mut names) in lists {
            let count = names.len();
            if count > limits::MANIFEST_ITEMS_MAX {
                return Err(Error(format!(
                    "{count} {what} exceed the limit of {}",
                    limits::MANIFEST_ITEMS_MAX
                )));
            }
            names.sort_unstable();
            if let Some(twice) = names.windows(2).find(|pair| pair[0] == pair[1]) {
                return Err(Error(format!("`{what}` lists {:?} twice", twice[0])));
            }
        }
        Ok(())
    }

    /// Returns the command called `name`.
    #[must_use]
    pub fn command(&self, name: &str) -> Option<&CommandSpec> {
        self.commands.iter().find(|command| command.name == name)
    }

    /// Returns the table called `name`.
    #[must_use]
    pub fn table(&self, name: &str) -> Option<&TableSpec> {
        self.tables.iter().find(|table| table.name == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_manifest_is_rejected() {
        let mut manifest = Manifest {
            application: "ledger".into(),
            version: Version(1),
            about: "an example".into(),
            commands: vec![],
            queries: vec![],
            tables: vec![],
            streams: vec![],
        };
        assert_eq!(manifest.check(), Ok(()));
        manifest.about = "x".repeat(limits::MANIFEST_BYTES_MAX);
        let refusal = manifest.check().map_err(|error| error.to_string());
        assert!(refusal.is_err_and(|text| text.contains(&format!("{} bytes", limits::MANIFEST_BYTES_MAX))));
    }
}
