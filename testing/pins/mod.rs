//! Pins of the released levels: recorded inputs of apply, with the hashes of the results that a release produced.
//!
//! `README.md` describes the records, and how a release adds its own. This module is compiled into the unit tests of
//! `machine`. The feature `record-pins` also compiles the recorder into the library, for the simulator.

#[cfg(test)]
mod bundle;
#[cfg(test)]
pub(crate) mod inversion;
#[cfg(test)]
mod player;
#[allow(clippy::disallowed_types)] // The tapes do not affect any result.
pub(crate) mod recorder;
#[cfg(test)]
mod state;
pub(crate) mod tape;
#[cfg(test)]
mod tests;
