//! `seachange collection import`: writes the records of a file in bulk requests, in file order.

use std::path::PathBuf;

use client::HttpRequest;
use client::wire::{Code, DocumentWritten};
use environment::Environment;
use serde::Serialize;

use super::api::{self, Collection, counted};
use super::record::{self, Write};
use super::repeated_ids::RepeatedIds;
use crate::cli::connection::{ClusterFlags, explain};
use crate::cli::exit::{CliError, Exit};
use crate::cli::{compat, home, output};
use crate::commands::data::dry_run::DryRun;
use crate::commands::data::payloads::{FileFlags, InvalidPayload, Payload, ReadOptions, Types};
use crate::commands::data::send::reading::{self, Batch, Reading, display_name};
use crate::commands::data::send::selection::Selection;

/// Limits of one bulk request. They leave room for the metadata of each write.
const BULK_WRITES: usize = 1000;
const BULK_BYTES: usize = 256 << 10;
/// Maximum length of a line. It exceeds the limit for a document, because a record also has the id.
const LINE_BYTES_MAX: usize = 2 * client::wire::limits::COMMAND_BYTES_MAX;
/// The errors that a single document can cause. Any other error ends the import.
const DOCUMENT_ERRORS: [Code; 6] = [
    Code::DocumentInvalid,
    Code::DocumentDuplicate,
    Code::TooLarge,
    Code::EffectsTooLarge,
    Code::FuelExhausted,
    Code::Malformed,
];

/// Flags of `collection import`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange collection import books books.csv

The file can be NDJSON, a JSON array, or CSV or TSV with a header, optionally compressed with gzip or zstd. A document's id
comes from the field _id, and is generated if that is missing. A document with the same id is replaced. A rejected document
is reported with its line, and does not stop the import.

The collection's schema determines the types of cells. A column titled NAME:text has strings, and NAME:json has JSON values.")]
pub struct Arguments {
    /// Collection name; the collection is created if it does not exist
    pub collection: String,
    /// File of documents; - reads standard input
    #[arg(value_parser = home::path())]
    pub file: PathBuf,
    /// Take each id from this field, which remains in the document
    #[arg(long, value_name = "FIELD")]
    pub id: Option<String>,
    #[command(flatten)]
    pub input: FileFlags,
    /// Read the whole file and report its types and problems, without writing anything (exit code 5: warnings)
    #[arg(long)]
    pub dry_run: bool,
    /// Start at this line of the file, or this element of a JSON array, counting from 1
    #[arg(long, default_value_t = 1, value_name = "LINE")]
    pub from_line: u64,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

#[derive(Default, Serialize)]
struct Summary {
    created: u64,
    replaced: u64,
    rejected: u64,
    /// The rows that are not data, such as titles and empty rows.
    skipped: u64,
    /// The created documents whose ids were generated.
    generated_ids: u64,
    warnings: Vec<String>,
}

struct Import<'a> {
    arguments: &'a Arguments,
    collection: Collection,
    /// The word for a position in the file.
    unit: &'static str,
    /// The writes that have not been sent, and the position of each.
    writes: Vec<Write>,
    positions: Vec<u64>,
    bytes: usize,
    summary: Summary,
    ids: RepeatedIds,
}

impl Arguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let collection = Collection::new(&self.collection, &self.cluster, environment)?;
        let mut reading = self.open(&collection, environment).await?;
        if !self.cluster.json {
            output::progress(format!(
                "reading {} as {}",
                display_name(&self.file),
                reading.description
            ));
        }
        reading.survey.print(self.cluster.json);
        let mut ids = RepeatedIds::default();
        if self.dry_run {
            let mut found = DryRun::of(&mut reading, |position, row| {
                record::decode(row, self.id.as_deref()).map(|it| ids.add(it.id.as_deref(), position))
            })
            .await?;
            found.warnings.extend(ids.warning());
            return found.conclude(&self.cluster);
        }
        let mut import = Import {
            arguments: &self,
            collection,
            unit: if reading.counts_values { "value" } else { "line" },
            writes: Vec::new(),
            positions: Vec::new(),
            bytes: 0,
            summary: Summary::default(),
            ids,
        };
        let result = import.run(&mut reading).await;
        let summary = import.summary;
        if !self.cluster.json {
            api::print_warnings(&summary.warnings);
        }
        self.cluster.print(&summary, summary.describe())?;
        result?;
        if summary.rejected > 0 {
            let what = format!(
                "the import rejected {}, and wrote all others",
                counted(summary.rejected, "document")
            );
            return Err(CliError::failed(what, "").with_code("refused").into());
        }
        Ok(())
    }

    async fn open(&self, collection: &Collection, environment: &Environment) -> anyhow::Result<Reading> {
        let (file, bytes_total) = reading::open(&self.file)?;
        let schema = collection.schema().await?.filter(|_| !self.input.ignore_schema);
        let options = ReadOptions {
            key: self.id.clone(),
            types: Types::of_collection(schema.as_ref()),
            has_table_name: reading::has_table_extension(&self.file),
            verbatim_bytes_max: Some(LINE_BYTES_MAX),
            ..self.input.options()
        };
        let selection = Selection::from_line(self.from_line.max(1));
        let reading = reading::begin(file, bytes_total, options, selection, environment).await;
        reading.map_err(|unreadable| {
            let name = display_name(&self.file);
            let what = format!("cannot read {name}, and nothing was imported: {}", unreadable.what);
            CliError::failed(what, unreadable.remedy).with_code("unreadable").into()
        })
    }
}

impl Import<'_> {
    async fn run(&mut self, reading: &mut Reading) -> Result<(), CliError> {
        loop {
            match reading.next_batch().await {
                Batch::Payloads(payloads) => {
                    for payload in payloads {
                        self.add(payload).await?;
                    }
                }
                Batch::Warnings(warnings) => {
                    self.summary.warnings = warnings;
                    self.summary.warnings.extend(self.warning().or(self.ids.warning()));
                    return self.flush().await;
                }
                Batch::Unreadable(unreadable) => {
                    self.flush().await?;
                    let what = format!("cannot read the rest of the file: {}", unreadable.what);
                    return Err(CliError::failed(what, unreadable.remedy).with_code("unreadable"));
                }
            }
        }
    }

    /// Returns a warning if the file is empty, or is one object around an array of objects, as many APIs return it.
    fn warning(&self) -> Option<String> {
        let Summary {
            created,
            replaced,
            rejected,
            ..
        } = self.summary;
        let write = match (&self.writes[..], created + replaced + rejected) {
            ([], 0) => return Some("no documents were found in the file".to_owned()),
            ([write], 0) => write,
            _ => return None,
        };
        let is_list = |json: &str| {
            json.strip_prefix('[')
                .is_some_and(|rest| rest.trim_start().starts_with('{'))
        };
        let members = record::members(write.document.get()).filter(|_| write.id.is_none())?;
        let (name, _) = members.iter().find(|(_, value)| is_list(value.get()))?;
        Some(format!(
            "the file is imported as one document. If its documents are the elements of {name:?}, extract that array first"
        ))
    }

    async fn add(&mut self, Payload { position, content }: Payload) -> Result<(), CliError> {
        let write = match content {
            Ok(record) => record::decode(&record, self.arguments.id.as_deref()),
            Err(InvalidPayload::Skipped(_)) => {
                self.summary.skipped += 1;
                return Ok(());
            }
            Err(invalid) => Err(invalid.to_string()),
        };
        match write {
            Ok(write) => {
                let bytes = write.document.get().len() + write.id.as_ref().map_or(0, String::len);
                if self.writes.len() == BULK_WRITES || self.bytes + bytes > BULK_BYTES {
                    self.flush().await?;
                }
                self.ids.add(write.id.as_deref(), position);
                self.bytes += bytes;
                self.writes.push(write);
                self.positions.push(position);
            }
            Err(reason) => self.reject(position, &reason),
        }
        Ok(())
    }

    /// Sends the pending writes. A bulk request is atomic, so a rejected one is halved until the cause is isolated.
    async fn flush(&mut self) -> Result<(), CliError> {
        let (writes, positions) = (std::mem::take(&mut self.writes), std::mem::take(&mut self.positions));
        self.bytes = 0;
        let mut parts = Vec::from_iter((!writes.is_empty()).then_some(0..writes.len()));
        while let Some(part) = parts.pop() {
            match self.send(&writes[part.clone()]).await {
                Ok(()) => {}
                Err(client::Error::Problem(problem)) if DOCUMENT_ERRORS.contains(&problem.code) => {
                    if part.len() == 1 {
                        self.reject(positions[part.start], compat::without_outcome(&problem));
                    } else {
                        let middle = part.start + part.len() / 2;
                        parts.extend([middle..part.end, part.start..middle]);
                    }
                }
                Err(error) => return Err(self.stopped(error, positions[part.start], positions[part.end - 1])),
            }
        }
        Ok(())
    }

    async fn send(&mut self, writes: &[Write]) -> Result<(), client::Error> {
        #[derive(Serialize)]
        struct Bulk<'a> {
            writes: &'a [Write],
        }
        let body = serde_json::to_vec(&Bulk { writes }).map_err(|error| client::Error::Invalid(error.to_string()))?;
        let request = HttpRequest::post(self.collection.path("/bulk", &[]), body);
        let results: Vec<DocumentWritten> = self.collection.write(request).await?.json()?;
        for (write, written) in writes.iter().zip(results) {
            self.summary.created += u64::from(written.created);
            self.summary.replaced += u64::from(!written.created);
            self.summary.generated_ids += u64::from(write.id.is_none());
        }
        Ok(())
    }

    fn reject(&mut self, position: u64, reason: &str) {
        self.summary.rejected += 1;
        output::progress(if self.arguments.cluster.json {
            serde_json::json!({"line": position, "reason": reason}).to_string()
        } else {
            format!("{} {position}: {}", self.unit, output::one_line(reason))
        });
    }

    /// Explains the failure of the request for the positions from `first` to `last`.
    fn stopped(&self, error: client::Error, first: u64, last: u64) -> CliError {
        let (mut stopped, unit) = (explain(error), self.unit);
        stopped.what = format!("the import stopped at {unit} {first}: {}", stopped.what);
        if stopped.exit == Exit::OutcomeUnknown {
            stopped.remedy = format!("Either all or none of the {unit}s {first} to {last} were imported.");
        }
        stopped.remedy = format!("{} To continue, add --from-line {first}.", stopped.remedy)
            .trim()
            .to_owned();
        stopped
    }
}

impl Summary {
    fn describe(&self) -> String {
        let [replaced, rejected] = [self.replaced, self.rejected].map(output::grouped);
        let mut text = format!(
            "{} created, {replaced} replaced, {rejected} rejected",
            counted(self.created, "document")
        );
        if self.skipped > 0 {
            text += &format!("; {} without data skipped", counted(self.skipped, "row"));
        }
        if self.generated_ids > 0 {
            let ids = counted(self.generated_ids, "id");
            text += &format!("\ngenerated {ids}, so repeating the import would create duplicates: see --id");
        }
        text
    }
}
