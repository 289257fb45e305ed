//! Prepares the tables that an import writes to.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::wire::{CollectionChanged, CollectionList, CollectionRules, MigrationPlan, MigrationTableSpec};
use client::{Admin, HttpRequest};
use environment::Environment;
use machine::DOCUMENTS;

use super::super::StartArguments;
use super::super::export::documents::{self, CHUNKS, HISTORY};
use super::super::export::reader::TableReader;
use crate::cli::connection::explain;
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::cli::waiter::Waiter;
use crate::commands::apps::active_version;
use crate::commands::data::payloads::Types;

/// The interval at which an unfinished change of a collection is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The application and tables that receive the rows.
pub(super) struct Target<'a> {
    pub admin: &'a Admin,
    pub arguments: &'a StartArguments,
    pub reader: TableReader<'a>,
    /// The tables for which the source has rows or rules.
    pub tables: BTreeSet<String>,
}

/// Returns whether the rows are written directly to collections.
pub(super) fn has_collections(arguments: &StartArguments) -> bool {
    arguments.app == DOCUMENTS && arguments.as_command.is_none()
}

impl<'a> Target<'a> {
    /// Creates missing collections with their `rules`, and checks that all `tables` exist.
    pub async fn prepare(
        admin: &'a Admin,
        arguments: &'a StartArguments,
        tables: &BTreeSet<String>,
        rules: &BTreeMap<String, CollectionRules>,
        environment: &Environment,
    ) -> anyhow::Result<Target<'a>> {
        if has_collections(arguments) {
            let existing: CollectionList = admin.http().get_json("/v1/collections").await?;
            for name in tables.iter().filter(|name| !documents::is_internal(name)) {
                let current = existing.collections.iter().find(|collection| collection.name == *name);
                match (current.map(|collection| &collection.rules), rules.get(name)) {
                    (Some(current), wanted) if wanted.is_none_or(|wanted| wanted == current) => {}
                    (Some(current), _) if *current != CollectionRules::default() => output::progress(format!(
                        "warning: collection {name} keeps its rules, which differ from those in the file"
                    )),
                    (_, wanted) => put_collection(admin, name, wanted, environment).await?,
                }
            }
        }
        let reader = TableReader::new(admin, &arguments.app).await?;
        let known: Vec<&str> = reader.tables().collect();
        let unknown = tables.iter().find(|table| !known.contains(&table.as_str()));
        if let Some(table) = unknown.filter(|_| arguments.as_command.is_none()) {
            let what = format!(
                "{} has no table {table:?}; its tables are {}",
                arguments.app,
                known.join(", ")
            );
            return Err(CliError::failed(what, "Specify the target table with --table.").into());
        }
        Ok(Target {
            admin,
            arguments,
            reader,
            tables: tables.clone(),
        })
    }

    /// Returns the plan of the migration that receives the rows.
    pub fn plan(&self) -> MigrationPlan {
        let arguments = self.arguments;
        let mut tables = self.tables.clone();
        if tables.is_empty() {
            // The file is empty, but a migration needs a table.
            tables.extend(self.reader.tables().map(str::to_owned));
        }
        if has_collections(arguments) && arguments.import.prune {
            tables.extend([HISTORY, CHUNKS].map(str::to_owned));
        }
        let spec = |name: String| MigrationTableSpec {
            program: arguments.transform.clone().filter(|_| arguments.tables.contains(&name)),
            from: name,
            to: None,
            undo: None,
            command: arguments.as_command.clone(),
        };
        let mut plan = MigrationPlan::new(Vec::new(), &arguments.app);
        plan.tables = tables.into_iter().map(spec).collect();
        plan.within_ms = arguments.time_limit_ms();
        plan
    }
}

/// Creates a collection or sets its rules, and waits until the change is complete.
async fn put_collection(
    admin: &Admin,
    name: &str,
    rules: Option<&CollectionRules>,
    environment: &Environment,
) -> anyhow::Result<()> {
    let body = rules.map(serde_json::to_vec).transpose()?.unwrap_or_default();
    let request = HttpRequest::put(format!("/v1/collections/{}", client::escape(name)), body);
    let request = request.header("content-type", "application/json");
    let accepted = format!("no row was imported; the change of collection {name:?} was accepted");
    let waiter = Waiter::start(admin, environment, accepted, "seachange change list".to_owned()).await;
    let mut is_accepted = false;
    loop {
        match admin.http().send(&request).await {
            Ok(response) if response.json::<CollectionChanged>()?.done => return Ok(()),
            Ok(_) => {
                is_accepted = true;
                environment.sleep(POLL_INTERVAL).await;
            }
            Err(error) => {
                let mut error = explain(error);
                error.what = format!("cannot prepare collection {name:?}: {}", error.what);
                if error.remedy.is_empty() && rules.is_some() {
                    error.remedy = format!(
                        "No row was imported. Set the rules with PUT {}, or import into a new collection.",
                        request.path
                    );
                }
                return Err(if is_accepted {
                    waiter.explain(error)
                } else {
                    error.into()
                });
            }
        }
    }
}

/// Returns the field types of the command or table that receives the file's rows unchanged.
pub(super) async fn types(admin: &Admin, arguments: &StartArguments) -> Result<Types, client::Error> {
    if arguments.key.is_none() || arguments.transform.is_some() || arguments.import.file.ignore_schema {
        return Ok(Types::default());
    }
    if has_collections(arguments) {
        let all: CollectionList = admin.http().get_json("/v1/collections").await?;
        let schema = all
            .collections
            .into_iter()
            .find(|it| arguments.tables.contains(&it.name))
            .and_then(|it| it.rules.schema);
        return Ok(Types::of_collection(schema.as_ref()));
    }
    let app = admin.app(&arguments.app).await?;
    let Some(version) = active_version(&app) else {
        return Ok(Types::default());
    };
    let manifest = admin.manifest(version).await?;
    let schema = match &arguments.as_command {
        Some(name) => manifest
            .commands
            .iter()
            .filter(|it| it.name == *name)
            .flat_map(|it| &it.schemas)
            .find(|it| it.version == 1)
            .map(|it| &it.schema),
        None => manifest
            .tables
            .iter()
            .find(|it| arguments.tables.contains(&it.name))
            .and_then(|it| it.schema.as_ref()),
    };
    Ok(schema.map_or_else(Types::default, Types::of_schema))
}
