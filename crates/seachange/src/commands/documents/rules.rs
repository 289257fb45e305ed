//! `seachange collection list`, `show`, `rules` and `drop`.

use std::path::PathBuf;

use client::wire::limits::COMMAND_BYTES_MAX;
use client::wire::{CollectionChanged, CollectionList};
use client::{HttpRequest, HttpResponse};
use environment::Environment;
use serde::Deserialize;

use super::api::{self, Collection};
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::{confirmation, home, output};

/// Flags of `collection show`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  seachange collection show books")]
pub struct ShowArguments {
    /// Collection name
    pub collection: String,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `collection rules`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange collection rules books '{\"indexes\":[{\"name\":\"tags\",\"fields\":[\"tags/*\"]}],\"versions\":10}'

The rules are a JSON object with indexes, schema, versions, versions_for_ms and expire_after_ms. A rule that you omit is
removed. To change one rule, edit the output of `seachange collection show`.")]
pub struct SetArguments {
    /// Collection name
    pub collection: String,
    /// All rules of the collection, as JSON
    #[arg(required_unless_present = "file", conflicts_with = "file")]
    pub rules: Option<String>,
    /// File with the rules; - reads standard input
    #[arg(long, value_name = "FILE", value_parser = home::path())]
    pub file: Option<PathBuf>,
    /// Confirm that existing documents may expire earlier than before
    #[arg(long)]
    pub shorten_expiry: bool,
    /// Check the rules against the documents and show what they remove, without changing anything
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `collection drop`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange collection drop books

Without --permanent, the documents are retained, and reappear if the collection is created again.")]
pub struct DropArguments {
    /// Collection name
    pub collection: String,
    /// Permanently delete the documents, with their versions and files
    #[arg(long)]
    pub permanent: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

pub(super) async fn list(cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let list: CollectionList = cluster.admin(environment)?.http().get_json("/v1/collections").await?;
    let if_empty = "There are no collections. The first write to a collection creates it.";
    let heading = ["collection", "indexes", "schema", "versions", "expiry"];
    cluster.print_list(&list.collections, if_empty, heading, |collection| {
        let rules = &collection.rules;
        let duration = |ms| humantime::format_duration(std::time::Duration::from_millis(ms)).to_string();
        let indexes = rules.indexes.iter().map(|index| index.name.as_str());
        let versions = [
            rules.versions.map(output::grouped),
            rules.versions_for_ms.map(|ms| format!("for {}", duration(ms))),
        ];
        [
            collection.name.clone(),
            indexes.collect::<Vec<_>>().join(", "),
            if rules.schema.is_some() { "yes" } else { "no" }.to_owned(),
            versions.into_iter().flatten().collect::<Vec<_>>().join(" "),
            rules.expire_after_ms.map(duration).unwrap_or_default(),
        ]
    })
}

impl ShowArguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let collection = Collection::new(&self.collection, &self.cluster, environment)?;
        let described = collection.describe().await?;
        self.cluster
            .print(&described, serde_json::to_string_pretty(&described.rules)?)
    }
}

impl SetArguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let rules = api::body(self.rules.as_deref(), self.file.as_deref(), COMMAND_BYTES_MAX)?;
        if rules.trim_ascii().is_empty() {
            return Err(CliError::usage("the rules are empty; nothing was done", "Use {} for no rules.").into());
        }
        let collection = Collection::for_change(&self.collection, &self.cluster, environment)?;
        if self.dry_run {
            let request =
                HttpRequest::post(collection.path("/dry-run", &[]), rules).repeat(client::RetryPolicy::Freely);
            return print_dry_run(&self.cluster, &collection.send(&request).await?);
        }
        let response = collection.set_rules(rules, self.shorten_expiry).await?;
        print_change(&self.cluster, &response, "has the new rules")
    }
}

impl DropArguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let outcome = if self.permanent {
            "is dropped, and its documents are deleted permanently"
        } else {
            "is dropped, and its documents are retained"
        };
        if !self.yes && !confirmation::prompt(&format!("Collection {} {outcome}. Continue?", self.collection))? {
            return Err(CliError::failed("nothing was dropped", "")
                .with_code("not_confirmed")
                .into());
        }
        let collection = Collection::for_change(&self.collection, &self.cluster, environment)?;
        let path = collection.path("", &[("for_good", self.permanent.then(|| true.to_string()))]);
        let response = collection.send(&HttpRequest::delete(path)).await?;
        if self.permanent {
            api::print_warnings(remaining_feed(&collection, &self.collection).await.as_slice());
        }
        print_change(&self.cluster, &response, outcome)
    }
}

/// Returns a warning if a collection's feed has events. A drop leaves them for the feed's consumers.
async fn remaining_feed(collection: &Collection, name: &str) -> Option<String> {
    let (feed, listed) = (
        machine::feed_of("documents", name),
        collection.admin.streams().await.ok()?,
    );
    let end = listed
        .streams
        .iter()
        .find(|it| it.name == feed && it.start < it.end)?
        .end;
    Some(format!(
        "the collection's feed still has its documents. To delete them, run: seachange stream trim {feed} --before {end}"
    ))
}

/// The fields that the released `CollectionChanged` lacks.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Findings {
    warnings: Vec<String>,
    removes: Vec<String>,
    expiry: Option<ExpiryCounts>,
}

#[derive(Deserialize)]
struct ExpiryCounts {
    shortened: u64,
    expired: u64,
    extended: u64,
}

impl Findings {
    /// Prints the warnings and the removed rules to standard error.
    pub fn report(&self, verb: &str) {
        api::print_warnings(&self.warnings);
        if !self.removes.is_empty() {
            output::progress(format!("{verb}: {}", output::one_line(&self.removes.join(", "))));
        }
    }
}

fn print_dry_run(cluster: &ClusterFlags, response: &HttpResponse) -> anyhow::Result<()> {
    let findings: Findings = response.json()?;
    let mut lines = Vec::from_iter(
        findings
            .removes
            .iter()
            .map(|it| format!("would remove: {}", output::one_line(it))),
    );
    lines.extend(
        findings
            .warnings
            .iter()
            .map(|it| format!("warning: {}", output::one_line(it))),
    );
    let mut has_warnings = !lines.is_empty();
    if let Some(ExpiryCounts {
        shortened,
        expired,
        extended,
    }) = findings.expiry
    {
        lines.push(format!(
            "documents that would expire earlier: {shortened} ({expired} at once); later: {extended}"
        ));
        has_warnings |= shortened > 0;
    }
    lines.push("the rules are valid; nothing was changed".to_owned());
    cluster.print(&json::parse(&response.body)?, lines.join("\n"))?;
    if has_warnings {
        let remedy = "Review them before you repeat the command without --dry-run.";
        return Err(CliError::new(crate::cli::exit::Exit::Warnings, "the change has warnings", remedy).into());
    }
    Ok(())
}

pub(super) fn print_change(cluster: &ClusterFlags, response: &HttpResponse, outcome: &str) -> anyhow::Result<()> {
    if cluster.json {
        return output::json(&json::parse(&response.body)?);
    }
    response.json::<Findings>()?.report("removed");
    let CollectionChanged { name, change, done } = response.json()?;
    output::line(match (done, change) {
        (true, None) => format!("collection {name} is unchanged"),
        (true, Some(_)) => format!("collection {name} {outcome}"),
        (false, None) => format!("an earlier change of collection {name} continues in the background"),
        (false, Some(change)) => {
            format!("the change of collection {name} continues in the background: seachange change watch {change}")
        }
    })
}
