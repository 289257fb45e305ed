//! Builds the Debian package from the payload and the files in `deploy/debian`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::elf::Glibc;
use super::payload::{DOCUMENTATION, MAN_PAGES, ZSH_COMPLETIONS};
use super::programs::{self, command, copy, output, write};
use super::release::Release;
use crate::repository;

const CONFIGURATION: &str = "etc/seachange/node.toml";

pub fn build(release: &Release, payload: &Path, glibc: Glibc, xz_level: u8) -> anyhow::Result<()> {
    let tree = release.intermediate("debian");
    programs::empty_directory(&tree)?;
    programs::copy_tree(payload, &tree.join("usr"))?;
    let maintainer = match (std::env::var("DEBFULLNAME"), std::env::var("DEBEMAIL")) {
        (Ok(name), Ok(address)) => format!("{name} <{address}>"),
        _ => release.author.clone(),
    };
    adapt_to_policy(release, &tree.join("usr"), &maintainer)?;
    copy(
        &release.root.join("deploy/systemd/node.toml"),
        &tree.join(CONFIGURATION),
    )?;
    write_control_files(release, &tree, &maintainer, glibc)?;
    programs::run(
        command("dpkg-deb")
            // Debian 10 cannot read zstd, which is the default on Ubuntu.
            .args(["--root-owner-group", "-Zxz", &format!("-z{xz_level}"), "--build"])
            .args([&tree, &release.deb()])
            .env("SOURCE_DATE_EPOCH", release.epoch.to_string()),
    )
}

/// Renames, adds and compresses files under `usr` as chapter 12 of the Debian Policy Manual requires.
fn adapt_to_policy(release: &Release, usr: &Path, maintainer: &str) -> anyhow::Result<()> {
    let sources = release.root.join("deploy/debian");
    let documentation = usr.join(DOCUMENTATION);
    fs::rename(usr.join(ZSH_COMPLETIONS), usr.join("share/zsh/vendor-completions"))?;
    fs::remove_file(documentation.join("LICENSE"))?;
    copy(&sources.join("copyright"), &documentation.join("copyright"))?;
    let overrides = usr.join("share/lintian/overrides/seachange");
    copy(&sources.join("lintian-overrides"), &overrides)?;
    fs::rename(documentation.join("CHANGELOG.md"), documentation.join("changelog"))?;
    let changelog = format!(
        "seachange ({}) unstable; urgency=medium\n\n  * Package version {}. The changes are listed in changelog.gz.\n\n \
         -- {maintainer}  {}\n",
        release.deb_version(),
        release.version,
        release.date("--rfc-email")?
    );
    write(&documentation.join("changelog.Debian"), changelog)?;
    programs::run(
        command("gzip")
            .args(["--best", "--no-name", "--recursive", "changelog", "changelog.Debian"])
            .arg(usr.join(MAN_PAGES))
            .current_dir(documentation),
    )
}

fn write_control_files(release: &Release, tree: &Path, maintainer: &str, glibc: Glibc) -> anyhow::Result<()> {
    let files = repository::files(tree)?;
    let mut installed_kib = 0;
    for file in &files {
        installed_kib += tree.join(file).metadata()?.len().div_ceil(1024);
    }
    let control = repository::read(&release.root, "deploy/debian/control")?
        .replace("@VERSION@", &release.deb_version())
        .replace("@MAINTAINER@", maintainer)
        .replace("@INSTALLED_SIZE@", &installed_kib.to_string())
        .replace("@GLIBC@", &glibc.to_string());
    // dpkg records the checksums of configuration files separately.
    let static_files = files.iter().filter(|file| *file != CONFIGURATION);
    let sums = output(command("md5sum").args(static_files).current_dir(tree))?;

    let directory = tree.join("DEBIAN");
    write(&directory.join("control"), control)?;
    write(&directory.join("md5sums"), sums)?;
    write(&directory.join("conffiles"), format!("/{CONFIGURATION}\n"))?;
    for script in ["postinst", "prerm", "postrm"] {
        copy(
            &release.root.join("deploy/debian").join(script),
            &directory.join(script),
        )?;
        fs::set_permissions(directory.join(script), Permissions::from_mode(0o755))?;
    }
    Ok(())
}
