//! `seachange replay --record`: saves commands and their outcomes to a file.

use std::path::Path;

use environment::Environment;
use machine::Index;
use node::replay::{Recording, Replay, Step};
use serde_json::json;

use super::{Arguments, explain};
use crate::cli::exit::CliError;
use crate::cli::output;

/// Builds a recording if `--record` was given, and otherwise does nothing.
pub struct Recorder<'a> {
    file: Option<&'a Path>,
    application: Option<&'a str>,
    from: Index,
    recording: Option<Recording>,
}

impl<'a> Recorder<'a> {
    pub fn new(arguments: &'a Arguments) -> anyhow::Result<Recorder<'a>> {
        let file = arguments.record.as_deref();
        if let Some(file) = file.filter(|file| file.exists()) {
            let what = format!("{} already exists", file.display());
            return Err(CliError::failed(what, "Specify a file that does not exist.").into());
        }
        Ok(Recorder {
            file,
            application: arguments.app.as_deref(),
            from: Index(arguments.from_index.unwrap_or_default()),
            recording: None,
        })
    }

    /// Starts recording if the next entry is the first one requested.
    pub fn start_if_due(&mut self, replay: &Replay) -> anyhow::Result<()> {
        if self.file.is_none() || replay.applied().next() != self.from {
            return Ok(());
        }
        let names: Vec<&String> = replay.catalog().applications.keys().collect();
        let name = match (self.application, names.as_slice()) {
            (Some(name), _) => name,
            (None, [only]) => only.as_str(),
            (None, names) => {
                let names = names.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ");
                let what = format!(
                    "expected exactly one application before entry {}, found: {names}",
                    self.from
                );
                return Err(CliError::usage(what, "Use --app to select the application to record.").into());
            }
        };
        self.recording = Some(Recording::begin(replay, name).map_err(|error| explain(&error))?);
        Ok(())
    }

    /// Records an entry that was just applied.
    pub fn record(&mut self, step: &Step, replay: &Replay) -> anyhow::Result<()> {
        match &mut self.recording {
            Some(recording) => Ok(recording.record(step).map_err(|error| explain(&error))?),
            None => self.start_if_due(replay),
        }
    }

    /// Writes the file.
    pub fn finish(self, replay: &Replay, environment: &Environment, json: bool) -> anyhow::Result<()> {
        let (Some(file), Some(mut recording)) = (self.file, self.recording) else {
            return Ok(());
        };
        recording.end(replay).map_err(|error| explain(&error))?;
        let bytes = recording.to_file().map_err(|error| explain(&error))?;
        // A bare file name has no parent directory, so the path is made absolute.
        let whole = std::path::absolute(file);
        let written = whole.and_then(|path| environment.disk.write_whole(&path, &bytes));
        written.map_err(|error| CliError::failed(format!("cannot write {}: {error}", file.display()), ""))?;
        let (commands, application) = (recording.commands(), &recording.application);
        if json {
            return output::json(&json!({
                "what": "recorded",
                "application": application,
                "commands": commands,
                "bytes": bytes.len(),
                "file": file,
            }));
        }
        output::line(format!(
            "recorded {} commands of {application} and their outcomes in {} ({} bytes); the file contains \
                 payloads and documents",
            output::grouped(commands as u64),
            file.display(),
            output::grouped(bytes.len() as u64)
        ))
    }
}
