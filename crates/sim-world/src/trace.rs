use std::fmt::{self, Write};

use xxhash_rust::xxh3::Xxh3;

/// The event trace of a run. Two runs with the same seed must produce identical traces.
pub struct Trace {
    /// The running hash of all lines.
    hash: Xxh3,
    lines: u64,
    /// The text of all lines, if it is retained.
    recorded: Option<String>,
    line: String,
}

impl Trace {
    /// Creates an empty trace. If `keep` is false, only the hash is retained.
    #[must_use]
    pub fn new(keep: bool) -> Trace {
        Trace {
            hash: Xxh3::new(),
            lines: 0,
            recorded: keep.then(String::new),
            line: String::new(),
        }
    }

    /// Adds a line.
    pub fn add(&mut self, now: u64, what: fmt::Arguments<'_>) {
        self.line.clear();
        // Writing to a string does not fail.
        let _ = writeln!(self.line, "{now} {what}");
        self.hash.update(self.line.as_bytes());
        self.lines += 1;
        if let Some(recorded) = &mut self.recorded {
            recorded.push_str(&self.line);
        }
    }

    /// Adds a line that consists of a label and numbers. This is cheap enough for frequent events, because the line is
    /// formatted only if the text is retained.
    pub fn add_numbers(&mut self, now: u64, label: [&str; 2], numbers: &[u64]) {
        self.hash.update(&now.to_le_bytes());
        for number in numbers {
            self.hash.update(&number.to_le_bytes());
        }
        self.lines += 1;
        if let Some(recorded) = &mut self.recorded {
            let _ = writeln!(recorded, "{now} {} {} {numbers:?}", label[0], label[1]);
        }
    }

    /// Returns the hash of the trace and its total line count.
    #[must_use]
    pub fn sum(&self) -> (u64, u64) {
        (self.hash.digest(), self.lines)
    }

    /// Returns the text of the trace, or an empty string if it is not retained.
    #[must_use]
    pub fn text(&self) -> &str {
        self.recorded.as_deref().unwrap_or_default()
    }
}
