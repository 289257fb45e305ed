//! The versions of the ledger that the console demo deploys. They use the example modules, with manifests that add
//! payload schemas, from which the console generates its forms.

use client::wire::CodeSource;

use crate::commands::apps::package::Package;
use crate::commands::demo::ledger::MODULES;

/// The module's file name in a package directory.
pub const MODULE_FILE: &str = "ledger.wasm";

/// The code and description of a ledger version.
pub struct Release {
    pub about: &'static str,
    pub module: &'static [u8],
    /// The manifest's declarations that differ between releases.
    declarations: &'static str,
}

/// The release that the demo installs.
pub const FIRST: Release = Release {
    about: "Accounts and transfers between them",
    module: MODULES[0],
    declarations: "[[tables]]\nname = \"accounts\"\n",
};

/// The working upgrade. A rehearsal records samples only of unexpected differences, so the manifest deliberately does
/// not declare that the fee also changes the reply.
pub const WITH_FEE: Release = Release {
    about: "Charges one cent for each transfer, splits names in two, and adds a currency to balances",
    module: MODULES[1],
    declarations: r#"[[tables]]
name = "accounts"
shape = 2
converts = [1]

[[expected_differences]]
at = "rows:accounts"

[[expected_differences]]
at = "events:ledger.transfers/fee"
"#,
};

/// The upgrade that the cluster reverts automatically.
pub const BROKEN: Release = Release {
    about: "Broken on purpose: traps on transfers whose amount is a multiple of 13",
    module: MODULES[2],
    declarations: "[[tables]]\nname = \"accounts\"\nshape = 2\nconverts = [1]\n",
};

impl Release {
    /// Returns the text of `manifest.toml` for the given version number.
    pub fn manifest(&self, version: u32) -> String {
        let (about, declarations, interface) = (self.about, self.declarations, include_str!("interface.toml"));
        format!(
            "application = \"ledger\"\nversion = {version}\nabout = \"{about}\"\nmodule = \"{MODULE_FILE}\"\n\n\
             {interface}\n{declarations}"
        )
    }

    pub fn package(&self, version: u32) -> anyhow::Result<Package> {
        Package::embedded(&self.manifest(version), self.module)
    }
}

/// Returns the digests of the modules whose behavior the verification knows.
pub fn known_digests() -> [String; 3] {
    MODULES.map(|module| machine::Digest::of(module).to_string())
}

/// Returns whether `code` is a module with one of the digests.
pub fn is_among(code: &CodeSource, digests: &[String]) -> bool {
    matches!(code, CodeSource::Module { digest, .. } if digests.contains(digest))
}
