//! `seachange collection get`, `put`, `patch` and `delete`.

use std::path::PathBuf;

use client::wire::DocumentWritten;
use client::wire::limits::{BLOB_BYTES_MAX, COMMAND_BYTES_MAX};
use client::{HttpRequest, HttpResponse, escape};
use environment::Environment;
use machine::Feature;
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::api::{self, Collection};
use super::record::single_line;
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::{home, output};
use crate::commands::tables::get::Freshness;

const JSON: &str = "application/json";

/// The arguments that identify a document.
#[derive(Debug, clap::Args)]
pub struct Target {
    /// Collection name
    pub collection: String,
    /// Document id
    pub id: String,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// The precondition of a write.
#[derive(Debug, clap::Args)]
pub struct Precondition {
    /// Write only if the document has this ETag, or with * if it exists
    #[arg(long, value_name = "ETAG")]
    pub if_match: Option<String>,
}

/// Flags of `collection get`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange collection get books dune

A file is written to standard output unmodified. With --json, the output also has the ETag.")]
pub struct GetArguments {
    #[command(flatten)]
    pub target: Target,
    /// Read this earlier version
    #[arg(long, value_name = "N")]
    pub at_version: Option<u64>,
    #[command(flatten)]
    pub freshness: Freshness,
}

/// Flags of `collection put`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  seachange collection put books dune '{\"title\":\"Dune\",\"year\":1965}'")]
pub struct PutArguments {
    #[command(flatten)]
    pub target: Target,
    /// The document, as JSON
    #[arg(
        required_unless_present = "file",
        conflicts_with = "file",
        allow_negative_numbers = true
    )]
    pub document: Option<String>,
    /// File with the document; - reads standard input
    #[arg(long, value_name = "FILE", value_parser = home::path())]
    pub file: Option<PathBuf>,
    /// Store the contents as a file of this type, such as image/png
    #[arg(long, requires = "file", value_name = "TYPE")]
    pub content_type: Option<String>,
    /// Write only if the document does not exist
    #[arg(long, conflicts_with = "if_match")]
    pub if_absent: bool,
    /// Delete the document at this time, in milliseconds since the Unix epoch
    #[arg(long, value_name = "MS")]
    pub expires_at_ms: Option<u64>,
    #[command(flatten)]
    pub precondition: Precondition,
}

/// Flags of `collection patch`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seachange collection patch books dune '{\"tags\":[\"desert\"]}'
  seachange collection patch books dune '[{\"op\":\"add\",\"path\":\"/tags/-\",\"value\":\"classic\"}]'")]
pub struct PatchArguments {
    #[command(flatten)]
    pub target: Target,
    /// A JSON Patch (RFC 6902) if it is an array, and otherwise a JSON merge patch (RFC 7396)
    #[arg(required_unless_present = "file", conflicts_with = "file")]
    pub patch: Option<String>,
    /// File with the patch; - reads standard input
    #[arg(long, value_name = "FILE", value_parser = home::path())]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub precondition: Precondition,
}

/// Flags of `collection delete`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  seachange collection delete books dune\n  seachange collection delete people ada --permanent"
)]
pub struct DeleteArguments {
    #[command(flatten)]
    pub target: Target,
    /// Also delete the document's earlier versions and their files
    #[arg(long)]
    pub permanent: bool,
    #[command(flatten)]
    pub precondition: Precondition,
}

impl Target {
    /// Returns the collection, and the document's path with these parameters.
    fn locate(
        &self,
        environment: &Environment,
        parameters: &[(&str, Option<String>)],
    ) -> anyhow::Result<(Collection, String)> {
        let collection = Collection::new(&self.collection, &self.cluster, environment)?;
        let path = collection.path(&format!("/documents/{}", escape(&self.id)), parameters);
        Ok((collection, path))
    }

    fn print_written(&self, response: &HttpResponse) -> anyhow::Result<()> {
        let written: DocumentWritten = response.json()?;
        let text = format!(
            "{} {:?}: version {}, ETag {}",
            if written.created { "created" } else { "updated" },
            written.id,
            written.version.unwrap_or_default(),
            written.etag.as_deref().unwrap_or_default()
        );
        self.cluster.print(&written, text)
    }
}

impl Precondition {
    fn add_to(&self, request: HttpRequest) -> HttpRequest {
        match self.if_match.as_deref() {
            None => request,
            Some("*") => request.header("if-match", "*"),
            Some(etag) => request.header("if-match", format!("\"{}\"", etag.trim_matches('"'))),
        }
    }
}

impl GetArguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        #[derive(Serialize)]
        struct Fields<'a> {
            id: &'a str,
            etag: &'a str,
            document: &'a RawValue,
        }
        let parameters = [
            ("version", self.at_version.map(|version| version.to_string())),
            ("consistency", self.freshness.stale.then(|| "stale".to_owned())),
        ];
        let (collection, path) = self.target.locate(environment, &parameters)?;
        let response = collection.send(&HttpRequest::get(path)).await?;
        let header = |name: &str| response.headers.get(name).and_then(|value| value.to_str().ok());
        match (header("content-type") == Some(JSON), self.target.cluster.json) {
            (true, false) => output::line(output::whole_text(&response.body).replace('\r', "")),
            (false, false) => output::bytes(&response.body),
            (true, true) => output::unescaped_line(&single_line(&serde_json::to_string(&Fields {
                id: &self.target.id,
                etag: header("etag").unwrap_or_default().trim_matches('"'),
                document: serde_json::from_slice(&response.body)?,
            })?)),
            (false, true) => Err(CliError::failed("the document is a file", "Omit --json to get its bytes.").into()),
        }
    }
}

impl PutArguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let body = api::body(self.document.as_deref(), self.file.as_deref(), BLOB_BYTES_MAX)?;
        let parameters = [("expires_at_ms", self.expires_at_ms.map(|at_ms| at_ms.to_string()))];
        let (mut collection, path) = self.target.locate(environment, &parameters)?;
        let mut request =
            HttpRequest::put(path, body).header("content-type", self.content_type.as_deref().unwrap_or(JSON));
        if self.if_absent {
            request = request.header("if-none-match", "*");
        }
        self.target
            .print_written(&collection.write(self.precondition.add_to(request)).await?)
    }
}

impl PatchArguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let patch = api::body(self.patch.as_deref(), self.file.as_deref(), COMMAND_BYTES_MAX)?;
        let media = if patch.trim_ascii_start().starts_with(b"[") {
            "application/json-patch+json"
        } else {
            "application/merge-patch+json"
        };
        let (mut collection, path) = self.target.locate(environment, &[])?;
        let mut request = HttpRequest::post(path, patch).header("content-type", media);
        request.method = "PATCH".parse()?;
        self.target
            .print_written(&collection.write(self.precondition.add_to(request)).await?)
    }
}

impl DeleteArguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let parameters = [("for_good", self.permanent.then(|| true.to_string()))];
        let (mut collection, path) = self.target.locate(environment, &parameters)?;
        // Earlier releases ignore the parameter.
        let level = Feature::Erasure.level();
        if self.permanent && collection.admin.level().await?.level < level.0 {
            let problem = format!("--permanent requires cluster level {level}, so nothing was deleted");
            return Err(CliError::failed(problem, "Upgrade the nodes, and run `seachange level raise`.").into());
        }
        collection
            .write(self.precondition.add_to(HttpRequest::delete(path)))
            .await?;
        let id = &self.target.id;
        self.target
            .cluster
            .print(&json!({"id": id, "deleted": true}), format!("deleted {id:?}"))
    }
}
