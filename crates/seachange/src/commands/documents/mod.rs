//! `seachange collection`: manages collections, and reads, writes, imports and exports their documents.

pub(crate) mod api;
mod columns;
mod convert;
mod export;
mod find;
mod import;
mod record;
mod repeated_ids;
mod rules;
mod single;

use environment::Environment;

use crate::cli::connection::ClusterFlags;

/// Commands of `collection`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the collections
    #[command(after_help = "Example:\n  seachange collection list")]
    List(ClusterFlags),
    /// Print a collection's rules, in the form that `collection rules` accepts
    Show(rules::ShowArguments),
    /// Create a collection, or replace its indexes, schema, version history and expiry rules
    Rules(rules::SetArguments),
    /// Convert a collection's documents with jq, or show, revert or finalize its conversion
    Convert(convert::Arguments),
    /// Print one document
    Get(single::GetArguments),
    /// Create or replace one document
    Put(single::PutArguments),
    /// Change a document with a JSON Patch or a JSON merge patch
    Patch(single::PatchArguments),
    /// Delete one document
    Delete(single::DeleteArguments),
    /// List the documents that match a filter
    Find(find::FindArguments),
    /// Count the documents that match a filter
    Count(find::CountArguments),
    /// Write the documents of a CSV, TSV, NDJSON or JSON file
    Import(import::Arguments),
    /// Save documents as NDJSON or CSV
    Export(export::Arguments),
    /// Drop a collection
    Drop(rules::DropArguments),
}

impl Command {
    /// Runs the command.
    ///
    /// # Errors
    /// The cluster rejected a request or did not respond, or a file cannot be read or written.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let environment = &environment;
        let result = match self {
            Command::List(cluster) => rules::list(&cluster, environment).await,
            Command::Show(arguments) => arguments.run(environment).await,
            Command::Rules(arguments) => arguments.run(environment).await,
            Command::Convert(arguments) => arguments.run(environment).await,
            Command::Get(arguments) => arguments.run(environment).await,
            Command::Put(arguments) => arguments.run(environment).await,
            Command::Patch(arguments) => arguments.run(environment).await,
            Command::Delete(arguments) => arguments.run(environment).await,
            Command::Find(arguments) => arguments.run(environment).await,
            Command::Count(arguments) => arguments.run(environment).await,
            Command::Import(arguments) => arguments.run(environment).await,
            Command::Export(arguments) => arguments.run(environment).await,
            Command::Drop(arguments) => arguments.run(environment).await,
        };
        result.map_err(api::explained)
    }
}
