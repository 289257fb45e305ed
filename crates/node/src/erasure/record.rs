//! The file that records this node's last pass, so that a restart does not repeat it.

use std::io;

use machine::TimeMs;

use crate::state::lifecycle::Lifecycle;

/// The name of the file in the data directory.
pub const ERASED_FILE: &str = "erased";
const FILE_BYTES_MAX: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Record {
    /// The generation of the state. A repair or a received snapshot brings other files, which need another pass.
    pub generation: u64,
    /// The time that the last complete pass covered.
    pub passed: TimeMs,
    /// No file has a value that was deleted before this time. It is earlier than `passed` if set-aside files remain.
    pub erased: TimeMs,
}

impl Record {
    /// Reads the file. If it is missing or unreadable, the next pass writes it. Blocks.
    pub fn read(lifecycle: &Lifecycle) -> Option<Record> {
        let path = lifecycle.data().join(ERASED_FILE);
        let text = String::from_utf8(lifecycle.disk().read_whole(&path, FILE_BYTES_MAX).ok()?).ok()?;
        let mut numbers = text.split(' ').map(|number| number.parse().ok());
        Some(Record {
            generation: numbers.next()??,
            passed: TimeMs(numbers.next()??),
            erased: TimeMs(numbers.next()??),
        })
    }

    pub fn write(self, lifecycle: &Lifecycle) -> io::Result<()> {
        let text = format!("{} {} {}", self.generation, self.passed.0, self.erased.0);
        let path = lifecycle.data().join(ERASED_FILE);
        lifecycle.disk().write_whole(&path, text.as_bytes())
    }
}
