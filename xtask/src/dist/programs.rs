//! Runs external programs and writes files, with errors that name the program or the file.

use std::ffi::OsStr;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};

/// The programs whose Debian package has a different name.
const PACKAGES: [(&str, &str); 8] = [
    ("apt-get", "apt"),
    ("dpkg-deb", "dpkg"),
    ("ip", "iproute2"),
    ("readelf", "binutils"),
    ("strip", "binutils"),
    ("systemd-analyze", "systemd"),
    ("unshare", "util-linux"),
    ("xz", "xz-utils"),
];

pub fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
}

/// Fails with the installation command if any of the programs is missing.
pub fn require(programs: &[&str]) -> anyhow::Result<()> {
    let missing: Vec<&str> = programs.iter().copied().filter(|name| !is_installed(name)).collect();
    let packages = missing.iter().map(|&program| {
        let renamed = PACKAGES.iter().find(|(name, _)| *name == program);
        renamed.map_or(program, |(_, package)| package)
    });
    ensure!(
        missing.is_empty(),
        "cannot find {}. On Debian, run: apt-get install --no-install-recommends {}",
        missing.join(", "),
        packages.collect::<Vec<_>>().join(" ")
    );
    Ok(())
}

/// Returns a command whose output does not depend on the locale.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env("LC_ALL", "C.UTF-8");
    command
}

pub fn run(command: &mut Command) -> anyhow::Result<()> {
    output(command.stdout(Stdio::inherit())).map(drop)
}

/// Runs a command, and returns its standard output.
pub fn output(command: &mut Command) -> anyhow::Result<String> {
    let program = command.get_program().display().to_string();
    let result = command.stderr(Stdio::inherit()).output();
    let result = result.with_context(|| format!("cannot run {program}"))?;
    let arguments: Vec<_> = command.get_args().collect();
    ensure!(
        result.status.success(),
        "{program} {arguments:?} failed with {}",
        result.status
    );
    Ok(String::from_utf8(result.stdout)?)
}

/// Creates a directory, or deletes its contents if it exists.
pub fn empty_directory(path: &Path) -> anyhow::Result<()> {
    if path.exists() {
        fs::remove_dir_all(path).with_context(|| format!("cannot delete {}", path.display()))?;
    }
    fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))
}

pub fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Writes a file, and creates its parent directories.
pub fn write(path: &Path, contents: impl AsRef<[u8]>) -> anyhow::Result<()> {
    let written = fs::create_dir_all(path.parent().unwrap_or(path)).and_then(|()| fs::write(path, contents));
    written.with_context(|| format!("cannot write {}", path.display()))
}

/// Copies the contents of a file, without its permissions.
pub fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    write(to, read(from)?)
}

/// Copies a file or a directory, with its permissions. `to` must not exist.
pub fn copy_tree(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to.parent().unwrap_or(to))?;
    run(command("cp").arg("--archive").args([from, to]))
}
