//! Reads what a binary requires from the system on which it runs.

use std::fmt;
use std::path::Path;

use anyhow::{Context, bail, ensure};

use super::programs::{command, output};

/// The oldest supported glibc, which RHEL 8 and Debian 10 have.
pub const GLIBC_BASELINE: Glibc = Glibc(2, 28);

/// The parts of glibc, and the unwinder. The package and the image provide no other libraries.
const LIBRARIES: [&str; 8] = [
    "ld-linux-x86-64.so.2",
    "libc.so.6",
    "libdl.so.2",
    "libgcc_s.so.1",
    "libm.so.6",
    "libpthread.so.0",
    "librt.so.1",
    "libutil.so.1",
];

/// A major and minor version of glibc.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Glibc(u32, u32);

impl Glibc {
    fn parse(version: &str) -> Option<Glibc> {
        let mut numbers = version.split('.').map(str::parse);
        Some(Glibc(numbers.next()?.ok()?, numbers.next()?.ok()?))
    }
}

impl fmt::Display for Glibc {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.0, self.1)
    }
}

#[derive(Debug)]
pub struct Requirements {
    /// The newest version of glibc to which a symbol refers.
    pub glibc: Glibc,
}

impl Requirements {
    /// Inspects a binary. Fails if it needs an unexpected library, or searches for libraries in a path of its own.
    pub fn read(binary: &Path) -> anyhow::Result<Requirements> {
        let mut readelf = command("readelf");
        readelf.args(["--wide", "--dynamic", "--version-info"]).arg(binary);
        Requirements::parse(&output(&mut readelf)?).with_context(|| format!("cannot package {}", binary.display()))
    }

    fn parse(listing: &str) -> anyhow::Result<Requirements> {
        let mut newest = None;
        for line in listing.lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                [_, "(RPATH)" | "(RUNPATH)", .., path] => bail!("it searches for libraries in {path}"),
                [_, "(NEEDED)", .., library] => {
                    let library = library.trim_matches(['[', ']']);
                    ensure!(LIBRARIES.contains(&library), "it needs the library {library}");
                }
                [_, "Name:", name, ..] => {
                    if let Some(version) = name.strip_prefix("GLIBC_") {
                        // A name without a number, such as GLIBC_ABI_DT_RELR, is a feature of a recent loader.
                        let version = Glibc::parse(version).with_context(|| format!("it requires {name}"))?;
                        newest = newest.max(Some(version));
                    }
                }
                _ => {}
            }
        }
        let glibc = newest.context("it is not linked with glibc")?;
        Ok(Requirements { glibc })
    }

    pub fn check_glibc(&self) -> anyhow::Result<()> {
        ensure!(
            self.glibc <= GLIBC_BASELINE,
            "the binary requires glibc {}, but must run on {GLIBC_BASELINE}. Omit --binary to build one that does, or \
             add --allow-newer-glibc for a trial.",
            self.glibc
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTING: &str = "
 0x0000000000000001 (NEEDED)             Shared library: [libc.so.6]
  000000: Version: 1  File: libc.so.6  Cnt: 3
  0x0010:   Name: GLIBC_2.28  Flags: none  Version: 2
  0x0020:   Name: GLIBC_2.3.4  Flags: none  Version: 3
  0x0030:   Name: GCC_4.2.0  Flags: none  Version: 4
";

    fn check(line: &str) -> anyhow::Result<()> {
        Requirements::parse(&format!("{LISTING}{line}"))?.check_glibc()
    }

    #[test]
    fn versions_are_compared_numerically() {
        assert_eq!(Requirements::parse(LISTING).unwrap().glibc, GLIBC_BASELINE);
        check("0x0040: Name: GLIBC_2.9 Flags: none").unwrap();
    }

    #[test]
    fn unportable_binary_is_rejected() {
        for line in [
            "0x0040: Name: GLIBC_2.29 Flags: none",
            "0x0040: Name: GLIBC_ABI_DT_RELR Flags: none",
            "0x01 (NEEDED) Shared library: [libssl.so.3]",
            "0x0f (RPATH) Library rpath: [/opt/lib]",
            "0x1d (RUNPATH) Library runpath: [/opt/lib]",
        ] {
            assert!(check(line).is_err(), "{line}");
        }
        assert!(Requirements::parse("There is no dynamic section in this file.").is_err());
    }
}
