//! Sends the commands of a file, with many in flight at once, each with its own idempotency key.
//!
//! If the run ends early, it waits for the commands in flight. The remaining lines can be sent later without skipping
//! or repeating a command.

use std::path::Path;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use client::Claimed;
use client::wire::frames::Claim;
use client::wire::{ApplicationInfo, Code};
use environment::{Environment, Instant};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};

use super::Arguments;
use super::dispatch::{Dispatch, Next, Remainder};
use super::reading::{self, Batch, Reading, display_name, has_table_extension};
use super::report::Report;
use super::selection::Selection;
use super::sender::Sender;
use crate::cli::connection::{explain, reason};
use crate::cli::exit::{CliError, Exit};
use crate::cli::interrupt::Interrupts;
use crate::cli::output::{self, Progress};
use crate::commands::apps::active_version;
use crate::commands::data::dry_run::DryRun;
use crate::commands::data::payloads::{Description, Format, ReadOptions, Types, Unreadable};

/// Time for which the cluster retains an idle session, and with it the outcome of each line.
const SESSION_MINUTES: u64 = machine::limits::SESSION_IDLE_MS_MAX / 60_000;

/// The result of sending one line.
struct Line {
    number: u64,
    payload: Bytes,
    result: Result<Claimed, client::Error>,
}

/// The reason why a run ended before the end of the file.
enum End {
    Interrupted,
    Unreadable(Unreadable),
    /// No node responded, or a session could not be opened.
    Lost(CliError),
    Failed(CliError),
}

/// An event in the send loop.
enum Event {
    Interrupted,
    Completed(Line),
    Read(Batch),
}

struct Run<'a> {
    arguments: &'a Arguments,
    sender: Sender,
    dispatch: Dispatch,
    report: Report,
    /// The first reason to end the run early.
    end: Option<End>,
    /// Whether the whole file has been read.
    is_read: bool,
}

pub(super) async fn send(arguments: &Arguments, path: &Path, environment: &Environment) -> anyhow::Result<()> {
    let mut interrupts = Interrupts::listen()?;
    let selection = match &arguments.lines {
        Some(lines) => lines.clone(),
        None => Selection::from_line(arguments.from_line.max(1)),
    };
    let mut reading = futures::select_biased! {
        () = interrupts.next().fuse() => {
            return Err(CliError::failed("interrupted before anything was sent", "").with_code("interrupted").into());
        }
        reading = begin(arguments, path, selection.clone(), environment).fuse() => reading?,
    };
    if !arguments.cluster.json && reading.description != Description::plain(Format::Ndjson) {
        output::progress(format!("reading {} as {}", display_name(path), reading.description));
    }
    reading.survey.print(arguments.cluster.json);
    if arguments.dry_run {
        let is_json = reading.description.format == Format::Ndjson;
        let check = |_, row: &[u8]| match serde_json::from_slice::<serde::de::IgnoredAny>(row) {
            Err(error) if is_json => Err(format!("it is not valid JSON: {error}")),
            Ok(_) | Err(_) => Ok(()),
        };
        return futures::select_biased! {
            () = interrupts.next().fuse() => Err(CliError::failed("interrupted", "").with_code("interrupted").into()),
            found = DryRun::of(&mut reading, check).fuse() => found?.conclude(&arguments.cluster),
        };
    }
    let mut run = Run {
        arguments,
        sender: Sender::new(&arguments.cluster, environment)?,
        dispatch: Dispatch::new(selection, arguments.session, arguments.in_flight.into()),
        report: Report::new(arguments.rejects.as_deref())?,
        end: None,
        is_read: false,
    };
    run.report.summary.format = reading.description.to_string();
    if arguments.cluster.json {
        run.report.summary.warnings = std::mem::take(&mut reading.survey.warnings);
    }
    let started = environment.clock.now();
    run.send_all(&mut reading, &mut interrupts, environment, started).await;
    run.conclude(path, environment.clock.now() - started)
}

async fn begin(
    arguments: &Arguments,
    path: &Path,
    selection: Selection,
    environment: &Environment,
) -> anyhow::Result<Reading> {
    let (file, bytes_total) = reading::open(path)?;
    let types = types(arguments, environment).await?;
    let expected = ReadOptions {
        types: if arguments.strict { types } else { types.lenient() },
        has_table_name: has_table_extension(path),
        ..arguments.input.options()
    };
    let reading = reading::begin(file, bytes_total, expected, selection, environment).await;
    reading.map_err(|unreadable| {
        let what = format!(
            "cannot read {}, and nothing was sent: {}",
            display_name(path),
            unreadable.what
        );
        CliError::failed(what, unreadable.remedy).with_code("unreadable").into()
    })
}

/// Returns the payload's field types from the command's schema, if it has one. An unknown command is detected when the
/// first line is sent.
async fn types(arguments: &Arguments, environment: &Environment) -> anyhow::Result<Types> {
    if arguments.input.ignore_schema {
        return Ok(Types::default());
    }
    let admin = arguments.cluster.admin(environment)?;
    let app: ApplicationInfo = match admin.app(&arguments.app).await {
        Ok(app) => app,
        Err(error) => {
            let stopped = explain(error);
            return match stopped.exit {
                Exit::Unreachable => Err(stopped.into()),
                _ if arguments.dry_run => Err(stopped.into()),
                _ => Ok(Types::default()),
            };
        }
    };
    let active = active_version(&app);
    let mut commands = active.iter().flat_map(|version| &version.manifest.commands);
    let command = commands.find(|command| command.name == arguments.command);
    if arguments.dry_run && command.is_none() {
        return Err(
            CliError::failed(format!("{} has no command {:?}", arguments.app, arguments.command), "")
                .with_code("unknown_command")
                .into(),
        );
    }
    let mut schemas = command.iter().flat_map(|command| &command.schemas);
    let schema = schemas.find(|schema| schema.version == arguments.payload_version);
    Ok(schema.map_or_else(Types::default, |schema| Types::of_schema(&schema.schema)))
}

impl Run<'_> {
    async fn send_all(
        &mut self,
        reading: &mut Reading,
        interrupts: &mut Interrupts,
        environment: &Environment,
        started: Instant,
    ) {
        let progress = Progress::new(reading.bytes_total, self.arguments.cluster.json);
        let mut in_flight = FuturesUnordered::new();
        if self.arguments.session.is_some() {
            // The run continues in its earlier session, but has to choose a protocol.
            self.open_session(interrupts, environment).await;
        }
        loop {
            if self.dispatch.wants_session()
                && let Some(session) = self.open_session(interrupts, environment).await
            {
                self.dispatch.opened(session);
            }
            while let Some(next) = self.dispatch.next() {
                match next {
                    Next::Send(key, payload) => {
                        self.report.summary.sent += 1;
                        in_flight.push(submit(self.sender.clone(), self.arguments, key, payload));
                    }
                    Next::Reject(line, invalid) => {
                        let written = self.report.not_sent(line, invalid);
                        self.stop_on_write_error(written);
                    }
                }
            }
            let wants_lines = !self.is_read && self.dispatch.wants_lines();
            if in_flight.is_empty() && !wants_lines && !self.dispatch.wants_session() {
                break;
            }
            let read = async {
                if wants_lines {
                    reading.next_batch().await
                } else {
                    futures::future::pending().await
                }
            };
            let event = futures::select_biased! {
                () = interrupts.next().fuse() => Event::Interrupted,
                line = in_flight.select_next_some() => Event::Completed(line),
                batch = read.fuse() => Event::Read(batch),
            };
            match event {
                Event::Interrupted if self.end.is_some() => break,
                Event::Interrupted => self.interrupted(in_flight.len()),
                Event::Completed(line) => self.handle_result(line),
                Event::Read(Batch::Warnings(warnings)) => {
                    self.report.summary.warnings.extend(warnings);
                    self.is_read = true;
                }
                Event::Read(Batch::Payloads(payloads)) => self.dispatch.offer(payloads),
                Event::Read(Batch::Unreadable(unreadable)) => self.stop(End::Unreadable(unreadable)),
            }
            let bytes = reading.bytes.load(Ordering::Relaxed);
            progress.show(bytes, || {
                self.report.summary.progress(environment.clock.now() - started)
            });
        }
        self.report.summary.unknown += in_flight.len() as u64;
        self.dispatch.abandon();
        progress.clear();
    }

    /// Opens a session, or stops the run.
    async fn open_session(&mut self, interrupts: &mut Interrupts, environment: &Environment) -> Option<u64> {
        let opened = futures::select_biased! {
            () = interrupts.next().fuse() => Err(End::Interrupted),
            opened = self.sender.open_session(environment).fuse() => opened.map_err(|error| End::Lost(explain(error))),
        };
        if self.sender.uses_follower {
            self.dispatch.set_in_flight_max(1);
            if !self.arguments.cluster.json {
                output::progress(
                    "warning: the leader is unreachable, so a follower forwards the commands one at a time",
                );
            }
        } else {
            self.dispatch.set_in_flight_max(self.arguments.in_flight.into());
        }
        opened.map_err(|end| self.stop(end)).ok()
    }

    fn interrupted(&mut self, in_flight: usize) {
        self.stop(End::Interrupted);
        if in_flight > 0 && !self.arguments.cluster.json {
            output::progress(format!(
                "waiting for the replies to {in_flight} commands; interrupt again to exit without knowing their \
                     outcomes"
            ));
        }
    }

    fn stop(&mut self, end: End) {
        self.dispatch.stop();
        self.end.get_or_insert(end);
    }

    fn stop_on_write_error(&mut self, written: std::io::Result<()>) {
        if let Err(error) = written {
            let what = format!("cannot write the rejects file: {error}");
            self.stop(End::Failed(CliError::failed(what, "")));
        }
    }

    fn handle_result(&mut self, line: Line) {
        let (number, payload) = (line.number, line.payload);
        let written = match line.result {
            Ok(Claimed::Answered(reply)) => {
                self.dispatch.complete(number);
                self.report.replied(number, &reply, &payload)
            }
            Ok(Claimed::SessionExpired { in_doubt }) => {
                if self.dispatch.expired(number, payload.clone(), in_doubt) {
                    self.report.outcome_unknown(number, &payload)
                } else {
                    self.report.summary.sent -= 1;
                    Ok(())
                }
            }
            Err(error) => return self.handle_error(number, &payload, error),
        };
        self.stop_on_write_error(written);
    }

    fn handle_error(&mut self, number: u64, payload: &Bytes, error: client::Error) {
        let affects_all_lines = matches!(
            error.code(),
            Code::UnknownApplication
                | Code::UnknownCommand
                | Code::UnknownCommandVersion
                | Code::PermissionDenied
                | Code::Unauthenticated
        );
        let what = reason(&error);
        let stopped = explain(error);
        match stopped.exit {
            Exit::OutcomeUnknown => {
                self.report.summary.unknown += 1;
                self.dispatch.lost(number, true);
                self.stop(End::Lost(CliError { what, ..stopped }));
            }
            Exit::Unreachable => {
                self.report.summary.failed += 1;
                self.dispatch.lost(number, false);
                self.stop(End::Lost(CliError { what, ..stopped }));
            }
            Exit::Failed if affects_all_lines => {
                self.report.summary.failed += 1;
                self.dispatch.lost(number, false);
                self.stop(End::Failed(stopped));
            }
            Exit::Done | Exit::Failed | Exit::Usage | Exit::Warnings | Exit::Blocked => {
                self.dispatch.complete(number);
                let written = self.report.failed(number, stopped.code, stopped.what, Some(payload));
                self.stop_on_write_error(written);
            }
        }
    }

    fn conclude(mut self, path: &Path, elapsed: std::time::Duration) -> anyhow::Result<()> {
        let rest = self.dispatch.remainder(self.is_read);
        self.report.summary.retried = self.sender.client.counts().retries;
        self.report.summary.go_on = rest.as_ref().map(Remainder::flags);
        self.report.show(elapsed, self.arguments.cluster.json)?;
        let summary = &self.report.summary;
        let resume_hint = rest.as_ref().map_or_else(String::new, resume_instructions);
        let stopped = match self.end {
            Some(End::Interrupted) if rest.is_some() => {
                CliError::failed("interrupted", resume_hint).with_code("interrupted")
            }
            Some(End::Unreadable(unreadable)) => {
                let what = format!("cannot read the rest of {}: {}", display_name(path), unreadable.what);
                CliError::failed(what, join_remedies(unreadable.remedy, resume_hint)).with_code("unreadable")
            }
            Some(End::Lost(stopped)) => {
                let in_doubt = rest.as_ref().is_some_and(|rest| rest.session.is_some());
                let (exit, remedy) = if in_doubt {
                    (Exit::OutcomeUnknown, resume_hint)
                } else {
                    (Exit::Unreachable, join_remedies(stopped.remedy, resume_hint))
                };
                CliError::new(exit, format!("no node responded: {}", stopped.what), remedy)
            }
            Some(End::Failed(stopped)) => CliError {
                remedy: join_remedies(stopped.remedy, resume_hint),
                ..stopped
            },
            Some(End::Interrupted) | None if summary.unknown > 0 => {
                let what = format!("the outcome of {} commands is unknown", summary.unknown);
                let remedy = format!(
                    "Check which of the listed lines were applied, and send the others with --lines. {resume_hint}"
                );
                CliError::new(Exit::OutcomeUnknown, what, remedy.trim_end())
            }
            Some(End::Interrupted) | None if summary.refused + summary.failed > 0 => {
                let what = format!("{} commands were not applied", summary.refused + summary.failed);
                CliError::failed(what, self.report.invalid_lines_remedy())
            }
            Some(End::Interrupted) | None => return Ok(()),
        };
        Err(stopped.into())
    }
}

/// Joins a remedy and the instructions for resuming, each on its own line.
fn join_remedies(remedy: String, resume_hint: String) -> String {
    let parts = [remedy, resume_hint].into_iter().filter(|part| !part.is_empty());
    parts.collect::<Vec<_>>().join("\n  ")
}

fn resume_instructions(rest: &Remainder) -> String {
    let flags = rest.flags();
    match rest.session {
        None => format!("To resume, repeat the command with {flags}"),
        Some(_) => format!(
            "Some of the commands that were sent may have been applied. Within {SESSION_MINUTES} minutes, repeat \
                 the command with {flags}: no line will be skipped or applied twice"
        ),
    }
}

async fn submit(sender: Sender, arguments: &Arguments, key: Claim, payload: Bytes) -> Line {
    let result = sender.submit(arguments, key, payload.clone()).await;
    Line {
        number: key.sequence,
        payload,
        result,
    }
}
