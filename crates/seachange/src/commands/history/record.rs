//! One line of `seachange log`: a command, or another change of rows. Its JSON form is stable.

use bytes::Bytes;
use client::wire::{Row, to_base64};
use machine::replay::{Author, RowChange, WriteSet};
use machine::{ANONYMOUS, Index, Outcome, Request, RequestView, TimeMs, Version};
use node::replay::Step;
use serde_json::json;
use serde_json::value::RawValue;

use crate::cli::output::{self, JsonObject};
use crate::commands::storage::replay::show::{outcome, outcome_json};

pub(super) struct Record {
    pub index: Index,
    time: TimeMs,
    /// The position among the entry's commands.
    position: usize,
    version: Option<Version>,
    pub command: Option<(Request, Outcome)>,
    /// `client`, `application` for the command of a timer or a call, or the cause of writes without a command.
    pub cause: &'static str,
    pub writes: Option<WriteSet>,
}

/// Returns the records of an application in one entry. `active` is the version that was active before it.
pub(super) fn records(step: &Step, app: &str, active: Option<Version>, mut writes: Vec<WriteSet>) -> Vec<Record> {
    let requests = RequestView::all(&step.payload).ok().flatten().unwrap_or_default();
    let replies = requests.iter().zip(&step.replies).enumerate();
    // A retry has received the reply of an earlier entry.
    let fresh = replies.filter(|(_, (request, reply))| request.application == app && reply.index == step.index);
    let sent =
        fresh.map(|(position, (request, reply))| (position, "client", (request.to_request(), reply.outcome.clone())));
    let timers = step
        .timers
        .iter()
        .enumerate()
        .filter(|(_, (request, _))| request.application == app);
    let record = |position, cause, command, writes: Option<WriteSet>| Record {
        index: step.index,
        time: step.time,
        position,
        version: writes.as_ref().map(|it| it.version).or(active),
        command,
        cause,
        writes,
    };
    let mut found = Vec::new();
    for (position, cause, command) in sent.chain(timers.map(|(position, run)| (position, "application", run.clone()))) {
        let is_own = |it: &WriteSet| {
            it.author == Author::Command && position == if cause == "client" { it.position } else { it.ordinal }
        };
        let own = writes.iter().position(is_own).map(|at| writes.remove(at));
        // An applied command without writes is a retry within the entry.
        if own.is_some() || !matches!(command.1, Outcome::Applied(_)) {
            found.push(record(position, cause, Some(command), own));
        }
    }
    for other in writes.into_iter().filter(|it| !it.rows.is_empty()) {
        let cause = match other.author {
            Author::Command => "application",
            Author::Expiry => "expiry",
            Author::Import => "import",
            Author::Repair(_) => "repair",
            Author::Migration => "migration",
        };
        found.push(record(other.position, cause, None, Some(other)));
    }
    found.sort_by_key(|it| it.position);
    found
}

impl Record {
    pub fn principal(&self) -> Option<&str> {
        let (request, _) = self.command.as_ref().filter(|_| self.cause == "client")?;
        Some(request.caller.as_ref().map_or(ANONYMOUS, |caller| &caller.name))
    }

    pub fn rows(&self) -> &[RowChange] {
        self.writes.as_ref().map_or(&[], |writes| &writes.rows)
    }

    fn events(&self) -> impl Iterator<Item = (&str, u64)> {
        self.writes
            .iter()
            .flat_map(|it| &it.events)
            .map(|(stream, offset)| (stream.as_str(), offset.0))
    }

    pub fn json(&self) -> serde_json::Result<JsonObject> {
        let object = match &self.command {
            Some((request, result)) => {
                let object = outcome_json(self.index, result)?.with("command", &request.command)?;
                with_content(
                    object.with("payload_version", &request.version)?,
                    "payload",
                    &request.payload,
                )?
            }
            None => JsonObject::of(&json!({}))?,
        };
        let row = |change: &RowChange| {
            let [before, after] = [&change.before, &change.after].map(|it| {
                it.clone().map(|document| Row {
                    key: change.key.clone(),
                    document,
                })
            });
            JsonObject::of(&json!({"table": change.table}))?
                .with("before", &before)?
                .with("after", &after)
        };
        let events = Vec::from_iter(
            self.events()
                .map(|(stream, offset)| json!({"stream": stream, "offset": offset})),
        );
        object
            .with("what", &"record")?
            .with("index", &self.index.0)?
            .with("position", &self.position)?
            .with("time_ms", &self.time.0)?
            .with("cause", &self.cause)?
            .with("principal", &self.principal())?
            .with("version", &self.version.map(|it| it.0))?
            .with("rows", &self.rows().iter().map(row).collect::<Result<Vec<_>, _>>()?)?
            .with("events", &events)
    }

    pub fn text(&self) -> String {
        let version = self.version.map_or_default(|it| format!("  version {it}"));
        let mut lines = vec![format!(
            "{}  {}{version}  {}",
            self.index,
            output::date(self.time.0),
            self.principal().unwrap_or(self.cause)
        )];
        if let Some((request, result)) = &self.command {
            lines.push(format!("  {} {}", request.command, output::text(&request.payload)));
            lines.push(format!("  {}", outcome(result)));
        }
        lines.extend(self.rows().iter().map(|change| format!("  {}", describe(change))));
        lines.extend(
            self.events()
                .map(|(stream, offset)| format!("  event {offset} of {stream}")),
        );
        output::joined(&lines)
    }
}

pub(crate) fn describe(change: &RowChange) -> String {
    let [before, after] =
        [&change.before, &change.after].map(|it| it.as_deref().map_or("(none)".to_owned(), output::text));
    format!("{}/{}: {before} -> {after}", change.table, output::text(&change.key))
}

/// Adds bytes as the field `name` if they are JSON, and otherwise as `name_base64`.
pub(crate) fn with_content(object: JsonObject, name: &str, bytes: &Bytes) -> serde_json::Result<JsonObject> {
    match serde_json::from_slice::<&RawValue>(bytes) {
        Ok(raw) => object.with(name, &RawValue::from_string(raw.get().replace(['\n', '\r'], " "))?),
        Err(_) => object.with(&format!("{name}_base64"), &to_base64(bytes)),
    }
}
