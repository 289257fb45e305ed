//! `seachange collection convert`

use std::path::PathBuf;

use client::wire::limits::COMMAND_BYTES_MAX;
use client::wire::{CollectionChanged, DroppedValues};
use client::{HttpRequest, RetryPolicy};
use environment::Environment;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::api::{self, Collection};
use super::rules::{Findings, print_change};
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::{confirmation, home, output};
use crate::commands::apps::package::install_transform;

/// Flags of `collection convert`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seachange collection convert books --up '.writer = .author | del(.author)' --down '.author = .writer | del(.writer)'
  seachange collection convert books --revert

Without flags, the command shows the open conversion. If it is interrupted, repeat it to continue.")]
pub struct Arguments {
    /// Collection name
    pub collection: String,
    /// All rules of the converted collection, as JSON [default: the current rules]
    #[arg(requires = "up", conflicts_with = "file")]
    pub rules: Option<String>,
    /// File with the rules; - reads standard input
    #[arg(long, value_name = "FILE", value_parser = home::path(), requires = "up")]
    pub file: Option<PathBuf>,
    /// Program that converts a document
    #[arg(long, value_name = "JQ", requires = "down")]
    pub up: Option<String>,
    /// Program that converts a document back
    #[arg(long, value_name = "JQ", requires = "up")]
    pub down: Option<String>,
    /// Convert and validate a copy of the documents, but do not activate it
    #[arg(long, requires = "up")]
    pub prepare_only: bool,
    /// Restore the earlier rules and form of the documents
    #[arg(long, conflicts_with_all = ["up", "down", "rules", "file", "prepare_only", "finalize"])]
    pub revert: bool,
    /// Delete the earlier form of the documents
    #[arg(long, conflicts_with_all = ["up", "down", "rules", "file", "prepare_only"])]
    pub finalize: bool,
    /// Finalize without asking for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

#[derive(Serialize)]
struct Request<'a> {
    rules: Box<RawValue>,
    up: &'a str,
    down: &'a str,
    prepare_only: bool,
}

#[derive(Deserialize, Serialize)]
struct Status {
    up: String,
    down: String,
    switched: bool,
    converted: Option<u64>,
    problem: Option<String>,
    discards: Option<DroppedValues>,
}

impl Status {
    async fn of(collection: &Collection) -> Result<Status, client::Error> {
        collection
            .admin
            .http()
            .get_json(&collection.path("/conversion", &[]))
            .await
    }

    fn describe(&self) -> String {
        let stage = if self.switched {
            "switched, and can be reverted"
        } else {
            "not switched"
        };
        let mut lines = vec![
            format!("the conversion has {stage}"),
            format!("up: {}", self.up),
            format!("down: {}", self.down),
        ];
        lines.extend(
            self.converted
                .map(|it| format!("converted: {}", api::counted(it, "document"))),
        );
        lines.extend(self.problem.clone());
        if let Some(found) = &self.discards {
            let (values, documents) = (
                api::counted(found.dropped, "value"),
                api::counted(found.examined, "document"),
            );
            let part = if found.is_complete { "" } else { "the first " };
            lines.push(format!("finalizing discards {values} from {part}{documents}"));
            let fields = found
                .fields
                .iter()
                .map(|(field, count)| (field.strip_prefix("/document").unwrap_or(field), count));
            lines.extend(fields.map(|(field, count)| format!("  {field:?}: {count}")));
        }
        Vec::from_iter(lines.iter().map(|it| output::one_line(it).to_string())).join("\n")
    }
}

impl Arguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let collection = Collection::for_change(&self.collection, &self.cluster, environment)?;
        if let Some((up, down)) = self.up.as_ref().zip(self.down.as_ref()) {
            return self.convert(&collection, up, down).await;
        }
        let (route, outcome) = if self.revert {
            (
                "/conversion/revert",
                "has its earlier rules and documents, with all later writes",
            )
        } else {
            let status = Status::of(&collection).await?;
            if !self.finalize {
                return self.cluster.print(&status, status.describe());
            }
            output::progress(status.describe());
            if !self.yes && !confirmation::prompt("A finalized conversion cannot be reverted. Continue?")? {
                return Err(CliError::failed("nothing was finalized", "")
                    .with_code("not_confirmed")
                    .into());
            }
            ("/conversion/finalize", "is converted permanently")
        };
        let response = collection
            .send(&HttpRequest::post(collection.path(route, &[]), ""))
            .await?;
        print_change(&self.cluster, &response, outcome)
    }

    async fn convert(&self, collection: &Collection, up: &str, down: &str) -> anyhow::Result<()> {
        let rules = match (&self.rules, &self.file) {
            (None, None) => serde_json::to_vec(&collection.describe().await?.rules)?,
            (rules, file) => api::body(rules.as_deref(), file.as_deref(), COMMAND_BYTES_MAX)?,
        };
        let invalid = |error| CliError::usage(format!("the rules are not valid JSON: {error}"), "Use {} for no rules.");
        let (rules, prepare_only) = (serde_json::from_slice(&rules).map_err(invalid)?, self.prepare_only);
        let body = serde_json::to_vec(&Request {
            rules,
            up,
            down,
            prepare_only,
        })?;
        let request = HttpRequest::put(collection.path("/conversion", &[]), body).repeat(RetryPolicy::Freely);
        install_transform(&collection.admin).await?;
        let mut response = collection.send(&request).await?;
        while !response.json::<CollectionChanged>()?.done {
            if let Some(converted) = Status::of(collection).await.ok().and_then(|it| it.converted) {
                output::progress(format!("converted {}", api::counted(converted, "document")));
            }
            response = collection.send(&request).await?;
        }
        let (verb, outcome) = if prepare_only {
            (
                "would remove",
                "can be converted. Repeat the command without --prepare-only, or run it with --revert",
            )
        } else {
            (
                "removed",
                "is converted. End the conversion with --finalize or --revert",
            )
        };
        response.json::<Findings>()?.report(verb);
        self.cluster.print(
            &json::parse(&response.body)?,
            format!("collection {} {outcome}", self.collection),
        )
    }
}
