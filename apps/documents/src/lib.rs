//! The built-in document store: collections of JSON documents, for users who need no application code.
//!
//! Each collection is a table, and the manifest's `[config]` section holds its rules ([`rules::Rules`]). To create or
//! change a collection, a node plans an upgrade to a new manifest with the same module. A collection's indexes and
//! rules therefore change in the same way as those of any other table.

mod dropped;
mod duplicate_keys;
mod expiry;
mod json;
mod merge;
mod misfits;
mod page;
mod patch;
mod rules;
mod schema;
mod stored;
mod versions;
mod write;

use sdk::{Application, Blob, Command, Context, Query, Refusal, Reply};
use serde::Deserialize;
use serde_json::value::RawValue;

use stored::HISTORY;
use write::Write;

/// The application.
pub struct Documents;
sdk::export!(Documents);

/// Payload of the command `write`. The writes are applied atomically.
#[derive(Deserialize)]
struct Writes {
    writes: Vec<Write>,
}

/// Payload of the command `clear`, which deletes one page of a collection's documents, files or versions, and replies
/// whether it deleted anything.
#[derive(Deserialize)]
struct Clear {
    collection: String,
}

/// Payload of query `versions`.
#[derive(Deserialize)]
struct Versions {
    collection: String,
    id: String,
}

impl Application for Documents {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        match command.name {
            "write" => {
                let Writes { writes } = command.json()?;
                Reply::json(&write::apply_all(context, writes)?)
            }
            "clear" => {
                let Clear { collection } = command.json()?;
                stored::check_name(&collection)?;
                Reply::json(&stored::clear(context, &collection))
            }
            "piece" => Blob::take(context, command),
            dropped::CLEAR => dropped::clear(context, &command.json()?),
            expiry::RECOMPUTE => expiry::recompute(context, command.json()?),
            versions::EXTEND => versions::extend(context, command.json()?),
            _ => Err(command.unknown()),
        }
    }

    fn query(&self, context: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        match query.name {
            "versions" => {
                let Versions { collection, id } = query.json()?;
                let mut found = Vec::from_iter(context.table::<Box<RawValue>>(&collection).get(&id)?);
                let mut older = context.table::<Box<RawValue>>(HISTORY);
                let older = older
                    .scan()
                    .prefix(versions::prefix(&collection, &id))
                    .reverse()
                    .rows()?;
                found.extend(older.into_iter().map(|row| row.document));
                Reply::json(&found)
            }
            "misfits" => misfits::find(context, &query.json()?),
            "preview_expiry" => expiry::preview(context, &query.json()?),
            _ => Err(query.unknown()),
        }
    }
}

#[cfg(test)]
mod tests;
