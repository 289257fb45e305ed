// Random mutations of byte strings, for property tests of decoders. Crates include this file with `#[path]`, because it
// is too small to justify another crate dependency.

use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::Config;

#[derive(Debug, Clone)]
enum Mutation {
    /// Flips one bit.
    Flip(Index, u8),
    /// Overwrites one byte.
    Set(Index, u8),
    /// Inserts one byte.
    Insert(Index, u8),
    /// Truncates the input.
    Cut(Index),
    /// Removes a range of bytes.
    Remove(Index, usize),
    /// Inserts a copy of a range at another position.
    Splice(Index, Index, usize),
}

fn mutation() -> impl Strategy<Value = Mutation> {
    let place = any::<Index>;
    prop_oneof![
        4 => (place(), 0..8_u8).prop_map(|(at, bit)| Mutation::Flip(at, bit)),
        4 => (place(), any::<u8>()).prop_map(|(at, byte)| Mutation::Set(at, byte)),
        // Boundary values for length fields and varints.
        4 => (place(), prop::sample::select(&[0, 1, 0x7f, 0x80, 0xfe, 0xff][..])).prop_map(|(at, byte)| Mutation::Set(at, byte)),
        1 => (place(), any::<u8>()).prop_map(|(at, byte)| Mutation::Insert(at, byte)),
        1 => place().prop_map(Mutation::Cut),
        1 => (place(), 1..40_usize).prop_map(|(at, bytes)| Mutation::Remove(at, bytes)),
        1 => (place(), place(), 1..40_usize).prop_map(|(from, to, bytes)| Mutation::Splice(from, to, bytes)),
    ]
}

fn apply(mutation: &Mutation, bytes: &mut Vec<u8>) {
    if bytes.is_empty() {
        return;
    }
    let length = bytes.len();
    match mutation {
        Mutation::Flip(at, bit) => *at.get_mut(bytes) ^= 1 << bit,
        Mutation::Set(at, byte) => *at.get_mut(bytes) = *byte,
        Mutation::Insert(at, byte) => bytes.insert(at.index(length), *byte),
        Mutation::Cut(at) => bytes.truncate(at.index(length)),
        Mutation::Remove(at, count) => {
            let at = at.index(length);
            bytes.drain(at..length.min(at + count));
        }
        Mutation::Splice(from, to, count) => {
            let from = from.index(length);
            let piece = bytes[from..length.min(from + count)].to_vec();
            let to = to.index(length);
            bytes.splice(to..to, piece);
        }
    }
}

/// Generates one of the valid inputs with one to five mutations applied.
pub fn mutated(valid: Vec<Vec<u8>>) -> impl Strategy<Value = Vec<u8>> {
    (prop::sample::select(valid), prop::collection::vec(mutation(), 1..6)).prop_map(|(mut bytes, mutations)| {
        mutations.iter().for_each(|mutation| apply(mutation, &mut bytes));
        bytes
    })
}

/// Generates malformed inputs. Most are mutations of valid inputs, because purely random bytes rarely get far into a
/// decoder.
pub fn hostile(valid: Vec<Vec<u8>>) -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        1 => prop::collection::vec(any::<u8>(), 0..300),
        6 => mutated(valid),
    ]
}

/// Returns a configuration that runs `PROPTEST_CASES` cases, or `otherwise` cases if that is unset. Failures are not
/// persisted to a file: add them as named tests instead.
pub fn cases(otherwise: u32) -> Config {
    /// The number of cases that proptest runs by default.
    const NOTHING_SAID: u32 = 256;
    let asked = Config::default().cases;
    Config {
        cases: if asked == NOTHING_SAID { otherwise } else { asked },
        failure_persistence: None,
        ..Config::default()
    }
}
