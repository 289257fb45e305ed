//! An application's migration history. `docs/guides/migrations.md` describes it.

mod aggregates;
mod keys;
mod parts;

pub use keys::Keys;
pub use parts::Parts;

use crate::{Context, Migration, Query, Refusal, Reply};
use parts::Direction;

/// A migration's name, and the function that returns its parts.
type Entry = (&'static str, fn() -> Parts);

/// The code of an application's migrations. The manifest declares their order and their tables.
///
/// `seachange app migration new` maintains the list in `src/migrations/mod.rs`. The application delegates
/// [`Application::migrate`](crate::Application::migrate) to it, and every query that it does not know.
#[derive(Debug, Clone, Copy)]
pub struct History(&'static [Entry]);

impl History {
    /// Creates a history from each migration's name and the function that returns its parts.
    #[must_use]
    pub const fn new(migrations: &'static [Entry]) -> History {
        History(migrations)
    }

    /// Converts a row with a function of [`Parts::rows`].
    ///
    /// # Errors
    /// Refuses if the function does, or if the history does not have it.
    // Inlining removes the code of conversions from a module whose history is empty.
    #[inline(always)]
    pub fn migrate(self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        if self.0.is_empty() {
            return Err(row.unknown());
        }
        self.convert_row(row)
    }

    /// Runs a function of [`Parts::groups`], [`Parts::timers`] or [`Parts::calls`], which the host calls as a query.
    ///
    /// # Errors
    /// Refuses if the function does, or if the query is not one of the history.
    #[inline(always)]
    pub fn query(self, context: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        if self.0.is_empty() {
            return Err(query.unknown());
        }
        self.run_query(context, query)
    }

    fn convert_row(self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        let (parts, path, direction) = self.find(row.table).ok_or_else(|| missing(row.table))?;
        let converted = path
            .strip_prefix('/')
            .and_then(|table| parts.convert_row(table, direction, row));
        converted.unwrap_or_else(|| Err(missing(row.table)))
    }

    fn run_query(self, context: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        // Only a migration's name starts with a digit.
        if !query.name.starts_with(|first: char| first.is_ascii_digit()) {
            return Err(query.unknown());
        }
        let (parts, path, direction) = self.find(query.name).ok_or_else(|| missing(query.name))?;
        let reply = parts.run_query(path, direction, context, query);
        reply.unwrap_or_else(|| Err(missing(query.name)))
    }

    /// Splits the name of a call into its migration, the path of the part within it, and the direction.
    fn find(self, call: &str) -> Option<(Parts, &str, Direction)> {
        let (function, direction) = match call.rsplit_once('/')? {
            (function, "up") => (function, Direction::Up),
            (function, "down") => (function, Direction::Down),
            _ => return None,
        };
        let (name, path) = function.split_at(function.find(['/', '.']).unwrap_or(function.len()));
        let (_, parts) = self.0.iter().find(|(known, _)| *known == name)?;
        Some((parts(), path, direction))
    }
}

fn missing(call: &str) -> Refusal {
    Refusal::coded(
        "unknown_migration",
        format!("the manifest has the conversion {call}, but the module's history does not: correct either"),
    )
}
