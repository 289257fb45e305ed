//! Builds the release artifacts in `target/dist`: a binary archive, a Debian package and an OCI image.

mod archive;
mod debian;
mod elf;
mod image;
mod notices;
mod payload;
mod programs;
mod release;
pub mod test;
mod toolchain;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use sha2::{Digest, Sha256};

use elf::{GLIBC_BASELINE, Requirements};
use release::Release;
use toolchain::Toolchain;

const USAGE: &str = "\
usage: cargo xtask dist [--binary FILE [--allow-newer-glibc]] [--fast]

  --binary FILE        package this binary instead of building one
  --allow-newer-glibc  accept a binary that does not run on the oldest supported glibc (for trials only)
  --fast               compress quickly instead of tightly";

/// The only platform for which artifacts are built.
const TARGET: &str = "x86_64-unknown-linux-gnu";

#[derive(Debug, Default, PartialEq)]
struct Options {
    binary: Option<PathBuf>,
    allow_newer_glibc: bool,
    fast: bool,
}

impl Options {
    fn parse(arguments: &[String]) -> anyhow::Result<Options> {
        let mut options = Options::default();
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--binary" => options.binary = Some(arguments.next().context(USAGE)?.into()),
                "--allow-newer-glibc" => options.allow_newer_glibc = true,
                "--fast" => options.fast = true,
                other => bail!("unknown argument {other:?}\n{USAGE}"),
            }
        }
        ensure!(
            options.binary.is_some() || !options.allow_newer_glibc,
            "--allow-newer-glibc requires --binary\n{USAGE}"
        );
        Ok(options)
    }
}

/// Builds all artifacts and their checksums.
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    let options = Options::parse(arguments)?;
    programs::require(&["readelf", "strip", "xz", "dpkg-deb", "apt-get", "umoci"])?;
    // The artifacts must not inherit a restrictive or permissive mask from the caller.
    ensure!(
        programs::output(programs::command("sh").args(["-c", "umask"]))?.trim() == "0022",
        "the packaged files would get the wrong permissions: run `umask 022` first"
    );
    let release = Release::read(root)?;
    programs::empty_directory(&release.output())?;
    // The quick steps that need the network come before the long build.
    let notices = notices::collect(&release)?;
    let base = image::prepare_base(&release)?;
    let binary = match &options.binary {
        Some(binary) => binary.clone(),
        None => Toolchain::install(&release)?.build(&release)?,
    };
    let requirements = Requirements::read(&binary)?;
    if options.allow_newer_glibc {
        eprintln!("dist: the check for glibc {GLIBC_BASELINE} is waived; do not publish these artifacts");
    } else {
        requirements.check_glibc()?;
    }
    println!("dist: the binary requires glibc {}", requirements.glibc);

    let payload = payload::stage(&release, &binary, &notices)?;
    let xz_level = if options.fast { 0 } else { 9 };
    archive::build(&release, &payload, xz_level)?;
    debian::build(&release, &payload, requirements.glibc, xz_level)?;
    image::build(&release, &payload, &base)?;
    write_checksums(&release)
}

fn write_checksums(release: &Release) -> anyhow::Result<()> {
    let mut sums = String::new();
    for artifact in [release.archive(), release.deb(), release.image()] {
        let bytes = fs::read(&artifact)?;
        let name = artifact.file_name().unwrap_or_default().display();
        sums += &format!("{}  {name}\n", crate::repository::hex(&Sha256::digest(&bytes)));
        println!("dist: {} ({} bytes)", artifact.display(), bytes.len());
    }
    programs::write(&release.output().join("SHA256SUMS"), sums)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn glibc_waiver_requires_a_given_binary() {
        let parse = |line: &str| Options::parse(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
        assert!(parse("--allow-newer-glibc").is_err());
        assert!(parse("--binary").is_err());
        assert!(!parse("--binary a").unwrap().allow_newer_glibc);
        assert!(parse("--binary a --allow-newer-glibc").unwrap().allow_newer_glibc);
    }
}
