use std::collections::BTreeSet;
use std::io::{BufRead, Read};

use super::whole_numbers::whole_numbers;
use super::{InvalidPayload, Payload, Source, Types, Unreadable};

/// Reads one payload per line, skipping blank lines.
pub(super) struct Lines {
    source: Source,
    line: u64,
    bytes_max: usize,
    /// The fields that [`whole_numbers`] must not change, or `None` to pass lines through unmodified.
    floats: Option<BTreeSet<Vec<u8>>>,
}

impl Lines {
    /// Creates a reader of NDJSON with the given field types, or of unmodified lines if there are none.
    pub(super) fn new(source: Source, types: Option<&Types>, bytes_max: usize) -> Lines {
        Lines {
            source,
            line: 0,
            bytes_max,
            floats: types.map(Types::floats),
        }
    }

    pub(super) fn next_payload(&mut self) -> Result<Option<Payload>, Unreadable> {
        loop {
            let mut line = Vec::new();
            // Allow two extra bytes for a CRLF line ending.
            let most = self.bytes_max as u64 + 2;
            if self.source.by_ref().take(most).read_until(b'\n', &mut line)? == 0 {
                return Ok(None);
            }
            self.line += 1;
            let has_ended = line.last() == Some(&b'\n');
            if has_ended {
                line.pop();
                line.pop_if(|byte| *byte == b'\r');
            }
            let content = if line.len() > self.bytes_max {
                if !has_ended {
                    self.source.skip_until(b'\n')?;
                }
                Err(InvalidPayload::TooLarge)
            } else if line.trim_ascii().is_empty() {
                continue;
            } else {
                Ok(match &self.floats {
                    Some(floats) => whole_numbers(line, floats),
                    None => line,
                })
            };
            let position = self.line;
            return Ok(Some(Payload { position, content }));
        }
    }
}
