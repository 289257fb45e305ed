//! Writes application diagnostics to this node's log: the lines that applications log, and the causes of traps. None of
//! this is part of a reply, the state or a digest.

use std::collections::BTreeMap;

use machine::{Call, Index, Manifest, TRANSFORM, TimeMs};
use tracing::{info, warn};

/// The number of lines that one application may log per second of log time.
const LINES_A_SECOND: u32 = 100;

/// The diagnostic output of one call.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Told {
    /// Lines that the application logged.
    pub(crate) lines: String,
    /// The details of the trap, if the call trapped.
    pub(crate) trap: Option<Trapped>,
}

/// The cause of a trap, as far as this node can determine it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Trapped {
    /// The panic message, or the fault that the engine detected.
    pub(crate) why: String,
    /// The guest's call stack, innermost function first.
    pub(crate) functions: Vec<String>,
}

/// A logger for application diagnostics, with a rate limit for each application.
#[derive(Debug, Default)]
pub(crate) struct Teller {
    applications: BTreeMap<String, Second>,
}

/// The rate limit state for the last second in which an application logged.
#[derive(Debug, Default)]
struct Second {
    number: u64,
    lines: u32,
    left_out: u64,
}

impl Second {
    /// Returns whether another line may be logged at `time`. At the start of a new second, calls `before_first` with
    /// the number of dropped lines, if there are any.
    fn admit(&mut self, time: TimeMs, before_first: impl FnOnce(u64)) -> bool {
        let number = time.0 / 1_000;
        if number != self.number {
            let left_out = std::mem::take(&mut self.left_out);
            (self.number, self.lines) = (number, 0);
            if left_out > 0 {
                before_first(left_out);
            }
        }
        let admitted = self.lines < LINES_A_SECOND;
        self.lines += u32::from(admitted);
        self.left_out += u64::from(!admitted);
        admitted
    }
}

impl Teller {
    /// Logs the diagnostics of a call for the entry at `index`, whose log time is `time`.
    pub(crate) fn tell(&mut self, manifest: &Manifest, call: &Call<'_>, (index, time): (Index, TimeMs), told: &Told) {
        let Manifest {
            application, version, ..
        } = manifest;
        // A jq program's failure is reported to the caller that ran the program.
        if (told.lines.is_empty() && told.trap.is_none()) || application == TRANSFORM {
            return;
        }
        let second = match self.applications.get_mut(application) {
            Some(second) => second,
            None => self.applications.entry(application.clone()).or_default(),
        };
        let mut admit = || {
            second.admit(time, |left_out| {
                warn!(%application, "dropped {left_out} log lines of the application: it logs more than {LINES_A_SECOND} lines per \
                     second");
            })
        };
        for line in told.lines.lines() {
            if admit() {
                info!(%application, %version, %index, "{}", printable(line));
            }
        }
        if let Some(Trapped { why, functions }) = &told.trap
            && admit()
        {
            let (why, functions) = (printable(why), printable(&functions.join(" < ")));
            warn!(%application, %version, %index, call = %name(call), %functions, "the application trapped: {why}");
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
    let escaped = |character: char| match character.is_control() {
        true => character.escape_default().to_string(),
        false => character.to_string(),
    };
    text.chars().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_lines_are_dropped_and_counted() {
        let mut second = Second::default();
        let mut told = Vec::new();
        let mut admitted = |time: u64, lines: u32| {
            let mut admit = |_| second.admit(TimeMs(time), |left_out| told.push(left_out));
            (0..lines).filter(|line| admit(*line)).count()
        };
        assert_eq!(admitted(5_000, 250), LINES_A_SECOND as usize);
        assert_eq!(admitted(5_999, 7), 0);
        assert_eq!(admitted(6_000, 7), 7);
        assert_eq!(told, [157]);
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(printable("é\u{1b}[2J\ta"), "é\\u{1b}[2J\\ta");
    }
}
