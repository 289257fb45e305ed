//! The embedded manifests and modules of the built-in `documents` application.

use client::wire::AppManifest;

/// Returns the manifest and module of the `documents` application: first the frozen ones of level 2, then the current
/// ones.
///
/// # Errors
/// An embedded manifest is invalid.
pub fn documents() -> anyhow::Result<[(AppManifest, bytes::Bytes); 2]> {
    let level_2 = (
        AppManifest::from_toml(include_str!("../bundled/documents/level-2/manifest.toml"))?,
        bytes::Bytes::from_static(include_bytes!("../bundled/documents/level-2/documents.wasm")),
    );
    let current = (
        AppManifest::from_toml(include_str!("../bundled/documents/manifest.toml"))?,
        bytes::Bytes::from_static(include_bytes!("../bundled/documents/documents.wasm")),
    );
    Ok([level_2, current])
}

/// Returns the `documents` application in the form that the `edge` crate needs in order to install it.
pub(super) fn for_edge() -> Option<edge::Documents> {
    let [level_2, current] = documents().ok()?;
    Some(edge::Documents::new(level_2, current))
}
