//! A ring of one command's latest lines.

use std::collections::VecDeque;

use machine::{CommandRun, FailureCode, LoggedLine};

/// The length at which a line is truncated.
pub(super) const LINE_BYTES_MAX: usize = 500;
const ELLIPSIS: &str = "…";

/// At most `MAX` lines, each with the sequence number of its run. The command's name is added when they are read.
#[derive(Default)]
pub(super) struct Lines<const MAX: usize>(VecDeque<(u64, LoggedLine)>);

impl<const MAX: usize> Lines<MAX> {
    /// Adds a line, in the buffer of the oldest one if the ring is full.
    pub fn push(&mut self, sequence: u64, run: CommandRun<'_>, failure: Option<FailureCode>, line: &str) {
        let oldest = (self.0.len() >= MAX).then(|| self.0.pop_front()).flatten();
        let mut text = oldest.map_or_else(
            || String::with_capacity(LINE_BYTES_MAX + ELLIPSIS.len()),
            |(_, line)| line.text,
        );
        text.clear();
        text.extend(
            (0..=line.len().min(LINE_BYTES_MAX))
                .rev()
                .find_map(|end| line.get(..end)),
        );
        if text.len() < line.len() {
            text.push_str(ELLIPSIS);
        }
        let line = LoggedLine {
            command: None,
            index: run.index,
            time: run.time,
            version: run.manifest.version,
            failure,
            text,
        };
        self.0.push_back((sequence, line));
    }

    pub fn newest_first(&self, command: Option<&str>) -> impl Iterator<Item = (u64, LoggedLine)> {
        self.0.iter().rev().cloned().map(move |(sequence, line)| {
            let command = command.map(str::to_owned);
            (sequence, LoggedLine { command, ..line })
        })
    }
}
