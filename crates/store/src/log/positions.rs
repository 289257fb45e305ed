//! The file `committed`, which stores the commit position and a lower bound for the end of the log.
//!
//! The value of a slot has this layout. Released nodes read only the first 17 bytes, and write zeros after them.
//!
//! | Offset | Bytes | Field |
//! |---|---|---|
//! | 0 | 8 | Index of the last committed record |
//! | 8 | 8 | Its term |
//! | 16 | 1 | 1 if a record is known to be committed |
//! | 24 | 8 | Sequence number of the newest used segment, or 0 if it is unknown |
//! | 32 | 4 | End offset of that segment's durable frames |
//! | 36 | 4 | Length of that segment's file |

use std::io;
use std::path::Path;

use environment::Disk;
use machine::{Index, Term};
use parking_lot::Mutex;

use super::record::{u32_at, u64_at};
use super::slots::{self, Slots, Value};
use super::{Error, Identity};
use crate::format;

pub(super) const FILE: &str = "committed";

/// The durable end of the log. It is recorded only after the sync that it describes, so no crash leaves less on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tail {
    pub sequence: u64,
    pub end: u32,
    pub length: u32,
}

#[derive(Clone, Copy, Default)]
struct Values {
    committed: Option<(Index, Term)>,
    tail: Option<Tail>,
}

/// The positions in memory, and their file. Reading or setting a position never waits for the disk.
pub(super) struct Positions {
    current: Mutex<Values>,
    /// The file, and the commit position that was last written to it.
    file: Mutex<(Slots, Option<(Index, Term)>)>,
}

impl Positions {
    /// Opens the file. Raft does not depend on it, so an unreadable file is recreated.
    pub fn open(disk: &(dyn Disk + 'static), directory: &Path, identity: Identity) -> Result<Positions, Error> {
        let path = directory.join(FILE);
        let opened = match Slots::open(disk, &path, format::COMMITTED, identity) {
            Err(Error::Format(format::Error::Unreadable { .. })) => {
                slots::discard(disk, &path)?;
                Slots::open(disk, &path, format::COMMITTED, identity)?
            }
            other => other?,
        };
        let values = opened.value.as_ref().map(Values::decode).unwrap_or_default();
        Ok(Positions {
            current: Mutex::new(values),
            file: Mutex::new((opened.slots, values.committed)),
        })
    }

    pub fn committed(&self) -> Option<(Index, Term)> {
        self.current.lock().committed
    }

    pub fn set_committed(&self, committed: Option<(Index, Term)>) {
        self.current.lock().committed = committed;
    }

    pub fn tail(&self) -> Option<Tail> {
        self.current.lock().tail
    }

    pub fn set_tail(&self, tail: Tail) {
        debug_assert!(tail.end <= tail.length, "frames are within their file");
        let before = self.current.lock().tail.replace(tail);
        debug_assert!(
            before.is_none_or(|before| (before.sequence, before.end) <= (tail.sequence, tail.end)),
            "the durable end of the log never moves back"
        );
    }

    /// Writes the positions without a sync, if the commit position has changed. Blocks.
    pub fn write(&self) -> io::Result<()> {
        let mut file = self.file.lock();
        let values = *self.current.lock();
        if file.1 != values.committed {
            file.0.save(&values.encode(), false)?;
            file.1 = values.committed;
        }
        Ok(())
    }

    /// Writes the positions to both slots, syncs them, and reads them back. Blocks, but does not delay [`Positions::write`]
    /// during the sync.
    pub fn sync(&self) -> io::Result<()> {
        let file = {
            let mut file = self.file.lock();
            let value = self.current.lock().encode();
            file.0.save(&value, false)?;
            file.0.save(&value, false)?;
            file.0.file()
        };
        file.sync_data()?;
        file.read_at(&mut [0], 0).map(drop)
    }
}

impl Values {
    fn encode(&self) -> Value {
        let mut value = [0; 64];
        if let Some((index, term)) = self.committed {
            value[..8].copy_from_slice(&index.0.to_le_bytes());
            value[8..16].copy_from_slice(&term.0.to_le_bytes());
            value[16] = 1;
        }
        if let Some(tail) = self.tail {
            value[24..32].copy_from_slice(&tail.sequence.to_le_bytes());
            value[32..36].copy_from_slice(&tail.end.to_le_bytes());
            value[36..40].copy_from_slice(&tail.length.to_le_bytes());
        }
        value
    }

    fn decode(value: &Value) -> Values {
        let tail = Tail {
            sequence: u64_at(value, 24),
            end: u32_at(value, 32),
            length: u32_at(value, 36),
        };
        Values {
            committed: (value[16] != 0).then(|| (Index(u64_at(value, 0)), Term(u64_at(value, 8)))),
            tail: (tail.sequence > 0).then_some(tail),
        }
    }
}
