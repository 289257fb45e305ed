//! Stages the files that all artifacts share, in the layout of an installation prefix such as `/usr`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;

use super::notices::Notices;
use super::programs::{self, command, copy, output, write};
use super::release::Release;
use crate::repository;

pub const BINARY: &str = "bin/seachange";
pub const DOCUMENTATION: &str = "share/doc/seachange";
pub const MAN_PAGES: &str = "share/man/man1";
pub const ZSH_COMPLETIONS: &str = "share/zsh/site-functions";
pub const UNIT: &str = "lib/systemd/system/seachange.service";
pub const EXAMPLES: &str = "share/seachange/examples";

/// The directories in `apps` that are parts of the binary, and not examples.
const BUILT_IN: [&str; 3] = ["bench-1", "documents", "transform"];

/// Returns the staged directory.
pub fn stage(release: &Release, binary: &Path, notices: &Notices) -> anyhow::Result<PathBuf> {
    let payload = release.intermediate("payload");
    programs::empty_directory(&payload)?;
    let stripped = payload.join(BINARY);
    copy(binary, &stripped)?;
    fs::set_permissions(&stripped, Permissions::from_mode(0o755))?;
    programs::run(command("strip").arg("--remove-section=.comment").arg(&stripped))?;
    println!("dist: the stripped binary has {} bytes", stripped.metadata()?.len());

    // The caller's `SEACHANGE_*` variables must not affect the generated files.
    let seachange = || {
        let mut seachange = Command::new(&stripped);
        seachange.env_clear();
        seachange
    };
    let version = output(seachange().arg("--version"))?;
    ensure!(
        version.trim() == format!("seachange {}", release.version),
        "{} is {:?}, but this checkout is version {}",
        binary.display(),
        version.trim(),
        release.version
    );
    programs::run(seachange().arg("man-pages").arg(payload.join(MAN_PAGES)))?;
    for (shell, directory, name) in [
        ("bash", "share/bash-completion/completions", "seachange"),
        ("fish", "share/fish/vendor_completions.d", "seachange.fish"),
        ("zsh", ZSH_COMPLETIONS, "_seachange"),
    ] {
        let script = output(seachange().args(["completions", shell]))?;
        write(&payload.join(directory).join(name), script)?;
    }

    let root = &release.root;
    let documentation = payload.join(DOCUMENTATION);
    write(&documentation.join("THIRD-PARTY-NOTICES.txt"), &notices.text)?;
    copy(&notices.standard_library, &documentation.join("RUST-NOTICES.html"))?;
    copy(&root.join("LICENSE"), &documentation.join("LICENSE"))?;
    copy(&root.join("CHANGELOG.md"), &documentation.join("CHANGELOG.md"))?;
    copy(&root.join("deploy/systemd/seachange.service"), &payload.join(UNIT))?;
    stage_examples(&root.join("apps"), &payload.join(EXAMPLES))?;
    for file in ["manifest.toml", "ledger.wasm", "schemas/tables/accounts.json"] {
        let example = payload.join(EXAMPLES).join("ledger-typescript");
        copy(
            &root.join("sdk/typescript/examples/ledger").join(file),
            &example.join(file),
        )?;
    }
    Ok(payload)
}

/// Copies the manifest and the module of each example application.
fn stage_examples(applications: &Path, examples: &Path) -> anyhow::Result<()> {
    for path in repository::files(applications)? {
        if let Some((application, file)) = path.split_once('/')
            && !BUILT_IN.contains(&application)
            && (file == "manifest.toml" || file.ends_with(".wasm"))
        {
            copy(&applications.join(&path), &examples.join(&path))?;
        }
    }
    Ok(())
}
