//! Newtypes for numeric identifiers and counters, so that the compiler rejects mixing them up.

use std::fmt;

use super::codec::{Codec, Error, Reader};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(formatter)
            }
        }

        impl Codec for $name {
            fn encode(&self, out: &mut Vec<u8>) {
                self.0.encode(out);
            }
            fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
                Ok($name(Codec::decode(reader)?))
            }
        }
    };
}

number!(
    /// The position of an entry in the replicated log, starting at 1.
    Index(u64)
);
number!(
    /// A Raft term. Each term has at most one leader.
    Term(u64)
);
number!(
    /// The id of a node. It is never reused, so a removed node that rejoins gets a new id.
    NodeId(u64)
);
number!(
    /// The id of a cluster, generated randomly when the cluster is created.
    ClusterId(u64)
);
impl ClusterId {
    /// Returns the id as it appears in the API and in messages: 16 hexadecimal digits.
    #[must_use]
    pub fn name(self) -> String {
        format!("{:016x}", self.0)
    }
}

number!(
    /// The id of a client session. The value is opaque: it implies neither age nor order.
    SessionId(u64)
);
number!(
    /// The sequence number of a request within its session, starting at 1.
    Sequence(u64)
);
number!(
    /// The id of a change, which is the index of the entry that planned it.
    ChangeId(u64)
);
number!(
    /// The version number of an application, starting at 1.
    Version(u32)
);
number!(
    /// The version number of a table's document format, starting at 1.
    Shape(u16)
);
number!(
    /// The id of a stored table. It is never reused.
    TableId(u32)
);
number!(
    /// The position of an event in its stream, starting at 0. Offsets are consecutive.
    Offset(u64)
);
number!(
    /// A time in milliseconds since the Unix epoch. In the log, it comes from the leader's clock.
    TimeMs(u64)
);
number!(
    /// A cluster's feature level, which determines its formats and behavior. It is 0 before the first entry, and is never
    /// lowered.
    Level(u16)
);
number!(
    /// The version of the fuel metering rules with which a module is instrumented.
    MeterNumber(u16)
);

/// A Raft group of a cluster. A cluster has one group, but the formats allow for more. A record without a group belongs
/// to the first group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u16);

impl Default for GroupId {
    fn default() -> Self {
        GroupId::FIRST
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl GroupId {
    /// The group that every cluster has.
    pub const FIRST: GroupId = GroupId(1);

    /// Decodes a group from a fixed-width field, in which 0 denotes the first group.
    #[must_use]
    pub fn from_zero_based(number: u16) -> GroupId {
        GroupId(number.saturating_add(1))
    }

    /// Returns the value for a fixed-width field, in which 0 denotes the first group.
    #[must_use]
    pub fn to_zero_based(self) -> u16 {
        self.0.saturating_sub(1)
    }

    /// Appends the group as the last field of a record. The first group is omitted.
    pub fn encode_trailing(self, out: &mut Vec<u8>) {
        if self != GroupId::FIRST {
            self.0.encode(out);
        }
    }

    /// Decodes a group that [`GroupId::encode_trailing`] wrote.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn decode_trailing(reader: &mut Reader<'_>) -> Result<GroupId, Error> {
        match reader.left() {
            0 => Ok(GroupId::FIRST),
            _ => Ok(GroupId(Codec::decode(reader)?)),
        }
    }
}

impl Index {
    /// Returns the next index.
    #[must_use]
    pub fn next(self) -> Index {
        Index(self.0 + 1)
    }
}

/// A SHA-256 digest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// Computes the digest of `bytes`.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Digest {
        use sha2::Digest as _;
        Digest(sha2::Sha256::digest(bytes).into())
    }

    /// Parses 64 hexadecimal digits.
    #[must_use]
    pub fn parse(text: &str) -> Option<Digest> {
        if text.len() != 64 || !text.is_ascii() {
            return None;
        }
        let mut bytes = [0; 32];
        for (byte, pair) in bytes.iter_mut().zip(text.as_bytes().chunks(2)) {
            let pair = std::str::from_utf8(pair).ok()?;
            *byte = u8::from_str_radix(pair, 16).ok()?;
        }
        Some(Digest(bytes))
    }

    /// Returns the first eight hexadecimal digits, for display.
    #[must_use]
    pub fn short(&self) -> String {
        self.to_string()[..8].to_owned()
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(formatter, "{byte:02x}"))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.short())
    }
}

impl Codec for Digest {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let bytes = reader.take(32)?;
        let mut digest = [0; 32];
        digest.copy_from_slice(bytes);
        Ok(Digest(digest))
    }
}

/// Below level 3, the low bits of a session id hold the index of the entry that opened it.
pub(crate) const INDEX_BITS: u32 = 40;
/// At level 2, the bits above the index hold the cluster id modulo this number.
pub(crate) const CLUSTER_PREFIXES: u64 = 1 << 12;
/// Session ids are below this value up to level 2. From level 3 on they are at least this value and less than twice it,
/// so the two ranges are disjoint and a JSON client that stores numbers as doubles holds every id exactly.
pub(crate) const SESSION_RANGE: u64 = CLUSTER_PREFIXES << INDEX_BITS;

impl SessionId {
    /// Returns the index of the entry that opened the session, if the id was issued below level 3. Later ids are
    /// opaque.
    pub(crate) fn embedded_index(self) -> Option<Index> {
        (self.0 < SESSION_RANGE).then_some(Index(self.0 % (1 << INDEX_BITS)))
    }
}
