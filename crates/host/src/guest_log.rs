//! Writes application diagnostics to this node's log: the lines that applications log, and the causes of traps. None of
//! this is part of a reply, the state or a digest.

use std::collections::BTreeMap;

use machine::{Call, Index, Manifest, TRANSFORM, TimeMs};
use tracing::{info, warn};

/// The number of lines that one application may log per second of log time.
const LINES_PER_SECOND: u32 = 100;

/// The diagnostic output of one call.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Diagnostics {
    /// Lines that the application logged.
    pub(crate) lines: String,
    /// The details of the trap, if the call trapped.
    pub(crate) trap: Option<TrapDetails>,
}

/// The cause of a trap, as far as this node can determine it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TrapDetails {
    /// The panic message, or the fault that the engine detected.
    pub(crate) reason: String,
    /// The guest's call stack, innermost function first.
    pub(crate) functions: Vec<String>,
}

/// A logger for application diagnostics, with a rate limit for each application.
#[derive(Debug, Default)]
pub(crate) struct GuestLogger {
    applications: BTreeMap<String, RateWindow>,
}

/// The rate limit state for the last second in which an application logged.
#[derive(Debug, Default)]
struct RateWindow {
    number: u64,
    lines: u32,
    dropped: u64,
}

impl RateWindow {
    /// Returns whether another line may be logged at `time`. At the start of a new second, calls `before_first` with
    /// the number of dropped lines, if there are any.
    fn admit(&mut self, time: TimeMs, before_first: impl FnOnce(u64)) -> bool {
        let number = time.0 / 1_000;
        if number != self.number {
            let left_out = std::mem::take(&mut self.dropped);
            (self.number, self.lines) = (number, 0);
            if left_out > 0 {
                before_first(left_out);
            }
        }
        let admitted = self.lines < LINES_PER_SECOND;
        self.lines += u32::from(admitted);
        self.dropped += u64::from(!admitted);
        admitted
    }
}

impl GuestLogger {
    /// Logs the diagnostics of a call for the entry at `index`, whose log time is `time`.
    pub(crate) fn log(
        &mut self,
        manifest: &Manifest,
        call: &Call<'_>,
        index: Index,
        time: TimeMs,
        diagnostics: &Diagnostics,
    ) {
        let (application, version) = (&manifest.application, manifest.version);
        // A jq program's failure is reported to the caller that ran the program.
        if (diagnostics.lines.is_empty() && diagnostics.trap.is_none()) || application == TRANSFORM {
            return;
        }
        let second = match self.applications.get_mut(application) {
            Some(second) => second,
            None => self.applications.entry(application.clone()).or_default(),
        };
        let mut admit = || {
            second.admit(time, |left_out| {
                warn!(%application, "dropped {left_out} log lines of the application: it logs more than {LINES_PER_SECOND} lines per \
                     second");
            })
        };
        for line in diagnostics.lines.lines() {
            if admit() {
                info!(%application, %version, %index, "{}", printable(line));
            }
        }
        if let Some(TrapDetails { reason, functions }) = &diagnostics.trap
            && admit()
        {
            let (reason, functions) = (printable(reason), printable(&functions.join(" < ")));
            warn!(%application, %version, %index, call = %name(call), %functions, "the application trapped: {reason}");
        }
    }
}

fn name(call: &Call<'_>) -> String {
    match call {
        Call::Apply { command, version, .. } => format!("command {command} version {version}"),
        Call::Query { query, .. } => format!("query {query}"),
        Call::Migrate { table, from, to, .. } => format!("conversion of {table} from shape {from} to {to}"),
    }
}

/// Escapes control characters, so that an application cannot manipulate the terminal that displays the log.
fn printable(text: &str) -> String {
    let escaped = |character: char| {
        if character.is_control() {
            character.escape_default().to_string()
        } else {
            character.to_string()
        }
    };
    text.chars().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_lines_are_dropped_and_counted() {
        let mut second = RateWindow::default();
        let mut diagnostics = Vec::new();
        let mut admitted = |time: u64, lines: u32| {
            let mut admit = |_| second.admit(TimeMs(time), |left_out| diagnostics.push(left_out));
            (0..lines).filter(|line| admit(*line)).count()
        };
        assert_eq!(admitted(5_000, 250), LINES_PER_SECOND as usize);
        assert_eq!(admitted(5_999, 7), 0);
        assert_eq!(admitted(6_000, 7), 7);
        assert_eq!(diagnostics, [157]);
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(printable("é\u{1b}[2J\ta"), "é\\u{1b}[2J\\ta");
    }
}
