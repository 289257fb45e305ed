//! The manifest, which declares the commands, tables and streams of an application version.

use std::collections::BTreeMap;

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
#[error("invalid manifest: {reason}")]
pub struct Error {
    /// The problem and its remedy.
    pub reason: String,
    /// A JSON pointer into the manifest as its author wrote it, such as `/tables/0/shape`. It is empty if no single
    /// declaration is at fault. It is never stored.
    pub pointer: String,
}

impl Error {
    /// Returns an error in the declaration at `pointer`.
    #[must_use]
    pub fn new(pointer: impl Into<String>, reason: String) -> Error {
        Error {
            reason,
            pointer: pointer.into(),
        }
    }
}

/// Returns a pointer to each of the declarations that a contract lists separately, but that an author nests under the
/// `field` of a command, table or stream. `parents` has the pointer to the parent of each declaration.
pub(crate) fn nested_pointers(
    parents: impl Iterator<Item = String>,
    field: &'static str,
) -> impl Iterator<Item = String> {
    let mut counts = BTreeMap::<String, usize>::new();
    parents.map(move |parent| {
        let count = counts.entry(parent.clone()).or_default();
        *count += 1;
        format!("{parent}/{field}/{}", *count - 1)
    })
}

/// Returns a pointer to an element of a list. In a JSON pointer, `-` stands for an element that does not exist.
fn element_pointer(list: &str, position: Option<usize>) -> String {
    position.map_or_else(|| format!("/{list}/-"), |position| format!("/{list}/{position}"))
}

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
        let refuse = |pointer: &str, reason: String| Err(Error::new(pointer, reason));
        if !is_name(&self.application) {
            return refuse(
                "/application",
                format!(
                    "invalid application name {:?}: use 1 to {} characters from a-z 0-9 - _, starting with a letter",
                    self.application,
                    limits::NAME_BYTES_MAX
                ),
            );
        }
        if self.version.0 == 0 {
            return refuse("/version", "the version must be at least 1".into());
        }
        self.check_size()?;
        self.check_counts()?;
        let [commands, queries, tables, _] = self.names();
        for (list, names) in [commands, queries, tables] {
            if let Some((position, name)) = names.iter().enumerate().find(|(_, name)| !is_name(name)) {
                return refuse(
                    &format!("/{list}/{position}/name"),
                    format!("invalid name {name:?}: use characters from a-z 0-9 - _, starting with a letter"),
                );
            }
        }
        for command in &self.commands {
            if command.versions.is_empty() || command.versions.contains(&0) {
                return refuse(
                    &format!("{}/versions", self.command_pointer(&command.name)),
                    format!(
                        "command {} must list at least one payload version, and versions start at 1",
                        command.name
                    ),
                );
            }
        }
        for table in &self.tables {
            if table.shape.0 == 0 || table.converts.contains(&table.shape) || table.converts.contains(&Shape(0)) {
                let field = if table.shape.0 == 0 { "shape" } else { "converts" };
                return refuse(
                    &format!("{}/{field}", self.table_pointer(&table.name)),
                    format!(
                        "table {}: shapes start at 1, and `converts` must not include the table's own shape",
                        table.name
                    ),
                );
            }
        }
        self.check_streams()
    }

    fn check_size(&self) -> Result<(), Error> {
        let bytes = self.to_bytes().len();
        if bytes > limits::MANIFEST_BYTES_MAX {
            let parts = [
                ("/about", self.about.len()),
                ("/commands", self.commands.to_bytes().len()),
                ("/queries", self.queries.to_bytes().len()),
                ("/tables", self.tables.to_bytes().len()),
                ("/streams", self.streams.to_bytes().len()),
            ];
            let largest = parts.into_iter().max_by_key(|(_, bytes)| *bytes);
            return Err(Error::new(
                largest.map_or("", |(pointer, _)| pointer),
                format!(
                    "its size of {bytes} bytes exceeds the limit of {} bytes",
                    limits::MANIFEST_BYTES_MAX
                ),
            ));
        }
        Ok(())
    }

    fn check_streams(&self) -> Result<(), Error> {
        let prefix = format!("{}.", self.application);
        for stream in &self.streams {
            if !stream.strip_prefix(&prefix).is_some_and(is_name) {
                return Err(Error::new(
                    format!("{}/name", self.stream_pointer(stream)),
                    format!(
                        "stream {stream:?} must be named {prefix}NAME, so that it cannot collide with another \
                     application's streams"
                    ),
                ));
            }
        }
        Ok(())
    }

    fn names(&self) -> [(&'static str, Vec<&String>); 4] {
        [
            ("commands", self.commands.iter().map(|command| &command.name).collect()),
            ("queries", self.queries.iter().collect()),
            ("tables", self.tables.iter().map(|table| &table.name).collect()),
            ("streams", self.streams.iter().collect()),
        ]
    }

    fn check_counts(&self) -> Result<(), Error> {
        for (what, names) in self.names() {
            let count = names.len();
            if count > limits::MANIFEST_ITEMS_MAX {
                return Err(Error::new(
                    element_pointer(what, Some(limits::MANIFEST_ITEMS_MAX)),
                    format!("{count} {what} exceed the limit of {}", limits::MANIFEST_ITEMS_MAX),
                ));
            }
            let mut sorted = names.clone();
            sorted.sort_unstable();
            if let Some(twice) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
                let last = element_pointer(what, names.iter().rposition(|name| *name == twice[0]));
                return Err(Error::new(
                    last + "/name",
                    format!("`{what}` lists {:?} twice", twice[0]),
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn command_pointer(&self, name: &str) -> String {
        element_pointer(
            "commands",
            self.commands.iter().position(|command| command.name == name),
        )
    }

    pub(crate) fn table_pointer(&self, name: &str) -> String {
        element_pointer("tables", self.tables.iter().position(|table| table.name == name))
    }

    pub(crate) fn stream_pointer(&self, name: &str) -> String {
        element_pointer("streams", self.streams.iter().position(|stream| stream == name))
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
        assert_eq!(manifest.check().unwrap_err().pointer, "/about");
        let refusal = manifest.check().map_err(|error| error.to_string());
        assert!(refusal.is_err_and(|text| text.contains(&format!("{} bytes", limits::MANIFEST_BYTES_MAX))));
    }
}
