//! Version contracts, which keep existing clients working by accepting old command versions and serving old event
//! versions.
//!
//! jq programs convert between the versions. They run in a dedicated application, which is installed through the log
//! and metered like any other. Two binaries therefore cannot interpret a program differently.

pub(crate) mod events;

use crate::{Catalog, Contract, TransformFailure, Trap, Version};

impl From<Trap> for TransformFailure {
    fn from(trap: Trap) -> TransformFailure {
        match trap {
            Trap::Fuel => TransformFailure::OutOfFuel,
            Trap::Depth => TransformFailure::TooDeep,
            Trap::Guest | Trap::Panic(_) | Trap::Misuse(_) | Trap::Stop(_) => TransformFailure::Trapped,
        }
    }
}

impl Catalog {
    /// Returns an application that needs [`TRANSFORM`], if any, with the version and description of each of its
    /// programs. Inactive versions count too, because their events may still be read through their downcasts.
    #[must_use]
    pub(crate) fn needs_transform(&self) -> Option<(&str, Vec<(Version, String)>)> {
        let needs = |contract: &&Contract| contract.transform.is_some();
        let (name, versions) = self
            .contracts
            .iter()
            .find(|(_, versions)| versions.values().any(|contract| needs(&contract)))?;
        let programs = versions.iter().filter(|(_, contract)| needs(contract));
        let programs = programs.flat_map(|(version, contract)| contract.programs().map(|(what, _)| (*version, what)));
        Some((name, programs.collect()))
    }
}
