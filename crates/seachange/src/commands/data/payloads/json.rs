use std::collections::BTreeSet;

use client::wire::limits::COMMAND_BYTES_MAX;
use serde::de::IgnoredAny;

use super::whole_numbers::whole_numbers;
use super::{InvalidPayload, Payload, Source, Types, Unreadable};

/// Reads concatenated JSON values, or the elements of one top-level array. Values may span lines.
pub(super) struct Values {
    source: Source,
    floats: BTreeSet<Vec<u8>>,
    stage: Stage,
    /// Number of values read so far.
    count: u64,
    line: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// At the start of the file, where an opening bracket starts the top-level array.
    Begin,
    /// After the opening bracket or a comma.
    Element { may_end: bool },
    /// After an element.
    Comma,
    /// After the closing bracket.
    End,
    /// In a file of concatenated values, without a top-level array.
    Bare,
}

impl Values {
    pub(super) fn new(source: Source, types: &Types) -> Values {
        Values {
            source,
            floats: types.floats(),
            stage: Stage::Begin,
            count: 0,
            line: 1,
        }
    }

    pub(super) fn next_payload(&mut self) -> Result<Option<Payload>, Unreadable> {
        loop {
            let Some(byte) = self.peek()? else {
                return match self.stage {
                    Stage::Begin | Stage::End | Stage::Bare => Ok(None),
                    Stage::Element { .. } | Stage::Comma => {
                        Err(self.error("the file ends inside the array: it may be truncated"))
                    }
                };
            };
            let next = match (self.stage, byte) {
                (_, b' ' | b'\t' | b'\r' | b'\n') => self.stage,
                (Stage::Begin, b'[') => Stage::Element { may_end: true },
                (Stage::Element { may_end: true } | Stage::Comma, b']') => Stage::End,
                (Stage::Comma, b',') => Stage::Element { may_end: false },
                (Stage::Element { .. }, b']' | b',') => return Err(self.error("the array has an extra comma")),
                (Stage::Comma, _) => return Err(self.error("expected a comma or the end of the array before it")),
                (Stage::End, _) => return Err(self.error("unexpected data after the end of the array")),
                (Stage::Begin | Stage::Bare, _) => return self.value(Stage::Bare).map(Some),
                (Stage::Element { .. }, _) => return self.value(Stage::Comma).map(Some),
            };
            self.stage = next;
            self.advance(byte);
        }
    }

    fn value(&mut self, next: Stage) -> Result<Payload, Unreadable> {
        let from_line = self.line;
        let value = self.read_value()?;
        let content = if value.len() > COMMAND_BYTES_MAX {
            Err(InvalidPayload::TooLarge)
        } else {
            if let Err(error) = serde_json::from_slice::<IgnoredAny>(&value) {
                let error = error.to_string();
                // The error's position refers to the minified value, so it would mislead the user.
                let what = error.split(" at line ").next().unwrap_or(&error);
                self.line = from_line;
                return Err(self.error(what));
            }
            Ok(whole_numbers(value, &self.floats))
        };
        self.stage = next;
        self.count += 1;
        let position = self.count;
        Ok(Payload { position, content })
    }

    /// Reads the next value, without whitespace between tokens. Stops storing bytes once the value exceeds the maximum
    /// command size.
    fn read_value(&mut self) -> Result<Vec<u8>, Unreadable> {
        let mut value = Vec::new();
        let (mut depth, mut in_string, mut is_escaped) = (0_u64, false, false);
        while let Some(byte) = self.peek()? {
            let mut is_last = false;
            if in_string {
                is_last = byte == b'"' && !is_escaped && depth == 0;
                in_string = is_escaped || byte != b'"';
                is_escaped = !is_escaped && byte == b'\\';
            } else {
                match byte {
                    b'"' => in_string = true,
                    b'{' | b'[' => depth += 1,
                    b' ' | b'\t' | b'\r' | b'\n' | b',' | b'}' | b']' if depth == 0 => return Ok(value),
                    b'}' | b']' => {
                        depth -= 1;
                        is_last = depth == 0;
                    }
                    b' ' | b'\t' | b'\r' | b'\n' => {
                        self.advance(byte);
                        continue;
                    }
                    _ => {}
                }
            }
            if value.len() <= COMMAND_BYTES_MAX {
                value.push(byte);
            }
            self.advance(byte);
            if is_last {
                return Ok(value);
            }
        }
        if depth > 0 || in_string {
            Err(self.error("the file ends inside the value: it may be truncated"))
        } else {
            Ok(value)
        }
    }

    fn peek(&mut self) -> Result<Option<u8>, Unreadable> {
        loop {
            match self.source.fill_buf() {
                Ok(buffer) => return Ok(buffer.first().copied()),
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn advance(&mut self, byte: u8) {
        self.source.consume(1);
        self.line += u64::from(byte == b'\n');
    }

    fn error(&self, what: &str) -> Unreadable {
        let what = format!(
            "value {}, on line {}, cannot be read: {what}",
            self.count + 1,
            self.line
        );
        Unreadable::new(what, "")
    }
}
