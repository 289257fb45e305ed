use machine::{Code, Contract, Manifest};

/// An application version to run on past commands. It may never have been deployed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// The manifest, as it would appear in the log.
    pub manifest: Manifest,
    /// The version's contract, which supplements the manifest.
    pub contract: Contract,
    /// The reference to the code, as it would appear in the log.
    pub code: Code,
    /// The module's bytes, for a WebAssembly version.
    pub module: Option<Vec<u8>>,
}

impl Candidate {
    /// Creates a candidate for a native version with an empty contract.
    #[must_use]
    pub fn native(manifest: Manifest) -> Candidate {
        Candidate {
            manifest,
            contract: Contract::default(),
            code: Code::Native,
            module: None,
        }
    }
}
