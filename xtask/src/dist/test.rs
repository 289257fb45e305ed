//! Tests the artifacts and the other ways to install Seachange, outside the checkout. The scripts are in
//! `testing/packages`.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use super::elf::{GLIBC_BASELINE, Requirements};
use super::payload::BINARY;
use super::programs::{self, command, output, require};
use super::release::Release;
use super::toolchain::Toolchain;
use crate::peers::cargo;
use crate::prerequisites::skip;
use crate::repository;

type Test = fn(&Release) -> anyhow::Result<()>;

const TESTS: [(&str, Test); 7] = [
    ("archive", archive),
    ("deb", deb),
    ("lint", lint),
    ("image", image),
    ("git", git),
    ("crates", crates),
    ("package", package),
];

/// The libraries that clients and applications use, and their dependencies in the workspace.
const LIBRARIES: [&str; 6] = ["client", "credentials", "environment", "json", "record-batch", "sdk"];
/// The other crates on which `seachange` depends.
const SERVER_CRATES: [&str; 8] = ["edge", "host", "kafka", "machine", "node", "objects", "server", "store"];

/// Runs the named tests, or all of them.
pub fn run(root: &Path, names: &[String]) -> anyhow::Result<()> {
    let known = TESTS.map(|(name, _)| name);
    ensure!(
        names.iter().all(|name| known.contains(&name.as_str())),
        "usage: cargo xtask dist-test [{}]",
        known.join(" ")
    );
    let release = Release::read(root)?;
    for (name, test) in TESTS {
        if names.is_empty() || names.iter().any(|chosen| chosen == name) {
            println!("dist-test: {name}");
            test(&release).with_context(|| format!("the test {name:?} failed"))?;
            println!("dist-test: {name} passed");
        }
    }
    Ok(())
}

fn archive(release: &Release) -> anyhow::Result<()> {
    let archive = verified(release, release.archive())?;
    let requirements = Requirements::read(&release.intermediate("payload").join(BINARY))?;
    if requirements.glibc > GLIBC_BASELINE {
        let reason = "the archive was built with --allow-newer-glibc, so it runs on this system's glibc instead";
        skip(&format!("glibc {GLIBC_BASELINE}"), reason)?;
        return isolated(release, "archive.sh", &[archive]);
    }
    let toolchain = Toolchain::install(release)?;
    isolated(release, "archive.sh", &[archive, toolchain.glibc(), toolchain.libgcc()])
}

fn deb(release: &Release) -> anyhow::Result<()> {
    require(&["dpkg-deb", "adduser"])?;
    isolated(release, "deb.sh", &[verified(release, release.deb())?])
}

fn lint(release: &Release) -> anyhow::Result<()> {
    require(&["lintian", "systemd-analyze"])?;
    isolated(release, "lint.sh", &[verified(release, release.deb())?])
}

fn image(release: &Release) -> anyhow::Result<()> {
    require(&["skopeo", "umoci", "jq"])?;
    let arguments = [verified(release, release.image())?, release.image_reference().into()];
    isolated(release, "image.sh", &arguments)
}

/// Installs the current commit with `cargo install --git`.
fn git(release: &Release) -> anyhow::Result<()> {
    let directory = TemporaryDirectory::create()?;
    let url = format!("file://{}", release.root.display());
    programs::run(install(release, &directory.0)?.args([
        "--locked",
        "--git",
        &url,
        "--rev",
        &release.commit,
        "seachange",
    ]))?;
    isolated(release, "demo.sh", &[directory.0.join(BINARY)])
}

/// Packages the libraries. Cargo compiles each of them from its package.
fn crates(release: &Release) -> anyhow::Result<()> {
    let mut package = cargo(&release.root);
    package.args(["package", "--locked", "--target-dir"]);
    package.arg(release.intermediate("packages"));
    programs::run(package.args(LIBRARIES.iter().map(package_flag)))
}

fn package_flag(directory: &&str) -> String {
    format!("--package=seachange-{directory}")
}

/// Packages every publishable crate, and installs the binary from those packages alone.
fn package(release: &Release) -> anyhow::Result<()> {
    let target = release.intermediate("packages");
    programs::empty_directory(&target.join("package"))?;
    let mut package = cargo(&release.root);
    package.args(["package", "--locked", "--no-verify", "--package=seachange"]);
    package.args(LIBRARIES.iter().chain(&SERVER_CRATES).map(package_flag));
    programs::run(package.arg("--target-dir").arg(&target))?;

    let directory = TemporaryDirectory::create()?;
    let mut install = install(release, &directory.0)?;
    for file in repository::files(&target.join("package"))? {
        let Some(stem) = file.strip_suffix(".crate").filter(|stem| !stem.contains('/')) else {
            continue;
        };
        let mut tar = command("tar");
        programs::run(
            tar.arg("-xmf")
                .arg(target.join("package").join(&file))
                .current_dir(&directory.0),
        )?;
        let manifest: toml::Table = repository::read(&directory.0.join(stem), "Cargo.toml")?.parse()?;
        match manifest["package"]["name"].as_str().context("a package has no name")? {
            "seachange" => install.args(["--path", stem]),
            name => install.arg(format!("--config=patch.crates-io.{name}.path={stem:?}")),
        };
    }
    programs::run(&mut install)?;
    isolated(release, "demo.sh", &[directory.0.join(BINARY)])
}

/// Returns `cargo install` for a development build into `directory`, where the checkout's configuration does not apply.
fn install(release: &Release, directory: &Path) -> anyhow::Result<Command> {
    // A package does not contain the workspace's profiles, without which the demo would be too slow.
    let mut manifest: toml::Table = repository::read(&release.root, "Cargo.toml")?.parse()?;
    manifest.retain(|key, _| key == "profile");
    let profiles = directory.join("profiles.toml");
    programs::write(&profiles, manifest.to_string())?;
    let mut install = cargo(directory);
    install.args(["install", "--debug", "--config"]).arg(profiles);
    install.arg("--root").arg(directory);
    let target = release.intermediate("install");
    forget_own_crates(&target)?;
    install.arg("--target-dir").arg(target);
    Ok(install)
}

/// Makes Cargo compile our crates again in `target`. It could otherwise install a binary that was built from other sources.
fn forget_own_crates(target: &Path) -> anyhow::Result<()> {
    for entry in fs::read_dir(target.join("debug/.fingerprint")).into_iter().flatten() {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("seachange-") {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// Checks the artifacts against `SHA256SUMS`, and returns `artifact`.
fn verified(release: &Release, artifact: PathBuf) -> anyhow::Result<PathBuf> {
    let sums = release.output().join("SHA256SUMS");
    ensure!(sums.exists(), "there are no artifacts: run `cargo xtask dist` first");
    let mut check = command("sha256sum");
    programs::run(
        check
            .args(["--check", "--quiet"])
            .arg(sums)
            .current_dir(release.output()),
    )?;
    Ok(artifact)
}

/// Runs a script with its own mounts, network, host name and processes, and without the caller's environment.
fn isolated(release: &Release, script: &str, arguments: &[impl AsRef<OsStr>]) -> anyhow::Result<()> {
    require(&["unshare", "ip"])?;
    ensure!(
        output(command("id").arg("-u"))?.trim() == "0",
        "the test creates namespaces and changes users: run it as root"
    );
    programs::run(
        command("unshare")
            .args([
                "--mount",
                "--net",
                "--uts",
                "--pid",
                "--fork",
                "--kill-child",
                "--mount-proc",
                "bash",
            ])
            .arg(release.root.join("testing/packages").join(script))
            .args(arguments)
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
            .env("LC_ALL", "C.UTF-8")
            .env("CHECKOUT", &release.root),
    )
}

/// A directory outside the checkout, which is deleted on drop.
struct TemporaryDirectory(PathBuf);

impl TemporaryDirectory {
    fn create() -> anyhow::Result<TemporaryDirectory> {
        let path = std::env::temp_dir().join(format!("seachange-dist-test-{}", std::process::id()));
        let created = fs::DirBuilder::new().mode(0o700).create(&path);
        created.with_context(|| format!("cannot create {}", path.display()))?;
        Ok(TemporaryDirectory(path))
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("dist-test: cannot delete {}: {error}", self.0.display());
        }
    }
}
