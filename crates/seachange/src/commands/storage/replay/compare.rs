//! `seachange replay --use`: compares a candidate version with the original version on the same commands.

use std::path::Path;

use bytes::Bytes;
use client::wire::{EventRecord, Row};
use node::replay::{
    Archive, EmittedEvent, EventsDiffer, OutcomesDiffer, Replay, RowDiffers, RowRead, TableCompared, WhatIf,
};
use serde_json::json;

use super::show::{Printer, outcome, outcome_json};
use super::{Arguments, Tally, explain};
use crate::cli::output::{self, JsonObject};
use crate::commands::apps::package::Package;

/// Counts the differences between two versions, and prints the first few of each kind.
#[derive(Default)]
pub struct Differences {
    json: bool,
    /// Maximum number of differences of each kind to print.
    samples_max: usize,
    commands: u64,
    outcomes: u64,
    events: u64,
    rows: u64,
}

/// Runs the original and the candidate version from the current position of `replay`. Returns the tally of the original
/// run, including its comparison with production's digests.
pub fn run(
    arguments: &Arguments,
    package: &Path,
    replay: Replay,
    archive: &Archive,
    show: &Printer,
) -> anyhow::Result<Tally> {
    let candidate = Package::read(package, false)?.into_candidate()?;
    let at = replay.applied();
    let mut both = WhatIf::begin(replay, &candidate).map_err(|error| explain(&error))?;
    let last = arguments.to_index.map_or(archive.committed(), machine::Index);
    both.go_on_to(last);
    if !arguments.json {
        output::line(format!(
            "comparing version {} of {} with the original run, from entry {} to {}",
            candidate.manifest.version,
            candidate.manifest.application,
            output::grouped(at.next().0),
            output::grouped(last.0)
        ))?;
    }
    for refusal in both.refusals() {
        show.refusal(refusal, at.next())?;
    }
    let samples_max = if arguments.diff { arguments.limit as usize } else { 0 };
    let mut found = Differences::new(arguments.json, samples_max);
    let mut tally = Tally::default();
    while let Some(compared) = both.step().map_err(|error| explain(&error))? {
        tally.record_step(&compared.real);
        show.step(&compared.real, at, both.real().catalog())?;
        found.entry(compared.real.replies.len(), &compared.outcomes, &compared.events)?;
    }
    found.tables(&both.tables(samples_max).map_err(|error| explain(&error))?)?;
    let (real, other) = (both.real().digest(), both.other().digest());
    if arguments.json {
        let digests = json!({ "what": "digests", "was": real.to_string(), "would_be": other.to_string() });
        output::json(&digests)?;
    } else {
        output::line(format!("digest: {real} (original), {other} (candidate)"))?;
    }
    Ok(tally)
}

impl Differences {
    pub fn new(json: bool, samples_max: usize) -> Differences {
        Differences {
            json,
            samples_max,
            ..Differences::default()
        }
    }

    /// Returns whether any difference was found.
    pub fn has_differences(&self) -> bool {
        self.outcomes + self.events + self.rows > 0
    }

    /// Records the differences in one entry, which contains `commands` commands.
    pub fn entry(
        &mut self,
        commands: usize,
        outcomes: &[OutcomesDiffer],
        events: &[EventsDiffer],
    ) -> anyhow::Result<()> {
        self.commands += commands as u64;
        for differs in outcomes {
            self.outcome(differs)?;
        }
        for differs in events {
            self.events(differs)?;
        }
        Ok(())
    }

    /// Returns whether to print a difference, given the number of earlier differences of its kind.
    fn is_shown(&self, before: u64) -> bool {
        before < self.samples_max as u64
    }

    fn outcome(&mut self, differs: &OutcomesDiffer) -> anyhow::Result<()> {
        let is_shown = self.is_shown(self.outcomes);
        self.outcomes += 1;
        if !is_shown {
            return Ok(());
        }
        let (index, position, command) = (differs.index, differs.position, &differs.command);
        if self.json {
            let line = JsonObject::of(&json!({
                "what": "answer_differs",
                "index": index.0,
                "place": position,
                "application": differs.application,
                "command": command,
            }))?;
            let line = line.with("was", &outcome_json(index, &differs.real)?)?;
            return output::json(&line.with("would_be", &outcome_json(index, &differs.other)?)?);
        }
        output::line(format!(
            "entry {}, command {position}, {command}:\n  was       {}\n  would be  {}",
            output::grouped(index.0),
            outcome(&differs.real),
            outcome(&differs.other)
        ))
    }

    fn events(&mut self, differs: &EventsDiffer) -> anyhow::Result<()> {
        let is_shown = self.is_shown(self.events);
        self.events += 1;
        if !is_shown {
            return Ok(());
        }
        let (index, stream) = (differs.index, &differs.stream);
        if self.json {
            let line = JsonObject::of(&json!({ "what": "events_differ", "index": index.0, "stream": stream }))?;
            let line = line.with("were", &records(&differs.real)?)?;
            return output::json(&line.with("would_be", &records(&differs.other)?)?);
        }
        let (real, other) = strip_common_prefix(&differs.real, &differs.other);
        output::line(format!(
            "entry {}, events of {stream}:\n  were      {}\n  would be  {}",
            output::grouped(index.0),
            events(real),
            events(other)
        ))
    }

    /// Records the differences between the final tables, and prints the overall summary.
    pub fn tables(&mut self, tables: &[TableCompared]) -> anyhow::Result<()> {
        for table in tables {
            self.rows += table.rows_different;
            for row in &table.samples {
                self.row(&table.table, row)?;
            }
        }
        if self.json {
            let rows = |table: &TableCompared| json!({ "table": table.table, "equal": table.rows_equal, "different": table.rows_different, "unread": table.rows_unread });
            return output::json(&json!({
                "what": "compared",
                "commands": self.commands,
                "answers_different": self.outcomes,
                "events_different": self.events,
                "tables": tables.iter().map(rows).collect::<Vec<_>>(),
            }));
        }
        output::line(format!(
            "compared {} commands: {} replies would differ, and the events of {} entries would differ",
            output::grouped(self.commands),
            output::grouped(self.outcomes),
            output::grouped(self.events)
        ))?;
        for table in tables {
            let unread = match table.rows_unread {
                0 => String::new(),
                unread => format!(
                    ", {} of them because the candidate version cannot read them",
                    output::grouped(unread)
                ),
            };
            output::line(format!(
                "table {}: {} rows equal, {} different at the end{unread}",
                table.table,
                output::grouped(table.rows_equal),
                output::grouped(table.rows_different)
            ))?;
        }
        Ok(())
    }

    fn row(&self, table: &str, row: &RowDiffers) -> anyhow::Result<()> {
        let read = |read: &RowRead| match read {
            RowRead::Absent => "(none)".to_owned(),
            RowRead::Document(document) => output::text(document),
            RowRead::Failed(failure) => format!("failed {}: {}", failure.code().name(), failure.message()),
        };
        if !self.json {
            return output::line(format!(
                "table {table}, row {}:\n  was       {}\n  would be  {}",
                output::text(&row.key),
                read(&row.real),
                read(&row.other)
            ));
        }
        let line = JsonObject::of(&json!({ "what": "row_differs", "table": table }))?;
        let line = line.with("was", &row_json(&row.key, &row.real)?)?;
        output::json(&line.with("would_be", &row_json(&row.key, &row.other)?)?)
    }
}

/// Returns a row in the format of the HTTP API, or its key and the reason why the candidate version cannot read it.
fn row_json(key: &Bytes, read: &RowRead) -> serde_json::Result<Option<JsonObject>> {
    let row = |document: &Bytes| {
        JsonObject::of(&Row {
            key: key.clone(),
            document: document.clone(),
        })
    };
    match read {
        RowRead::Absent => Ok(None),
        RowRead::Document(document) => row(document).map(Some),
        RowRead::Failed(failure) => {
            let row = row(&Bytes::new())?.retain(|name| name.starts_with("key"));
            let row = row.with("code", &failure.code().name())?;
            row.with("detail", &failure.message()).map(Some)
        }
    }
}

/// Returns events in the format of the HTTP API, without offsets and times.
fn records(events: &[EmittedEvent]) -> serde_json::Result<Vec<JsonObject>> {
    let record = |event: &EmittedEvent| {
        let record = JsonObject::of(&EventRecord {
            offset: 0,
            time_ms: 0,
            key: event.key.clone(),
            value: event.value.clone(),
            version: 1,
        })?;
        Ok(record.retain(|name| name != "offset" && name != "time_ms"))
    };
    events.iter().map(record).collect()
}

/// Strips the common prefix of two event lists.
fn strip_common_prefix<'a>(
    real: &'a [EmittedEvent],
    other: &'a [EmittedEvent],
) -> (&'a [EmittedEvent], &'a [EmittedEvent]) {
    let pairs = real.iter().zip(other);
    let equal = pairs.take_while(|(ours, theirs)| ours == theirs).count();
    (&real[equal..], &other[equal..])
}

/// Formats the first few events for display.
fn events(events: &[EmittedEvent]) -> String {
    const SHOWN_MAX: usize = 3;
    let shown = events.iter().take(SHOWN_MAX).map(|event| output::text(&event.value));
    let mut text = shown.collect::<Vec<_>>().join(", ");
    if events.is_empty() {
        text.push_str("(none)");
    }
    if events.len() > SHOWN_MAX {
        text.push_str(&format!(" and {} more", events.len() - SHOWN_MAX));
    }
    text
}
