//! The encoding of data between host and guest in version 1 of the ABI.

use machine::Call;

/// The exported function that handles a call. It also selects the instance in which the call runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Function {
    /// A command.
    Apply,
    /// A query.
    Query,
    /// The conversion of a row.
    Migrate,
}

impl Function {
    /// Returns the function that handles `call`.
    pub(crate) fn of(call: &Call<'_>) -> Function {
        match call {
            Call::Apply { .. } => Function::Apply,
            Call::Query { .. } => Function::Query,
            Call::Migrate { .. } => Function::Migrate,
        }
    }
}

/// The input of a call: a little-endian header, followed by the payload or document, which is passed unchanged.
///
/// - apply: `u16 name_len, name, u16 version`, payload
/// - query: `u16 name_len, name`, payload
/// - migrate: `u16 table_len, table, u16 from, u16 to, u32 key_len, key`, document
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Input<'a> {
    /// The encoded header.
    pub(super) head: &'a [u8],
    /// The payload or document.
    pub(super) rest: &'a [u8],
}

impl<'a> Input<'a> {
    /// Builds the input for `call`, using `head` as the header buffer. Returns `None` if a part is too long for its
    /// length field, which the state machine's limits rule out.
    pub(super) fn of(call: &Call<'a>, head: &'a mut Vec<u8>) -> Option<Input<'a>> {
        head.clear();
        let rest = match *call {
            Call::Apply {
                command,
                version,
                payload,
            } => {
                put_name(command, head)?;
                head.extend_from_slice(&version.to_le_bytes());
                payload
            }
            Call::Query { query, payload } => {
                put_name(query, head)?;
                payload
            }
            Call::Migrate {
                table,
                from,
                to,
                key,
                document,
            } => {
                put_name(table, head)?;
                head.extend_from_slice(&from.0.to_le_bytes());
                head.extend_from_slice(&to.0.to_le_bytes());
                head.extend_from_slice(&u32::try_from(key.len()).ok()?.to_le_bytes());
                head.extend_from_slice(key);
                document
            }
        };
        let input = Input { head, rest };
        i32::try_from(input.bytes()).ok()?;
        Some(input)
    }

    /// Returns the total length in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.head.len() + self.rest.len()
    }
}

/// A guest's decoded response.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Output<'a> {
    /// Success, with a reply or document.
    Done(&'a [u8]),
    /// A refusal, with its reason.
    Refused(&'a [u8]),
}

impl<'a> Output<'a> {
    /// Decodes the response that `packed` points to in the guest's memory. The pointer is in the high 32 bits, and the
    /// length in the low 32 bits. Returns `None` if the response is invalid.
    pub(super) fn read(memory: &'a [u8], packed: i64) -> Option<Output<'a>> {
        let packed = packed as u64;
        let pointer = (packed >> 32) as usize;
        let length = (packed & 0xffff_ffff) as usize;
        let response = memory.get(pointer..pointer.checked_add(length)?)?;
        match response.split_first()? {
            (0, rest) => Some(Output::Done(rest)),
            (1, rest) => Some(Output::Refused(rest)),
            (_, _) => None,
        }
    }
}

fn put_name(name: &str, out: &mut Vec<u8>) -> Option<()> {
    out.extend_from_slice(&u16::try_from(name.len()).ok()?.to_le_bytes());
    out.extend_from_slice(name.as_bytes());
    Some(())
}

#[cfg(test)]
mod tests {
    use machine::{Call, Shape};

    use super::{Input, Output};

    fn whole(call: Call<'_>) -> Vec<u8> {
        // Data that an earlier call left in the buffer must be discarded.
        let mut head = b"left".to_vec();
        let input = Input::of(&call, &mut head).expect("within the limits");
        [input.head, input.rest].concat()
    }

    #[test]
    fn input_layout_matches_abi() {
        let apply = Call::Apply {
            command: "add",
            version: 0x0102,
            payload: b"xy",
        };
        assert_eq!(whole(apply), b"\x03\x00add\x02\x01xy");
        let query = Call::Query {
            query: "sum",
            payload: b"",
        };
        assert_eq!(whole(query), b"\x03\x00sum");
        let migrate = Call::Migrate {
            table: "t",
            from: Shape(1),
            to: Shape(2),
            key: b"k1",
            document: b"{}",
        };
        assert_eq!(whole(migrate), b"\x01\x00t\x01\x00\x02\x00\x02\x00\x00\x00k1{}");
    }

    #[test]
    fn oversized_input_part_is_rejected() {
        let query = "q".repeat(1 << 16);
        let call = Call::Query {
            query: &query,
            payload: b"",
        };
        assert_eq!(Input::of(&call, &mut Vec::new()), None);
    }

    #[test]
    fn out_of_bounds_or_unknown_output_is_rejected() {
        let memory = b"\x00done\x01no\x02";
        let packed = |pointer: u64, length: u64| (pointer << 32 | length) as i64;
        assert_eq!(Output::read(memory, packed(0, 5)), Some(Output::Done(b"done")));
        assert_eq!(Output::read(memory, packed(5, 3)), Some(Output::Refused(b"no")));
        assert_eq!(Output::read(memory, packed(8, 1)), None);
        assert_eq!(Output::read(memory, packed(0, 0)), None);
        assert_eq!(Output::read(memory, packed(5, 5)), None);
        assert_eq!(Output::read(memory, packed(u32::MAX.into(), u32::MAX.into())), None);
    }
}
