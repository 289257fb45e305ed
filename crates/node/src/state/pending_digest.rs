//! A digest from which some replaced rows have yet to be subtracted. The applier does not read them.

use machine::StateDigest;
use store::state::{Correction, Error, Footprint};

#[derive(Debug, Clone, Default)]
pub struct PendingDigest {
    uncorrected: StateDigest,
    correction: Correction,
}

impl PendingDigest {
    /// Combines the state machine's digest with the state's correction as of the same write.
    pub fn new(uncorrected: StateDigest, correction: Correction) -> PendingDigest {
        PendingDigest {
            uncorrected,
            correction,
        }
    }

    /// Returns the digest, if the replaced rows have been read.
    pub fn get(&self) -> Option<StateDigest> {
        self.correction.get().map(|replaced| self.without(replaced))
    }

    /// Reads the replaced rows, and returns the digest. Blocks.
    pub fn resolve(&self) -> Result<StateDigest, Error> {
        self.correction.resolve().map(|replaced| self.without(replaced))
    }

    fn without(&self, replaced: Footprint) -> StateDigest {
        StateDigest {
            rows: self.uncorrected.rows.wrapping_sub(replaced.hash),
            ..self.uncorrected
        }
    }
}
