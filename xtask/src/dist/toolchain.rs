//! The C compiler and system libraries with which the binary is built for the oldest supported glibc.

use std::fs;
use std::path::PathBuf;

use anyhow::ensure;

use super::TARGET;
use super::elf::GLIBC_BASELINE;
use super::programs::{self, command};
use super::release::Release;
use crate::peers::cargo;

const COMPILER_PACKAGE: &str = "gcc_impl_linux-64=16";
const CONDA_TARGET: &str = "x86_64-conda-linux-gnu";

/// An environment of conda-forge packages.
pub struct Toolchain {
    prefix: PathBuf,
}

impl Toolchain {
    /// Installs the toolchain under `target`, unless it is there already.
    pub fn install(release: &Release) -> anyhow::Result<Toolchain> {
        let prefix = release.intermediate("toolchain");
        let toolchain = Toolchain { prefix };
        let packages = format!("{COMPILER_PACKAGE} sysroot_linux-64={GLIBC_BASELINE}");
        let record = toolchain.prefix.join("packages.txt");
        if fs::read_to_string(&record).is_ok_and(|installed| installed == packages) {
            return Ok(toolchain);
        }
        ensure!(
            programs::is_installed("micromamba"),
            "cannot install the toolchain for glibc {GLIBC_BASELINE}, because micromamba was not found. Install it, or \
             build on a system that has this glibc and pass the result with --binary."
        );
        println!("dist: installing {packages} from conda-forge");
        if toolchain.prefix.exists() {
            fs::remove_dir_all(&toolchain.prefix)?;
        }
        programs::run(
            command("micromamba")
                .args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"])
                .arg(&toolchain.prefix)
                .args(packages.split(' ')),
        )?;
        // This file makes every binary search the environment for libraries. Without it, GCC uses its built-in specs.
        let specs = programs::output(command(toolchain.program("gcc")).arg("-print-file-name=specs"))?;
        fs::remove_file(specs.trim())?;
        programs::write(&record, packages)?;
        Ok(toolchain)
    }

    /// Builds the optimized binary, and returns its path.
    pub fn build(&self, release: &Release) -> anyhow::Result<PathBuf> {
        let directory = release.intermediate("cargo");
        let variable_suffix = TARGET.replace('-', "_");
        let linker = format!("CARGO_TARGET_{}_LINKER", variable_suffix.to_uppercase());
        let mut build = cargo(&release.root);
        build
            .args(["build", "--locked", "--release", "--package", "seachange"])
            .args(["--target", TARGET, "--target-dir"])
            .arg(&directory)
            .env("CARGO_PROFILE_RELEASE_DEBUG", "false")
            .env(linker, self.program("gcc"))
            .env(format!("CC_{variable_suffix}"), self.program("gcc"))
            .env(format!("AR_{variable_suffix}"), self.program("ar"));
        // Panic messages and assertions contain the paths of the dependencies' sources. Setting the flags also overrides
        // any that the caller has configured, such as `target-cpu=native`.
        let home = std::env::home_dir().unwrap_or_default().join(".cargo");
        let home = std::env::var_os("CARGO_HOME").map_or(home, PathBuf::from);
        let mapping = format!("{}=/cargo", home.display());
        build.env("CARGO_ENCODED_RUSTFLAGS", format!("--remap-path-prefix={mapping}"));
        programs::run(&mut build)?;
        Ok(directory.join(TARGET).join("release/seachange"))
    }

    /// Returns the directory with the shared libraries of glibc.
    pub fn glibc(&self) -> PathBuf {
        self.prefix.join(CONDA_TARGET).join("sysroot/lib64")
    }

    /// Returns a build of the unwinder that works with that glibc.
    pub fn libgcc(&self) -> PathBuf {
        self.prefix.join("lib/libgcc_s.so.1")
    }

    fn program(&self, name: &str) -> PathBuf {
        self.prefix.join(format!("bin/{CONDA_TARGET}-{name}"))
    }
}
