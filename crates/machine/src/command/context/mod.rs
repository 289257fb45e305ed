//! The interface through which an application's code reads and writes.

mod random;

use bytes::Bytes;

use self::random::{QUERY_POSITION, Random, UNPREDICTABLE};
use crate::command::timers::highest_version;
use crate::command::write_path::WritePath;
use crate::tables::model::json;
use crate::{Context, Feature, Index, Misuse, Pair, TimeMs, limits};

pub(crate) use random::Entropy;

/// The virtual table from which an application reads its version's configuration. The name is not a valid table name,
/// so it cannot collide.
pub const CONFIG: &str = "/config";

/// The virtual table from which an application reads the caller's identity.
const CALLER: &str = "/caller";

/// The context of one command or query.
pub(crate) struct CommandContext<'c, 'a> {
    path: &'c mut WritePath<'a>,
    random: Random<'c>,
}

impl<'c, 'a> CommandContext<'c, 'a> {
    /// Creates the context of the command at `position` in its entry.
    #[inline]
    pub(crate) fn command(path: &'c mut WritePath<'a>, position: u64, entropy: Entropy<'c>) -> Self {
        let mut random = Random::new(path.buffer.tables.catalog, (path.buffer.index.0, position));
        random.entropy = entropy;
        CommandContext { path, random }
    }

    pub(crate) fn query(path: &'c mut WritePath<'a>, entropy: Entropy<'c>) -> Self {
        debug_assert!(!path.buffer.is_writable(), "a query cannot write");
        CommandContext::command(path, QUERY_POSITION, entropy)
    }

    /// Returns a field of the version's configuration.
    fn config(&mut self, name: &[u8]) -> Option<Bytes> {
        let tables = self.path.buffer.tables;
        if name == UNPREDICTABLE
            && let Some(number) = self.random.unpredictable(tables.catalog)
        {
            return Some(Bytes::copy_from_slice(&number.to_le_bytes()));
        }
        if let Some(version) = highest_version(tables.catalog, &tables.version.manifest, name) {
            return Some(version);
        }
        let config = tables.contract()?.config.as_bytes();
        let value = json::member(config, std::str::from_utf8(name).ok()?)?;
        Some(Bytes::copy_from_slice(value))
    }
}

impl Context for CommandContext<'_, '_> {
    fn get(&mut self, table: &str, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
        let catalog = self.path.buffer.tables.catalog;
        match table {
            CONFIG if catalog.has(Feature::Config) => Ok(self.config(key)),
            CALLER if catalog.has(Feature::Access) => Ok(self.path.buffer.caller.map(|caller| caller.to_json().into())),
            _ => self.path.get(table, key),
        }
    }

    fn put(&mut self, table: &str, key: &[u8], document: &[u8]) -> Result<(), Misuse> {
        self.path.put(table, key, document)
    }

    fn delete(&mut self, table: &str, key: &[u8]) -> Result<(), Misuse> {
        self.path.delete(table, key)
    }

    fn scan(
        &mut self,
        table: &str,
        start: &[u8],
        end: Option<&[u8]>,
        limit: usize,
        reverse: bool,
    ) -> Result<Vec<Pair>, Misuse> {
        let limit = limit.min(limits::SCAN_ROWS_MAX);
        Ok(self.path.scan_page(table, start, end, limit, reverse)?.0)
    }

    fn emit(&mut self, stream: &str, key: Option<&[u8]>, value: &[u8]) -> Result<(), Misuse> {
        self.path.buffer.emit(stream, key, value)
    }

    fn time(&self) -> TimeMs {
        self.path.buffer.time
    }

    fn index(&self) -> Index {
        let buffer = &self.path.buffer;
        if buffer.is_writable() {
            buffer.tables.catalog.command_index(buffer.index)
        } else {
            buffer.tables.catalog.query_index(buffer.index)
        }
    }

    fn log_index(&self) -> Index {
        self.path.buffer.index
    }

    fn random(&mut self) -> u64 {
        self.path.buffer.record_predictable_number();
        self.random.predictable()
    }

    fn keyed_random(&mut self) -> u64 {
        self.random
            .unpredictable(self.path.buffer.tables.catalog)
            .unwrap_or_else(|| self.random())
    }
}
