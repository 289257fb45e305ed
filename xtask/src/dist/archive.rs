//! Builds the binary archive, which is laid out for extraction into `/usr/local`.

use std::fs;
use std::path::Path;

use super::payload::UNIT;
use super::programs;
use super::release::Release;

pub fn build(release: &Release, payload: &Path, xz_level: u8) -> anyhow::Result<()> {
    let parent = release.intermediate("archive");
    programs::empty_directory(&parent)?;
    let tree = parent.join(release.archive_stem());
    programs::copy_tree(payload, &tree)?;
    let unit = fs::read_to_string(tree.join(UNIT))?;
    programs::write(&tree.join(UNIT), unit.replace("=/usr/bin/", "=/usr/local/bin/"))?;
    let configuration = release.root.join("deploy/systemd/node.toml");
    programs::copy(&configuration, &tree.join("share/seachange/node.toml"))?;
    programs::run(
        release
            .tar(0)
            .arg(format!("--use-compress-program=xz -{xz_level}"))
            .args(["--create", "--file"])
            .arg(release.archive())
            .arg(release.archive_stem())
            .current_dir(parent),
    )
}
