//! `seachange standby lost`: exports the entries of a stopped node that its cluster has lost.

use std::io;
use std::path::PathBuf;

use environment::Environment;
use environment::channel::oneshot;
use host::Registry;
use machine::Index;
use node::replay::{Fork, LostEntries};
use server::standby::{lost, rejoin};
use store::format::supersession::{self, SUPERSEDED_FILE};

use crate::cli::exit::CliError;
use crate::cli::{home, output};
use crate::commands::storage::replay::explain;

/// Flags of `standby lost`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange standby lost --data /var/lib/seachange > lost.ndjson

Each line is a command with its reply, a call, a Kafka record or another entry. The last line is a summary. If the export is
incomplete, the summary says why, and the exit code is 1. The directory is not modified.")]
pub struct Arguments {
    /// Data directory of a stopped node, or of one that has rejoined
    #[arg(long, value_name = "DIRECTORY", value_parser = home::path())]
    pub data: PathBuf,
    /// Export the entries after this one [default: the last entry that the promotion kept]
    #[arg(long, value_name = "INDEX")]
    pub after: Option<u64>,
    /// Print errors as JSON; the export is always JSON
    #[arg(long)]
    pub json: bool,
}

impl Arguments {
    /// Prints the export.
    ///
    /// # Errors
    /// The directory cannot be read, or the export is incomplete.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let (done, exported) = oneshot::channel();
        let worker_environment = environment.clone();
        environment.spawn_worker("replay", async move {
            // The waiting task may have been interrupted.
            done.send(self.export(&worker_environment)).ok();
        });
        let ended = |_| Err(CliError::failed("the export ended without a result", "").into());
        exported.await.unwrap_or_else(ended)
    }

    fn export(&self, environment: &Environment) -> anyhow::Result<()> {
        let (data, fork) = self.source(environment)?;
        let entries = LostEntries::open(environment, &Registry::new(Vec::new()), &data, fork);
        let entries = entries.map_err(|error| explain(&error))?;
        let print = |line: &str| output::unescaped_line(line).map_err(|error| error.downcast::<io::Error>());
        let summary = lost::export(entries, &mut |line| {
            print(line).map_err(|error| error.unwrap_or_else(io::Error::other))
        })?;
        let counts = summary.counts;
        output::progress(format!(
            "{} ends at entry {}. Exported after entry {}: commands {}, calls {}, Kafka records {}, administrative entries \
             {}. Another node may have later entries.",
            data.display(),
            summary.last,
            summary.after,
            counts.commands,
            counts.calls,
            counts.kafka_records,
            counts.administration
        ));
        if summary.gaps.is_empty() {
            return Ok(());
        }
        let gaps = Vec::from_iter(summary.gaps.into_iter().map(|(_, detail)| detail));
        let what = format!("the export is incomplete: {}", gaps.join("; "));
        let remedy = "Run this command on the other nodes of the old region too.";
        Err(CliError::failed(what, remedy).with_code("incomplete").into())
    }

    /// Returns the directory to read, and the point after which its entries are lost.
    fn source(&self, environment: &Environment) -> anyhow::Result<(PathBuf, Fork)> {
        if let Some(index) = self.after.map(Index) {
            return Ok((self.data.clone(), Fork { index, term: None }));
        }
        let disk = &*environment.disk;
        for data in [self.data.clone()]
            .into_iter()
            .chain(rejoin::old_data(disk, &self.data)?)
        {
            if let Some(notice) = supersession::read(disk, &data.join(SUPERSEDED_FILE))? {
                return Ok((data, lost::fork_of(&notice)));
            }
        }
        let what = format!("{} has no notice of a promotion", self.data.display());
        let remedy =
            "Pass the last entry that the cluster has kept with --after. The promotion or recovery has printed it.";
        Err(CliError::failed(what, remedy).with_code("not_superseded").into())
    }
}
